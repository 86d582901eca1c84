//! Adding jobs that have no Rust type.

use acta_core::internal::request_key;
use acta_core::store::{Delivered, Enqueued, JobBatch, JobQuery, JobSpec, RecordKind};
use acta_core::{Error, JobId, Label, Namespace, QueueConfig, Result, State, Timestamp, rules};
use serde::Serialize;

use super::{Exported, Queue, Session};
use crate::internal::grants::Right;
use crate::internal::records::Records;
use crate::internal::sha256;

const REQUESTS: Records<String> = Records::of(RecordKind::Request);
/// How long a different request under the same key is refused. Repeats are recognised for at least as long.
const CHECKED_MS: i64 = 3_600_000;
/// The most keys to check for warnings. Each check costs a query.
const MAX_CHECKED: usize = 1_000;
pub(super) const MAX_WARNINGS: usize = 10;

/// Jobs to add, all or none.
#[derive(Clone, Debug)]
pub struct AddRequest {
    pub(super) jobs: Vec<JobSpec>,
    pub(super) key_and_digest: Option<(String, String)>,
    /// Set if failed jobs are replaced.
    pub(super) origins: Option<Vec<Option<Exported>>>,
}

impl AddRequest {
    /// A request for these jobs.
    pub fn new(jobs: Vec<JobSpec>) -> Self {
        Self { jobs, key_and_digest: None, origins: None }
    }

    /// Makes each job that matches a failed job replace that job's payload and restart it. A job that matches any other
    /// existing job is skipped, and the rest are added.
    ///
    /// Jobs match by key, unless `origins` names an existing job at the same index, as a report does. The request takes
    /// up to 50,000 jobs. It is not atomic, but can be repeated.
    pub fn replacing_failed(mut self, origins: Vec<Option<Exported>>) -> Self {
        // A job with an origin is never added, so its dependencies need not exist any more.
        for (job, _) in self.jobs.iter_mut().zip(&origins).filter(|(_, origin)| origin.is_some()) {
            (job.attributes.after, job.attributes.always) = (Vec::new(), false);
        }
        Self { origins: Some(origins), ..self }
    }

    /// Makes the request safe to repeat under `key`. `digest` identifies its content: for an hour, a different digest
    /// is refused. A repeat is recognised for a day, or for the queue's key retention if that is set.
    pub fn idempotent(self, key: &str, digest: &str) -> Self {
        Self { key_and_digest: Some((key.into(), digest.into())), ..self }
    }
}

/// The result for one job.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Added {
    /// Its id, or that of the job which existed.
    pub id: JobId,
    /// False if the item existed, by its deduplication key or the request's idempotency key.
    pub created: bool,
    /// Absent in the answer to a repeated request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<State>,
    /// The existing item has another payload.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub payload_differs: bool,
    /// The existing item got this payload: it had failed and was restarted, or `onDuplicate` is `replace`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub replaced: bool,
    /// Why the existing item was not replaced, if that was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skipped: Option<String>,
}

impl Added {
    pub(super) fn existing(id: JobId, state: Option<State>) -> Self {
        Self { id, created: false, state, payload_differs: false, replaced: false, skipped: None }
    }
}

impl From<Enqueued> for Added {
    fn from(Enqueued { id, created, state, payload_differs }: Enqueued) -> Self {
        Self { created, payload_differs, ..Self::existing(id, Some(state)) }
    }
}

/// The result of an [`AddRequest`].
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
#[cfg_attr(feature = "openapi", schema(as = AddedItems))]
pub struct AddOutcome {
    /// One for each job, in order.
    pub items: Vec<Added>,
    /// Where unique keys did not behave as a reader of the job list would expect.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl Queue {
    /// Adds jobs, and creates the queue if needed.
    pub async fn add(&self, request: AddRequest) -> Result<AddOutcome> {
        self.ledger.perform().add(self.namespace.clone(), request).await
    }

    pub(super) async fn add_new(&self, AddRequest { mut jobs, key_and_digest, .. }: AddRequest) -> Result<AddOutcome> {
        let (store, trace) = (self.ledger.store(), self.ledger.traceparent());
        jobs.iter_mut().filter(|job| job.traceparent.is_none()).for_each(|job| job.traceparent.clone_from(&trace));
        let config = store.policies(vec![self.namespace.clone()]).await?.pop().unwrap_or_default();
        let keys: Vec<_> = jobs.iter().map(|job| Some(config.complete(job).dedup.as_ref()?.key.clone())).collect();
        let replacing: Vec<_> = jobs.iter().map(|job| job.attributes.replaces()).collect();
        let mut items: Vec<Added> = match key_and_digest {
            Some((key, digest)) => self.add_once(jobs, &keys, &key, digest).await?,
            None => store.add(JobBatch::new(self.namespace.clone(), jobs)).await?.into_iter().map(Into::into).collect(),
        };
        for (item, _) in items.iter_mut().zip(replacing).filter(|(_, replaces)| *replaces) {
            (item.replaced, item.payload_differs) = (!item.created && item.state.is_some(), false);
        }
        let mut warnings = Vec::from_iter(keyless_warning(&config, keys.iter().filter(|key| key.is_none()).count()));
        // The jobs are added, so a failed check must not fail the call.
        warnings
            .extend(self.key_warnings(&config, &keys, &items).await.unwrap_or_else(|error| vec![error.to_string()]));
        Ok(AddOutcome { items, warnings })
    }

