//! A builder for per-job enqueue options.

use std::marker::PhantomData;
use std::time::Duration;

use acta_core::interface::Enqueued;
use acta_core::model::{Dedup, JobSpec};
use acta_core::{Backoff, JobId, Json, Label, Name, OnDuplicate, Result, Span, Timestamp, Traceparent};

use super::job::{Job, name_of, namespace_of};
use crate::ledger::{Ledger, unwritable};
use crate::middleware::{Middleware as _, Stack};

/// A job to be enqueued. Options set here override those of the job and its type.
#[must_use = "nothing is enqueued before `enqueue` is called"]
#[derive(Debug)]
pub struct Prepared<'l, J> {
    ledger: &'l Ledger,
    /// Validation errors are deferred until the enqueue.
    job: Result<JobSpec>,
    /// The base time of both the delay and the expiry.
    now: Option<Timestamp>,
    of: PhantomData<fn(&J)>,
}

/// Serialises a typed job.
fn new_job<J: Job>(job: &J) -> Result<JobSpec> {
    let text = serde_json::to_string(job).map_err(|error| unwritable("payload", &error))?;
    let label = |what, text: Option<String>| text.map(|text| Label::new(what, &text)).transpose();
    let dedup = label("dedup key", job.dedup_key())?;
    let mut spec = JobSpec::new(Json::new(text)?);
    spec.name = Some(name_of::<J>()?);
    spec.attributes.typed = true;
    spec.lane = label("lane", job.lane())?;
    spec.key = label("key", job.key())?;
    spec.dedup = dedup.map(|key| Dedup { key, while_live: J::DEDUP_WHILE_LIVE });
    Ok(spec)
}

/// The job as the middleware leaves it.
fn through<J: Job>(stack: &Stack, mut job: JobSpec) -> Result<JobSpec> {
    stack.enqueue(&namespace_of::<J>()?, &mut job).map(|()| job)
}

/// Serialises typed jobs, in order.
pub(crate) fn new_jobs<'j, J: Job>(stack: &Stack, jobs: impl IntoIterator<Item = &'j J>) -> Result<Vec<JobSpec>> {
    let new = |(index, job)| new_job(job).and_then(|job| through::<J>(stack, job)).map_err(|error| error.at(index));
    jobs.into_iter().enumerate().map(new).collect()
}

impl<'l, J: Job> Prepared<'l, J> {
    pub(crate) fn new(ledger: &'l Ledger, job: &J) -> Self {
        Self { ledger, job: new_job(job), now: None, of: PhantomData }
    }

    fn with(mut self, change: impl FnOnce(&mut JobSpec) -> Result<()>) -> Self {
        self.job = self.job.and_then(|mut job| change(&mut job).map(|()| job));
        self
    }

    fn time_after(&mut self, duration: Duration) -> Timestamp {
        self.now.get_or_insert_with(|| self.ledger.clock().now()).plus_ms(Span::of(duration).as_millis())
    }

    /// Sets the lane.
    pub fn lane(self, lane: &str) -> Self {
        self.with(|job| Label::new("lane", lane).map(|lane| job.lane = Some(lane)))
    }

    /// Sets the business key.
    pub fn key(self, key: &str) -> Self {
        self.with(|job| Label::new("key", key).map(|key| job.key = Some(key)))
    }

    /// Sets the deduplication key.
    pub fn dedup_key(self, key: &str) -> Self {
        let dedup = |key| Dedup { key, while_live: J::DEDUP_WHILE_LIVE };
        self.with(|job| Label::new("dedup key", key).map(|key| job.dedup = Some(dedup(key))))
    }

    /// Sets the priority, from 0 to 100, higher first. Only plain queues accept one.
    pub fn priority(self, priority: u8) -> Self {
        self.with(|job| {
            job.priority = Some(priority);
            Ok(())
        })
    }

    /// Sets the earliest time at which the job may run.
    pub fn run_at(self, instant: Timestamp) -> Self {
        self.with(|job| {
            job.run_at = Some(instant);
            Ok(())
        })
    }

    /// Delays the job by `duration`.
    pub fn delay(mut self, duration: Duration) -> Self {
        let instant = self.time_after(duration);
        self.run_at(instant)
    }

    /// Fails the job if it has not been claimed by `instant`.
    pub fn expires_at(self, instant: Timestamp) -> Self {
        self.with(|job| {
            job.expires_at = Some(instant);
            Ok(())
        })
    }

