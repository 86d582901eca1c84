//! Attachments for stores that load whole queues.
//!
//! A file and its job cannot be saved in one step. So a file is marked as *doubtful* when it is saved, and before its
//! job is deleted. A later purge removes the file if the job does not exist, and otherwise only the mark.

use super::{SnapshotBackend, SnapshotStore};
use crate::interface::{Common, FileWrite};
use crate::memory::MemoryQueue;
use crate::rules::files;
use crate::rules::files::{FileContext, FileRows, StoredFile};
use crate::value::{Attachment, AttachmentId, Error, JobId, Namespace, Result};

/// The maximum number of files that one purge checks.
const MAX_PURGED: usize = 100;

/// A file, its description unless that is missing, and its job if it has one.
pub type Doubtful = (AttachmentId, Option<StoredFile>, Option<JobId>);

/// The storage of a backend's files. Saving a file marks it as doubtful.
pub trait FileKeeper: FileRows {
    /// A chunk, if the file has it.
    fn chunk(&mut self, id: &AttachmentId, nth: u32) -> Result<Option<Vec<u8>>>;
    /// Marks a job's files as doubtful.
    fn doubt(&mut self, job: &JobId) -> Result<()>;
    /// The doubtful files.
    fn doubtful(&mut self) -> Result<Vec<Doubtful>>;
    /// Removes the mark, and also the file if `is_unwanted` is set.
    fn resolve(&mut self, id: &AttachmentId, is_unwanted: bool) -> Result<()>;
}

impl<K: SnapshotBackend> SnapshotStore<K> {
    pub(super) fn write_file(&mut self, write: &FileWrite) -> Result<Attachment> {
        let (openness, place) = (self.keeper.common()?.openness, self.keeper.place());
        let job = write.step.job().map(|id| self.job(id)).transpose()?;
        let context = FileContext { place: &place, openness, now: self.clock.now(), job };
        files::write_file(self.keeper.files(), write, &context)
    }

    pub(super) fn attachments(&mut self, id: &JobId) -> Result<Vec<Attachment>> {
        let row = self.job(id)?.job.row;
        self.keeper.files().files_of((id, row)).map(files::in_order)
    }

    pub(super) fn attachment_chunk(&mut self, id: &JobId, file: &AttachmentId, nth: u32) -> Result<Vec<u8>> {
        let is_attached = self.attachments(id)?.iter().any(|attachment| attachment.id == *file);
        if is_attached { self.upload_chunk(file, nth) } else { Err(Error::not_found("attachment", file.as_str())) }
    }

    pub(super) fn upload_chunk(&mut self, file: &AttachmentId, nth: u32) -> Result<Vec<u8>> {
        self.keeper.files().chunk(file, nth)?.ok_or_else(|| Error::not_found("attachment", file.as_str()))
    }

    pub(super) fn jobs_with_attachments(&mut self, namespace: &Namespace) -> Result<Vec<JobId>> {
        let (mut ids, loaded) = (Vec::new(), self.find(namespace)?);
        let keeper = self.keeper.files();
        for job in loaded.into_iter().flat_map(|loaded| loaded.into_contents().jobs.into_values()) {
            if !keeper.files_of((&job.identity.id, job.row))?.is_empty() {
                ids.push(job.identity.id);
            }
        }
        Ok(ids)
    }

    /// Gives the jobs that an operation has added their input files, all or none.
    pub(super) fn take_uploads(&mut self, loaded: &MemoryQueue, before: &Common) -> Result<()> {
        let (contents, now, mut taken) = (loaded.contents(), self.clock.now(), Vec::new());
        for job in contents.jobs.range(before.last_number + 1..).map(|(_, job)| job) {
            let uploads = &job.identity.attributes.attachments;
            if !uploads.is_empty() {
                let inputs = files::take_inputs(self.keeper.files(), &contents.queue.namespace, uploads, now)?;
                taken.extend(inputs.into_iter().map(|file| (file, (&job.identity.id, job.row))));
            }
        }
        taken.sort_by(|(one, _), (other, _)| one.attachment.id.cmp(&other.attachment.id));
        if let Some(pair) = taken.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            return Err(files::unusable(&pair[0].0.attachment.id));
        }
        taken.into_iter().try_for_each(|(file, job)| self.keeper.files().save_file(&file, Some(job)))
    }

    pub(super) fn doubt_files(&mut self, job: &JobId) -> Result<()> {
        self.keeper.files().doubt(job)
    }

    /// The doubtful files that a purge can resolve now, each with the job that must exist for the file to be kept.
    pub(super) fn decidable_files(&mut self) -> Result<Vec<(AttachmentId, Option<JobId>)>> {
        let now = self.clock.now();
        let doubtful = self.keeper.files().doubtful()?.into_iter();
        let decidable = doubtful.filter(|(_, file, _)| file.as_ref().and_then(|file| file.expires_at) <= Some(now));
        Ok(decidable.map(|(id, _, job)| (id, job)).collect())
    }

    /// Resolves a batch of doubtful files, and returns whether more remain.
    pub(super) fn purge_files(&mut self) -> Result<bool> {
        let decidable = self.decidable_files()?;
        for (id, job) in decidable.iter().take(MAX_PURGED) {
            let is_unwanted = match job.as_ref().map(|job| self.job(job)) {
                Some(Err(error)) if !error.is_not_found() => return Err(error),
                found => !matches!(found, Some(Ok(_))),
            };
            self.keeper.files().resolve(id, is_unwanted)?;
        }
        Ok(decidable.len() > MAX_PURGED)
    }
}
