//! The one place that decides whether an operation runs here or on the ledger's server.

use acta_core::interface::Claimant;
use acta_core::{Attachment, AttachmentId, FileName, JobId, Namespace, Result};

use super::Remote;
use super::calls::{Call, UploadStep};
use crate::Ledger;
use crate::access::rights::Rights;
use crate::internal::random_hex;
use crate::ops::{AddOutcome, AddPreview, AddRequest, Added, CallerOps};

/// See [`Ledger::perform`]. Most of its methods are generated from the table in `calls.rs`.
#[derive(Clone, Copy)]
pub(crate) struct Performer<'l> {
    pub(crate) ledger: &'l Ledger,
    pub(crate) remote: Option<&'l Remote>,
}

impl Performer<'_> {
    /// The operations with all rights, because the caller has direct access to the ledger.
    pub(super) fn ops(self) -> CallerOps<'static> {
        CallerOps::new(self.ledger.clone(), Rights(None))
    }

    /// Adds jobs. A request to a server always gets an idempotency key, so that it can be resent after a lost response.
    pub(crate) async fn add(self, queue: Namespace, request: AddRequest) -> Result<AddOutcome> {
        let Some(remote) = self.remote else { return self.ops().add(&queue, request).await };
        let AddRequest { jobs, key_and_digest, origins, steps, file, .. } = request;
        let has_keys = jobs.iter().any(|job| job.key.is_some() || job.dedup.is_some());
        let is_new = key_and_digest.is_none() && origins.is_none();
        let key = key_and_digest.map_or_else(|| random_hex::<16>().map(|key| (key, String::new())), Ok)?;
        let mut outcome: AddOutcome =
            remote.act(self.ledger, Call::Add { queue, jobs, origins, key, file, steps }).await?;
        // The key is new, so only an earlier attempt of this same call can have added these jobs.
        if is_new && outcome.items.iter().any(Added::is_repeat) {
            for item in &mut outcome.items {
                item.created |= item.is_repeat() && !item.payload_differs;
            }
            let doubt = "an answer was lost, so an item with a unique key may count as added although it existed";
            outcome.warnings.extend(has_keys.then(|| doubt.into()));
        }
        Ok(outcome)
    }

    pub(crate) async fn preview(self, queue: Namespace, request: &AddRequest) -> Result<AddPreview> {
        let Some(remote) = self.remote else { return self.ops().preview(&queue, request).await };
        let AddRequest { jobs, origins, steps, file, .. } = request.clone();
        remote.call(Call::Preview { queue, jobs, origins, file, steps }).await
    }

    /// Begins the upload of a claim's result.
    pub(crate) async fn upload(self, queue: Namespace, name: FileName, claim: (JobId, Claimant)) -> Result<Attachment> {
        let (file, step) = (AttachmentId::new(&random_hex::<16>()?)?, UploadStep::Begin(name));
        let Some(remote) = self.remote else {
            self.ledger.queue_at(&queue).claims().check_claim(&claim.0, &claim.1).await?;
            return Box::pin(self.ops().write_file(&queue, &file, step, None, Vec::new())).await;
        };
        remote.call(Call::WriteFile { queue, file, step, claim: Some(claim) }).await
    }
}
