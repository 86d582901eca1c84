//! A job as operations return it.

use std::ops::Deref;

use acta_core::interface::Found;
use acta_core::model::gate::alone_until;
use acta_core::model::{EndReason, Entry, Exception, ForkOrigin, Interruptions};
use acta_core::{Attributes, Handled, Item, Job, JobId, Json, Namespace, State, Timestamp};
use serde::{Serialize, Serializer};

/// A job and its queue. It serialises as the HTTP API's item, and dereferences to the stored record.
#[derive(Clone, Debug, PartialEq)]
pub struct JobView(Found);

impl JobView {
    /// The view of a job in this queue.
    pub fn new(queue: &Namespace, job: Job) -> Self {
        Self(Found { namespace: queue.clone(), job })
    }

    /// The job's id.
    pub fn id(&self) -> &JobId {
        &self.job.identity.id
    }

    /// The job's state.
    pub fn state(&self) -> State {
        self.job.standing.state
    }

    /// The job's input.
    pub fn payload(&self) -> &Json {
        &self.job.identity.payload
    }

    /// The job's result, if it succeeded with one.
    pub fn output(&self) -> Option<&Json> {
        self.job.detail.output.as_ref()
    }

    /// The job's most recent failure.
    pub fn exception(&self) -> Option<&Exception> {
        self.job.detail.exception.as_ref()
    }

    /// The job's optional attributes.
    pub fn attributes(&self) -> Attributes {
        acta_core::model::initial_attributes(&self.job.identity)
    }

    /// The handled mark, if the job's failure was marked as handled.
    pub fn handled(&self) -> Option<&Handled> {
        self.job.handled()
    }

    /// The job's other fields, as the HTTP API names them.
    pub fn item(&self) -> Item {
        Item::new(&self.namespace, &self.job)
    }

    /// The stored record.
    pub fn into_stored(self) -> Found {
        self.0
    }
}

impl From<Found> for JobView {
    fn from(found: Found) -> Self {
        Self(found)
    }
}

impl Deref for JobView {
    type Target = Found;

    fn deref(&self) -> &Found {
        &self.0
    }
}

impl Serialize for JobView {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Fields<'a> {
            #[serde(flatten)]
            item: Item,
            #[serde(flatten)]
            attributes: Attributes,
            #[serde(skip_serializing_if = "Option::is_none")]
            handled: Option<&'a Handled>,
            #[serde(rename = "timeoutAt", skip_serializing_if = "Option::is_none")]
            timeout_at: Option<Timestamp>,
            #[serde(rename = "holdsLane", skip_serializing_if = "std::ops::Not::not")]
            holds_lane: bool,
            #[serde(skip_serializing_if = "Option::is_none")]
            parent: Option<&'a JobId>,
            #[serde(skip_serializing_if = "std::ops::Not::not")]
            detached: bool,
            #[serde(skip_serializing_if = "Option::is_none")]
            interruptions: Option<&'a Interruptions>,
            #[serde(rename = "aloneUntil", skip_serializing_if = "Option::is_none")]
            alone_until: Option<Timestamp>,
            #[serde(rename = "forkOf", skip_serializing_if = "Option::is_none")]
            fork_of: Option<&'a ForkOrigin>,
            #[serde(skip_serializing_if = "<[_]>::is_empty")]
            forks: &'a [JobId],
        }
        let (timeout_at, holds_lane) = (self.job.standing.timeout_at(), self.job.standing.holds_lane());
        let parent = self.job.identity.parent();
        let detached = parent.is_some() && self.job.identity.awaiting_parent().is_none();
        Fields {
            parent,
            detached,
            item: self.item(),
            attributes: self.attributes(),
            handled: self.handled(),
            timeout_at,
            holds_lane,
            interruptions: Some(self.job.identity.interruptions()).filter(|counts| !counts.is_empty()),
            alone_until: alone_until(&self.job.standing),
            fork_of: self.job.identity.fork_of(),
            forks: self.job.identity.forks(),
        }
        .serialize(serializer)
    }
}

/// An entry of a job's history, as the HTTP API shows it.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct HistoryEntry {
    /// The event.
    #[serde(flatten)]
    pub entry: Entry,
    /// For an edit, or a restart with a new payload: the payload that the job had before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_payload: Option<Json>,
    /// Why the claim ended, if the entry records the end of one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended: Option<EndReason>,
    /// When that claim began. An earlier release has not recorded it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claimed_at: Option<acta_core::Timestamp>,
    /// If the claim's worker was lost: the last step that had been saved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after_step: Option<String>,
}

impl From<Entry> for HistoryEntry {
    fn from(mut entry: Entry) -> Self {
        let previous_payload = entry.previous_payload();
        entry.exception.take_if(|_| previous_payload.is_some());
        Self { ended: entry.ended(), entry, previous_payload, claimed_at: None, after_step: None }
    }
}
