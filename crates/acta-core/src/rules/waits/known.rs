//! The answers that need no write, given in advance so that a client can replay a run without a request for each wait.

use std::collections::BTreeMap;

use serde::Serialize;

use super::signals::ended;
use super::{Resolver, SavedSteps, WaitAnswer, WaitQuestion};
use crate::model::ChildCounts;
use crate::model::steps::StepName;
use crate::value::{Result, Timestamp};

/// The answer that a question would get. A client may always ask instead.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KnownWait {
    /// The answer. For a wait for children, it is valid only if `spawned` is 0.
    pub answer: WaitAnswer,
    /// Always empty. The workers of release 0.5 read it during an upgrade.
    pub needs: Vec<String>,
}

/// The known answers, by `<kind>:<count>:<signal>:<label>`. A part that a call does not have is empty.
pub fn known_waits(steps: &SavedSteps, now: Timestamp) -> Result<BTreeMap<String, KnownWait>> {
    let (resolver, mut known) = (Resolver::new(steps, now), BTreeMap::new());
    let without_signal = |kind: &str, id: &str| format!("{kind}:{}", id.replacen(':', "::", 1));
    for name in resolver.names() {
        let (key, answer) = match name {
            StepName::Sleep(id) => {
                (without_signal("sleep", id), resolver.sleep_until(name, resolver.get(name)?.unwrap_or(now)))
            }
            StepName::Ended(id) => {
                let Some(end) = resolver.get(name)? else { continue };
                (format!("signal:{id}"), ended(id, end))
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

/// The answer to a wait for a signal that an earlier run has seen end, with its `entry_value`.
pub fn ended_wait(steps: &SavedSteps, question: &WaitQuestion) -> Result<Option<WaitAnswer>> {
    let WaitQuestion::Signal { call, signal, .. } = question else { return Ok(None) };
    let id = call.signal_id(signal)?;
    let answer = Resolver::new(steps, Timestamp::default()).get(StepName::Ended(&id))?.map(|end| ended(&id, end));
    let value_of = |answer: &WaitAnswer| steps.get(answer.entry.as_ref()?).cloned();
    Ok(answer.map(|answer| WaitAnswer { entry_value: value_of(&answer), ..answer }))
}
