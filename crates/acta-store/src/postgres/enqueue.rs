//! Enqueueing.

use std::borrow::Borrow;

use acta_core::interface::{Delivered, Enqueued, JobBatch, Record, RequestKey};
use acta_core::model::JobSpec;
use acta_core::rules::enqueue::shrinking;
use acta_core::{Error, JobId, Label, Name, Namespace, Result, Span, Traceparent};
use tokio_postgres::Row;

use super::PostgresStore;
use super::composite::{Composites, Fields, Jsonb};
use super::connection::Param;
use super::connection::capacity::Call;
use super::rows::cells::millis;
use super::session::{Session, count_of, params, statement, written};
use super::{codec, records};

/// The first arguments of `acta._add` and `acta._add_keyed`.
pub(super) struct NewJobs {
    queue: String,
    jobs: Composites,
    stems: Vec<String>,
    now: Option<i64>,
}

impl NewJobs {
    pub(super) fn of(batch: &JobBatch, stems: Vec<String>, now: Option<i64>) -> Result<Self> {
        Ok(Self { queue: batch.namespace.to_string(), jobs: encode(&batch.jobs)?, stems, now })
    }

    /// The first four parameters, followed by `rest`.
    pub(super) fn params<'p>(&'p self, rest: &[Param<'p>]) -> Vec<Param<'p>> {
        let first: &[Param<'p>] =
            params![self.queue => TEXT, self.jobs => UNKNOWN, self.stems => TEXT_ARRAY, self.now => INT8];
        [first, rest].concat()
    }
}

fn encode(specs: impl IntoIterator<Item = impl Borrow<JobSpec>>) -> Result<Composites> {
    let mut jobs = Composites::default();
    specs.into_iter().try_for_each(|job| push(&mut jobs, job.borrow()))?;
    Ok(jobs)
}

/// Appends a job as an `acta.new_job`.
fn push(jobs: &mut Composites, job: &JobSpec) -> Result<()> {
    jobs.push(params![
        job.payload.as_str() => TEXT,
        job.name.as_ref().map(Name::as_str) => TEXT,
        job.lane.as_ref().map(Label::as_str) => TEXT,
        job.priority.map(i32::from) => INT4,
        millis(job.run_at) => INT8,
        millis(job.expires_at) => INT8,
        job.lease.map(Span::as_millis) => INT8,
        job.key.as_ref().map(Label::as_str) => TEXT,
        job.dedup.as_ref().map(|dedup| dedup.key.as_str()) => TEXT,
        job.dedup.as_ref().map(|dedup| dedup.while_live) => BOOL,
        job.max_attempts.map(count_of) => INT4,
        job.retryable => BOOL,
        job.backoff.as_ref().and_then(|backoff| written(backoff).ok()) => TEXT,
        job.traceparent.as_ref().map(Traceparent::as_str) => TEXT,
        acta_core::model::encode_attributes(&job.attributes).map(Jsonb) => JSONB,
    ])
}

/// Decodes an array of `acta.added`.
pub(super) fn enqueued(rows: &[Row]) -> Result<Vec<Enqueued>> {
    let decode = |mut added: Fields<'_>| {
        let (id, created) = (JobId::trusted(added.read::<&str>()?), added.read()?);
        Ok(Enqueued { id, created, state: codec::state_of(added.read()?)?, payload_differs: added.read()? })
    };
    Fields::of(rows)?.into_iter().map(decode).collect()
}

/// Decodes an array of `acta.added` that may be the answers to a repeat.
fn delivered(rows: &[Row]) -> Result<Vec<Delivered>> {
    let decode = |mut added: Fields<'_>| {
        let (id, created) = (JobId::trusted(added.read::<&str>()?), added.read()?);
        Ok(match added.read()? {
            Some(state) => Delivered::Now { id, created, state: codec::state_of(state)? },
            None => Delivered::Before(id),
        })
    };
    Fields::of(rows)?.into_iter().map(decode).collect()
}