    fn request_record(&self, key: &str) -> String {
        sha256(format!("{} {key}", self.namespace))
    }

    /// Refuses a key that another request has used. For a repeat, returns when the request was first sent.
    pub(super) async fn take_request_key(&self, key: &str, digest: &String) -> Result<Option<Timestamp>> {
        let (ledger, record, now) = (&self.ledger, self.request_record(key), self.ledger.clock().now());
        if REQUESTS.put(ledger, &record, None, digest, now.plus_ms(CHECKED_MS)).await? {
            return Ok(None);
        }
        match REQUESTS.get(ledger, &record).await? {
            Some(first) if first.value != *digest => {
                Err(Error::conflict("this Idempotency-Key was used for a different request; use a new key"))
            }
            first => Ok(Some(first.map_or(now, |first| first.expires_at.plus_ms(-CHECKED_MS)))),
        }
    }

    /// `unique` has the key under which each job is deduplicated, if any.
    async fn add_once(
        &self,
        jobs: Vec<JobSpec>,
        unique: &[Option<Label>],
        key: &str,
        digest: String,
    ) -> Result<Vec<Added>> {
        let (ledger, record) = (&self.ledger, self.request_record(key));
        let is_first = self.take_request_key(key, &digest).await?.is_none();
        let unique: Vec<_> =
            jobs.iter().zip(unique).map(|(job, key)| Some((key.as_ref()?, rules::digest(&job.payload)))).collect();
        let request = sha256(format!("{key} {digest}"));
        let keys = (0..jobs.len()).map(|index| request_key(&request, index));
        let delivered = ledger.store().add_once(self.namespace.clone(), keys.zip(jobs).collect()).await;
        if delivered.as_ref().is_err_and(|error| error.is_invalid() || (is_first && !error.is_outcome_unknown())) {
            // Nothing was added, so a corrected request may use the key. If this fails too, the first error says why.
            let _ = REQUESTS.withdraw(ledger, &record, &digest).await;
        }
        let mut items: Vec<Added> = delivered?.into_iter().map(added).collect::<Result<_>>()?;
        let existing = items.iter_mut().zip(unique).filter(|(item, _)| !item.created);
        let (keys, existing): (Vec<_>, Vec<_>) =
            existing.filter_map(|(item, unique)| unique.map(|(key, digest)| (key.clone(), (item, digest)))).unzip();
        if !keys.is_empty() {
            let owners = ledger.store().key_records(self.namespace.clone(), keys).await?;
            for (owner, (item, digest)) in owners.into_iter().zip(existing) {
                item.payload_differs = owner.is_some_and(|owner| owner.id == item.id && owner.digest != digest);
            }
        }
        Ok(items)
    }

    async fn key_warnings(&self, config: &QueueConfig, keys: &[Option<Label>], items: &[Added]) -> Result<Vec<String>> {
        let keyed: Vec<_> =
            keys.iter().zip(items).filter_map(|(key, added)| Some((key.as_ref()?, added))).take(MAX_CHECKED).collect();
        let mut warnings = Vec::new();
        for (key, added) in keyed {
            let name = key.as_str();
            if added.created {
                let query =
                    JobQuery::new().queue(&self.namespace).key(name).after(added.id.row()).without_payloads().limit(1);
                let earlier = self.ledger.jobs().list(query).await?.jobs.pop();
                if let Some(earlier) = earlier.filter(|found| found.job.identity.dedup_key.as_ref() != Some(key)) {
                    let id = earlier.id();
                    warnings
                        .push(format!("key {name:?} was added again: {id} has it too, but was not added as unique"));
                }
            } else if added.state.is_some_and(State::is_final)
                && self.ledger.store().key_holder(self.namespace.clone(), key.clone()).await?.is_none()
            {
                let (id, kept) = (&added.id, config.retention_of_key(key));
                warnings.push(format!(
                    "key {name:?} belongs to {id}, which was pruned; a key stays taken for {kept} after its job ends"
                ));
            }
            if warnings.len() == MAX_WARNINGS {
                break;
            }
        }
        Ok(warnings)
    }
}

pub(super) fn keyless_warning(config: &QueueConfig, keyless: usize) -> Option<String> {
    (config.unique_keys && keyless > 0)
        .then(|| format!("the queue has unique keys, but items without a key are never deduplicated: {keyless}"))
}

fn added(delivered: Delivered) -> Result<Added> {
    match delivered {
        Delivered::Now { id, created, state } => Ok(Added { created, ..Added::existing(id, Some(state)) }),
        Delivered::Before(id) => Ok(Added::existing(id, None)),
        Delivered::Closed => Err(Error::conflict("this Idempotency-Key is closed; use a new key")),
    }
}

impl Session<'_> {
    /// The queue, if the caller may add these jobs to it.
    pub(super) async fn admit(&self, namespace: &Namespace, request: &AddRequest) -> Result<Queue> {
        let queue = self.queue(if request.origins.is_some() { Right::Operate } else { Right::Add }, namespace)?;
        self.rights.check_dependencies(&self.ledger, namespace, &request.jobs).await.map(|()| queue)
    }

    /// [`Queue::add`] for the caller.
    pub async fn add(&self, namespace: &Namespace, mut request: AddRequest) -> Result<AddOutcome> {
        let queue = self.admit(namespace, &request).await?;
        self.rights.sign(namespace, &mut request.jobs);
        if request.origins.is_some() {
            Box::pin(queue.replace_failed(request)).await
        } else {
            queue.add_new(request).await
        }
    }
}
