//! The one place that decides whether an operation runs here or on the ledger's server.

use acta_core::interface::{Claimant, RequestKey};
use acta_core::{Attachment, AttachmentId, FileName, JobId, Namespace, Result};

use super::Remote;
use super::calls::{Call, UploadStep};
use crate::Ledger;
use crate::access::rights::Rights;
use crate::internal::random_hex;
use crate::ops::{AddOutcome, AddRequest, CallerOps};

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

    pub(crate) async fn add(self, queue: Namespace, request: AddRequest) -> Result<AddOutcome> {
        let Some(remote) = self.remote else { return self.ops().add(&queue, request).await };
        let AddRequest { jobs, key_and_digest, .. } = request;
        let key = key_to_send(self.ledger, key_and_digest)?;
        remote.act(self.ledger, Call::Add { queue, jobs, key }).await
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

/// The idempotency key and digest under which an add is sent to a server. Without given ones it gets a new key, so that
/// it can be resent after a lost response.
pub fn key_to_send(ledger: &Ledger, given: Option<(String, String)>) -> Result<(String, String)> {
    match given {
        Some(given) => Ok(given),
        None => Ok((RequestKey::of_client(ledger.clock().now(), &random_hex::<10>()?), String::new())),
    }
}
