//! The released forms of a job, which cannot gain a field.

use std::borrow::Cow;
use std::sync::{Arc, LazyLock};

use crate::model::tick_in;
use crate::relay::Staged;
use crate::store::{Dedup, Deliver, Deliveries, Enqueued, JobBatch, JobSpec};
use crate::{
    Attributes, Backoff, Definition, Error, Family, Identity, Json, Label, Name, Namespace, QueueConfig, Result, Rows,
    Rules, Span, Timestamp, Traceparent,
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
    fn whole(job: JobSpec, method: &str) -> Result<Self> {
        let mut lost = job.attributes.clone();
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

    pub(crate) fn of(JobBatch { namespace, jobs }: JobBatch) -> Result<Self> {
        Ok(Self { namespace, jobs: jobs.into_iter().map(|job| NewJob::whole(job, "add")).collect::<Result<_>>()? })
    }
}

impl Deliver {
    pub(crate) fn of(namespace: Namespace, jobs: Vec<(Label, JobSpec)>) -> Result<Self> {
        let jobs = jobs.into_iter().map(|(key, job)| Ok((key, NewJob::whole(job, "add_once")?)));
        Ok(Self { namespace, deliveries: Deliveries::Arrive(jobs.collect::<Result<_>>()?) })
    }
}

impl<R: Rows> Rules<'_, R> {
    /// See [`Rules::add`].
    pub fn enqueue(&mut self, jobs: &[NewJob]) -> Result<Vec<Enqueued>> {
        self.add(&jobs.iter().cloned().map(Into::into).collect::<Vec<_>>())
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

impl Staged {
    /// See [`Staged::new`].
    pub fn of(namespace: &Namespace, job: &NewJob) -> Result<Self> {
        Self::new(namespace, &job.clone().into())
    }
}

/// Programs build and destructure `Identity` and every type around it, so none of them can gain a field. In memory the
/// attributes are therefore kept in a private slot of the id, which also carries them through wrappers of a store.
impl Identity {
    /// The job's optional attributes.
    pub fn attributes(&self) -> &Attributes {
        static NONE: LazyLock<Attributes> = LazyLock::new(Attributes::default);
        self.id.attributes.as_deref().unwrap_or(&NONE)
    }

    /// Sets the attributes.
    pub fn with_attributes(mut self, attributes: Attributes) -> Self {
        self.id.attributes = (!attributes.is_empty()).then(|| Arc::new(attributes));
        self
    }
}

impl PartialEq for Identity {
    fn eq(&self, other: &Self) -> bool {
        let Self { id, name, lane, key, dedup_key, payload, created_at, backoff, lease, traceparent } = other;
        (&self.id, &self.name, &self.lane, &self.key, &self.dedup_key) == (id, name, lane, key, dedup_key)
            && (&self.payload, &self.created_at, &self.backoff) == (payload, created_at, backoff)
            && (&self.lease, &self.traceparent, self.attributes()) == (lease, traceparent, other.attributes())
    }
}
