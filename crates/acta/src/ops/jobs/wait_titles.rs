//! Names the waits on a job's time axis.

use std::collections::{BTreeSet, HashMap};
use std::iter::Peekable;

use acta_core::Timestamp;
use acta_core::interface::TimedStep;
use acta_core::model::steps::StepName;
use acta_core::model::{Detail, waits};
use acta_core::rules::waits::PlannedRetry;

/// What the steps say about the waits that the history has.
pub(super) struct Waits<'j> {
    /// The title of the sleep, or of the delay between a step's tries, with each deadline.
    sleeps: HashMap<Timestamp, String>,
    /// When signals have ended a wait.
    pub(super) woken_at: BTreeSet<Timestamp>,
    /// The steps of later claims than the last that `title_after` was asked for.
    later: Peekable<std::slice::Iter<'j, TimedStep>>,
    /// The ids of the waits for signals that had begun by then, and not ended.
    open: BTreeSet<&'j str>,
    has_waited_for_children: bool,
}

impl<'j> Waits<'j> {
    pub(super) fn new(steps: &'j [TimedStep]) -> Self {
        let (mut sleeps, mut woken_at) = (HashMap::new(), BTreeSet::new());
        for TimedStep { name, value, times } in steps {
            let deadline = || serde_json::from_str::<Timestamp>(value.as_str()).ok();
            match StepName::parse(name) {
                StepName::Sleep(id) => {
                    sleeps.extend(deadline().zip(id.split_once(':').map(|(_, name)| format!("Sleep “{name}”"))));
                }
                StepName::UnnamedSleep(_) => sleeps.extend(deadline().zip(Some("Sleep".into()))),
                retry @ StepName::Retry(_) => {
                    let until = serde_json::from_str::<PlannedRetry>(value.as_str()).ok().map(|planned| planned.until);
                    sleeps.extend(until.zip(retry.try_of().map(|(call, _)| format!("Back-off of “{}”", call.title()))));
                }
                StepName::Entry(_) if times.fence.is_none() => woken_at.extend(times.ended_at),
                _ => {}
            }
        }
        Self { sleeps, woken_at, later: steps.iter().peekable(), open: BTreeSet::new(), has_waited_for_children: false }
    }

    pub(super) fn title_of_sleep(&self, until: Option<Timestamp>) -> String {
        until.and_then(|until| self.sleeps.get(&until)).cloned().unwrap_or_else(|| "Postponed".into())
    }

    /// The title of the wait in which a claim has ended. Ask in the order of the claims.
    pub(super) fn title_after(&mut self, fence: Option<u64>) -> String {
        while let Some(step) = self.later.next_if(|step| step.times.fence <= fence) {
            match StepName::parse(&step.name) {
                StepName::Ended(id) => self.open.retain(|open| *open != id),
                _ if step.times.fence.is_none() => {}
                StepName::Begun(id) => self.open.extend([id]),
                StepName::Children(_) | StepName::UnnamedChildren(_) => self.has_waited_for_children = true,
                _ => {}
            }
        }
        let signals: BTreeSet<_> = self.open.iter().filter_map(|id| id.split(':').nth(1)).collect();
        if signals.is_empty() {
            return if self.has_waited_for_children { "Wait for children" } else { "Wait" }.into();
        }
        format!("Wait for the signal “{}”", Vec::from_iter(signals).join("” or “"))
    }
}

pub(super) fn current_wait(detail: &Detail) -> Option<String> {
    match detail.wait.as_ref()?.as_str() {
        _ if detail.awaits_children() => Some("Wait for children".into()),
        signal => (!waits::is_reserved(signal)).then(|| format!("Wait for the signal “{signal}”")),
    }
}
