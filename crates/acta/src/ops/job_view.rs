//! A job as operations return it.

use std::ops::Deref;

use acta_core::job::Exception;
use acta_core::store::Found;
use acta_core::{Attributes, Item, Job, JobId, Json, Namespace, State};
use serde::{Serialize, Serializer};

/// A job and its queue. It serialises as the HTTP API's item, and dereferences to the stored record.
#[derive(Clone, Debug, PartialEq)]
pub struct JobView(Found);

impl JobView {
    /// The view of a job in this queue.
    pub fn new(queue: &Namespace, job: Job) -> Self {
        Self(Found { namespace: queue.clone(), job })
    }

    /// Its id.
    pub fn id(&self) -> &JobId {
        &self.job.identity.id
    }

    /// Its state.
    pub fn state(&self) -> State {
        self.job.standing.state
    }

    /// Its input.
    pub fn payload(&self) -> &Json {
        &self.job.identity.payload
    }

    /// Its result, if it succeeded with one.
    pub fn output(&self) -> Option<&Json> {
        self.job.detail.output.as_ref()
    }

    /// Its most recent failure.
    pub fn exception(&self) -> Option<&Exception> {
        self.job.detail.exception.as_ref()
    }

    /// Its optional attributes.
    pub fn attributes(&self) -> Attributes {
        let mut attributes = self.job.identity.attributes().clone();
        attributes.scheduled_at = self.job.identity.scheduled_at();
        attributes
    }

    /// Its other fields, as the HTTP API names them.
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
        struct Fields {
            #[serde(flatten)]
            item: Item,
            #[serde(flatten)]
            attributes: Attributes,
        }
        Fields { item: self.item(), attributes: self.attributes() }.serialize(serializer)
    }
}
