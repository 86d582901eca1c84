//! Matches each sleep to its saved deadline.

use super::{PendingWait, Resolver, WaitAnswer, WaitCall};
use crate::model::steps::StepName;
use crate::model::waits::woken_note;
use crate::value::{Result, Timestamp};

impl Resolver<'_> {
    pub(super) fn sleep(&mut self, call: &WaitCall, asked: Timestamp) -> Result<WaitAnswer> {
        let id = format!("{}:{}", call.count, call.label()?);
        let step = StepName::Sleep(&id);
        if let Some(until) = self.get(step)? {
            return Ok(self.sleep_until(step, until));
        }
        let Some((unnamed, until)) = self.take_over_sleep(call, &id, asked)? else {
            let until = self.mark(call, step, asked)?;
            return Ok(WaitAnswer { is_new: true, ..self.sleep_until(step, until) });
        };
        self.mark(call, step, until)?;
        Ok(self.sleep_until(StepName::parse(&unnamed), until).and(step.to_string()))
    }

    /// Answers a sleep whose deadline `until` is kept in `step`. An operator's wake-up ends only a sleep that was
    /// already saved, not a new one with the same deadline.
    pub(super) fn sleep_until(&self, step: StepName<'_>, until: Timestamp) -> WaitAnswer {
        let is_over = until <= self.now || (self.has(step) && self.value(&woken_note(until)).is_some());
        let pending = (!is_over).then_some(PendingWait { signal: None, until: Some(until) });
        WaitAnswer { pending, ..WaitAnswer::reaching(step) }
    }
}
