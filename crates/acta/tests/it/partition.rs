//! A worker is partitioned from PostgreSQL for longer than its lease. Another worker takes the job over, and the first
//! cannot affect the new attempt after reconnecting.

use std::time::Duration;

use acta::{Context, Job, JobError, Ledger, StopReason, Worker};
use acta_core::interface::{
    Beat, Claim, ClaimOutcome, Claimant, Heartbeats, JobUpdate, Outcome, Report, Settlement, Wave,
};
use acta_core::{Error, Item, JobId, Json, Label, Namespace, Span, StoreExt as _};
use acta_testkit::postgres::{Database, Server};
use acta_testkit::proxy::Proxy;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot, watch};

#[derive(Serialize, Deserialize)]
struct Charge {
    order: u32,
}

impl Job for Charge {
    const NAME: &'static str = "charge";
    const QUEUE: &'static str = "shop";
    const LEASE: Option<Duration> = Some(Duration::from_secs(2));
}

/// How the partition ends.
#[derive(Clone, Copy, Debug)]
enum Recovery {
    /// Existing connections survive.
    Alive,
    /// Existing connections are dropped.
    Reset,
}

#[test]
#[ignore = "needs PostgreSQL"]
fn partitioned_worker_is_fenced_when_connections_resume() {
    run(Recovery::Alive);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn partitioned_worker_is_fenced_after_reconnecting() {
    run(Recovery::Reset);
}

fn run(recovery: Recovery) {
    let database = Database::new(Server::shared_url(), None);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(async {
        tokio::time::timeout(Duration::from_mins(2), cut_off(&database.url(), recovery)).await.expect("timed out");
    });
}

fn queue() -> Namespace {
    Charge::QUEUE.parse().unwrap()
}

async fn item(ledger: &Ledger, id: &JobId) -> Item {
    let found = ledger.job(id).await.unwrap();
    Item::new(&found.namespace, &found.job)
}

/// Claims the job as another robot once the first lease has expired.
async fn take_over(ledger: &Ledger) -> acta_core::Job {
    loop {
        // Nobody renews this lease, so it must outlast the test.
        let lease = Some(Span::of(Duration::from_mins(10)));
        let claim = Claim { lease, ..Claim::one(queue(), Label::new("robot", "second").unwrap()) };
        if let ClaimOutcome::Claimed(jobs) = ledger.store().claim(claim).await.unwrap().outcome {
            return jobs.into_iter().next().unwrap();
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn cut_off(url: &str, recovery: Recovery) {
    let (proxy, through) = Proxy::before(url).await;
    let (direct, proxied) = (Ledger::open(url).await.unwrap(), Ledger::open(&through).await.unwrap());

    let (sender, mut messages) = mpsc::unbounded_channel();
    let (go, gate) = watch::channel(false);
    let handler = move |charge: Charge, context: Context| {
        let (sender, mut gate) = (sender.clone(), gate.clone());
        async move {
            if charge.order > 1 {
                sender.send(format!("order {}", charge.order))?;
                return Ok("in peace");
            }
            sender.send("begins".to_owned())?;
            gate.wait_for(|is_open| *is_open).await?;
            let late = context.step("charge", async || Ok(1)).await.unwrap_err();
            sender.send(format!("{late:?}"))?;
            sender.send(format!("{:?}", context.cancelled().await))?;
            Ok::<_, JobError>("the late one's")
        }
    };
    let (stop, stopped) = oneshot::channel::<()>();
    // With no free slot, the worker cannot reclaim its own job.
    let worker = Worker::new(&proxied, Charge::QUEUE).named("first").concurrency(1).handle(handler);
    let working = tokio::spawn(worker.run(async { drop(stopped.await) }));

    let id = direct.enqueue(&Charge { order: 1 }).await.unwrap().id;
    assert_eq!(messages.recv().await.unwrap(), "begins");
    proxy.silence();
    let taken = take_over(&direct).await;
    assert_eq!((&taken.identity.id, taken.standing.fence, taken.standing.attempts), (&id, 2, 2));
    let during = item(&direct, &id).await;

    match recovery {
        Recovery::Alive => proxy.resume(),
        Recovery::Reset => proxy.tear(),
    }
    go.send(true).unwrap();
    let late = messages.recv().await.unwrap();
    assert!(late.contains("lease lost"), "{late}");
    assert_eq!(messages.recv().await.unwrap(), format!("{:?}", StopReason::Lost));
    // Every operation with the old fencing token is refused.
    let first = || Claimant { fence: Some(1), robot: Some(Label::new("robot", "first").unwrap()) };
    let beats = Heartbeats { namespace: queue(), beats: vec![(id.clone(), first())], lease: None, worker: None };
    let beat: Result<Beat, Error> = proxied.store().heartbeat(beats).await.unwrap().remove(0);
    let settlement =
        Settlement { id: id.clone(), claimant: first(), outcome: Outcome::Succeeded(Some(Json::new("1").unwrap())) };
    let wave = Wave { namespace: queue(), settlements: vec![settlement] };
    let settled = proxied.store().settle(wave).await.unwrap().remove(0).map(|_| ());
    let charged = JobUpdate::Step { name: "charge".into(), value: Json::new("1").unwrap() };
    let report = Report { namespace: queue(), id: id.clone(), claimant: first(), news: charged };
    let kept = proxied.store().report(report, None).await.map(drop);
    for refused in [beat.map(|_| ()), settled, kept] {
        assert!(matches!(refused, Err(Error::LeaseLost { .. })), "{refused:?}");
    }

    // The worker continues without a restart.
    direct.enqueue(&Charge { order: 2 }).await.unwrap();
    assert_eq!(messages.recv().await.unwrap(), "order 2");
    assert_eq!(item(&direct, &id).await, during, "the second attempt should be unchanged");
    assert!(direct.store().steps(id.clone()).await.unwrap().is_empty());
    let output = Json::new("\"the present one's\"").unwrap();
    let settlement = Settlement {
        id: id.clone(),
        claimant: Claimant::fence(taken.standing.fence),
        outcome: Outcome::Succeeded(Some(output.clone())),
    };
    direct
        .store()
        .settle(Wave { namespace: queue(), settlements: vec![settlement] })
        .await
        .unwrap()
        .remove(0)
        .expect("the second worker should hold the lease");
    assert_eq!(item(&direct, &id).await.output, Some(output));
    drop(stop);
    working.await.unwrap().unwrap();
}
