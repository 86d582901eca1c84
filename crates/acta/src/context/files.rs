//! A handler's files.

use acta_core::interface::Claimant;
use acta_core::{Error, FileName, Result};

use super::Context;
use crate::ops::Attachment;

/// # Files
impl Context {
    /// Reads the job's input file with this name. [`Jobs::download`](crate::ops::Jobs::download) reads a file in chunks.
    pub async fn read_attachment(&self, name: &str) -> Result<Vec<u8>> {
        let jobs = self.queue().ledger.jobs();
        let read = || async {
            let files = jobs.attachments(self.id()).await?;
            let file = files.iter().find(|file| file.name.as_str() == name && file.fence.is_none());
            let mut download = jobs.download(self.id(), file.ok_or_else(|| Error::not_found("attachment", name))?);
            let mut bytes = Vec::new();
            while let Some(chunk) = download.next().await? {
                bytes.extend(chunk);
            }
            Ok(bytes)
        };
        self.with_retries(read).await
    }

    /// Attaches a result to the job, in place of any that this attempt has attached under the same name.
    /// [`Claims::upload`](crate::ops::Claims::upload) writes a file in chunks.
    pub async fn attach(&self, name: &str, bytes: &[u8]) -> Result<Attachment> {
        let (claims, claimant) =
            (self.queue().ledger.queue_at(self.namespace()).claims(), Claimant::fence(self.fence()));
        let name = FileName::new(name)?;
        let attach = || async {
            let mut upload = claims.upload(self.id(), &claimant, name.clone()).await?;
            upload.write(bytes).await?;
            claims.attach(self.id(), claimant.clone(), &upload.finish(None).await?.id).await
        };
        self.with_retries(attach).await
    }
}
