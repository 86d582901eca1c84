//! Helpers for tests of dependencies and children.

use acta_core::interface::{
    Claimant, Contact, Enqueued, Failure, JobBatch, LinkQuery, Outcome, Relation, Spawn, Spawned, wait_for_children,
};
use acta_core::model::{JobSpec, LinkStatus};
use acta_core::{Job, JobId, Name, Result, State, StoreExt as _};

use crate::fixture::{Fixture, json, label, namespace};

/// A job that runs after these ids or references.
pub fn after<T: ToString>(jobs: &[T]) -> JobSpec {
    let mut job = plain();
    job.attributes.after = jobs.iter().map(|id| JobId::trusted(id.to_string())).collect();
    job
}

/// A job without options.
pub fn plain() -> JobSpec {
    JobSpec::new(json("{}"))
}

/// A failure that no retry follows, outside job queues.
pub fn rejected() -> Outcome {
    Outcome::Failed(Failure::new(acta_core::model::FailureKind::Business, "rejected"))
}

/// Chains the options of a job.
pub trait Options: Sized {
    /// Changes the job.
    #[must_use]
    fn with(self, change: impl FnOnce(&mut JobSpec)) -> Self;

    /// Sets its lane.
    #[must_use]
    fn lane(self, lane: &str) -> Self {
        self.with(|job| job.lane = Some(label(lane)))
    }

    /// Sets its `ref`.
    #[must_use]
    fn named(self, name: &str) -> Self {
        self.with(|job| job.attributes.reference = Some(Name::trusted(name)))
    }

    /// Marks it `always`.
    #[must_use]
    fn always(self) -> Self {
        self.with(|job| job.attributes.always = true)
    }

    /// Sets its deduplication key.
    #[must_use]
    fn unique(self, key: &str) -> Self {
        self.with(|job| job.dedup = Some(acta_core::model::Dedup { key: label(key), while_live: false }))
    }
}

impl Options for JobSpec {
    fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }
}

impl Fixture {
    /// Adds jobs that may have attributes.
    pub async fn try_link(&self, path: &str, jobs: Vec<JobSpec>) -> Result<Vec<Enqueued>> {
        self.store.add(JobBatch::new(namespace(path), jobs)).await
    }

    /// Like [`Fixture::try_link`]; fails the test if they are refused.
    pub async fn link<const N: usize>(&self, path: &str, jobs: [JobSpec; N]) -> [JobId; N] {
        let added = self.try_link(path, jobs.into()).await.unwrap();
        std::array::from_fn(|index| added[index].id.clone())
    }

    /// A spawn by a claimed job.
    pub async fn spawn_of(&self, parent: &Job, step: &str, path: &str, jobs: Vec<JobSpec>) -> Spawn {
        let (id, claimant) = (parent.identity.id.clone(), Claimant::fence(parent.standing.fence));
        Spawn::new(self.found(&id).await.namespace, id, claimant, step, JobBatch::new(namespace(path), jobs))
    }

    /// Spawns awaited children.
    pub async fn spawn(&self, parent: &Job, step: &str, path: &str, jobs: Vec<JobSpec>) -> Result<Spawned> {
        self.store.spawn(self.spawn_of(parent, step, path, jobs).await).await
    }

    /// Adds a parent to the queue `parents`, which spawns these children and waits for them.
    pub async fn family(&self, path: &str, children: Vec<JobSpec>) -> (JobId, Vec<JobId>) {
        self.link("parents", [plain()]).await;
        let parent = self.claim_one("parents", "r").await;
        let children = self.spawn(&parent, "all", path, children).await.unwrap().ids;
        self.settle("parents", &parent, wait_for_children()).await.unwrap();
        (parent.identity.id, children)
    }

    /// Claims the next job, which must be this one, and settles it.
    pub async fn run(&self, path: &str, id: &JobId, outcome: Outcome) {
        let job = self.claim_one(path, "r").await;
        assert_eq!(job.identity.id, *id);
        self.settle(path, &job, outcome).await.unwrap();
    }

    /// The states of these jobs, after every queue has acted on its notices.
    pub async fn settled<const N: usize>(&self, ids: [&JobId; N]) -> [State; N] {
        while let Some(queue) = self.store.notified_queues().await.unwrap().pop() {
            self.store.recover(queue, Contact::unbroken()).await.unwrap();
        }
        let mut states = [State::Ready; N];
        for (state, id) in states.iter_mut().zip(ids) {
            *state = self.state(id).await;
        }
        states
    }

    /// The first page of related jobs.
    pub async fn related(&self, id: &JobId, relation: Relation) -> Vec<(JobId, LinkStatus)> {
        let page = self.store.links(LinkQuery::new(id.clone(), relation)).await.unwrap();
        page.links.into_iter().map(|link| (link.id, link.status)).collect()
    }
}
