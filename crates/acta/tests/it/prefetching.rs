//! Jobs that a worker has claimed ahead.

use std::time::Duration;

use acta::{Context, Job, JobError, Ledger, State, Worker};
use serde::{Deserialize, Serialize};

use crate::common::memory;

#[derive(Serialize, Deserialize)]
struct Endless;

impl Job for Endless {
    const NAME: &'static str = "endless";
    const QUEUE: &'static str = "work";
}

#[tokio::test(flavor = "multi_thread")]
async fn prefetched_jobs_are_renewed_cancelled_and_released_without_cost() {
    let folder = tempfile::tempdir().unwrap();
    let ledger = Ledger::open(&format!("sqlite:{}/acta.db", folder.path().display())).await.unwrap();
    let jobs = ledger.enqueue_many(&[Endless, Endless, Endless]).await.unwrap();
    let last = async || ledger.job(&jobs[2].id).await.unwrap().job.standing;
    let handler = async |_: Endless, context: Context| {
        context.cancelled().await;
        Ok::<_, JobError>(7)
    };
    let scenario = async {
        let mut deadlines = std::collections::BTreeSet::new();
        while deadlines.len() < 2 {
            deadlines.extend(last().await.lease_expires_at);
        }
        ledger.cancel(&jobs[1].id).await.unwrap();
        assert_eq!(ledger.wait_for(&jobs[1].id).await.unwrap().state, Some(State::Cancelled));
    };
    let worker = Worker::new(&ledger, Endless::QUEUE).handle(handler).concurrency(1).prefetch(2);
    worker.heartbeat(Duration::from_millis(20)).grace(Duration::ZERO).run(scenario).await.unwrap();
    let released = last().await;
    assert_eq!((released.state, released.attempts, released.fence), (State::Ready, 0, 1));
    assert_eq!(ledger.wait_for(&jobs[0].id).await.unwrap().output.unwrap().as_str(), "7");
}

#[test]
fn a_prefetched_job_does_not_start_after_its_lease_has_expired() {
    memory(async |bench| {
        for _ in 0..2 {
            bench.ledger.prepare(&Endless).lease(Duration::from_secs(5)).enqueue().await.unwrap();
        }
        let (started, starts) = std::sync::mpsc::channel();
        let outage = bench.outage.clone();
        let handler = move |_: Endless, _: Context| {
            started.send(()).unwrap();
            outage.fail("heartbeat", usize::MAX);
            async {
                tokio::time::sleep(Duration::from_secs(10)).await;
                Ok::<_, JobError>(())
            }
        };
        let worker = Worker::new(&bench.ledger, Endless::QUEUE).handle(handler).concurrency(1).prefetch(1);
        worker.run(tokio::time::sleep(Duration::from_secs(15))).await.unwrap();
        assert_eq!(starts.try_iter().count(), 1);
    });
}
