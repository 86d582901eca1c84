//! The one place that decides whether an operation runs here or on the ledger's server.

use acta_core::interface::Claimant;
use acta_core::model::JobSpec;
use acta_core::{Attachment, AttachmentId, FileName, JobId, Namespace, Result};

use super::Remote;
use super::calls::{Call, UploadStep};
use crate::Ledger;
use crate::access::rights::Rights;
use crate::internal::random_hex;
use crate::ops::{AddOutcome, AddRequest, Added, CallerOps};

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
        let (key, resending) = Resending::of(key_and_digest, &jobs)?;
        let mut outcome: AddOutcome = remote.act(self.ledger, Call::Add { queue, jobs, key }).await?;
        outcome.warnings.extend(resending.count_own(&mut outcome.items));
        Ok(outcome)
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

/// An add that is sent to a server. It always has an idempotency key, so that it can be resent after a lost response.
#[derive(Debug)]
pub struct Resending {
    is_key_new: bool,
    has_keys: bool,
}

impl Resending {
    /// Also returns the idempotency key with its digest: the given ones, or new ones.
    pub fn of(given: Option<(String, String)>, jobs: &[JobSpec]) -> Result<((String, String), Self)> {
        let has_keys = jobs.iter().any(|job| job.key.is_some() || job.dedup.is_some());
        let resending = Self { is_key_new: given.is_none(), has_keys };
        Ok((given.map_or_else(|| random_hex::<16>().map(|key| (key, String::new())), Ok)?, resending))
    }

    /// Counts the jobs as added that an earlier attempt of this same call has added. Returns a warning if that is a guess.
    pub fn count_own(&self, items: &mut [Added]) -> Option<String> {
        if !self.is_key_new || !items.iter().any(Added::is_repeat) {
            return None;
        }
        for item in items {
            item.created |= item.is_repeat() && !item.payload_differs;
        }
        let doubt = "an answer was lost, so an item with a unique key may count as added although it existed";
        self.has_keys.then(|| doubt.into())
    }
}
