//! Tells whether an earlier run of a job has gone past the place of a patch.

use std::cell::LazyCell;

use super::question::check_name;
use super::{Resolver, WaitAnswer};
use crate::model::steps::{StepName, short};
use crate::value::Result;

impl Resolver<'_> {
    pub(super) fn patch(&mut self, name: &str, ahead: &[String], is_last_look: bool) -> Result<WaitAnswer> {
        check_name("patch", name)?;
        let label = short(name);
        let step = StepName::Patch(&label);
        let mut patched = self.get(step)?;
        if patched.is_none() {
            let is_new = !self.has_been_further(ahead)?;
            // The steps ahead may belong to another branch, so `false` is saved only when no branch can go further.
            if is_new || is_last_look {
                patched = Some(self.keep(step, is_new)?);
            }
        }
        Ok(WaitAnswer { patched, ..WaitAnswer::default() })
    }

    fn has_been_further(&self, ahead: &[String]) -> Result<bool> {
        // Otherwise the log is the only trace of the job's waits.
        let binds_entries = LazyCell::new(|| self.binds_entries());
        for step in ahead.iter().map(|name| StepName::parse(name)) {
            let counts = step.marks_a_place() && !(matches!(step, StepName::Entry(_)) && *binds_entries);
            if counts && !self.is_skipped(step)? && !self.is_replaced(step)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a named wait has taken over this unnamed one, and marks its place with a step of its own.
    fn is_replaced(&self, step: StepName<'_>) -> Result<bool> {
        let may_be = matches!(step, StepName::UnnamedSleep(_) | StepName::UnnamedChildren(_));
        Ok(may_be && self.taken_over()?.contains(&step.to_string()))
    }

    /// Whether no run comes to this step again, because it is inside a step that has an outcome.
    fn is_skipped(&self, step: StepName<'_>) -> Result<bool> {
        let plain = if let StepName::Awaited(name) = step { StepName::Handler(name) } else { step };
        let mut labels = [step, plain].into_iter().map(|name| short(&name.to_string()));
        let Some(label) = labels.find(|label| self.has(StepName::Inner(label))) else { return Ok(false) };
        let is_saved = |outer: &String| {
            [StepName::Handler(outer), StepName::Awaited(outer), StepName::Failed(outer)]
                .iter()
                .any(|step| self.has(*step))
        };
        Ok(self.get::<Vec<String>>(StepName::Outer(&label))?.is_none_or(|outer| outer.iter().any(is_saved)))
    }
}
