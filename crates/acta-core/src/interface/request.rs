//! Requests with an idempotency key. See [`Store::add_request`].

use crate::interface::{Delivered, JobBatch, Record, RecordKind, Store};
use crate::model::{JobSpec, request_key};
use crate::value::{Error, Json, Label, Namespace, Result, Timestamp, sha256};

/// How long a different request under the same key is refused. Repeats are recognised for at least as long.
const CHECKED_MS: i64 = 3_600_000;

/// The idempotency key of a request to add jobs, with the digest of its content.
#[derive(Clone, Debug)]
pub struct RequestKey {
    record: Record,
    /// Identifies the key together with the content.
    digest: String,
}

impl RequestKey {
    /// The key of a request to a queue that is sent at `now`.
    pub fn new(queue: &Namespace, key: &str, digest: &str, now: Timestamp) -> Result<Self> {
        let record = Record::new(RecordKind::Request.name(), &sha256(format!("{queue} {key}")), &digest)?;
        Ok(Self { record: record.expiring(now.plus_ms(CHECKED_MS)), digest: sha256(format!("{key} {digest}")) })
    }

    /// The record that the first request with this key saves.
    pub fn record(&self) -> &Record {
        &self.record
    }

    /// The delivery keys of the request's jobs, in order.
    pub fn delivery_keys(&self) -> impl Iterator<Item = Label> {
        (0..).map(|index| request_key(&self.digest, index))
    }

    /// The request's jobs as deliveries.
    pub fn deliveries(&self, jobs: Vec<JobSpec>) -> Vec<(Label, JobSpec)> {
        self.delivery_keys().zip(jobs).collect()
    }

    /// Refuses the request if the `saved` value of its record belongs to a different one.
    pub fn check(&self, saved: &Json) -> Result<()> {
        if *saved == self.record.value {
            return Ok(());
        }
        Err(Error::conflict("this Idempotency-Key was used for a different request; use a new key"))
    }

    /// Saves the record in a commit of its own. For a repeat, returns when the request was first sent.
    pub async fn take(&self, store: &(impl Store + ?Sized)) -> Result<Option<Timestamp>> {
        if store.swap_record(None, self.record.clone()).await? {
            return Ok(None);
        }
        let saved = store.records(self.record.kind.clone(), Some(self.record.key.clone())).await?.pop();
        let first = saved.as_ref().unwrap_or(&self.record);
        self.check(&first.value).map(|()| Some(first.expires_at.plus_ms(-CHECKED_MS)))
    }
}

/// Saves the record and then adds the jobs, for a store that cannot do both in one commit.
pub(crate) async fn record_then_add(
    store: &(impl Store + ?Sized),
    batch: JobBatch,
    key: RequestKey,
) -> Result<Vec<Delivered>> {
    let is_first = key.take(store).await?.is_none();
    let delivered = store.add_once(batch.namespace, key.deliveries(batch.jobs)).await;
    if delivered.as_ref().is_err_and(|error| error.is_invalid() || (is_first && !error.is_outcome_unknown())) {
        // Nothing was added, so a corrected request may use the key. If this fails too, the first error says why.
        let _ = store.swap_record(Some(key.record.value.clone()), key.record.expiring(Timestamp::MIN)).await;
    }
    delivered
}
