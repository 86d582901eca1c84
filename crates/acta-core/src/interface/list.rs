//! Listing jobs, lanes and queues.

use std::collections::BTreeMap;

use crate::model::{Activity, Job, Pause, Queue, Tallies};
use crate::value::{Error, Json, Label, Namespace};

/// A job and its namespace.
#[derive(Clone, Debug, PartialEq)]
pub struct Found {
    /// Its namespace.
    pub namespace: Namespace,
    /// The job.
    pub job: Job,
}

/// A page of jobs.
#[derive(Clone, Debug, PartialEq)]
pub struct Page {
    /// The jobs, newest first.
    pub jobs: Vec<Found>,
    /// Where the next page begins, if there may be one.
    pub next: Option<u64>,
    /// Errors for unreadable namespaces. Jobs from the others are still listed.
    pub unreadable: Vec<Error>,
}

/// Which lanes of a namespace to list, by name.
#[derive(Clone, Debug)]
pub struct LaneFilter {
    /// The namespace.
    pub namespace: Namespace,
    /// Only this lane.
    pub name: Option<Label>,
    /// Start after this name.
    pub after: Option<Label>,
    /// The maximum number of results.
    pub limit: usize,
}

impl LaneFilter {
    /// All lanes of a namespace.
    pub fn all(namespace: Namespace) -> Self {
        Self { namespace, name: None, after: None, limit: usize::MAX }
    }
}

/// Selects the namespaces and details of an overview.
#[derive(Clone, Debug, Default)]
pub struct QueueFilter {
    /// Only this namespace.
    pub namespace: Option<Namespace>,
    /// Include workers and this many minutes of throughput, up to one day.
    pub activity: Option<usize>,
}

impl QueueFilter {
    /// One namespace with its workers and the last hour.
    pub fn closely(namespace: Namespace) -> Self {
        Self { namespace: Some(namespace), activity: Some(60) }
    }

    /// Whether the filter matches this namespace.
    pub fn takes(&self, namespace: &Namespace) -> bool {
        self.namespace.as_ref().is_none_or(|wanted| wanted == namespace)
    }
}

/// The namespaces of a ledger.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Overview {
    /// Each queue with its job counts, ordered by path.
    pub queues: Vec<(Queue, Tallies)>,
    /// The pause details of paused namespaces.
    pub pauses: BTreeMap<Namespace, Pause>,
    /// Workers and throughput, if requested.
    pub activity: BTreeMap<Namespace, Activity>,
    /// Namespaces that can't be read, and why.
    pub unreadable: Vec<Error>,
}

/// The number of bytes that a job counts against the budget of a page.
pub fn page_bytes(job: &Job) -> usize {
    let length = |json: &Json| json.as_str().len();
    let exception = job.detail.exception.as_ref();
    length(&job.identity.payload)
        + job.detail.output.as_ref().map_or(0, length)
        + exception.map_or(0, |exception| exception.message.len() + exception.details.as_ref().map_or(0, length))
}
