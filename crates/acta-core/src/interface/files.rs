//! Uploads, and how they become attachments.

use super::Claimant;
use crate::value::{Attachment, AttachmentId, FileName, JobId, Namespace};

/// One write to a file of a queue. Each is safe to repeat.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FileWrite {
    /// The queue of the job that has the file, or will have it.
    pub namespace: Namespace,
    /// The file.
    pub id: AttachmentId,
    /// What to do.
    pub step: FileStep,
}

impl FileWrite {
    /// A write to the file `id`.
    pub fn new(namespace: Namespace, id: AttachmentId, step: FileStep) -> Self {
        Self { namespace, id, step }
    }
}

/// The steps in the life of a file. A finished upload becomes an input when a new job lists it in its attributes. An
/// upload that no job uses within a day is removed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum FileStep {
    /// Starts an upload.
    Begin(FileName),
    /// Stores the chunk with this number, from 0, unless the upload is finished.
    Chunk(u32, Vec<u8>),
    /// Finishes the upload, whose chunks have this total size and SHA-256 digest.
    Finish(u64, String),
    /// Discards an unfinished upload.
    Discard,
    /// Makes the upload a result of the job's latest claim. It replaces that claim's result of the same name.
    Attach(JobId, Claimant),
    /// Like `Attach`, for an earlier claim that timed out. The caller has checked that it held this fence.
    #[doc(hidden)]
    AttachLate(JobId, u64),
    /// Stores a job's attachment and one of its chunks, in the target of a copy.
    Import(JobId, Attachment, u32, Vec<u8>),
}

impl FileStep {
    /// The job that the step concerns, if any.
    pub fn job(&self) -> Option<&JobId> {
        match self {
            Self::Attach(job, _) | Self::AttachLate(job, _) | Self::Import(job, ..) => Some(job),
            Self::Begin(_) | Self::Chunk(..) | Self::Finish(..) | Self::Discard => None,
        }
    }
}
