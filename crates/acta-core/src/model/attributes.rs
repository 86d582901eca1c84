//! The optional attributes of a job.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize};

use crate::model::{
    FailedJob, ForkOrigin, Identity, Interruptions, Job, MAX_EDGES, Span, bounded, check_quantity, check_timeout,
};
use crate::value::{Attachment, AttachmentId, Error, JobId, Label, Name, Result, State, Timestamp};

/// The most entries in a job's metadata.
pub const MAX_METADATA: usize = 32;
/// The most bytes in the keys and values of a job's metadata.
const MAX_METADATA_BYTES: usize = 4_096;

/// Most jobs have no attributes, and share this value.
static NONE: LazyLock<Arc<Attributes>> = LazyLock::new(Arc::default);

/// Optional values that are set at enqueue. Every provider stores them as one JSON object, so a new one needs no new
/// column.
// The rare values are boxed, because an import holds all its jobs in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Attributes {
    /// The time that the job stands for, such as the tick of its schedule. It does not delay the job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scheduled_at: Option<Timestamp>,
    /// How long an attempt may take, from its claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Span>,
    /// What happens if the job's deduplication key is taken.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub on_duplicate: Option<OnDuplicate>,
    /// With `replace`: how long after it was first added the replaced job is due at the latest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_delay: Option<Span>,
    /// The jobs that must finish first: their ids, or the `ref` of earlier items of the same call.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "bounded::list::<MAX_EDGES, _, _>")]
    pub after: Vec<JobId>,
    /// With `after`: run even if one of them has not succeeded. Otherwise the job is then cancelled.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(required = false))]
    pub always: bool,
    /// The name by which later items of the same call list this one in `after`.
    #[serde(rename = "ref", skip_serializing_if = "Option::is_none")]
    pub reference: Option<Name>,
    /// The finished uploads that are the job's input files. The job takes them as it is added.
    #[serde(
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounded::list::<{ Attachment::MAX_COUNT }, _, _>"
    )]
    pub attachments: Vec<AttachmentId>,
    /// Context such as a request id or a tenant, which the job's children inherit: up to 32 entries and 4,096 bytes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "bounded::map::<MAX_METADATA, _, _, _>")]
    pub metadata: BTreeMap<String, String>,
    /// How many units of its limits' rates and windows each start uses; 1 by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cost: Option<u32>,
    /// The producer's own type has accepted the payload. A worker that refuses it leaves it for a newer worker.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(ignore))]
    pub typed: bool,
    /// In a failure queue: the failure that the job reports.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<Box<FailedJob>>,
    /// The id of the import that added the job.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    pub(crate) import: Option<Arc<Name>>,
    /// See [`Identity::parent`](crate::Identity::parent).
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(ignore))]
    pub(crate) parent: Option<Box<JobId>>,
    /// The number of ancestors that await the job. A detached one has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(ignore))]
    pub(crate) depth: Option<u32>,
    /// The token that added the job, if that token may read only the jobs that it has added.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(ignore))]
    pub(crate) follower: Option<Box<Name>>,
    /// See [`Identity::interruptions`]. Only this, `handled`, `withdrawn`, `stream`, `forks` and `typed` change later,
    /// unless the job is replaced.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(ignore))]
    pub(crate) interruptions: Option<Box<Interruptions>>,
    /// See [`Job::handled`].
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(ignore))]
    pub(crate) handled: Option<Box<Handled>>,
    /// See [`Job::is_withdrawn`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "openapi", schema(ignore))]
    pub(crate) withdrawn: bool,
    /// See [`Identity::stream_root`].
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(ignore))]
    pub(crate) stream: Option<Box<JobId>>,
    /// See [`Identity::fork_of`].
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(ignore))]
    pub(crate) fork_of: Option<Box<ForkOrigin>>,
    /// See [`Identity::forks`].
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(ignore))]
    pub(crate) forks: Option<Box<[JobId]>>,
}

/// What an enqueue does if the deduplication key is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub enum OnDuplicate {
    /// Nothing is added. This is the default.
    Skip,
    /// A job that has not started gets the new payload and options. Otherwise a new job runs after it.
    Replace,
}

/// An operator's statement that a failure needs no further action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Handled {
    /// When the failure was marked.
    pub at: Timestamp,
    /// Who marked it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub actor: Option<Label>,
    /// What was done about it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// A new mark.
pub fn mark_handled(at: Timestamp, actor: Option<Label>, note: Option<String>) -> Handled {
    Handled { at, actor, note }
}

impl Identity {
    pub(crate) fn handled(&self, job: &crate::model::JobState) -> Option<&Handled> {
        let is_current = |mark: &&Handled| job.state == State::Failed && job.finished_at <= Some(mark.at);
        self.attributes.handled.as_deref().filter(is_current)
    }
}

impl Job {
    /// The mark that a failure was handled. A mark from an earlier failure, which a manual edit can leave, is ignored.
    pub fn handled(&self) -> Option<&Handled> {
        self.identity.handled(&self.standing)
    }

    /// Whether the job's import was cancelled, and nobody has asked for the job since. It then starts no new attempt.
    #[doc(hidden)]
    pub fn is_withdrawn(&self) -> bool {
        self.identity.attributes.withdrawn || self.detail.is_withdrawn()
    }
}

impl Attributes {
    /// The JSON names of the attributes that an outbox row can have.
    pub(crate) const NAMES: &[&str] =
        &["scheduledAt", "timeout", "onDuplicate", "maxDelay", "after", "always", "metadata", "cost", "typed"];

