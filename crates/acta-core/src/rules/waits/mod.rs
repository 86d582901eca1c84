//! Decides what a handler does at a wait or a patch, from nothing but the job's saved steps.
//!
//! A Rust handler calls [`resolve`] itself, and the clients through a route. No value of the application is read, so
//! no encryption key is needed.

mod known;
mod patches;
mod pending;
mod question;
mod signals;
mod sleeps;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::known::{KnownWait, known_waits};
pub use self::pending::{PendingWait, suspension};
pub use self::question::{Deadline, WaitAnswer, WaitCall, WaitQuestion};
use crate::interface::Spawned;
use crate::model::ChildCounts;
use crate::model::steps::{StepName, short};
use crate::value::{Error, Json, Result, Timestamp};

/// A job's saved steps, by name.
pub type SavedSteps = BTreeMap<String, Json>;

/// Answers a question. The answer holds once the returned steps are saved, in their order.
pub fn resolve(
    steps: &SavedSteps,
    question: &WaitQuestion,
    now: Timestamp,
) -> Result<(WaitAnswer, Vec<(String, Json)>)> {
    let mut resolver = Resolver::new(steps, now);
    let answer = match question {
        WaitQuestion::Sleep { call, until } => resolver.sleep(call, until.from(now))?,
        WaitQuestion::Signal { call, signal, until, passed } => {
            resolver.signal(call, signal, until.map(|until| until.from(now)), passed)?
        }
        WaitQuestion::Children { call, spawned } => resolver.children(call, *spawned)?,
        WaitQuestion::Patch { name, ahead, last } => resolver.patch(name, ahead, *last)?,
        WaitQuestion::Inside { steps, within } => {
            steps.iter().try_for_each(|step| resolver.note_inside(step, within))?;
            WaitAnswer::default()
        }
    };
    Ok((answer, resolver.unsaved))
}

struct Resolver<'s> {
    steps: &'s SavedSteps,
    now: Timestamp,
    unsaved: Vec<(String, Json)>,
}

impl<'s> Resolver<'s> {
    fn new(steps: &'s SavedSteps, now: Timestamp) -> Self {
        Self { steps, now, unsaved: Vec::new() }
    }

    fn names(&self) -> impl Iterator<Item = StepName<'s>> + use<'s> {
        self.steps.keys().map(|name| StepName::parse(name))
    }

    fn has(&self, name: StepName<'_>) -> bool {
        self.steps.contains_key(&name.to_string())
    }

    fn get<T: DeserializeOwned>(&self, name: StepName<'_>) -> Result<Option<T>> {
        let name = name.to_string();
        let value = self.steps.get(&name).map(|value| serde_json::from_str(value.as_str())).transpose();
        value.map_err(|error| Error::invalid("step", &name, format!("does not have the value of a wait: {error}")))
    }

    /// Returns the value that is saved under `name`. If there is none, adds `value` as a step to save and returns it.
    fn keep<T: Serialize + DeserializeOwned>(&mut self, name: StepName<'_>, value: T) -> Result<T> {
        if let Some(saved) = self.get(name)? {
            return Ok(saved);
        }
        self.unsaved.push((name.to_string(), Json::new(serde_json::json!(value).to_string())?));
        Ok(value)
    }

    /// Like [`Resolver::keep`], for a step that marks the place of a call.
    fn mark<T: Serialize + DeserializeOwned>(&mut self, call: &WaitCall, name: StepName<'_>, value: T) -> Result<T> {
        if !call.within.is_empty() && !self.has(name) {
            self.note_inside(&name.to_string(), &call.within)?;
        }
        self.keep(name, value)
    }

    fn note_inside(&mut self, step: &str, within: &[String]) -> Result<()> {
        if !within.is_empty() {
            self.keep(StepName::Outer(&short(step)), within.to_vec())?;
        }
        self.keep(StepName::Inner(&short(step)), step.to_owned()).map(drop)
    }

    /// The innermost step around a saved one.
    fn step_around(&self, step: StepName<'_>) -> Result<Option<String>> {
        Ok(self.get::<Vec<String>>(StepName::Outer(&short(&step.to_string())))?.and_then(|mut steps| steps.pop()))
    }

    /// A wait covers the children that were spawned before it was first reached, so later spawns add none.
    fn children(&mut self, call: &WaitCall, spawned: u64) -> Result<WaitAnswer> {
        let (id, number) =
            (format!("{}:{}", call.count, call.label()?), call.outside.saturating_add(call.count).to_string());
        let numbered = StepName::UnnamedChildren(&number);
        // Later runs skip the waits inside a saved step, so one of those may have taken this number.
        let is_taken = self.has(numbered) && self.step_around(numbered)?.as_ref() != call.within.last();
        let step = if call.name.is_some() || is_taken { StepName::Children(&id) } else { numbered };
        let mut so_far = 0;
        if !self.has(step) {
            for (_, value) in self.steps.iter().filter(|(name, _)| matches!(StepName::parse(name), StepName::Spawn(_)))
            {
                so_far = Spawned::from_step(value)?.children.max(so_far);
            }
        }
        // A changed handler may now have another spawn before this wait.
        Ok(WaitAnswer::covering(step, self.mark(call, step, so_far)?.max(spawned)))
    }
}

impl WaitAnswer {
    fn covering(step: StepName<'_>, children: u64) -> Self {
        Self { uncounted: children, children: Some(ChildCounts::default()), ..Self::reaching(step) }
    }

    fn reaching(step: StepName<'_>) -> Self {
        Self { reached: vec![step.to_string()], ..Self::default() }
    }
}