impl PostgresStore {
    pub(super) async fn enqueue_jobs(&self, batch: JobBatch) -> Result<Vec<Enqueued>> {
        let rest: &[Param<'_>] = params![false => BOOL];
        self.add_with(batch, None, (statement!("enqueue"), rest), enqueued, |added| added.created).await
    }

    pub(super) async fn enqueue_if(&self, batch: JobBatch, record: Record) -> Result<Vec<Enqueued>> {
        let (mut randoms, queue, now) = (self.randoms().await, batch.namespace.clone(), self.given_now());
        let jobs = NewJobs::of(&batch, self.stems(&mut randoms, &queue, batch.jobs.len()), now)?;
        let add = move |session: &Session| {
            if !record.is_among(&records::hold(session, &record.kind, &[&record.key], now)?) {
                return Ok(Vec::new());
            }
            let params = jobs.params(params![false => BOOL]);
            enqueued(&session.all_in(Some(batch.namespace.family()), statement!("enqueue"), &params)?)
        };
        let added = self.write(add).await?;
        randoms.take(added.iter().filter(|job| job.created).count());
        self.wake(&queue).await;
        Ok(added)
    }

    pub(super) async fn enqueue_request(&self, batch: JobBatch, key: &RequestKey) -> Result<Vec<Delivered>> {
        let keys: Vec<_> = key.delivery_keys().take(batch.jobs.len()).map(|key| key.to_string()).collect();
        let record = key.record();
        let (content, until) = (record.value.as_str(), record.expires_at.as_millis());
        let timed = key.timed_keys().next();
        let timed_stem = timed.as_ref().and_then(|first| first.as_str().strip_suffix('0'));
        let rest: &[Param<'_>] =
            params![keys => TEXT_ARRAY, record.key => TEXT, content => TEXT, until => INT8, timed_stem => TEXT];
        let is_created = |answer: &Delivered| matches!(answer, Delivered::Now { created: true, .. });
        self.add_with(batch, Some(key), (statement!("enqueue_request"), rest), delivered, is_created).await
    }

    /// Waits until no other try of this request is in progress, and returns whether one was accepted.
    async fn has_accepted(&self, queue: &Namespace, request: Option<&RequestKey>) -> Result<bool> {
        let Some(request) = request else { return Ok(false) };
        let (record, now) = (request.record().clone(), self.given_now());
        self.write(move |session| records::hold(session, &record.kind, &[&record.key], now)).await?;
        request.was_accepted(self, queue).await
    }

    /// Runs a statement that adds a batch, given its further parameters and the key of its request.
    async fn add_with<T>(
        &self,
        JobBatch { namespace, jobs, is_shared, .. }: JobBatch,
        request: Option<&RequestKey>,
        (sql, rest): (&str, &[Param<'_>]),
        decode: fn(&[Row]) -> Result<Vec<T>>,
        is_created: fn(&T) -> bool,
    ) -> Result<Vec<T>> {
        let mut randoms = self.randoms().await;
        // To save memory, a large batch is freed as it is encoded, and its encoding is freed before reading answers.
        let (count, jobs) = (jobs.len(), encode(shrinking(jobs))?);
        let stems = self.stems(&mut randoms, &namespace, count);
        let jobs = NewJobs { queue: namespace.to_string(), jobs, stems, now: self.given_now() };
        self.notifier.called();
        let mut call = if is_shared { Call::SharedAdd } else { Call::Other };
        let rows = loop {
            match self.notifier.after(call, &namespace, (sql, &jobs.params(rest))).await {
                Err(error) if call == Call::SharedAdd && error.is_busy() && !error.is_queue_full() => {}
                rows => break rows?,
            }
            // The lock may be that of an earlier try of this request, whose answer the callers still need.
            if !Box::pin(self.has_accepted(&namespace, request)).await? {
                return Err(Error::locked());
            }
            call = Call::Other;
        };
        drop(jobs);
        let answers = decode(&rows)?;
        randoms.take(answers.iter().filter(|answer| is_created(answer)).count());
        Ok(answers)
    }
}
