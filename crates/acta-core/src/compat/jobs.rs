//! The released forms of a job, which cannot gain a field.

use std::borrow::Cow;

use crate::internal::check_deliveries;
use crate::model::tick_in;
use crate::snapshot::{SnapshotBackend, SnapshotStore};
use crate::store::{Dedup, Delivered, Enqueued, JobBatch, JobFilter, JobSpec, Page};
use crate::{
    Attributes, Backoff, Definition, Error, Family, Json, Label, Name, Namespace, QueueConfig, Result, Rows, Rules,
    Span, Timestamp, Traceparent,
};

/// A [`JobBatch`] of [`NewJob`]s.
#[derive(Clone, Debug)]
pub struct Enqueue {
    /// The namespace.
    pub namespace: Namespace,
    /// The jobs, at most 250,000 per call.
    pub jobs: Vec<NewJob>,
}

/// A [`JobSpec`] with the options of the first release.
#[derive(Clone, Debug)]
pub struct NewJob {
    /// The job definition.
    pub name: Option<Name>,
    /// The job's input.
    pub payload: Json,
    /// The lane, whose jobs run one at a time in order.
    pub lane: Option<Label>,
    /// 0 to 100, higher first; plain namespaces only.
    pub priority: Option<u8>,
    /// The earliest time at which the job can be claimed.
    pub run_at: Option<Timestamp>,
    /// Failed if not claimed by then.
    pub expires_at: Option<Timestamp>,
    /// The lease of a claim that does not ask for one.
    pub lease: Option<Span>,
    /// A business key, to search by.
    pub key: Option<Label>,
    /// At most one job of this key.
    pub dedup: Option<Dedup>,
    /// The maximum number of attempts.
    pub max_attempts: Option<u32>,
    /// Whether a failed job may be retried.
    pub retryable: Option<bool>,
    /// The delay between attempts.
    pub backoff: Option<Backoff>,
    /// The trace that it belongs to.
    pub traceparent: Option<Traceparent>,
}

/// Converts between the two forms of a job to add.
macro_rules! convert {
    ($job:expr => $to:ident $(, $($more:tt)*)?) => {{
        let job = $job;
        $to {
            name: job.name,
            payload: job.payload,
            lane: job.lane,
            priority: job.priority,
            run_at: job.run_at,
            expires_at: job.expires_at,
            lease: job.lease,
            key: job.key,
            dedup: job.dedup,
            max_attempts: job.max_attempts,
            retryable: job.retryable,
            backoff: job.backoff,
            traceparent: job.traceparent,
            $($($more)*)?
        }
    }};
}

impl From<NewJob> for JobSpec {
    fn from(job: NewJob) -> Self {
        convert!(job => Self, attributes: Attributes::default())
    }
}

impl From<Enqueue> for JobBatch {
    fn from(Enqueue { namespace, jobs }: Enqueue) -> Self {
        Self::new(namespace, jobs.into_iter().map(Into::into).collect())
    }
}

impl NewJob {
    /// A job with this payload and no options set.
    pub fn new(payload: Json) -> Self {
        Self::without_attributes(JobSpec::new(payload))
    }

    /// See [`JobSpec::check`].
    pub fn check(&self, family: Family, definition: Option<&Definition>) -> Result<()> {
        JobSpec::from(self.clone()).check(family, definition)
    }

    pub(crate) fn without_attributes(job: JobSpec) -> Self {
        convert!(job => Self)
    }

    /// The job for a store that knows only this form. It refuses to drop an attribute that could not be read back.
    pub(super) fn whole(job: JobSpec, method: &str) -> Result<Self> {
        let mut lost = Attributes { typed: false, ..job.attributes.clone() };
        lost.scheduled_at.take_if(|at| job.dedup.as_ref().and_then(|dedup| tick_in(&dedup.key)) == Some(*at));
        if lost.is_empty() {
            return Ok(Self::without_attributes(job));
        }
        Err(Error::unsupported(&format!("{method}, which a job with attributes needs")))
    }
}

impl Enqueue {
    /// Rejects a batch that exceeds the size limit.
    pub fn check(&self) -> Result<()> {
        crate::rules::check_batch_size(self.jobs.len())
    }
}

impl<R: Rows> Rules<'_, R> {
    /// See [`Rules::add`].
    pub fn enqueue(&mut self, jobs: &[NewJob]) -> Result<Vec<Enqueued>> {
        self.add(&jobs.iter().cloned().map(Into::into).collect::<Vec<_>>())
    }

    /// See [`Rules::add_once`] and [`Rules::close_deliveries`].
    pub fn deliver(&mut self, deliveries: &Deliveries) -> Result<Vec<Delivered>> {
        match deliveries {
            Deliveries::Arrive(jobs) => self.add_once(&arrivals(jobs.clone())),
            Deliveries::Close(keys) => self.close_deliveries(keys),
        }
    }
}

impl QueueConfig {
    /// See [`QueueConfig::complete`].
    pub fn apply<'j>(&self, job: &'j NewJob) -> Cow<'j, NewJob> {
        match self.complete(&job.clone().into()) {
            Cow::Borrowed(_) => Cow::Borrowed(job),
            Cow::Owned(completed) => Cow::Owned(NewJob::without_attributes(completed)),
        }
    }
}

/// The arguments of [`Store::add_once`](crate::Store::add_once) or [`Store::close_deliveries`](crate::Store::close_deliveries).
#[derive(Clone, Debug)]
pub struct Deliver {
    /// The namespace.
    pub namespace: Namespace,
    /// The deliveries to accept or close.
    pub deliveries: Deliveries,
}

/// An atomic batch of deliveries. Each gets one result, in order.
#[derive(Clone, Debug)]
pub enum Deliveries {
    /// Adds these jobs, skipping deliveries that were already accepted or closed.
    Arrive(Vec<(Label, NewJob)>),
    /// Blocks future deliveries with these keys, and reports those already accepted.
    Close(Vec<Label>),
}

impl Deliveries {
    /// Rejects a batch that exceeds the size limit.
    pub fn check(&self) -> Result<()> {
        let size = match self {
            Self::Arrive(arrivals) => arrivals.len(),
            Self::Close(keys) => keys.len(),
        };
        check_deliveries(size)
    }
}

pub(super) fn arrivals(jobs: Vec<(Label, NewJob)>) -> Vec<(Label, JobSpec)> {
    jobs.into_iter().map(|(key, job)| (key, job.into())).collect()
}

impl<K: SnapshotBackend> SnapshotStore<K> {
    /// The earlier form of [`crate::Store::add`].
    pub fn enqueue(&mut self, enqueue: &Enqueue) -> Result<Vec<Enqueued>> {
        self.on_new(&enqueue.namespace, |rules| rules.enqueue(&enqueue.jobs))
    }

    /// The earlier form of [`crate::Store::add_once`].
    pub fn deliver(&mut self, deliver: &Deliver) -> Result<Vec<Delivered>> {
        self.on_new(&deliver.namespace, |rules| rules.deliver(&deliver.deliveries))
    }

    /// The earlier form of [`crate::Store::search`].
    pub fn jobs(&mut self, filter: &JobFilter) -> Result<Page> {
        self.search(&filter.clone().into())
    }
}
