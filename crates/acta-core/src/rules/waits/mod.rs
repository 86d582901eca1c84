//! Decides what a handler does at a wait, a patch or a failed try, from nothing but the job's saved steps.
//!
//! A Rust handler calls [`resolve`] itself, and the clients through a route. No value of the application is read, so
//! no encryption key is needed.

mod children;
mod commits;
mod excerpt;
mod inbox;
mod known;
mod outcomes;
mod patches;
mod pending;
mod question;
mod replays;
mod retries;
mod returns;
mod signals;
mod sleeps;
#[cfg(test)]
mod tests;
mod unnamed;

use std::cell::RefCell;
use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;

use self::children::ChildLookup;
pub use self::children::gone_on_without_children;
pub use self::commits::{StepTransaction, TentativeStep};
pub use self::excerpt::Excerpt;
use self::excerpt::Wanted;
pub use self::known::{KnownWait, ended_wait, has_parallel_signal_waits, known_waits};
pub use self::outcomes::Outcomes;
pub use self::pending::{PendingWait, suspension};
pub use self::question::{Deadline, FailedTry, OutcomesNote, WaitAnswer, WaitCall, WaitQuestion};
pub use self::replays::replay_warning;
pub use self::retries::PlannedRetry;
pub use self::signals::unread_in_log;
use crate::interface::Store;
use crate::model::steps::{StepName, short};
use crate::value::{Error, JobId, Json, Result, Timestamp};

/// A job's saved steps, by name.
pub type SavedSteps = BTreeMap<String, Json>;

/// An answer, and the steps to save, in their order, before it holds.
pub type Resolution = (WaitAnswer, Vec<(String, Json)>);

/// Answers a question.
pub fn resolve(steps: &SavedSteps, question: &WaitQuestion, now: Timestamp) -> Result<Resolution> {
    let mut resolver = Resolver::new(steps, now);
    Ok((resolver.answer(question)?, resolver.unsaved))
}

fn parse<T: DeserializeOwned>(step: &str, value: &Json) -> Result<T> {
    serde_json::from_str(value.as_str())
        .map_err(|error| Error::invalid("step", step, format!("does not have the value of a wait: {error}")))
}

struct Resolver<'s> {
    steps: &'s SavedSteps,
    /// Set unless `steps` are all of the job's steps.
    excerpt: Option<&'s Excerpt>,
    /// What the excerpt has lacked. The answer is then void.
    wanted: RefCell<Option<Wanted>>,
    /// A bookmark relies on the order of the steps, which only one question at a time can keep.
    keeps_bookmarks: bool,
    now: Timestamp,
    unsaved: Vec<(String, Json)>,
}

impl<'s> Resolver<'s> {
    fn new(steps: &'s SavedSteps, now: Timestamp) -> Self {
        Self { steps, excerpt: None, wanted: RefCell::default(), keeps_bookmarks: false, now, unsaved: Vec::new() }
    }

    fn answer(&mut self, question: &WaitQuestion) -> Result<WaitAnswer> {
        let now = self.now;
        if let Some(answer) = question.signal_key().map(|key| self.abandoned(&key)).transpose()?.flatten() {
            return Ok(answer);
        }
        match question {
            WaitQuestion::Sleep { call, until } => self.sleep(call, until.from(now)),
            WaitQuestion::Signal { call, signal, until } => self.signal(call, signal, until.map(|at| at.from(now))),
            WaitQuestion::Inbox { call, signal } => self.inbox(call, signal),
            // Only an amendment can act on it.
            WaitQuestion::Dropped { .. } => Ok(WaitAnswer::default()),
            WaitQuestion::Limit { .. } => Err(Error::conflict("only the ledger can give a step its units")),
            WaitQuestion::Retry(failed) => self.retry(failed),
            WaitQuestion::Unseen { children, seen } => Ok(Self::unseen(*children, *seen)),
            WaitQuestion::Children { call, spawned } => self.children(call, *spawned),
            WaitQuestion::Patch { name, ahead, last } => self.patch(name, ahead, *last),
            WaitQuestion::Inside { steps, within } => {
                steps.iter().try_for_each(|step| self.note_inside(step, within))?;
                Ok(WaitAnswer::default())
            }
            WaitQuestion::Committed { steps, last } => Ok(self.committed(steps, last.as_ref())),
            WaitQuestion::RolledBack { calls, last } => Ok(Self::rolled_back(calls, last.as_ref())),
        }
    }

    fn names(&self) -> impl Iterator<Item = StepName<'s>> + use<'s> {
        self.all().keys().map(|name| StepName::parse(name))
    }

    /// Whether the job's waits save which entries they take. Release 0.2 and robots that wait by themselves do not.
    fn binds_entries(&self) -> bool {
        self.names().any(|name| matches!(name, StepName::Begun(_) | StepName::Inbox(_)))
    }

    fn has(&self, name: StepName<'_>) -> bool {
        self.value(&name.to_string()).is_some()
    }

    fn get<T: DeserializeOwned>(&self, name: StepName<'_>) -> Result<Option<T>> {
        let name = name.to_string();
        self.value(&name).map(|value| parse(&name, value)).transpose()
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
        self.note_place(call, name)?;
        self.keep(name, value)
    }

    /// Records the steps around a wait that has not saved `name` yet.
    fn note_place(&mut self, call: &WaitCall, name: StepName<'_>) -> Result<()> {
        if call.within.is_empty() || self.has(name) {
            return Ok(());
        }
        self.note_inside(&name.to_string(), &call.within)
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
}

/// What an answer needs to know besides the saved steps.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Lookup {
    Children(ChildLookup),
    Transactions { calls: Vec<TentativeStep>, last: Option<String> },
}

impl WaitAnswer {
    /// Adds what the saved steps of the job `id` do not tell.
    pub async fn complete(&mut self, store: &dyn Store, id: &JobId) -> Result<()> {
        match self.lookup.take() {
            Some(Lookup::Children(lookup)) => self.read_children(store, id, lookup).await,
            Some(Lookup::Transactions { calls, last }) => self.read_transactions(store, &calls, last.as_deref()).await,
            None => Ok(()),
        }
    }

    fn reaching(step: StepName<'_>) -> Self {
        Self { reached: vec![step.to_string()], ..Self::default() }
    }

    /// Reaches a further step.
    fn and(mut self, step: String) -> Self {
        self.reached.push(step);
        self
    }
}
