//! The server's side of uploads. It checks the claim and the digest that a client gives.

use acta_core::interface::{Claimant, FileStep};
use acta_core::{Attachment, AttachmentId, Error, JobId, Namespace, Result};
use sha2::{Digest, Sha256};

use super::calls::UploadStep;
use crate::access::grants::{Right, Scope};
use crate::ops::CallerOps;

impl CallerOps<'_> {
    pub(super) async fn write_file(
        &self,
        namespace: &Namespace,
        file: &AttachmentId,
        step: UploadStep,
        claim: Option<(JobId, Claimant)>,
        chunk: Vec<u8>,
    ) -> Result<Attachment> {
        let scope = Scope::Queue(namespace);
        let is_robot = matches!(step, UploadStep::Attach(..)) || self.rights.may(Right::Consume, scope);
        let queue = self.queue(if is_robot { Right::Consume } else { Right::Add }, namespace)?;
        let is_discard = matches!(step, UploadStep::Discard);
        let step = match step {
            UploadStep::Begin(name) => {
                if !self.rights.may(Right::Add, scope) {
                    self.require_claim(namespace, claim).await?;
                }
                self.rights.count_upload(&queue, file).await?;
                FileStep::Begin(name)
            }
            UploadStep::Chunk(nth) => FileStep::Chunk(nth, chunk),
            UploadStep::Finish(size, sha256) => {
                self.check_digest(file, size, &sha256).await?;
                FileStep::Finish(size, sha256)
            }
            UploadStep::Discard => FileStep::Discard,
            UploadStep::Attach(job, claimant) => {
                let attached = queue.claims().attach(&job, self.claimant(&job, claimant).await?, file).await?;
                return self.rights.forget_upload(&queue, file).await.map(|()| attached);
            }
        };
        let written = queue.write_file(file, step).await?;
        // A finished upload cannot be discarded.
        if is_discard && (written.fence.is_some() || written.sha256.is_empty()) {
            self.rights.forget_upload(&queue, file).await?;
        }
        Ok(written)
    }

    /// A token that may not add jobs may upload only for a job that it has claimed in this queue.
    async fn require_claim(&self, queue: &Namespace, claim: Option<(JobId, Claimant)>) -> Result<()> {
        if let Some((id, claimant)) = claim
            && self.ledger.jobs().outline(&id).await?.namespace == *queue
        {
            let claimant = self.claimant(&id, claimant).await?;
            return self.ledger.queue_at(queue).claims().check_claim(&id, &claimant).await;
        }
        self.rights.require(Right::Add, Scope::Queue(queue))
    }

    async fn check_digest(&self, file: &AttachmentId, size: u64, sha256: &str) -> Result<()> {
        let (mut digest, mut read, mut nth) = (Sha256::new(), 0, 0);
        while read < size {
            match self.ledger.store().file_chunk(None, file.clone(), nth).await {
                Ok(chunk) => {
                    digest.update(&chunk);
                    (read, nth) = (read + chunk.len() as u64, nth + 1);
                }
                // The ledger refuses a file that is missing or too short.
                Err(error) if error.is_not_found() => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        if hex::encode(digest.finalize()) == sha256 {
            return Ok(());
        }
        Err(Error::invalid(
            "sha256",
            sha256,
            format!("is not the digest of the {size} bytes that arrived; send the file again"),
        ))
    }
}
