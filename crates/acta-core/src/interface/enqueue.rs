//! Adding jobs.

use std::any::Any;
use std::sync::{Arc, OnceLock};

use super::{Claim, ClaimAnswer, ClaimOptions, Delivered, Swap, TimedStep};
use crate::model::JobSpec;
use crate::model::stream::Chunk;
use crate::value::{JobId, Namespace, State};

/// Jobs to add to one queue, all or none.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct JobBatch {
    /// The queue.
    pub namespace: Namespace,
    /// The jobs, at most 250,000.
    pub jobs: Vec<JobSpec>,
    /// Other callers wait for this batch. If a transaction has locked the key, lane or name of one job, the store soon
    /// gives up with the code `locked`, so that each job can be added alone.
    pub is_shared: bool,
    /// Nothing is added unless this swap succeeds. No other call comes between the two.
    pub only_if: Option<Box<Swap>>,
    /// A claim on the same queue, which a store may make in the same commit.
    pub carried: Option<Arc<CarriedClaim>>,
    /// The only job is a fork. If it is new, it gets this in the same commit.
    pub inheritance: Option<Arc<Inheritance>>,
}

/// What a fork takes over from its original, which is in the same queue.
#[derive(Clone, Debug)]
pub struct Inheritance {
    /// The original's row and id.
    pub original: (u64, JobId),
    /// The saved steps before the cut, as they are stored.
    pub steps: Vec<TimedStep>,
    /// The parts of its stream that those steps cover.
    pub chunks: Vec<Chunk>,
}

/// The claim of a waiting worker, made right after an add and by the usual rules. It never makes the add fail.
#[derive(Debug)]
pub struct CarriedClaim {
    /// It has no expected job, and asks for no reason or trace.
    pub claim: Claim,
    /// They have a receipt, because the claim may commit although nobody sees its answer.
    pub options: ClaimOptions,
    /// Set once the claim has committed.
    pub answer: Arc<OnceLock<ClaimAnswer>>,
    /// The worker waits until this is dropped. So a store keeps the claim only while it may still commit.
    pub guard: Box<dyn Any + Send + Sync>,
}

impl JobBatch {
    /// A batch of these jobs.
    pub fn new(namespace: Namespace, jobs: Vec<JobSpec>) -> Self {
        Self { namespace, jobs, is_shared: false, only_if: None, carried: None, inheritance: None }
    }

    /// Sets `is_shared`.
    pub fn shared(self, is_shared: bool) -> Self {
        Self { is_shared, ..self }
    }

    /// Sets `only_if`.
    pub fn only_if(self, swap: Option<Swap>) -> Self {
        Self { only_if: swap.map(Box::new), ..self }
    }
}

/// A store's answer for one job of an add.
pub trait AddAnswer {
    /// The job's id, if this call has added it.
    fn created(&self) -> Option<&JobId>;
}

impl AddAnswer for Enqueued {
    fn created(&self) -> Option<&JobId> {
        self.created.then_some(&self.id)
    }
}

impl AddAnswer for Delivered {
    fn created(&self) -> Option<&JobId> {
        if let Self::Now { id, created: true, .. } = self { Some(id) } else { None }
    }
}

/// The result of enqueuing a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Enqueued {
    /// The job's id, or the id of the existing job that holds its key.
    pub id: JobId,
    /// Whether it was added.
    pub created: bool,
    /// The state of that job.
    pub state: State,
    /// Whether the existing job with this key has a different payload.
    pub payload_differs: bool,
}
