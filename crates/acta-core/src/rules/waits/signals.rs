//! Binds the entries of a job's log of signals and timeouts to waits, each to at most one.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{PendingWait, Resolver, WaitAnswer, WaitCall};
use crate::model::steps::{StepName, short};
use crate::model::waits::{awaited_signals, is_reserved};
use crate::value::{Error, Name, Result, Timestamp};

/// An entry of the log, without its payload.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Entry {
    pub(super) signal: String,
    #[serde(default)]
    pub(super) timed_out: bool,
    #[serde(skip)]
    pub(super) step: String,
    #[serde(skip)]
    pub(super) is_taken: bool,
}

/// The entry that has ended a wait and, for an unnamed wait, the step before the wait.
#[derive(Serialize, Deserialize)]
pub(super) struct End {
    pub(super) step: String,
    pub(super) after: Option<String>,
}

impl Resolver<'_> {
    pub(super) fn signal(
        &mut self,
        call: &WaitCall,
        signal: &Name,
        asked: Option<Timestamp>,
        passed: &[String],
    ) -> Result<WaitAnswer> {
        if is_reserved(signal.as_str()) {
            return Err(Error::invalid("signal", signal.as_str(), "is reserved for the ledger; choose another name"));
        }
        let label = call.label()?;
        let id = format!("{}:{}:{label}", call.count, short(signal.as_str()));
        if let Some(end) = self.get::<End>(StepName::Ended(&id))? {
            let change = if label.is_empty() { self.change_of_place(&id, &end, passed)? } else { None };
            return Ok(match change {
                Some(change) => changed(signal, &change),
                None => self.ended(&id, end),
            });
        }
        let may_be_undeclared = call.name.is_none() && asked.is_some();
        let Some(step) = self.choose_entry(&id, signal.as_str(), may_be_undeclared)? else {
            let until = self.mark(call, StepName::Begun(&id), asked)?;
            return Ok(waiting(&id, signal.clone(), until));
        };
        let end =
            self.keep(StepName::Ended(&id), End { step, after: call.after.clone().filter(|_| label.is_empty()) })?;
        Ok(self.ended(&id, end))
    }

    pub(super) fn ended(&self, id: &str, End { step, .. }: End) -> WaitAnswer {
        let next = StepName::Next(id);
        WaitAnswer {
            reached: vec![StepName::Begun(id).to_string(), step.clone()],
            entry: Some(step),
            next_note: (is_unlabelled(id) && !self.has(next)).then(|| next.to_string()),
            ..WaitAnswer::default()
        }
    }

    /// The log, oldest first.
    pub(super) fn entries(&self) -> Result<Vec<Entry>> {
        let mut taken = BTreeSet::new();
        for name in self.names().filter(|name| matches!(name, StepName::Ended(_))) {
            taken.extend(self.get::<End>(name)?.map(|end| end.step));
        }
        let mut entries = Vec::new();
        loop {
            let number = (entries.len() + 1).to_string();
            let Some(entry) = self.get::<Entry>(StepName::Entry(&number))? else { return Ok(entries) };
            let step = StepName::Entry(&number).to_string();
            entries.push(Entry { is_taken: taken.contains(&step), step, ..entry });
        }
    }

    /// The free entry that ends a wait. The log also has the timeouts of other branches and of removed waits.
    fn choose_entry(&self, id: &str, signal: &str, may_be_undeclared: bool) -> Result<Option<String>> {
        let mut entries = self.entries()?;
        entries.retain(|entry| entry.signal == signal);
        let mut free = entries.iter().enumerate().filter(|(_, entry)| !entry.is_taken);
        let payload = free.clone().find(|(_, entry)| !entry.timed_out);
        let chosen = match self.get::<Option<Timestamp>>(StepName::Begun(id))? {
            Some(Some(until)) if until <= self.now => payload.or_else(|| free.next_back()),
            // An earlier release, which saved no deadlines, may have begun this wait. Its timeouts are then this
            // wait's, unless another wait explains them.
            None if may_be_undeclared && !awaited_signals(self.steps.keys()).contains(&&*short(signal)) => {
                // A timeout from before a taken entry belongs to an earlier wait.
                let last_taken = entries.iter().rposition(|entry| entry.is_taken);
                free.find(|(index, entry)| !entry.timed_out || Some(*index) > last_taken)
            }
            _ => payload,
        };
        Ok(chosen.map(|(_, entry)| entry.step.clone()))
    }

    /// How the steps around an unnamed wait show that its saved entry belongs to a different wait, if they do.
    fn change_of_place(&self, id: &str, end: &End, passed: &[String]) -> Result<Option<String>> {
        let describe = |step: &str| match StepName::parse(step) {
            StepName::Spawn(name) => format!("the spawn {name:?}"),
            _ => format!("the step {step:?}"),
        };
        Ok(match (&end.after, self.get::<String>(StepName::Next(id))?) {
            (Some(step), _) if !passed.contains(step) => {
                Some(format!("after {}, which no longer comes before it", describe(step)))
            }
            (_, Some(step)) if passed.contains(&step) => {
                Some(format!("before {}, and now comes after it", describe(&step)))
            }
            _ => None,
        })
    }
}

/// Whether only its place among the steps tells the wait with this id from another for the same signal.
pub(super) fn is_unlabelled(id: &str) -> bool {
    id.splitn(3, ':').nth(2) == Some("")
}

pub(super) fn waiting(id: &str, signal: Name, until: Option<Timestamp>) -> WaitAnswer {
    WaitAnswer {
        pending: Some(PendingWait { signal: Some(signal), until }),
        ..WaitAnswer::reaching(StepName::Begun(id))
    }
}

fn changed(signal: &Name, change: &str) -> WaitAnswer {
    let message = format!(
        "the unnamed wait for the signal \"{signal}\" took its signal {change}; restore the order for jobs in flight with \
         patched(), and name the waits"
    );
    WaitAnswer { changed: Some(message), ..WaitAnswer::default() }
}
