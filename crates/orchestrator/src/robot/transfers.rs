//! The timeout of an attempt while it transfers files, which an outage of the ledger must not cause.

use std::time::Duration;

use acta::ops::{Claims, Renewal};
use acta_core::store::Claimant;
use acta_core::{Job, JobId};
use tokio::time::{sleep, sleep_until, timeout};

use super::watch::Deadline;

/// How long after the deadline a transfer may still end by itself.
const OVERTIME: Duration = Duration::from_secs(3);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A ledger that has not answered after this long counts as unreachable.
const SILENCE: Duration = Duration::from_secs(2);

pub(super) struct Transfers {
    claims: Claims,
    id: JobId,
    claimant: Claimant,
    deadline: Option<Deadline>,
    pub(super) has_met_outage: bool,
}

impl Transfers {
    pub(super) fn new(claims: Claims, job: &Job, deadline: Option<Deadline>) -> Self {
        let (id, claimant) = (job.identity.id.clone(), Claimant::fence(job.standing.fence));
        Self { claims, id, claimant, deadline, has_met_outage: false }
    }

    /// Runs a transfer to its end. If it outlasts the deadline without an outage, the timeout is reported meanwhile.
    pub(super) async fn watch<T>(&mut self, mut transfer: impl Future<Output = T> + Unpin) -> T {
        if let Some(deadline) = self.deadline.filter(|_| !self.has_met_outage) {
            tokio::select! {
                biased;
                done = &mut transfer => return done,
                () = self.outage() => self.has_met_outage = true,
                () = sleep_until(deadline.at + OVERTIME) => return tokio::join!(transfer, self.report_timeout()).0,
            }
        }
        transfer.await
    }

    /// Returns once the ledger does not answer.
    async fn outage(&self) {
        loop {
            sleep(PROBE_INTERVAL).await;
            let renewal = Renewal::new(vec![(self.id.clone(), self.claimant.clone())], None);
            if !matches!(timeout(SILENCE, self.claims.heartbeat(renewal)).await, Ok(Ok(_))) {
                return;
            }
        }
    }

    async fn report_timeout(&self) {
        let settled = self.claims.settle_one(&self.id, self.claimant.clone(), acta_core::internal::timed_out()).await;
        if let Err(error) = settled {
            tracing::warn!(job = %self.id, %error, "could not report a timeout");
        }
    }
}
