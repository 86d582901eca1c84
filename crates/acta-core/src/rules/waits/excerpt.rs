//! Answers a question from only the steps that it needs, so that a wait costs the same however many a job has.

use std::collections::{BTreeMap, BTreeSet};

use super::{Resolution, Resolver, SavedSteps, WaitQuestion};
use crate::interface::StoreExt as _;
use crate::interface::{FoundStep, StepQuery, Store};
use crate::model::steps::{StepKind, StepName};
use crate::value::{JobId, Json, Result, Timestamp};

/// What has been read of a job's steps.
#[derive(Debug, Default)]
pub struct Excerpt {
    steps: SavedSteps,
    /// The names that were looked up, whether or not they were found.
    names: BTreeSet<String>,
    /// The kinds whose last step was looked up.
    kinds: BTreeSet<StepKind>,
    /// The position and the ordinal of each step.
    places: BTreeMap<String, (i64, u32)>,
    is_complete: bool,
}

/// What must be read before a question can be answered.
#[derive(Debug)]
pub(super) enum Wanted {
    /// A few steps.
    Some(StepQuery),
    /// All steps. New patches may need them, as may jobs that an earlier release has begun.
    All,
}

impl Excerpt {
    /// Like [`resolve`](super::resolve), and first reads the steps that it needs. Ask one question at a time.
    pub async fn resolve(
        &mut self,
        store: &dyn Store,
        id: &JobId,
        question: &WaitQuestion,
        now: Timestamp,
    ) -> Result<Resolution> {
        // The notes of this question depend on no saved step, and saving one again changes nothing.
        self.is_complete |= matches!(question, WaitQuestion::Inside { .. });
        loop {
            match self.try_to_resolve(question, now) {
                Ok(resolution) => return resolution,
                Err(wanted) => self.read(store, id, wanted).await?,
            }
        }
    }

    /// The value of a step, which is read if necessary.
    pub async fn value(&mut self, store: &dyn Store, id: &JobId, name: &str) -> Result<Option<Json>> {
        if !self.steps.contains_key(name) {
            self.read(store, id, Wanted::Some(StepQuery { names: [name.into()].into(), ..StepQuery::default() }))
                .await?;
        }
        Ok(self.steps.get(name).cloned())
    }

    /// What has not been read counts as missing, so one try finds most of what the question needs.
    fn try_to_resolve(&self, question: &WaitQuestion, now: Timestamp) -> Result<Result<Resolution>, Wanted> {
        let mut resolver = Resolver::new(&self.steps, now);
        (resolver.excerpt, resolver.keeps_bookmarks) = ((!self.is_complete).then_some(self), true);
        let answer = resolver.answer(question);
        resolver.wanted.take().map_or_else(|| Ok(answer.map(|answer| (answer, resolver.unsaved))), Err)
    }

    async fn read(&mut self, store: &dyn Store, id: &JobId, wanted: Wanted) -> Result<()> {
        if let Wanted::Some(query) = wanted
            && let Some(found) = store.find_steps(id.clone(), query.clone()).await?
            // A step of an earlier release may be the last of any kind.
            && (query.last.is_empty() || found.iter().all(|step| step.ordinal > 0))
        {
            self.names.extend(query.names);
            self.kinds.extend(query.last);
            for FoundStep { name, value, position, ordinal } in found {
                self.places.insert(name.clone(), (position, ordinal));
                self.steps.insert(name, value);
            }
        } else {
            (self.steps, self.is_complete) = (store.steps(id.clone()).await?.into_iter().collect(), true);
        }
        Ok(())
    }
}

/// Every read of the steps goes through these methods.
impl<'s> Resolver<'s> {
    pub(super) fn value(&self, name: &str) -> Option<&'s Json> {
        let value = self.steps.get(name);
        if value.is_none() && self.excerpt.is_some_and(|excerpt| !excerpt.names.contains(name)) {
            self.want(|query| query.names.extend([name.into()]));
        }
        value
    }

    /// The last step of a kind, and how many there are. Only for an excerpt, because [`SavedSteps`] have no order.
    pub(super) fn last(&self, kind: StepKind) -> Option<(StepName<'s>, usize)> {
        let excerpt = self.excerpt?;
        if !excerpt.kinds.contains(&kind) {
            self.want(|query| query.last.extend([kind]));
        }
        let steps = excerpt.places.iter().map(|(name, (_, ordinal))| (StepName::parse(name), *ordinal as usize));
        steps.filter(|(name, _)| name.kind() == kind).max_by_key(|(_, ordinal)| *ordinal)
    }

    /// Whether a step exists, and was saved before one that the excerpt has.
    pub(super) fn precedes(&self, step: StepName<'_>, other: StepName<'_>) -> bool {
        let position = |step: StepName<'_>| Some(self.excerpt?.places.get(&step.to_string())?.0);
        self.has(step) && position(step) < position(other)
    }

    pub(super) fn all(&self) -> &'s SavedSteps {
        // A step that is only missing from the excerpt may have led here, so any such step is read first.
        if self.excerpt.is_some() {
            self.wanted.borrow_mut().get_or_insert(Wanted::All);
        }
        self.steps
    }

    fn want(&self, add: impl FnOnce(&mut StepQuery)) {
        if let Wanted::Some(query) = self.wanted.borrow_mut().get_or_insert(Wanted::Some(StepQuery::default())) {
            add(query);
        }
    }
}
