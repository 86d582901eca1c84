//! The timeout of an attempt while it transfers files, which an outage of the ledger must not cause.

use std::time::Duration;

use acta::internal::FreezeWatch;
use acta::ops::{Claims, Renewal};
use acta_core::interface::{Claimant, Outcome};
use acta_core::rules::conclusion::conclude;
use acta_core::rules::timeouts::timed_out;
use acta_core::{Job, Span};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::outcome::facts_of;
use super::watch::Deadline;

/// How long after the deadline a transfer may still end by itself.
const OVERTIME: Duration = Duration::from_secs(3);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A ledger that has not answered after this long counts as unreachable.
const SILENCE: Duration = Duration::from_secs(2);

pub(super) struct Transfers<'a> {
    claims: Claims,
    job: &'a Job,
    deadline: Option<Deadline>,
    freezes: FreezeWatch,
    /// The length of the transfer that met an outage.
    waited: Option<Span>,
}

impl<'a> Transfers<'a> {
    pub(super) fn new(claims: Claims, job: &'a Job, deadline: Option<Deadline>) -> Self {
        Self { claims, job, deadline, freezes: FreezeWatch::start(), waited: None }
    }

    /// What the program's outcome amounts to, given where the attempt's time went.
    pub(super) fn conclude(&self, outcome: Outcome) -> Outcome {
        let mut facts = facts_of(self.job, &outcome, self.freezes);
        facts.waited = self.waited;
        conclude(outcome, &facts)
    }

    /// Runs a transfer to its end. If it outlasts the deadline without an outage, the timeout is reported meanwhile.
    pub(super) async fn watch<T>(&mut self, mut transfer: impl Future<Output = T> + Unpin) -> T {
        let Some(deadline) = self.deadline.filter(|_| self.waited.is_none()) else { return transfer.await };
        let start = Instant::now();
        tokio::select! {
            biased;
            done = &mut transfer => return done,
            () = self.outage() => {}
            () = sleep_until(deadline.at + OVERTIME) => return tokio::join!(transfer, self.report_timeout()).0,
        }
        let done = transfer.await;
        self.waited = Some(Span::of(start.elapsed()));
        done
    }

    fn claimant(&self) -> Claimant {
        Claimant::fence(self.job.standing.fence)
    }

    /// Returns once the ledger does not answer.
    async fn outage(&self) {
        loop {
            sleep(PROBE_INTERVAL).await;
            let renewal = Renewal::new(vec![(self.job.identity.id.clone(), self.claimant())], None);
            if !matches!(timeout(SILENCE, self.claims.heartbeat(renewal)).await, Ok(Ok(_))) {
                return;
            }
        }
    }

    async fn report_timeout(&self) {
        let id = &self.job.identity.id;
        if let Err(error) = self.claims.settle_one(id, self.claimant(), self.conclude(timed_out())).await {
            tracing::warn!(job = %id, %error, "could not report a timeout");
        }
    }
}
