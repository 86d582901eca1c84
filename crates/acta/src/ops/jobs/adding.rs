//! Adding jobs that have no Rust type.

use std::sync::Arc;

use acta_core::interface::{Delivered, Enqueued, Inheritance, JobBatch, RequestKey, Swap};
use acta_core::model::JobSpec;
use acta_core::value::envelope::is_encrypted;
use acta_core::value::pointer::has_value_at;
use acta_core::{Error, JobId, Label, Namespace, QueueConfig, Result, State};
use serde::Serialize;

use crate::Middleware as _;
use crate::access::grants::Right;
use crate::ops::{CallerOps, Queue};

/// The most keys to check for warnings.
const MAX_CHECKED: usize = 1_000;
/// The most warnings of one kind.
pub const MAX_WARNINGS: usize = 10;

/// Jobs to add, all or none.
#[derive(Clone, Debug)]
pub struct AddRequest {
    pub(crate) jobs: Vec<JobSpec>,
    pub(crate) key_and_digest: Option<(String, String)>,
    pub(crate) is_shared: bool,
    pub(crate) inheritance: Option<Arc<Inheritance>>,
    /// The payloads are those of stored jobs, so middleware has already had its say on them.
    pub(crate) has_stored_payloads: bool,
}

impl AddRequest {
    /// A request for these jobs.
    pub fn new(jobs: Vec<JobSpec>) -> Self {
        Self { jobs, key_and_digest: None, is_shared: false, inheritance: None, has_stored_payloads: false }
    }

