//! Requests with an idempotency key. See [`Store::add_request`].
//!
//! A request leaves a delivery key for each job, and a record by which a different request with its key is refused.
//! The keys that Acta's clients make begin with a time, and are never used again. Such a request needs no record: its
//! *timed* delivery keys hold the digest of its content, and are written in order. A request without jobs has
//! no delivery keys, so it always leaves a record. Clients send one to withdraw a try that may still arrive.

use crate::interface::{Delivered, Record, RecordKind, Store};
use crate::model::{JobSpec, KeyRecord, request_key};
use crate::value::error::if_found;
use crate::value::{Error, Json, Label, Namespace, Result, Timestamp, digest, sha256};

/// How long a different request under the same key is refused. Repeats are recognised for at least as long.
const CHECKED_MS: i64 = 3_600_000;

/// The idempotency key of a request to add jobs, with the digest of its content.
#[derive(Clone, Debug)]
pub struct RequestKey {
    record: Record,
    /// Identifies the key together with the content.
    digest: String,
    /// The time in a client's key, followed by the digest of that key.
    timed: Option<String>,
}

/// The hexadecimal time in a key that ends with `acta-TIME-RANDOM`.
fn time_in(key: &str) -> Option<&str> {
    let (time, random) = key.rsplit(' ').next()?.strip_prefix("acta-")?.split_once('-')?;
    let is_hex = |text: &str, digits| text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    (is_hex(time, 12) && is_hex(random, 20)).then_some(time)
}

impl RequestKey {
    /// The key of a request to a queue that is sent at `now`.
    pub fn new(queue: &Namespace, key: &str, digest: &str, now: Timestamp) -> Result<Self> {
        let record = Record::new(RecordKind::Request.name(), &sha256(format!("{queue} {key}")), &digest)?;
        let timed = time_in(key).map(|time| format!("{time}{}", record.key));
        Ok(Self { record: record.expiring(now.plus_ms(CHECKED_MS)), digest: sha256(format!("{key} {digest}")), timed })
    }

    /// The key that a client makes for one call, from the time and 20 random hexadecimal digits.
    pub fn of_client(now: Timestamp, random: &str) -> String {
        format!("acta-{:012x}-{random}", now.as_millis())
    }

    /// The record that the first request with this key saves.
    pub fn record(&self) -> &Record {
        &self.record
    }

    /// The delivery keys of the request's jobs, in order.
    pub fn delivery_keys(&self) -> impl Iterator<Item = Label> {
        (0..).map(|index| request_key(&self.digest, index))
    }

    /// The timed delivery keys of the request's jobs, in order. There are none unless a client has made its key.
    pub fn timed_keys(&self) -> impl Iterator<Item = Label> {
        self.timed.iter().flat_map(|timed| (0..).map(|index| request_key(timed, index)))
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
        Err(reused_key())
    }

    /// What the first timed key holds.
    pub fn content_digest(&self) -> i64 {
        digest(&self.record.value)
    }

    /// Refuses this request if its first timed key belongs to a different one.
    pub(crate) fn check_timed(&self, saved: &KeyRecord) -> Result<()> {
        if saved.digest == self.content_digest() { Ok(()) } else { Err(reused_key()) }
    }

    /// Whether an earlier request with this key was accepted.
    pub async fn was_accepted(&self, store: &(impl Store + ?Sized), queue: &Namespace) -> Result<bool> {
        Ok(self.first_timed(store, queue).await?.is_some()
            || !store.records(self.record.kind.clone(), Some(self.record.key.clone())).await?.is_empty())
    }

    /// Whether the first request with this key has created each of its `count` jobs, if a client has made the key. Every
    /// request with such a key is a try of the same call.
    pub async fn created_by_own_call(
        &self,
        store: &(impl Store + ?Sized),
        queue: &Namespace,
        count: usize,
    ) -> Result<Option<Vec<bool>>> {
        if self.timed.is_none() {
            return Ok(None);
        }
        let mut records = store.key_records(queue.clone(), self.timed_keys().take(count).collect()).await?;
        if records.iter().all(Option::is_none) {
            records = store.key_records(queue.clone(), self.delivery_keys().take(count).collect()).await?;
        }
        Ok(Some(records.into_iter().map(|key| key.is_some_and(|key| key.state == KeyRecord::CREATED)).collect()))
    }

    async fn first_timed(&self, store: &(impl Store + ?Sized), queue: &Namespace) -> Result<Option<KeyRecord>> {
        let Some(first) = self.timed_keys().next() else { return Ok(None) };
        Ok(if_found(store.key_records(queue.clone(), vec![first]).await)?.pop().flatten())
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

fn reused_key() -> Error {
    Error::conflict("this Idempotency-Key was used for a different request; use a new key")
}

/// Saves the record and then adds the jobs by `deliver`, for a store that cannot do both in one commit.
pub(crate) async fn record_then_add<F: Future<Output = Result<Vec<Delivered>>>>(
    store: &(impl Store + ?Sized),
    (queue, jobs): (&Namespace, Vec<JobSpec>),
    key: RequestKey,
    deliver: impl FnOnce(Vec<(Label, JobSpec)>) -> F,
) -> Result<Vec<Delivered>> {
    // The ledger may have been copied from a store that writes timed keys.
    if let Some(earlier) = key.first_timed(store, queue).await? {
        key.check_timed(&earlier)?;
        return deliver(key.timed_keys().zip(jobs).collect()).await;
    }
    let is_first = key.take(store).await?.is_none();
    let delivered = deliver(key.deliveries(jobs)).await;
    if delivered.as_ref().is_err_and(|error| error.is_invalid() || (is_first && !error.is_outcome_unknown())) {
        // Nothing was added, so a corrected request may use the key. If this fails too, the first error says why.
        let _ = store.swap_record(Some(key.record.value.clone()), key.record.expiring(Timestamp::MIN)).await;
    }
    delivered
}
