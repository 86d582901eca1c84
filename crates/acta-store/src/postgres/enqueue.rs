//! Enqueueing.

use acta_core::store::{Enqueued, JobBatch};
use acta_core::{JobId, Label, Name, Result, Span, Traceparent};
use tokio_postgres::Row;

use super::PostgresStore;
use super::cells::millis;
use super::codec::{self, get};
use super::connection::Param;
use super::session::{column, count_of, params, statement, written};

/// Jobs to add, as the parallel arrays that `acta._enqueue` takes.
pub(super) struct Columns<'j> {
    path: String,
    payloads: Vec<&'j str>,
    names: Option<Vec<Option<&'j str>>>,
    lanes: Option<Vec<Option<&'j str>>>,
    priorities: Option<Vec<Option<i16>>>,
    run_ats: Option<Vec<Option<i64>>>,
    expiries: Option<Vec<Option<i64>>>,
    leases: Option<Vec<Option<i64>>>,
    keys: Option<Vec<Option<&'j str>>>,
    dedup_keys: Option<Vec<Option<&'j str>>>,
    while_live: Option<Vec<Option<bool>>>,
    budgets: Option<Vec<Option<i32>>>,
    retryables: Option<Vec<Option<bool>>>,
    backoffs: Option<Vec<Option<String>>>,
    traceparents: Option<Vec<Option<&'j str>>>,
    attributes: Option<Vec<Option<String>>>,
    stems: Vec<String>,
    now: Option<i64>,
    are_free: bool,
}

impl<'j> Columns<'j> {
    pub(super) fn of(enqueue: &'j JobBatch, stems: Vec<String>, now: Option<i64>) -> Self {
        let jobs = &enqueue.jobs;
        Self {
            path: enqueue.namespace.to_string(),
            payloads: jobs.iter().map(|job| job.payload.as_str()).collect(),
            names: column(jobs, |job| job.name.as_ref().map(Name::as_str)),
            lanes: column(jobs, |job| job.lane.as_ref().map(Label::as_str)),
            priorities: column(jobs, |job| job.priority.map(i16::from)),
            run_ats: column(jobs, |job| millis(job.run_at)),
            expiries: column(jobs, |job| millis(job.expires_at)),
            leases: column(jobs, |job| job.lease.map(Span::as_millis)),
            keys: column(jobs, |job| job.key.as_ref().map(Label::as_str)),
            dedup_keys: column(jobs, |job| job.dedup.as_ref().map(|dedup| dedup.key.as_str())),
            while_live: column(jobs, |job| job.dedup.as_ref().map(|dedup| dedup.while_live)),
            budgets: column(jobs, |job| job.max_attempts.map(count_of)),
            retryables: column(jobs, |job| job.retryable),
            backoffs: column(jobs, |job| job.backoff.as_ref().and_then(|backoff| written(backoff).ok())),
            traceparents: column(jobs, |job| job.traceparent.as_ref().map(Traceparent::as_str)),
            attributes: column(jobs, |job| acta_core::internal::encode_attributes(&job.attributes)),
            stems,
            now,
            are_free: false,
        }
    }

    /// Declares that the deduplication keys are unused and that the caller stores them itself.
    pub(super) fn free(self, are_free: bool) -> Self {
        Self { are_free, ..self }
    }

    pub(super) fn params(&self) -> Vec<Param<'_>> {
        params![
            self.path => TEXT,
            self.payloads => TEXT_ARRAY,
            self.names => TEXT_ARRAY,
            self.lanes => TEXT_ARRAY,
            self.priorities => INT2_ARRAY,
            self.run_ats => INT8_ARRAY,
            self.expiries => INT8_ARRAY,
            self.leases => INT8_ARRAY,
            self.keys => TEXT_ARRAY,
            self.dedup_keys => TEXT_ARRAY,
            self.while_live => BOOL_ARRAY,
            self.budgets => INT4_ARRAY,
            self.retryables => BOOL_ARRAY,
            self.backoffs => TEXT_ARRAY,
            self.traceparents => TEXT_ARRAY,
            self.attributes => TEXT_ARRAY,
            self.now => INT8,
            self.stems => TEXT_ARRAY,
            self.are_free => BOOL,
        ]
        .to_vec()
    }
}

/// Decodes the results from one row of parallel arrays.
pub(super) fn enqueued(rows: &[Row]) -> Result<Vec<Enqueued>> {
    let Some(row) = rows.first() else { return Ok(Vec::new()) };
    let ids: Vec<&str> = get::<Option<_>>(row, 0)?.unwrap_or_default();
    let created: Vec<bool> = get::<Option<_>>(row, 1)?.unwrap_or_default();
    let states: Vec<i16> = get::<Option<_>>(row, 2)?.unwrap_or_default();
    let differs: Vec<bool> = get::<Option<_>>(row, 3)?.unwrap_or_default();
    let decode = |(((id, created), state), payload_differs)| {
        Ok(Enqueued { id: JobId::trusted(id), created, state: codec::state_of(state)?, payload_differs })
    };
    ids.into_iter().zip(created).zip(states).zip(differs).map(decode).collect()
}

impl PostgresStore {
    pub(super) async fn enqueue_jobs(&self, enqueue: &JobBatch) -> Result<Vec<Enqueued>> {
        let mut randoms = self.randoms().await;
        let columns =
            Columns::of(enqueue, self.stems(&mut randoms, &enqueue.namespace, enqueue.jobs.len()), self.given_now());
        self.notifier.called();
        let results =
            enqueued(&self.db.all(Some(enqueue.namespace.family()), statement!("enqueue"), &columns.params()).await?)?;
        randoms.take(results.iter().filter(|result| result.created).count());
        // Notify after the commit, to allow group commit. Await it, because the process may exit next.
        self.wake(&enqueue.namespace).await;
        Ok(results)
    }
}
