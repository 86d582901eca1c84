//! Enqueueing.

use std::borrow::Borrow;
use std::sync::Arc;

use acta_core::interface::{AddAnswer, Delivered, Enqueued, Inheritance, JobBatch, RequestKey, Swap};
use acta_core::model::JobSpec;
use acta_core::model::stream::MAX_COUNT;
use acta_core::rules::enqueue::shrinking;
use acta_core::{Error, JobId, Label, Name, Namespace, Result, Span, Traceparent};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::PostgresStore;
use super::composite::{Composites, Fields, Jsonb};
use super::connection::Param;
use super::connection::capacity::Call;
use super::rows::cells::millis;
use super::session::{Session, count_of, params, statement, written};
use super::transaction::{existing, with_rules};
use super::{codec, records, streams};

/// The first arguments of `acta._add` and `acta._add_keyed`.
pub(super) struct NewJobs {
    queue: String,
    jobs: Composites,
    stems: Vec<String>,
    now: Option<i64>,
}

impl NewJobs {
    pub(super) fn of(batch: &JobBatch, stems: Vec<String>, now: Option<i64>) -> Result<Self> {
        Self::new(&batch.namespace, &batch.jobs, stems, now)
    }

    pub(super) fn new(
        queue: &Namespace,
        jobs: impl IntoIterator<Item = impl Borrow<JobSpec>>,
        stems: Vec<String>,
        now: Option<i64>,
    ) -> Result<Self> {
        let mut encoded = Composites::default();
        jobs.into_iter().try_for_each(|job| push(&mut encoded, job.borrow()))?;
        Ok(Self { queue: queue.to_string(), jobs: encoded, stems, now })
    }