    /// Whether the job replaces the one that has its deduplication key.
    pub fn replaces(&self) -> bool {
        self.on_duplicate == Some(OnDuplicate::Replace)
    }

    /// The id of the import that added the job.
    pub fn import(&self) -> Option<&Name> {
        self.import.as_deref()
    }

    /// Adds the entries of a parent's metadata that the job does not set itself.
    #[doc(hidden)]
    pub fn inherit(&mut self, metadata: &BTreeMap<String, String>) {
        for (key, value) in metadata {
            self.metadata.entry(key.clone()).or_insert_with(|| value.clone());
        }
    }

    pub(crate) fn check(&self, has_dedup_key: bool) -> Result<()> {
        check_metadata(&self.metadata)?;
        check_quantity("cost", self.cost)?;
        if self.replaces() && !has_dedup_key {
            return Err(Error::invalid(
                "onDuplicate",
                "replace",
                "requires a deduplication key; set dedupKey, or a key and unique",
            ));
        }
        if self.attachments.len() > Attachment::MAX_COUNT {
            let why = format!("is more than the {} allowed", Attachment::MAX_COUNT);
            return Err(Error::invalid("number of attachments", &self.attachments.len().to_string(), why));
        }
        if self.replaces() && !self.attachments.is_empty() {
            return Err(Error::invalid(
                "onDuplicate",
                "replace",
                "cannot replace files; leave it or the attachments out",
            ));
        }
        match self.max_delay.filter(|_| !self.replaces()) {
            Some(delay) => Err(Error::invalid("maxDelay", &delay.to_string(), "requires onDuplicate: replace")),
            None => check_timeout(self.timeout),
        }
    }

    /// Whether the attributes link the job to other jobs.
    pub(crate) fn are_linked(&self) -> bool {
        !self.after.is_empty() || self.always || self.reference.is_some() || self.parent.is_some()
    }

    /// Whether no attribute is set.
    pub fn is_empty(&self) -> bool {
        *self == **NONE
    }
}

pub(crate) fn check_metadata(metadata: &BTreeMap<String, String>) -> Result<()> {
    let entries = || metadata.iter();
    let bytes: usize = entries().map(|(key, value)| key.len() + value.len()).sum();
    if metadata.len() > MAX_METADATA || bytes > MAX_METADATA_BYTES {
        let why = format!(
            "is more than the {MAX_METADATA} entries and {MAX_METADATA_BYTES} bytes allowed; move data to the payload"
        );
        return Err(Error::invalid("metadata", &format!("{} entries, {bytes} bytes", metadata.len()), why));
    }
    match entries().find(|(key, value)| key.is_empty() || key.contains('\0') || value.contains('\0')) {
        Some((key, _)) => Err(Error::invalid("metadata", key, "needs a key and a string, both without NUL")),
        None => Ok(()),
    }
}

/// The name of the token that added the job in order to follow it.
pub fn follower(job: &Identity) -> Option<&Name> {
    job.attributes.follower.as_deref()
}

/// Sets the [`follower`] of a new job.
pub fn set_follower(attributes: &mut Attributes, token: Name) {
    attributes.follower = Some(Box::new(token));
}

/// Sets [`Attributes::import`] of a new job.
pub fn set_import(attributes: &mut Attributes, id: Option<Arc<Name>>) {
    attributes.import = id;
}

/// The stored form of attributes, or `None` if none is set.
pub fn encode_attributes(attributes: &Attributes) -> Option<String> {
    (!attributes.is_empty()).then(|| serde_json::json!(attributes).to_string())
}

/// Reads the stored form of attributes. Unreadable ones are ignored, so that they cannot block claims.
pub fn decode_attributes(stored: Option<&str>) -> Arc<Attributes> {
    stored.and_then(|text| serde_json::from_str(text).ok()).map_or_else(|| Arc::clone(&NONE), Arc::new)
}

/// A copy for a job's [`Identity`].
pub fn share_attributes(attributes: &Attributes) -> Arc<Attributes> {
    if attributes.is_empty() { Arc::clone(&NONE) } else { Arc::new(attributes.clone()) }
}

/// The attributes that a job was enqueued with.
pub fn initial_attributes(job: &Identity) -> Attributes {
    Attributes {
        scheduled_at: job.scheduled_at(),
        handled: None,
        withdrawn: false,
        stream: None,
        fork_of: None,
        forks: None,
        typed: false,
        interruptions: None,
        parent: None,
        depth: None,
        follower: None,
        ..Attributes::clone(&job.attributes)
    }
}

/// Releases without attributes recorded a schedule's tick only in the job's deduplication key.
pub(crate) fn tick_in(key: &Label) -> Option<Timestamp> {
    let (_, tick) = key.as_str().strip_prefix("schedule:")?.split_once(':')?;
    tick.split('#').next()?.parse().ok()
}

impl Identity {
    /// The time that the job stands for, such as its schedule's tick. It stays the same over retries and restarts.
    pub fn scheduled_at(&self) -> Option<Timestamp> {
        self.attributes.scheduled_at.or_else(|| tick_in(self.dedup_key.as_ref()?))
    }

    /// If the job has a stream: the root of its [family](super::stream).
    #[doc(hidden)]
    pub fn stream_root(&self) -> Option<&JobId> {
        self.attributes.stream.as_deref()
    }
}
