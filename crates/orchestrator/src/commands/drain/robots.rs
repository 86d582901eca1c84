//! The robots of a drain, and what they share.

use std::time::Duration;

use acta::Ledger;
use acta::internal::drains::{Drain, DrainCounts};
use acta_core::interface::{Failure, Outcome};
use acta_core::model::FailureKind;
use acta_core::{JobId, State};
use acta_store::health::Health;
use anyhow::Result;
use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::jobdef::Jobdef;

pub(super) const POLL: Duration = Duration::from_millis(200);

#[derive(Clone)]
pub(super) struct Robots {
    pub(super) ledger: Ledger,
    pub(super) drain: Drain,
    pub(super) jobdef: Jobdef,
    /// The outcomes that these robots have counted. The totals come from the ledger.
    pub(super) counts: watch::Sender<DrainCounts>,
    /// Stops claiming.
    pub(super) stop: CancellationToken,
    /// Stops the running processes and releases their items.
    pub(super) abort: CancellationToken,
}

impl Robots {
    /// Processes the queue. Unless the drain is stopped, returns which jobs are left and why.
    pub(super) async fn run(&self) -> Result<Vec<String>> {
        let robot = async |number| self.work(number).await.inspect_err(|_| self.stop.cancel());
        join_all((1..=self.drain.robots).map(robot)).await.into_iter().collect::<Result<()>>()?;
        if self.stop.is_cancelled() {
            return Ok(Vec::new());
        }
        let known = *self.counts.borrow();
        self.counts.send_replace(self.read(|| self.drain.classify_failures(&self.ledger, known)).await?);
        Ok(self.read(|| acta::internal::leftovers::describe(&self.ledger, &self.drain.queue, None)).await?)
    }

    /// Repeats a read through an outage, until the drain is stopped.
    pub(super) async fn read<T, F: Future<Output = acta::Result<T>>>(&self, read: impl Fn() -> F) -> acta::Result<T> {
        let mut health = Health::new(format!("reading the totals of {:#}", self.drain.queue));
        loop {
            match read().await {
                Err(error) if error.is_unavailable() && !error.is_permanent() && !self.stop.is_cancelled() => {
                    health.failed(&error);
                }
                result => return result,
            }
            sleep(POLL).await;
        }
    }

    /// Counts an outcome that has left its job in this state.
    pub(super) fn count(&self, id: &JobId, outcome: &Outcome, state: State) {
        self.counts.send_modify(|counts| {
            if let Outcome::Failed(Failure { kind: FailureKind::System, message, .. }) = outcome
                && counts.retries + counts.system_exceptions == 0
            {
                tracing::warn!("first system exception, in {id}: {message:?}");
            }
            match (state, outcome) {
                (State::Succeeded, _) => counts.successful += 1,
                (State::Failed, Outcome::Failed(Failure { kind: FailureKind::Business, .. })) => {
                    counts.business_exceptions += 1;
                }
                (State::Failed, _) => counts.system_exceptions += 1,
                (State::Cancelled, _) => counts.cancelled += 1,
                (_, outcome) => counts.retries += u64::from(matches!(outcome, Outcome::Failed(_))),
            }
        });
    }
}
