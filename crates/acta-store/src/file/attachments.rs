//! Attachments, as `attachments/<id>.data` with a description in `<id>.json`.
//!
//! Empty files serve as indexes: `jobs/<job id>/<id>` for a job's files, and `doubtful/<id>` for the files that a purge
//! must check. The description is authoritative, so a crash may leave an extra index entry, but never a missing one.

use std::fs::File;
use std::io::{ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use acta_core::rules::files::{FileRows, Owner, StoredFile};
use acta_core::snapshot::{Doubtful, FileKeeper};
use acta_core::{Attachment, AttachmentId, Error, JobId, Result};
use serde::{Deserialize, Serialize};

use super::backend::Files;
use super::disk::{self, unavailable};

const FOLDER: &str = "attachments";

#[derive(Serialize, Deserialize)]
struct Description {
    #[serde(flatten)]
    file: StoredFile,
    job: Option<JobId>,
}

impl Files {
    fn attachment_path(&self, id: &AttachmentId, extension: &str) -> PathBuf {
        self.root.join(FOLDER).join(format!("{id}.{extension}"))
    }

    fn index_of(&self, job: &JobId) -> PathBuf {
        self.root.join(FOLDER).join("jobs").join(job.as_str())
    }

    fn doubtful_index(&self) -> PathBuf {
        self.root.join(FOLDER).join("doubtful")
    }

    fn description(&self, id: &AttachmentId) -> Result<Option<Description>> {
        let path = self.attachment_path(id, "json");
        let unreadable =
            |error: serde_json::Error| Error::Unreadable { place: path.display().to_string(), why: error.to_string() };
        disk::read(&path)?.map(|text| serde_json::from_slice(&text).map_err(unreadable)).transpose()
    }

    fn unlist(&self, job: &JobId, id: &AttachmentId) -> Result<()> {
        disk::remove(&self.index_of(job).join(id.as_str()))?;
        // This fails while the job has other files.
        let _ = std::fs::remove_dir(self.index_of(job));
        Ok(())
    }
}

fn children(folder: &Path) -> Result<Vec<PathBuf>> {
    match std::fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect()) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(Vec::new()),
        paths => paths.map_err(|error| unavailable(folder, error)),
    }
}

fn listed(index: &Path) -> Result<Vec<AttachmentId>> {
    Ok(children(index)?.iter().filter_map(|path| AttachmentId::new(path.file_name()?.to_str()?).ok()).collect())
}

fn list(index: &Path, id: &AttachmentId) -> Result<()> {
    let path = index.join(id.as_str());
    if path.exists() {
        return Ok(());
    }
    disk::make_folder(index)?;
    disk::create(&path).map_err(|error| unavailable(&path, error))?;
    disk::sync_folder(index)
}

/// Every file that a backup needs.
pub(super) fn all(root: &Path) -> Result<Vec<PathBuf>> {
    let (mut folders, mut files) = (vec![root.join(FOLDER)], Vec::new());
    while let Some(folder) = folders.pop() {
        for path in children(&folder)? {
            if path.is_dir() { &mut folders } else { &mut files }.push(path);
        }
    }
    Ok(files)
}

fn offset_of(nth: u32) -> SeekFrom {
    SeekFrom::Start(u64::from(nth) * Attachment::CHUNK_BYTES as u64)
}

impl FileRows for Files {
    fn file(&mut self, id: &AttachmentId) -> Result<Option<StoredFile>> {
        Ok(self.description(id)?.map(|description| description.file))
    }

    fn files_of(&mut self, (job, _): Owner<'_>) -> Result<Vec<StoredFile>> {
        let described =
            listed(&self.index_of(job))?.iter().map(|id| self.description(id)).collect::<Result<Vec<_>>>()?;
        Ok(described
            .into_iter()
            .flatten()
            .filter(|found| found.job.as_ref() == Some(job))
            .map(|found| found.file)
            .collect())
    }

    fn save_file(&mut self, file: &StoredFile, job: Option<Owner<'_>>) -> Result<()> {
        let (id, job) = (&file.attachment.id, job.map(|(job, _)| job.clone()));
        let earlier =
            self.description(id)?.and_then(|description| description.job).filter(|of| Some(of) != job.as_ref());
        list(&self.doubtful_index(), id)?;
        job.iter().try_for_each(|job| list(&self.index_of(job), id))?;
        let path = self.attachment_path(id, "json");
        let text = serde_json::to_vec_pretty(&Description { file: file.clone(), job });
        self.write(&path, &text.map_err(|error| unavailable(&path, error))?)?;
        earlier.map_or(Ok(()), |job| self.unlist(&job, id))
    }

    fn save_chunk(&mut self, id: &AttachmentId, nth: u32, bytes: &[u8]) -> Result<()> {
        let path = self.attachment_path(id, "data");
        let write = || {
            let mut file = disk::for_writing(&path).open(&path)?;
            file.seek(offset_of(nth))?;
            file.write_all(bytes)?;
            file.sync_data()
        };
        write().map_err(|error| unavailable(&path, error))?;
        if nth == 0 { disk::sync_folder(&self.root.join(FOLDER)) } else { Ok(()) }
    }

    fn stored_bytes(&mut self, id: &AttachmentId) -> Result<u64> {
        Ok(disk::stamp(&self.attachment_path(id, "data")).map_or(0, |(_, size, _)| size))
    }
}

impl FileKeeper for Files {
    fn chunk(&mut self, id: &AttachmentId, nth: u32) -> Result<Option<Vec<u8>>> {
        let (path, mut bytes) = (self.attachment_path(id, "data"), Vec::new());
        let read = File::open(&path).and_then(|mut file| {
            file.seek(offset_of(nth))?;
            file.take(Attachment::CHUNK_BYTES as u64).read_to_end(&mut bytes)
        });
        match read {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(unavailable(&path, error)),
            _ => Ok(Some(bytes).filter(|bytes| !bytes.is_empty())),
        }
    }

    fn doubt(&mut self, job: &JobId) -> Result<()> {
        listed(&self.index_of(job))?.iter().try_for_each(|id| list(&self.doubtful_index(), id))
    }

    fn doubtful(&mut self) -> Result<Vec<Doubtful>> {
        let describe = |id: AttachmentId| {
            let (file, job) = self.description(&id)?.map(|Description { file, job }| (file, job)).unzip();
            Ok((id, file, job.flatten()))
        };
        listed(&self.doubtful_index())?.into_iter().map(describe).collect()
    }

    fn resolve(&mut self, id: &AttachmentId, is_unwanted: bool) -> Result<()> {
        if is_unwanted {
            self.description(id)?
                .and_then(|description| description.job)
                .map_or(Ok(()), |job| self.unlist(&job, id))?;
            disk::remove(&self.attachment_path(id, "json"))?;
            disk::remove(&self.attachment_path(id, "data"))?;
            disk::sync_folder(&self.root.join(FOLDER))?;
        }
        disk::remove(&self.doubtful_index().join(id.as_str()))
    }
}
