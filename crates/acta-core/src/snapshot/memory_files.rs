//! The attachments of a ledger in memory.

use std::collections::{BTreeMap, BTreeSet};

use super::{Doubtful, FileKeeper};
use crate::rules::files::{FileRows, Owner, StoredFile};
use crate::value::{AttachmentId, JobId, Result};

#[derive(Debug, Default)]
pub(super) struct MemoryFiles {
    files: BTreeMap<AttachmentId, (StoredFile, Option<JobId>)>,
    chunks: BTreeMap<AttachmentId, BTreeMap<u32, Vec<u8>>>,
    doubtful: BTreeSet<AttachmentId>,
}

impl MemoryFiles {
    fn of_job(&self, job: &JobId) -> Vec<StoredFile> {
        self.files.values().filter(|(_, owner)| owner.as_ref() == Some(job)).map(|(file, _)| file.clone()).collect()
    }
}

impl FileRows for MemoryFiles {
    fn file(&mut self, id: &AttachmentId) -> Result<Option<StoredFile>> {
        Ok(self.files.get(id).map(|(file, _)| file.clone()))
    }

    fn files_of(&mut self, (job, _): Owner<'_>) -> Result<Vec<StoredFile>> {
        Ok(self.of_job(job))
    }

    fn save_file(&mut self, file: &StoredFile, job: Option<Owner<'_>>) -> Result<()> {
        self.doubtful.insert(file.attachment.id.clone());
        self.files.insert(file.attachment.id.clone(), (file.clone(), job.map(|(job, _)| job.clone())));
        Ok(())
    }

    fn save_chunk(&mut self, id: &AttachmentId, nth: u32, bytes: &[u8]) -> Result<()> {
        self.chunks.entry(id.clone()).or_default().insert(nth, bytes.into());
        Ok(())
    }

    fn stored_bytes(&mut self, id: &AttachmentId) -> Result<u64> {
        Ok(self.chunks.get(id).into_iter().flat_map(BTreeMap::values).map(|chunk| chunk.len() as u64).sum())
    }
}

impl FileKeeper for MemoryFiles {
    fn chunk(&mut self, id: &AttachmentId, nth: u32) -> Result<Option<Vec<u8>>> {
        Ok(self.chunks.get(id).and_then(|chunks| chunks.get(&nth)).cloned())
    }

    fn doubt(&mut self, job: &JobId) -> Result<()> {
        self.doubtful.extend(self.of_job(job).into_iter().map(|file| file.attachment.id));
        Ok(())
    }

    fn doubtful(&mut self) -> Result<Vec<Doubtful>> {
        let describe = |id: &AttachmentId| {
            let (file, job) = self.files.get(id).cloned().unzip();
            (id.clone(), file, job.flatten())
        };
        Ok(self.doubtful.iter().map(describe).collect())
    }

    fn resolve(&mut self, id: &AttachmentId, is_unwanted: bool) -> Result<()> {
        self.doubtful.remove(id);
        if is_unwanted {
            self.files.remove(id);
            self.chunks.remove(id);
        }
        Ok(())
    }
}