    /// Fails the job if it has not been claimed within `duration`.
    pub fn expires_in(mut self, duration: Duration) -> Self {
        let instant = self.time_after(duration);
        self.expires_at(instant)
    }

    /// Sets how long a claim lasts without a heartbeat.
    pub fn lease(self, duration: Duration) -> Self {
        self.with(|job| {
            job.lease = Some(Span::of(duration));
            Ok(())
        })
    }

    /// Sets how long an attempt may take. See [`Job::TIMEOUT`].
    pub fn timeout(self, duration: Duration) -> Self {
        self.with(|job| {
            job.attributes.timeout = Some(Span::of(duration));
            Ok(())
        })
    }

    /// Sets what happens if the deduplication key is taken. [`OnDuplicate::Replace`] with a delay debounces the job.
    pub fn on_duplicate(self, choice: OnDuplicate) -> Self {
        self.with(|job| {
            job.attributes.on_duplicate = Some(choice);
            Ok(())
        })
    }

    /// With [`OnDuplicate::Replace`]: the replaced job is due no later than this long after it was first added.
    pub fn max_delay(self, duration: Duration) -> Self {
        self.with(|job| {
            job.attributes.max_delay = Some(Span::of(duration));
            Ok(())
        })
    }

    /// Sets an entry of the job's [metadata](crate::Attributes::metadata).
    pub fn metadata(self, key: &str, value: &str) -> Self {
        self.with(|job| {
            job.attributes.metadata.insert(key.into(), value.into());
            Ok(())
        })
    }

    /// Sets how many units of its limits' rates and windows each start of the job uses.
    pub fn cost(self, units: u32) -> Self {
        self.with(|job| {
            job.attributes.cost = Some(units);
            Ok(())
        })
    }

    /// Sets the maximum number of attempts.
    pub fn max_attempts(self, attempts: u32) -> Self {
        self.with(|job| {
            job.max_attempts = Some(attempts);
            Ok(())
        })
    }

    /// Sets the delay between attempts.
    pub fn backoff(self, backoff: Backoff) -> Self {
        self.with(|job| {
            job.backoff = Some(backoff);
            Ok(())
        })
    }

    /// Sets the job's nominal time ([`Context::scheduled_at`](crate::Context::scheduled_at)), for example to make up
    /// for a missed tick. It does not delay the job.
    pub fn scheduled_at(self, instant: Timestamp) -> Self {
        self.with(|job| {
            job.attributes.scheduled_at = Some(instant);
            Ok(())
        })
    }

    /// Sets the W3C `traceparent` value. Defaults to the one from [`Ledger::traced_by`].
    pub fn traceparent(self, header: &str) -> Self {
        self.with(|job| Traceparent::new(header).map(|parent| job.traceparent = Some(parent)))
    }

    /// Runs the job only after `jobs` have succeeded: ids of existing jobs, or [references](Prepared::reference) to
    /// earlier jobs of the same [`JobSet`](crate::JobSet). If one fails or is cancelled, the job is cancelled.
    pub fn after(self, jobs: impl IntoIterator<Item = impl ToString>) -> Self {
        self.with(|job| {
            let ids = jobs.into_iter().map(|id| JobId::new(&id.to_string())).collect::<Result<Vec<_>>>();
            ids.map(|ids| job.attributes.after.extend(ids))
        })
    }

    /// With [`Prepared::after`]: runs the job once its dependencies have finished, whatever their outcome.
    pub fn always(self) -> Self {
        self.with(|job| {
            job.attributes.always = true;
            Ok(())
        })
    }

    /// Names the job so that later jobs of the same [`JobSet`](crate::JobSet) can refer to it.
    pub fn reference(self, name: &str) -> Self {
        self.with(|job| Name::new("ref", name).map(|name| job.attributes.reference = Some(name)))
    }

    pub(crate) fn into_parts(self) -> (&'l Ledger, Result<JobSpec>) {
        (self.ledger, self.job.and_then(|job| through::<J>(&self.ledger.stack, job)))
    }

    /// Enqueues the job. It is durable when this returns.
    pub async fn enqueue(self) -> Result<Enqueued> {
        let job = through::<J>(&self.ledger.stack, self.job?)?;
        self.ledger.define::<J>().await?;
        self.ledger.send(namespace_of::<J>()?, job).await
    }
}
