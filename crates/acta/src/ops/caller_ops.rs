//! The operations that a server can perform for a caller.
//!
//! Each is a method of [`CallerOps`], defined next to the public method that it implements, and first checks the caller's
//! rights. Local calls, remote commands and the HTTP API all use these methods.
//!
//! A public method that one of them calls on its ledger runs with all rights, so check before calling it.

use acta_core::interface::{Claimant, Found};
use acta_core::{JobId, Label, Namespace, Result, StoreExt as _};

use super::Queue;
use super::claims::timed_out_holder;
use crate::Ledger;
use crate::access::grants::{Right, Scope};
use crate::access::rights::Rights;

/// A local ledger, and what its caller may do there.
#[derive(Debug)]
pub struct CallerOps<'t> {
    /// The ledger, which checks no rights itself.
    pub ledger: Ledger,
    /// What the caller may do.
    pub rights: Rights<'t>,
}

impl<'t> CallerOps<'t> {
    /// The operations for a caller with these rights.
    pub fn new(ledger: Ledger, rights: Rights<'t>) -> Self {
        Self { ledger, rights }
    }

    /// A queue on which the caller has `right`.
    pub fn queue(&self, right: Right, queue: &Namespace) -> Result<Queue> {
        self.rights.require(right, Scope::Queue(queue))?;
        Ok(self.ledger.queue_at(queue))
    }

    pub(crate) fn reads_all(&self) -> bool {
        self.rights.may(Right::Read, Scope::AllQueues)
    }

    /// A job's outline, if the caller may read the job.
    pub(crate) async fn readable(&self, id: &JobId) -> Result<Found> {
        let found = self.ledger.store().outline(id.clone()).await?;
        self.rights.require_read_job(&found).map(|()| found)
    }

    pub(crate) async fn require_job(&self, id: &JobId) -> Result<()> {
        if self.reads_all() { Ok(()) } else { self.readable(id).await.map(drop) }
    }

    /// Requires the right to read these queues' counts and settings.
    pub(crate) fn require_own(&self, queues: &[Namespace]) -> Result<()> {
        queues.iter().try_for_each(|queue| self.rights.require_read_own(Scope::Queue(queue)))
    }

    /// Binds a claimant to the token. A claimant with only a fence means whichever of the token's robots has the job.
    pub(crate) async fn claimant(&self, id: &JobId, Claimant { fence, robot }: Claimant) -> Result<Claimant> {
        let robot = match robot {
            Some(robot) => Some(self.rights.robot(robot)?),
            None if fence.is_none() || self.rights.0.is_none() => None,
            None => match self.ledger.jobs().outline(id).await {
                Ok(found) if fence < Some(found.job.standing.fence) => {
                    let earlier = timed_out_holder(&self.ledger, id, &Claimant { fence, robot: None }).await?;
                    let latest = found.into_stored().job.standing.claimed_by;
                    let own = earlier.into_iter().chain(latest).find(|robot| self.rights.owns(robot));
                    Some(own.map_or_else(|| Label::new("robot", self.rights.name()), Ok)?)
                }
                Ok(found) if self.rights.has_claimed(&found) => found.into_stored().job.standing.claimed_by,
                Err(error) if !error.is_not_found() => return Err(error),
                _ => Some(Label::new("robot", self.rights.name())?),
            },
        };
        Ok(Claimant { fence, robot })
    }
}