    /// Says whether the jobs come from separate callers. A queue with a cap on its backlog then refuses the request,
    /// because it would accept it whole although there may be room for only some. So does one that has to wait for a lock.
    #[doc(hidden)]
    pub fn shared(self, is_shared: bool) -> Self {
        Self { is_shared, ..self }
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
    /// False if the item existed, by its deduplication key or an idempotency key that the application has chosen.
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
    /// Whether it answers a request that was sent before under the same idempotency key.
    #[doc(hidden)]
    pub fn is_repeat(&self) -> bool {
        self.state.is_none() && self.skipped.is_none()
    }

    #[doc(hidden)]
    pub fn existing(id: JobId, state: Option<State>) -> Self {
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
#[non_exhaustive]
pub struct AddOutcome {
    /// One for each job, in order.
    pub items: Vec<Added>,
    /// What the sender may not have intended, such as a key that was added again.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl Queue {
    /// Adds jobs, and creates the queue if needed.
    pub async fn add(&self, mut request: AddRequest) -> Result<AddOutcome> {
        // A local add encrypts later, after the other middleware.
        if self.ledger.is_remote() {
            self.ledger.encryption().encrypt_jobs(&mut request.jobs)?;
        }
        self.ledger.perform().add(self.namespace.clone(), request).await
    }

    /// See [`JobBatch::only_if`].
    #[doc(hidden)]
    pub async fn add_new(&self, request: AddRequest, only_if: Option<Swap>) -> Result<AddOutcome> {
        let AddRequest { mut jobs, key_and_digest, is_shared, inheritance, has_stored_payloads } = request;
        for (index, job) in jobs.iter_mut().enumerate() {
            let stored = has_stored_payloads.then(|| job.payload.clone());
            self.ledger.stack.enqueue(&self.namespace, job).map_err(|error| error.at(index))?;
            if let Some(stored) = stored {
                job.payload = stored;
            }
        }
        let store = self.ledger.store();
        // For the other requests, the settings decide nothing here but a warning, and the store applies the current ones.
        let needs_current = |job: &JobSpec| job.key.is_some() || job.dedup.is_some() || is_encrypted(&job.payload);
        let is_plain = !is_shared && !jobs.iter().any(needs_current);
        let (config, schema) = match is_plain.then(|| self.ledger.recent_policy_for(&self.namespace, &jobs)).flatten() {
            Some(config) => (config, None),
            None => self.ledger.policy(&self.namespace).await?,
        };
        let request_key = key_and_digest.map(|(key, digest)| self.request_key(&key, &digest)).transpose()?;
        if is_shared && config.max_backlog.is_some() && !self.has_seen(request_key.as_ref()).await? {
            return Err(Error::invalid(
                "shared",
                "true",
                "is refused by a queue with a maxBacklog; send each item alone",
            ));
        }
        schema.map_or(Ok(()), |schema| schema.check_all(&jobs))?;
        let keys: Vec<_> = jobs.iter().map(|job| Some(config.complete(job).dedup.as_ref()?.key.clone())).collect();
        let unreadable = jobs.first().and_then(|job| unreadable_warning(&config, job));
        let replacing: Vec<_> = jobs.iter().map(|job| job.attributes.replaces()).collect();
        let mut batch = JobBatch::new(self.namespace.clone(), jobs).shared(is_shared).only_if(only_if);
        match inheritance {
            None => batch.carried = self.ledger.pick_up_claim(&batch).await,
            inheritance => batch.inheritance = inheritance,
        }
        let (mut items, is_own_doing): (Vec<Added>, _) = match request_key {
            Some(key) => self.add_once(batch, &keys, key).await?,
            None => (store.add(batch).await?.into_iter().map(Into::into).collect(), true),
        };
        for (item, _) in items.iter_mut().zip(replacing).filter(|(_, replaces)| *replaces) {
            (item.replaced, item.payload_differs) = (!item.created && is_own_doing, false);
        }
        let mut warnings = Vec::from_iter(keyless_warning(&config, keys.iter().filter(|key| key.is_none()).count()));
        warnings.extend(unreadable);
        // The jobs are added, so a failed check must not fail the call.
        warnings
            .extend(self.key_warnings(&config, &keys, &items).await.unwrap_or_else(|error| vec![error.to_string()]));
        Ok(AddOutcome { items, warnings })
    }

    #[doc(hidden)]
    pub fn request_key(&self, key: &str, digest: &str) -> Result<RequestKey> {
        RequestKey::new(&self.namespace, key, digest, self.ledger.clock().now())
    }

    /// Whether an earlier request with this key was accepted.
    async fn has_seen(&self, key: Option<&RequestKey>) -> Result<bool> {
        let Some(key) = key else { return Ok(false) };
        key.was_accepted(&**self.ledger.store(), &self.namespace).await
    }

    /// `unique` has the key under which each job is deduplicated, if any. Also returns whether the answers are the
    /// doing of this call, in this try or an earlier one.
    async fn add_once(&self, batch: JobBatch, unique: &[Option<Label>], key: RequestKey) -> Result<(Vec<Added>, bool)> {
        let store = self.ledger.store();
        let unique: Vec<_> = batch
            .jobs
            .iter()
            .zip(unique)
            .map(|(job, key)| Some((key.as_ref()?, acta_core::value::digest(&job.payload))))
            .collect();
        let delivered = store.add_request(batch, key.clone()).await?;
        let mut items: Vec<Added> = delivered.into_iter().map(added).collect::<Result<_>>()?;
        let mut is_own_doing = !items.iter().any(Added::is_repeat);
        if !is_own_doing && let Some(created) = key.created_by_own_call(&**store, &self.namespace, items.len()).await? {
            items.iter_mut().zip(created).for_each(|(item, created)| item.created = created);
            is_own_doing = true;
        }
        let existing = items.iter_mut().zip(unique).filter(|(item, _)| !item.created);
        let (keys, existing): (Vec<_>, Vec<_>) =
            existing.filter_map(|(item, unique)| unique.map(|(key, digest)| (key.clone(), (item, digest)))).unzip();
        if !keys.is_empty() {
            let owners = store.key_records(self.namespace.clone(), keys).await?;
            for (owner, (item, digest)) in owners.into_iter().zip(existing) {
                item.payload_differs = owner.is_some_and(|owner| owner.id == item.id && owner.digest != digest);
            }
        }
        Ok((items, is_own_doing))
    }

    async fn key_warnings(&self, config: &QueueConfig, keys: &[Option<Label>], items: &[Added]) -> Result<Vec<String>> {
        let keyed = keys.iter().zip(items).filter_map(|(key, added)| Some((key.as_ref()?, added))).take(MAX_CHECKED);
        let (created, mut ended): (Vec<_>, Vec<_>) = keyed.partition(|(_, added)| added.created);
        ended.retain(|(_, added)| added.state.is_some_and(State::is_final));
        let (store, mut warnings) = (self.ledger.store(), Vec::new());
        if !ended.is_empty() {
            let keys = ended.iter().map(|(key, _)| (*key).clone()).collect();
            for ((key, added), owner) in ended.into_iter().zip(store.key_records(self.namespace.clone(), keys).await?) {
                if owner.is_none_or(|owner| owner.expires_at.is_some()) {
                    let (name, id, kept) = (key.as_str(), &added.id, config.retention_of_key(key));
                    warnings.push(format!(
                        "key {name:?} belongs to {id}, which was pruned; a key stays taken for {kept} after its job ends"
                    ));
                }
            }
        }
        if !created.is_empty() {
            let keys = created.iter().map(|(key, added)| ((*key).clone(), added.id.row())).collect();
            for ((key, _), earlier) in created.into_iter().zip(store.newest_by_key(self.namespace.clone(), keys).await?)
            {
                if let Some(earlier) = earlier.filter(|earlier| earlier.dedup_key.as_ref() != Some(key)) {
                    let (name, id) = (key.as_str(), earlier.id);
                    warnings
                        .push(format!("key {name:?} was added again: {id} has it too, but was not added as unique"));
                }
            }
        }
        warnings.truncate(MAX_WARNINGS);
        Ok(warnings)
    }
}

/// What there is to say about so many jobs without a key.
pub fn keyless_warning(config: &QueueConfig, keyless: usize) -> Option<String> {
    (config.unique_keys && keyless > 0)
        .then(|| format!("the queue has unique keys, but items without a key are never deduplicated: {keyless}"))
}

fn unreadable_warning(config: &QueueConfig, job: &JobSpec) -> Option<String> {
    let limits = config.limits.iter().filter(|limit| limit.job.is_none() || limit.job == job.name);
    let mut pointers = limits.flat_map(|limit| &limit.by).chain(&config.fair_by);
    let hidden = pointers.find(|pointer| is_encrypted(&job.payload) && !has_value_at(&job.payload, pointer))?;
    Some(format!(
        "{hidden} is not readable in the encrypted payload, so the queue's limits and turns see only one tenant"
    ))
}

fn added(delivered: Delivered) -> Result<Added> {
    match delivered {
        Delivered::Now { id, created, state } => Ok(Added { created, ..Added::existing(id, Some(state)) }),
        Delivered::Before(id) => Ok(Added::existing(id, None)),
        Delivered::Closed => Err(Error::conflict("this Idempotency-Key is closed; use a new key")),
    }
}

impl CallerOps<'_> {
    /// [`Queue::add`] for the caller.
    pub async fn add(&self, namespace: &Namespace, mut request: AddRequest) -> Result<AddOutcome> {
        let queue = self.queue(Right::Add, namespace)?;
        self.rights.check_dependencies(&self.ledger, namespace, &request.jobs).await?;
        self.rights.sign(namespace, &mut request.jobs);
        let plain_text = self.ledger.encryption().plain_text_warning(&request.jobs);
        let mut outcome = queue.add_new(request, None).await?;
        outcome.warnings.extend(plain_text);
        Ok(outcome)
    }
}
