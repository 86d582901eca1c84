//! The answers that need no write, given in advance so that a client can replay a run without a request for each wait.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::{PendingWait, Resolver, SavedSteps, WaitAnswer, WaitQuestion};
use crate::model::ChildCounts;
use crate::model::steps::{StepName, short};
use crate::model::waits::{is_taken_id, signal_of};
use crate::value::{Name, Result, Timestamp};

/// The answer that a question would get. A client may always ask instead.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KnownWait {
    /// The answer. The signal in its `pending` may be a digest. For a wait for children, the answer is valid only if
    /// `spawned` is 0.
    pub answer: WaitAnswer,
    /// The answer is valid only once the run has reached these steps: the signals that could otherwise end the wait.
    pub needs: Vec<String>,
}

/// The known answers, by `<kind>:<count>:<signal>:<label>`. A part that a call does not have is empty.
///
/// Without the names of the `unread` signals, no wait for a signal is known to be pending.
pub fn known_waits(
    steps: &SavedSteps,
    unread: Option<&BTreeSet<String>>,
    now: Timestamp,
) -> Result<BTreeMap<String, KnownWait>> {
    let resolver = Resolver::new(steps, now);
    let mut known = unread.map(|unread| resolver.pending_signals(unread)).transpose()?.unwrap_or_default();
    let without_signal = |kind: &str, id: &str| format!("{kind}:{}", id.replacen(':', "::", 1));
    for name in resolver.names() {
        let (key, answer) = match name {
            StepName::Sleep(id) => {
                (without_signal("sleep", id), resolver.sleep_until(name, resolver.get(name)?.unwrap_or(now)))
            }
            StepName::Inbox(id) => {
                let Some(answer) = resolver.taken(id)? else { continue };
                (format!("inbox:{id}"), answer)
            }
            StepName::Ended(id) if !is_taken_id(id) => {
                let Some(answer) = resolver.ended(id)? else { continue };
                (format!("signal:{id}"), answer)
            }
            // It replaces the call's other answers, whose steps have names that sort before its own.
            StepName::Returned(key) => {
                let Some(answer) = resolver.abandoned(key)? else { continue };
                (key.to_owned(), answer)
            }
            StepName::Children(id) if resolver.get(name)? == Some(0) => {
                let children = Some(ChildCounts::default());
                (without_signal("children", id), WaitAnswer { children, ..WaitAnswer::reaching(name) })
            }
            StepName::Patch(label) => {
                (format!("patch:1::{label}"), WaitAnswer { patched: resolver.get(name)?, ..WaitAnswer::default() })
            }
            _ => continue,
        };
        known.insert(key, KnownWait { answer, needs: Vec::new() });
    }
    Ok(known)
}

/// The answer to a question for signals that an earlier run has got, with the values of their entries.
pub fn ended_wait(steps: &SavedSteps, question: &WaitQuestion) -> Result<Option<WaitAnswer>> {
    let resolver = Resolver::new(steps, Timestamp::default());
    let Some(key) = question.signal_key() else { return Ok(None) };
    if let Some(answer) = resolver.abandoned(&key)? {
        return Ok(Some(answer));
    }
    match question {
        WaitQuestion::Signal { call, signal, .. } => {
            let answer = resolver.ended(&call.signal_id(signal)?)?;
            let value_of = |answer: &WaitAnswer| steps.get(answer.entry.as_ref()?).cloned();
            Ok(answer.map(|answer| WaitAnswer { entry_value: value_of(&answer), ..answer }))
        }
        WaitQuestion::Inbox { call, signal } => {
            Ok(resolver.taken(&call.signal_id(signal)?)?.map(|answer| resolver.with_values(answer)))
        }
        _ => Ok(None),
    }
}

/// Whether several waits for signals have not ended. One of them has usually woken the job, and the others are pending.
pub fn has_parallel_signal_waits(steps: &SavedSteps) -> bool {
    Resolver::new(steps, Timestamp::default()).open_signal_waits().nth(1).is_some()
}

impl<'s> Resolver<'s> {
    fn open_signal_waits(&self) -> impl Iterator<Item = &'s str> {
        let begun = self.names().filter_map(|name| if let StepName::Begun(id) = name { Some(id) } else { None });
        begun.filter(|id| !self.has(StepName::Ended(id)) && !self.has(StepName::Returned(&format!("signal:{id}"))))
    }

    /// The waits that neither an `unread` signal nor their deadline can end.
    fn pending_signals(&self, unread: &BTreeSet<String>) -> Result<BTreeMap<String, KnownWait>> {
        let unread: BTreeSet<_> = unread.iter().map(|signal| short(signal)).collect();
        let (free, mut known) = (self.free_payloads()?, BTreeMap::new());
        for id in self.open_signal_waits().filter(|id| !unread.contains(signal_of(id))) {
            let (begun, signal) = (StepName::Begun(id), signal_of(id));
            let until: Option<Timestamp> = self.get(begun)?.flatten();
            if until.is_none_or(|until| until > self.now) {
                let pending = Some(PendingWait { signal: Some(Name::trusted(signal)), until });
                let answer = WaitAnswer { pending, ..WaitAnswer::reaching(begun) };
                let needs = free.get(signal).cloned().unwrap_or_default();
                known.insert(format!("signal:{id}"), KnownWait { answer, needs });
            }
        }
        Ok(known)
    }
}
