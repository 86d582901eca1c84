//! Moves attachments between this machine's disk and a ledger, a chunk at a time.

use std::path::{Path, PathBuf};

use acta::ops::{Attachment, Claims, FileName, Jobs, Queue, Upload};
use acta_core::JobId;
use acta_core::interface::Claimant;
use anyhow::{Context as _, Result};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::exit::{CliError, Exit};

/// A file that can become an attachment, judging by its name, kind and size.
#[derive(Clone, Debug)]
pub(crate) struct LocalFile {
    path: PathBuf,
    pub(crate) name: FileName,
}

impl LocalFile {
    pub(crate) fn named(path: PathBuf, name: FileName) -> Result<Self> {
        let metadata = std::fs::metadata(&path).map_err(|error| refused(&path, &error))?;
        if !metadata.is_file() {
            return Err(refused(&path, &"is not a regular file").into());
        }
        Attachment::check_size(name.as_str(), metadata.len())?;
        Ok(Self { path, name })
    }

    /// Checks all files of a command before any is uploaded.
    pub(crate) fn all(paths: &[PathBuf]) -> Result<Vec<Self>> {
        let mut files = Vec::<Self>::new();
        for path in paths {
            let name = FileName::new(&path.file_name().unwrap_or_default().to_string_lossy());
            let name = name.map_err(|error| refused(path, &error).hint("rename the file"))?;
            if files.iter().any(|other| other.name.collides_with(&name)) {
                return Err(refused(path, &"another file has this name").hint("rename one of them").into());
            }
            if files.len() == Attachment::MAX_COUNT {
                return Err(refused(path, &format!("at most {} files can be attached", Attachment::MAX_COUNT)).into());
            }
            files.push(Self::named(path.clone(), name)?);
        }
        Ok(files)
    }

    pub(crate) async fn upload(&self, queue: &Queue) -> Result<Attachment> {
        self.send(queue.upload(self.name.clone())).await
    }

    /// Uploads the file as a result of a claim.
    pub(crate) async fn attach(&self, claims: &Claims, job: &JobId, claimant: Claimant) -> Result<Attachment> {
        let uploaded = self.send(claims.upload(job, &claimant, self.name.clone())).await?;
        Ok(claims.attach(job, claimant, &uploaded.id).await?)
    }

    async fn send(&self, begin: impl Future<Output = acta::Result<Upload>>) -> Result<Attachment> {
        let mut file = tokio::fs::File::open(&self.path).await.map_err(|error| refused(&self.path, &error))?;
        let (mut upload, mut buffer) = (begin.await?, vec![0; Attachment::CHUNK_BYTES]);
        loop {
            match file.read(&mut buffer).await.map_err(|error| refused(&self.path, &error))? {
                0 => return Ok(upload.finish(None).await?),
                length => upload.write(&buffer[..length]).await?,
            }
        }
    }
}

fn refused(path: &Path, why: &dyn std::fmt::Display) -> CliError {
    CliError::new(Exit::Usage, format!("{}: {why}", path.display()))
}

/// Saves an attachment in `folder`. The file gets its name only once it is complete, and never replaces another.
pub(crate) async fn download(jobs: &Jobs, job: &JobId, attachment: &Attachment, folder: &Path) -> Result<PathBuf> {
    let path = folder.join(attachment.name.as_str());
    let failed = || format!("cannot write {}", path.display());
    let (file, partial) = tempfile::Builder::new()
        .make_in(folder, |path| std::fs::File::create_new(path))
        .with_context(failed)?
        .into_parts();
    let (mut file, mut download) = (tokio::fs::File::from_std(file), jobs.download(job, attachment));
    while let Some(chunk) = download.next().await? {
        file.write_all(&chunk).await.with_context(failed)?;
    }
    file.flush().await.with_context(failed)?;
    drop(file);
    partial.persist_noclobber(&path).map_err(|error| refused(&path, &error.error))?;
    Ok(path)
}
