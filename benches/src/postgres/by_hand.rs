//! Claims and settles directly through the store, for timing single calls.

use std::sync::Arc;

use acta::Ledger;
use acta_core::store::{Claim, ClaimOutcome, Claimant, Outcome, Settlement, Wave};
use acta_core::{Job, Label, Namespace, Store};
use anyhow::{Result, bail};

/// A robot that claims without a worker.
pub struct ByHand {
    store: Arc<dyn Store>,
    namespace: Namespace,
    robot: Label,
}

impl ByHand {
    /// Claims from this ledger.
    pub fn new(ledger: &Ledger) -> Result<Self> {
        let (namespace, robot) = ("bench".parse()?, Label::new("robot", "bench")?);
        Ok(Self { store: Arc::clone(ledger.store()), namespace, robot })
    }

    /// Claims exactly the given number of jobs, or fails.
    pub async fn claim(&self, count: usize) -> Result<Vec<Job>> {
        let claim = Claim { count, ..Claim::one(self.namespace.clone(), self.robot.clone()) };
        match self.store.claim(claim).await?.outcome {
            ClaimOutcome::Claimed(jobs) if jobs.len() == count => Ok(jobs),
            other => bail!("{count} ready jobs, not {other:?}"),
        }
    }

    /// Settles the jobs as succeeded.
    pub async fn settle(&self, jobs: &[Job]) -> Result<()> {
        let done = |job: &Job| Settlement {
            id: job.identity.id.clone(),
            claimant: Claimant::fence(job.standing.fence),
            outcome: Outcome::Succeeded(None),
        };
        let settlements = jobs.iter().map(done).collect();
        for answer in self.store.settle(Wave { namespace: self.namespace.clone(), settlements }).await? {
            answer?;
        }
        Ok(())
    }
}
