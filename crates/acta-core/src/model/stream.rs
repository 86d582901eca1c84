//! A job's stream: the events that its handler has emitted, as stores keep them.
//!
//! A job that no parent awaits is the *root* of a *family*, which has all the children below it. A family numbers its
//! events together, in the order of their commits. So one number says how far a reader of any part of it has come.

use serde::{Deserialize, Serialize};

use crate::value::{Error, Family, JobId, Json, Name, Namespace};

/// The largest [size](Chunk::size) of one job's stream.
pub const MAX_BYTES: usize = 256 << 20;
/// What each event adds to the size of a stream, beside its JSON.
pub const EVENT_BYTES: usize = 64;
/// The most events in a chunk, and the most chunks in a page.
pub const MAX_COUNT: usize = 1_000;
/// A page of chunks ends once it has this size.
pub const PAGE_BYTES: usize = 256 << 10;

/// What a chunk holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[repr(i16)]
pub enum ChunkKind {
    /// Events. The body is their [`EventList`].
    Events,
    /// The events of its step so far precede the call whose key is the body. They stand once that call is saved.
    Mark,
    /// The events and marks of its step were deleted, from the number in the body on.
    Reset,
}

impl ChunkKind {
    /// The kind with this stored code.
    pub fn of(code: i16) -> Option<Self> {
        [Self::Events, Self::Mark, Self::Reset].into_iter().find(|kind| *kind as i16 == code)
    }
}

/// Precedes the key in a mark that was made while another branch had a call open.
pub const CONCURRENT: &str = "~";

/// Consecutive events of one step and one name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EventList<V> {
    /// Their name, if they have one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stream: Option<Name>,
    /// Their values.
    pub values: V,
}

/// A part of a stream that is stored as one row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunk {
    /// What it holds.
    pub kind: ChunkKind,
    /// The id of the innermost step around it. It is empty outside steps.
    pub step: String,
    /// How many numbers it takes: one for each event, or else one.
    pub count: u32,
    /// See [`ChunkKind`].
    pub body: String,
}

impl Chunk {
    /// What it counts towards [`MAX_BYTES`]. A reset is free, so that a full stream can shrink.
    pub fn size(&self) -> usize {
        if self.kind == ChunkKind::Reset { 0 } else { self.body.len() + EVENT_BYTES * self.count as usize }
    }

    /// For a reset: the first number that it makes void.
    pub fn voids_from(&self) -> Option<u64> {
        self.body.parse().ok().filter(|_| self.kind == ChunkKind::Reset)
    }
}

/// A chunk in its place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredChunk {
    /// The job that has written it.
    pub job: JobId,
    /// The last of its numbers.
    pub number: u64,
    /// The claim that has written it.
    pub fence: u64,
    /// The number of that write within the claim, from 1.
    pub batch: u32,
    /// The size of the job's stream after that write.
    pub total: usize,
    /// Whether it is a mark, or begins a run of one step's events. These few chunks decide what a retry makes void.
    pub is_landmark: bool,
    /// Its contents.
    #[serde(flatten)]
    pub chunk: Chunk,
}

impl StoredChunk {
    /// Its events. A mark and a reset have none.
    pub fn events(&self) -> Result<EventList<Vec<Json>>, Error> {
        if self.chunk.kind != ChunkKind::Events {
            return Ok(EventList { stream: None, values: Vec::new() });
        }
        serde_json::from_str(&self.chunk.body)
            .map_err(|error| Error::Unreadable { place: format!("the stream of {}", self.job), why: error.to_string() })
    }

    /// The first of its numbers.
    pub fn first(&self) -> u64 {
        self.number + 1 - u64::from(self.chunk.count)
    }
}

/// The error for a write that would pass [`MAX_BYTES`].
pub fn full(id: &JobId) -> Error {
    let why = format!(
        "would have more than the {} MiB allowed, where each event counts {EVENT_BYTES} bytes beside its JSON; attach \
         large results as files, or go on in a new job",
        MAX_BYTES >> 20
    );
    Error::invalid("the stream of", id.as_str(), why)
}

/// The error for a stream whose first write was not batch 1.
pub fn unopened() -> Error {
    Error::invalid("batch", "", "must be 1 in a claim's first write, and then count up")
}

/// The queue under which [`Store::followed`](crate::Store::followed) tells of new events. A family may span queues.
pub fn channel() -> Namespace {
    Namespace::new(Family::Plain, Name::trusted("acta.streams"))
}
