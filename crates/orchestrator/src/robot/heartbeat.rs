//! Renews leases, from before the process starts until its jobs are settled.

use std::collections::HashSet;
use std::time::Duration;

use acta::Ledger;
use acta::ops::{Claims, Jobs, Renewal};
use acta_core::stats::Presence;
use acta_core::store::Claimant;
use acta_core::{Error, Job, JobId, Namespace, Span, State};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

/// The longest interval, so that a cancel request arrives soon.
const PERIOD: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) enum HeartbeatEvent {
    CancelRequested,
    /// A lease is lost, and another robot may have the job.
    Lost(Error),
    /// The ledger is unreachable.
    Failed(Error),
}

/// Runs in its own task, so that nothing the robot waits for delays it.
#[derive(Debug)]
pub(crate) struct Heartbeat {
    task: JoinHandle<()>,
    events: mpsc::Receiver<HeartbeatEvent>,
    /// Jobs that are being settled. The end of their leases is expected.
    pub(crate) settling: watch::Sender<HashSet<JobId>>,
}

impl Heartbeat {
    pub(crate) fn start(ledger: &Ledger, queue: &Namespace, jobs: &[Job], worker: Option<Presence>) -> Self {
        let beats = jobs.iter().map(|job| (job.identity.id.clone(), Claimant::fence(job.standing.fence))).collect();
        let lease = |job: &Job| Some(job.standing.lease_expires_at?.since_ms(job.standing.claimed_at?));
        let lease = Span::from_millis(jobs.iter().filter_map(lease).min().unwrap_or(0).max(1));
        let mut request = Renewal::new(beats, Some(lease));
        request.worker = worker;
        let (claims, all_jobs) = (ledger.queue_at(queue).claims(), ledger.jobs());
        let (sender, events) = mpsc::channel(16);
        let (settling, expected) = watch::channel(HashSet::new());
        let task = tokio::spawn(async move {
            let mut interval = tokio::time::interval(PERIOD.min(lease.to_std() / 3).max(Duration::from_millis(10)));
            interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            let mut is_reported = false;
            loop {
                interval.tick().await;
                let event = match renew(&claims, &all_jobs, &mut request, &expected).await {
                    Some(HeartbeatEvent::CancelRequested) if std::mem::replace(&mut is_reported, true) => continue,
                    Some(event) => event,
                    None => continue,
                };
                let is_over = matches!(event, HeartbeatEvent::Lost(_));
                if sender.send(event).await.is_err() || is_over {
                    return;
                }
            }
        });
        Self { task, events, settling }
    }

    pub(crate) async fn event(&mut self) -> HeartbeatEvent {
        match self.events.recv().await {
            Some(event) => event,
            None => std::future::pending().await,
        }
    }
}

/// Sends one heartbeat, and removes the jobs that have ended from `request`.
async fn renew(
    claims: &Claims,
    jobs: &Jobs,
    request: &mut Renewal,
    settling: &watch::Receiver<HashSet<JobId>>,
) -> Option<HeartbeatEvent> {
    let results = match claims.heartbeat(request.clone()).await {
        Ok(results) => results,
        Err(error) => return Some(HeartbeatEvent::Failed(error)),
    };
    let (has_live, mut is_cancel_requested) = (results.iter().any(Result::is_ok), false);
    for ((id, claimant), result) in std::mem::take(&mut request.claims).into_iter().zip(results) {
        match result {
            Ok(beat) => {
                is_cancel_requested |= beat.cancel_requested;
                request.claims.push((id, claimant));
            }
            Err(_) if settling.borrow().contains(&id) => {}
            // A forced cancel of one item does not end the rest of its wave.
            Err(_) if has_live && jobs.get(&id).await.is_ok_and(|job| job.state() == State::Cancelled) => {}
            Err(error) => return Some(HeartbeatEvent::Lost(error)),
        }
    }
    is_cancel_requested.then_some(HeartbeatEvent::CancelRequested)
}

impl Drop for Heartbeat {
    fn drop(&mut self) {
        self.task.abort();
    }
}
