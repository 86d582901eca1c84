//! What a worker asks about the jobs that it has claimed ahead and not yet started.

use acta_core::interface::{Amendment, Amendments, Claimant, Interruption, Outcome};
use acta_core::model::{EndReason, FailureKind, Limit};
use acta_core::{JobId, Result};

use super::Claims;
use crate::ops::queue::suspensions::GATES;

/// How an outcome may stop further claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// The breaker may count it.
    Failure,
    /// The handler has held a limit.
    Hold,
}

impl Obstacle {
    /// An interruption counts as a failure once its job has no free runs left.
    pub fn of(outcome: &Outcome) -> Option<Self> {
        match outcome {
            Outcome::Failed(failure) if failure.kind == FailureKind::System => {
                let is_hold = Interruption::of(outcome).is_some_and(|given| given.reason == EndReason::Held);
                Some(if is_hold { Self::Hold } else { Self::Failure })
            }
            _ => None,
        }
    }
}

impl Claims {
    /// Those of these claimed jobs that a claim would not take now, because of a pause, the breaker, a held limit or a
    /// job that must run alone. Release any that has not started.
    pub async fn held_back(&self, ids: Vec<JobId>) -> Result<Vec<JobId>> {
        self.0.ledger.store().held_back(self.0.namespace.clone(), ids).await
    }

    /// Returns the units of jobs that never started to their limits' windows. Call it before you settle their release.
    #[doc(hidden)]
    pub async fn refund(&self, jobs: Vec<(JobId, Claimant)>) -> Result<()> {
        let has_windows =
            |limit: &Limit| limit.partitions.values().chain([&limit.quota]).any(|quota| !quota.windows.is_empty());
        if jobs.is_empty() || !self.0.config().await?.limits.iter().any(has_windows) {
            return Ok(());
        }
        // The same transaction releases each job, so that a repeat returns no units again.
        let releases = jobs.into_iter().map(|(id, claimant)| (id, Amendment::ReleaseUnstarted { claimant }));
        self.0.ledger.store().amend(Amendments::new(self.0.namespace.clone(), releases.collect())).await.map(drop)
    }

    /// Whether [`Claims::held_back`] is worth asking after this outcome was settled. It is, if that cannot be told.
    #[doc(hidden)]
    pub async fn may_hold_back(&self, obstacle: Obstacle) -> bool {
        if obstacle == Obstacle::Hold {
            return true;
        }
        let Ok(gate) = GATES.get(&self.0.ledger, &self.0.namespace.to_string()).await else { return true };
        gate.is_some_and(|gate| !gate.value.suspensions(true, self.0.ledger.clock().now()).is_empty())
    }
}
