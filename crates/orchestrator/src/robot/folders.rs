//! The folders in which a program finds its input files and leaves its results.

use std::path::{Path, PathBuf};

use acta::Ledger;
use acta::ops::{Attachment, FileName};
use acta_core::interface::{Claimant, Failure, Outcome};
use acta_core::model::FailureKind;
use acta_core::{Error, Job, Namespace};
use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;

use super::patiently;
use crate::files::{self, LocalFile};

const CODE: &str = "bad-attachment";

/// An attempt's input and output folders, which are deleted when the attempt ends.
pub(super) struct Folders {
    input: TempDir,
    output: TempDir,
}

impl Folders {
    /// Downloads the inputs. A damaged or missing file fails the attempt, since it would fail on any machine.
    pub(super) async fn fill(ledger: &Ledger, job: &Job) -> Result<Result<Self, Outcome>> {
        const FAILED: &str = "cannot create the job's folders";
        let folders = Self { input: private_folder().context(FAILED)?, output: private_folder().context(FAILED)? };
        let (jobs, id, expected) = (ledger.jobs(), &job.identity.id, &job.identity.attributes.attachments);
        let stored = if expected.is_empty() { Vec::new() } else { jobs.attachments(id).await? };
        for wanted in expected {
            let downloaded = match stored.iter().find(|file| file.id == *wanted) {
                Some(file) => files::download(&jobs, id, file, folders.input.path()).await,
                None => Err(Error::not_found("attachment", wanted.as_str()).into()),
            };
            match downloaded.as_ref().map_err(anyhow::Error::downcast_ref::<Error>) {
                Err(Some(error @ (Error::Unreadable { .. } | Error::NotFound { .. }))) => {
                    return Ok(Err(failure(FailureKind::System, format!("cannot read an input file: {error}"))));
                }
                _ => drop(downloaded?),
            }
        }
        Ok(Ok(folders))
    }

    pub(super) fn variables(&self) -> [(&'static str, String); 2] {
        [("ACTA_INPUT_DIR", &self.input), ("ACTA_OUTPUT_DIR", &self.output)]
            .map(|(name, folder)| (name, folder.path().display().to_string()))
    }

    /// Attaches as much of the output folder as it can, and returns the outcome. A missed file fails a success.
    pub(super) async fn collect(
        &self,
        (ledger, queue, job): (&Ledger, &Namespace, &Job),
        outcome: Outcome,
        mut log: impl FnMut(&str),
    ) -> Outcome {
        let (queue, mut found, mut errors) = (ledger.queue_at(queue), Vec::new(), Vec::new());
        errors.extend(find(self.output.path(), "", &mut found).err());
        for (path, name) in found {
            let attach = async || {
                let file = LocalFile::named(path.clone(), name.clone())?;
                file.attach(&queue.claims(), &job.identity.id, Claimant::fence(job.standing.fence)).await
            };
            errors.extend(patiently(attach).await.err());
        }
        let describe = |error: &anyhow::Error| format!("cannot attach the files in ACTA_OUTPUT_DIR: {error:#}");
        for error in &errors {
            log(&describe(error));
        }
        match (errors.first(), outcome) {
            // Another attempt would only repeat the work.
            (Some(error), Outcome::Succeeded(_)) => failure(FailureKind::Business, describe(error)),
            (_, outcome) => outcome,
        }
    }
}

/// A temporary folder that other users cannot read. On Windows, each user's temporary folder is already private.
fn private_folder() -> std::io::Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    #[cfg(unix)]
    builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
    builder.prefix("acta-").tempdir()
}

fn failure(kind: FailureKind, message: String) -> Outcome {
    Outcome::Failed(Failure { code: Some(CODE.into()), ..Failure::new(kind, message) })
}

/// Lists the files below `folder`, each with a valid and unique name. Links to folders are not followed.
fn find(folder: &Path, prefix: &str, found: &mut Vec<(PathBuf, FileName)>) -> Result<()> {
    let mut entries = match std::fs::read_dir(folder).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        entries => entries.with_context(|| format!("cannot read {}", folder.display()))?,
    };
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for entry in entries {
        let text = format!("{prefix}{}", entry.file_name().to_string_lossy());
        if entry.file_type()?.is_dir() {
            find(&entry.path(), &format!("{text}_"), found)?;
            continue;
        }
        ensure!(
            found.len() < Attachment::MAX_COUNT,
            "there are more than {}; put them in an archive",
            Attachment::MAX_COUNT
        );
        let mut name = FileName::nearest(&text);
        for number in 2..=Attachment::MAX_COUNT + 1 {
            if !found.iter().any(|(_, other)| other.collides_with(&name)) {
                break;
            }
            let (stem, extension) = text.split_at(text.rfind('.').unwrap_or(text.len()));
            name = FileName::nearest(&format!("{stem}-{number}{extension}"));
        }
        found.push((entry.path(), name));
    }
    Ok(())
}
