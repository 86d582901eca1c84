//! Which of a job's saved steps a restart discards.

use std::collections::HashSet;

use super::{Journal, Nesting};
use crate::interface::{Restart, Spawned};
use crate::model::steps::{CallId, StepName, short};
use crate::value::{Error, Result};

/// How many steps an error lists.
const LISTED: usize = 10;

/// What a restart takes out of a journal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cut {
    /// The names of the saved steps to delete.
    pub discarded: Vec<String>,
    /// The titles of the steps and spawns whose work is done again.
    pub repeats: Vec<String>,
    /// How many children the job still awaits, if it loses a spawn.
    pub children: Option<u64>,
}

/// Whether a job with these saved steps has done or decided anything with its payload.
pub fn has_history<'n>(names: impl IntoIterator<Item = &'n String>) -> bool {
    names.into_iter().map(|name| StepName::parse(name)).any(|step| step.outcome_of().is_some() || step.marks_a_place())
}

impl Cut {
    /// The cut for a restart of a job whose last run has `failed` in a step with this title.
    pub fn of(journal: &Journal, restart: &Restart, failed: Option<&str>) -> Result<Self> {
        let end = match &restart.from_step {
            Some(title) => match start_of(journal, title) {
                Some(start) => start,
                // A failure that has ended the job is not in the journal.
                None if failed == Some(title) => journal.len(),
                None => return Err(unknown_step(journal, title)),
            },
            None if restart.starts_over() => 0,
            None => journal.len(),
        };
        let (kept, rest) = journal.split_at(end);
        let discarded = unfinished(kept, rest).chain(rest.iter().map(|(name, _)| name)).cloned().collect();
        let calls = || rest.iter().filter_map(|(name, _)| StepName::parse(name).outcome_of());
        let last_spawn = kept.iter().rfind(|(name, _)| matches!(StepName::parse(name), StepName::Spawn(_)));
        let children = last_spawn.map_or(Ok(0), |(_, value)| Spawned::from_step(value).map(|spawn| spawn.children))?;
        Ok(Self {
            discarded,
            repeats: calls().map(CallId::title).collect(),
            children: calls().any(|call| call.is_spawn).then_some(children),
        })
    }
}

/// The steps among the `kept` ones that belong to something without a kept end. A step gets new tries, and a wait whose
/// signal is discarded gets a new deadline.
fn unfinished<'j>(kept: &'j Journal, rest: &'j Journal) -> impl Iterator<Item = &'j String> {
    let ended: HashSet<_> =
        kept.iter().filter_map(|(name, _)| StepName::parse(name).outcome_of()).map(|call| call.to_string()).collect();
    let lost: HashSet<_> = rest.iter().map(|(name, _)| name.as_str()).collect();
    kept.iter().map(|(name, _)| name).filter(move |name| match StepName::parse(name) {
        StepName::Begun(id) => lost.contains(StepName::Ended(id).to_string().as_str()),
        step => step.try_of().is_some_and(|(call, _)| !ended.contains(&call.to_string())),
    })
}

/// The first place in the journal that belongs to the step, spawn or wait with this title, or to anything inside it.
fn start_of(journal: &Journal, title: &str) -> Option<usize> {
    let is_chosen = |name: &str| title_of(StepName::parse(name)).is_some_and(|own| own == title || own == short(title));
    let nesting = Nesting::of(journal);
    journal.iter().position(|(name, _)| match StepName::parse(name) {
        StepName::Outer(label) => nesting.0.get(label).is_some_and(|around| around.iter().any(|id| is_chosen(id))),
        _ => is_chosen(name),
    })
}

/// A wait's name, with its number in a loop.
fn wait_title(step: StepName<'_>) -> Option<String> {
    let (count, name) = match step {
        StepName::Sleep(id) | StepName::Children(id) => id.split_once(':')?,
        StepName::Begun(id) | StepName::Ended(id) => {
            id.split_once(':').and_then(|(count, rest)| Some((count, rest.split_once(':')?.1)))?
        }
        _ => return None,
    };
    Some(CallId { is_spawn: false, name, number: count.parse().ok()? }.title())
}

/// The titles of the steps, spawns and waits from which a job can run again, in order.
pub fn titles(journal: &Journal) -> Vec<String> {
    let steps = journal.iter().map(|(name, _)| StepName::parse(name));
    let (titles, mut seen) = (steps.filter_map(title_of), HashSet::new());
    titles.filter(|title| seen.insert(title.clone())).collect()
}

fn title_of(step: StepName<'_>) -> Option<String> {
    step.outcome_of().or(step.try_of().map(|(call, _)| call)).map(CallId::title).or_else(|| wait_title(step))
}

fn unknown_step(journal: &Journal, title: &str) -> Error {
    let mut titles = titles(journal);
    if titles.len() > LISTED {
        titles.splice(LISTED.., ["…".into()]);
    }
    let saved = if titles.is_empty() { "none".into() } else { titles.join(", ") };
    Error::invalid("step", title, format!("is not one of the job's saved steps or waits, which are: {saved}"))
}
