//! Finds attachments that are missing or damaged.

use std::collections::BTreeMap;

use sha2::{Digest as _, Sha256};

use super::checks::MAX_REPORTED;
use crate::interface::{Contents, Finding, Store};
use crate::value::{Attachment, AttachmentId, JobId, Namespace, Result};

const FIX: &str = "restore it from a backup, or add the job again with its files";

/// The input files that the jobs of one queue were added with.
#[derive(Default)]
pub(super) struct Files(BTreeMap<JobId, Vec<AttachmentId>>);

impl Files {
    pub(super) fn add(&mut self, part: &Contents) {
        for job in part.jobs.values().map(|job| &job.identity).filter(|job| !job.attributes.attachments.is_empty()) {
            self.0.insert(JobId::trusted(job.id.as_str()), job.attributes.attachments.clone());
        }
    }

    /// Reads every file of the queue.
    pub(super) async fn finish(mut self, store: &dyn Store, queue: &Namespace) -> Result<Vec<Finding>> {
        for job in store.jobs_with_attachments(queue.clone()).await? {
            self.0.entry(job).or_default();
        }
        let mut found = Vec::new();
        for (job, inputs) in self.0 {
            match check_job(store, &job, &inputs).await {
                // The job was pruned in the meantime.
                Err(error) if error.is_not_found() => {}
                faults => found.extend(faults?.into_iter().map(|what| Finding::new(&job, what, FIX))),
            }
            if found.len() >= MAX_REPORTED {
                break;
            }
        }
        Ok(found)
    }
}

async fn check_job(store: &dyn Store, job: &JobId, inputs: &[AttachmentId]) -> Result<Vec<String>> {
    let files = store.attachments(job.clone()).await?;
    let missing = inputs.iter().filter(|id| files.iter().all(|file| file.id != **id));
    let mut faults: Vec<_> = missing.map(|id| format!("its input file {id} is missing")).collect();
    for file in &files {
        // A running job may have replaced the file meanwhile.
        if !is_whole(store, job, file).await? && store.attachments(job.clone()).await?.contains(file) {
            faults.push(format!("its file {:?} is incomplete or does not match its digest", file.name.as_str()));
        }
    }
    Ok(faults)
}

async fn is_whole(store: &dyn Store, job: &JobId, file: &Attachment) -> Result<bool> {
    let mut digest = Sha256::new();
    for nth in 0..file.chunks() {
        match store.file_chunk(Some(job.clone()), file.id.clone(), nth).await {
            Err(error) if error.is_not_found() => return Ok(false),
            chunk => digest.update(chunk?),
        }
    }
    Ok(hex::encode(digest.finalize()) == file.sha256)
}
