//! Telling the ledger that the robot is there, from before the process starts until its job is settled.

use std::sync::Arc;
use std::time::Duration;

use acta_core::store::{Beat, Claimant, Heartbeats};
use acta_core::{Error, Job, Namespace, Span, Store};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// How often, at the least; so a cancel reaches the robot soon.
const PERIOD: Duration = Duration::from_secs(2);

/// What a heartbeat brought back.
#[derive(Debug)]
pub(crate) enum HeartbeatEvent {
    /// Somebody wants the job stopped.
    CancelRequested,
    /// Somebody else has the job.
    Lost(Error),
    /// The ledger is out of reach.
    Failed(Error),
}

/// Heartbeats of one claim, in a task of their own: nothing that the robot waits for keeps them back.
#[derive(Debug)]
pub(crate) struct Heartbeat {
    task: JoinHandle<()>,
    events: mpsc::Receiver<HeartbeatEvent>,
}

impl Heartbeat {
    /// Begins to beat, at a third of the lease or more often.
    pub(crate) fn start(store: Arc<dyn Store>, namespace: Namespace, jobs: &[Job]) -> Self {
        let claims: Vec<_> =
            jobs.iter().map(|job| (job.identity.id.clone(), Claimant::fence(job.standing.fence))).collect();
        let lease = |job: &Job| Some(job.standing.lease_expires_at?.since_ms(job.standing.claimed_at?));
        let lease = Span::from_millis(jobs.iter().filter_map(lease).min().unwrap_or(0).max(1));
        let (sender, events) = mpsc::channel(16);
        let period = PERIOD.min(lease.to_std() / 3).max(Duration::from_millis(10));
        let task = tokio::spawn(async move {
            let mut beat = tokio::time::interval(period);
            beat.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            let mut is_reported = false;
            loop {
                beat.tick().await;
                let beats = claims.clone();
                let answer = store
                    .heartbeat(Heartbeats { namespace: namespace.clone(), beats, lease: Some(lease), worker: None })
                    .await;
                // A lost lease outranks a cancel request.
                let severity =
                    |beat: &Result<Beat, Error>| beat.as_ref().map_or(2, |beat| u8::from(beat.cancel_requested));
                let event = match answer.map(|beats| beats.into_iter().max_by_key(severity)) {
                    Ok(Some(Ok(beat))) if beat.cancel_requested && !is_reported => {
                        is_reported = true;
                        HeartbeatEvent::CancelRequested
                    }
                    Ok(Some(Ok(_)) | None) => continue,
                    Ok(Some(Err(fault))) => HeartbeatEvent::Lost(fault),
                    Err(fault) => HeartbeatEvent::Failed(fault),
                };
                let is_over = matches!(event, HeartbeatEvent::Lost(_));
                if sender.send(event).await.is_err() || is_over {
                    return;
                }
            }
        });
        Self { task, events }
    }

    /// What the next telling heartbeat brings.
    pub(crate) async fn event(&mut self) -> HeartbeatEvent {
        match self.events.recv().await {
            Some(event) => event,
            None => std::future::pending().await,
        }
    }
}

impl Drop for Heartbeat {
    fn drop(&mut self) {
        self.task.abort();
    }
}