    /// The first four parameters, followed by `rest`.
    pub(super) fn params<'p>(&'p self, rest: &[Param<'p>]) -> Vec<Param<'p>> {
        let first: &[Param<'p>] =
            params![self.queue => TEXT, self.jobs => UNKNOWN, self.stems => TEXT_ARRAY, self.now => INT8];
        [first, rest].concat()
    }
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
pub(super) fn delivered(rows: &[Row]) -> Result<Vec<Delivered>> {
    let decode = |mut added: Fields<'_>| {
        let (id, created) = (JobId::trusted(added.read::<&str>()?), added.read()?);
        Ok(match added.read()? {
            Some(state) => Delivered::Now { id, created, state: codec::state_of(state)? },
            None => Delivered::Before(id),
        })
    };
    Fields::of(rows)?.into_iter().map(decode).collect()
}

/// The further arguments of `acta._add_keyed`.
pub(super) struct Keyed {
    delivery_keys: Vec<String>,
    record_key: String,
    content: String,
    until: i64,
    timed_stem: Option<String>,
}

impl Keyed {
    pub(super) fn of(key: &RequestKey, jobs: usize) -> Self {
        let record = key.record();
        Self {
            delivery_keys: key.delivery_keys().take(jobs).map(|key| key.to_string()).collect(),
            record_key: record.key.clone(),
            content: record.value.as_str().into(),
            until: record.expires_at.as_millis(),
            timed_stem: key.timed_keys().next().and_then(|first| first.as_str().strip_suffix('0').map(Into::into)),
        }
    }
}

/// A call that adds a batch, with or without an idempotency key.
pub(super) struct Add(pub(super) NewJobs, pub(super) Option<Keyed>);

impl Add {
    pub(super) fn statement(&self) -> (&'static str, Vec<Param<'_>>) {
        match self.1 {
            None => (statement!("enqueue"), self.0.params(&[(&false, Type::BOOL)])),
            Some(_) => (statement!("enqueue_request"), self.0.params(&self.key_params())),
        }
    }

    /// Without a key, they are null.
    pub(super) fn key_params(&self) -> [Param<'_>; 5] {
        let Some(Keyed { delivery_keys, record_key, content, until, timed_stem }) = &self.1 else {
            let text: Param<'_> = (&None::<&str>, Type::TEXT);
            let (keys, until) = (&None::<&[&str]>, &None::<i64>);
            return [(keys, Type::TEXT_ARRAY), text.clone(), text.clone(), (until, Type::INT8), text];
        };
        [
            (delivery_keys, Type::TEXT_ARRAY),
            (record_key, Type::TEXT),
            (content, Type::TEXT),
            (until, Type::INT8),
            (timed_stem, Type::TEXT),
        ]
    }
}

impl PostgresStore {
    pub(super) async fn enqueue_jobs(&self, batch: JobBatch) -> Result<Vec<Enqueued>> {
        self.add_with(batch, None, enqueued).await
    }

    pub(super) async fn enqueue_request(&self, batch: JobBatch, key: &RequestKey) -> Result<Vec<Delivered>> {
        if let Some(answer) = self.add_with_others(&batch, key).await? {
            return Ok(vec![answer]);
        }
        self.add_with(batch, Some(key), delivered).await
    }

    /// Waits until no other try of this request is in progress, and returns whether one was accepted.
    async fn has_accepted(&self, queue: &Namespace, request: Option<&RequestKey>) -> Result<bool> {
        let Some(request) = request else { return Ok(false) };
        let (record, now) = (request.record().clone(), self.given_now());
        self.write(move |session| records::hold(session, &record.kind, &[&record.key], now)).await?;
        request.was_accepted(self, queue).await
    }

    /// Adds a batch, given the key of its request.
    async fn add_with<T: AddAnswer + 'static>(
        &self,
        JobBatch { namespace, jobs, is_shared, only_if, carried, inheritance, .. }: JobBatch,
        request: Option<&RequestKey>,
        decode: fn(&[Row]) -> Result<Vec<T>>,
    ) -> Result<Vec<T>> {
        let mut randoms = self.randoms().await;
        let (count, stems) = (jobs.len(), self.stems(&mut randoms, &namespace, jobs.len()));
        // To save memory, a large batch is freed as it is encoded, and its encoding is freed before reading answers.
        let jobs = NewJobs::new(&namespace, shrinking(jobs), stems, self.given_now())?;
        let add = Add(jobs, request.map(|key| Keyed::of(key, count)));
        let rows = match (only_if, inheritance, carried) {
            (Some(swap), ..) => Box::pin(self.add_and_swap(&namespace, add, *swap)).await?,
            (None, Some(inheritance), _) => Box::pin(self.add_fork(&namespace, add, inheritance, decode)).await?,
            (None, None, Some(carried)) => match self.add_and_claim(add, carried).await? {
                Ok(rows) => rows,
                Err(add) => Box::pin(self.add_alone(&namespace, add, request, is_shared)).await?,
            },
            (None, None, None) => self.add_alone(&namespace, add, request, is_shared).await?,
        };
        let answers = decode(&rows)?;
        randoms.take(answers.iter().filter_map(T::created).count());
        Ok(answers)
    }

    async fn add_alone(
        &self,
        queue: &Namespace,
        add: Add,
        request: Option<&RequestKey>,
        is_shared: bool,
    ) -> Result<Vec<Row>> {
        self.notifier.called();
        let (mut call, (sql, params)) = (if is_shared { Call::SharedAdd } else { Call::Other }, add.statement());
        loop {
            match self.notifier.after(call, queue, (sql, &params)).await {
                Err(error) if call == Call::SharedAdd && error.is_busy() && !error.is_queue_full() => {}
                rows => return rows,
            }
            // The lock may be that of an earlier try of this request, whose answer the callers still need.
            if !Box::pin(self.has_accepted(queue, request)).await? {
                return Err(Error::locked());
            }
            call = Call::Other;
        }
    }

    /// The swap comes last, because a large add would hold the record's lock for longer than another call waits.
    async fn add_and_swap(&self, queue: &Namespace, add: Add, swap: Swap) -> Result<Vec<Row>> {
        let now = self.given_now();
        let swap = move |session: &Session, _: &[Row]| {
            Swap::require(records::swap(session, std::slice::from_ref(&swap), now)? == [true])
        };
        self.add_and(queue, add, swap).await
    }

    async fn add_fork<T: AddAnswer + 'static>(
        &self,
        queue: &Namespace,
        add: Add,
        inheritance: Arc<Inheritance>,
        decode: fn(&[Row]) -> Result<Vec<T>>,
    ) -> Result<Vec<Row>> {
        let (namespace, clock) = (queue.clone(), self.clock.clone());
        let inherit = move |session: &Session, rows: &[Row]| {
            let Some(id) = decode(rows)?.first().and_then(T::created).cloned() else { return Ok(()) };
            session.defer(statement!("lock_original"), params![inheritance.original.0.cast_signed() => INT8])?;
            let inherited =
                with_rules(session, clock.as_deref(), &namespace, |rules| rules.inherit(&id, &inheritance))?;
            let (stream, chunks) = existing(&namespace, inherited)?;
            chunks.chunks(MAX_COUNT).try_for_each(|chunks| streams::import(session, &stream, chunks))
        };
        self.add_and(queue, add, inherit).await
    }

    /// Runs `then` with the answers of an add, in the same transaction.
    async fn add_and(
        &self,
        queue: &Namespace,
        add: Add,
        then: impl Fn(&Session, &[Row]) -> Result<()> + Send + Sync + 'static,
    ) -> Result<Vec<Row>> {
        let family = queue.family();
        let write = move |session: &Session| {
            let (sql, params) = add.statement();
            let rows = session.all_in(Some(family), sql, &params)?;
            then(session, &rows).map(|()| rows)
        };
        let rows = self.write(write).await?;
        self.wake(queue).await;
        Ok(rows)
    }
}
