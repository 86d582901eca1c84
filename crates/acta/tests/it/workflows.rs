//! Children, dependencies and retries of workflows, through workers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use acta::ops::LinkStatus;
use acta::testing::TestLedger;
use acta::{Context, Job, JobError, JobSet, State, Worker};
use acta_core::StoreExt as _;
use serde::{Deserialize, Serialize};

use crate::common::{Bench, Order, Running};

on_every_store! {
    a_parent_of_200_children_runs_twice,
    a_retry_runs_only_what_did_not_succeed,
    an_outage_during_the_first_spawn_fails_no_job,
}

#[derive(Serialize, Deserialize)]
struct Sheet {
    rows: u32,
}

impl Job for Sheet {
    const NAME: &'static str = "sheet";
    const QUEUE: &'static str = "sheets";
    const MAX_ATTEMPTS: Option<u32> = Some(1);
}

/// Adds up the outputs of its rows, and fails if any of them has.
async fn add_up(sheet: Sheet, context: Context) -> Result<u32, JobError> {
    let rows: Vec<_> = (1..=sheet.rows).map(Order::new).collect();
    for (part, rows) in rows.chunks(150).enumerate() {
        context.spawn(&format!("rows {part}"), rows).await?;
    }
    let children = context.named("all").wait_for_children().await?;
    if children.counts().failed > 0 {
        return Err(JobError::business("row", "a row has failed"));
    }
    let (mut results, mut sum) = (children.results(), 0);
    while let Some(child) = results.next().await? {
        sum += child.output::<u32>()?;
    }
    Ok(sum)
}

async fn a_parent_of_200_children_runs_twice(bench: Bench) {
    let [empty, full] = [0, 200].map(|rows| Sheet { rows });
    let (empty, full) = (bench.ledger.enqueue(&empty).await.unwrap().id, bench.ledger.enqueue(&full).await.unwrap().id);
    bench.outage.fail("spawn", 1);
    bench.outage.fail("links", 2);
    let parents = Running::start(Worker::new(&bench.ledger, "sheets").handle(add_up));
    bench.until(&empty, State::Succeeded).await;
    bench.until(&full, State::Waiting).await;
    let rows = Running::start(
        bench.worker().handle(|order: Order, _: Context| async move { Ok::<_, JobError>(order.number) }),
    );
    bench.until(&full, State::Succeeded).await;
    tokio::join!(parents.end(), rows.end());
    for (id, runs, sum) in [(empty, 1, "0"), (full, 2, "20100")] {
        let job = bench.ledger.store().job(id).await.unwrap().job;
        assert_eq!((job.standing.fence, job.detail.output.unwrap().as_str()), (runs, sum));
    }
}

/// A process's first spawn registers its children's type.
async fn an_outage_during_the_first_spawn_fails_no_job(bench: Bench) {
    let (sheet, outage) = (bench.ledger.enqueue(&Sheet { rows: 1 }).await.unwrap().id, Arc::clone(&bench.outage));
    let parents = Running::start(Worker::new(&bench.ledger, "sheets").handle(move |sheet: Sheet, context: Context| {
        outage.fail("define", 3);
        add_up(sheet, context)
    }));
    bench.until(&sheet, State::Waiting).await;
    parents.end().await;
}

async fn a_retry_runs_only_what_did_not_succeed(bench: Bench) {
    let sheet = bench.ledger.enqueue(&Sheet { rows: 3 }).await.unwrap().id;
    let set = JobSet::new()
        .with(bench.ledger.prepare(&Order::of("north", 10)).after([&sheet]).reference("first"))
        .with(bench.ledger.prepare(&Order::of("north", 11)).after(["first"]));
    let last = bench.ledger.enqueue_set(set).await.unwrap().remove(1).id;
    let (runs, is_fixed) = (Arc::new(Mutex::new(Vec::new())), Arc::new(AtomicBool::new(false)));
    let (seen, fixed) = (Arc::clone(&runs), Arc::clone(&is_fixed));
    let parents = Running::start(Worker::new(&bench.ledger, "sheets").handle(add_up));
    let rows = Running::start(bench.worker().handle(move |order: Order, context: Context| {
        let fails = order.number == 2 && !fixed.load(Ordering::SeqCst);
        seen.lock().unwrap().push(order.number);
        async move {
            let before = context.dependencies().next().await?.map_or(Ok(0), |job| job.output::<u32>())?;
            if fails { Err(JobError::business("row", "not yet")) } else { Ok(before + order.number) }
        }
    }));
    bench.until(&last, State::Cancelled).await;
    runs.lock().unwrap().clear();
    is_fixed.store(true, Ordering::SeqCst);
    let retried = bench.ledger.jobs().retry(&last).await.unwrap();
    assert_eq!((retried.changed, retried.refused), (4, 0));
    bench.until(&last, State::Succeeded).await;
    tokio::join!(parents.end(), rows.end());
    assert_eq!(*runs.lock().unwrap(), [2, 10, 11]);
    assert_eq!(bench.item(&last).await.output.unwrap().as_str(), "27");
    assert_eq!(bench.ledger.jobs().retry(&last).await.unwrap().changed, 0);
}

#[tokio::test]
async fn a_test_ledger_runs_waves_of_children_across_queues() {
    let test = TestLedger::new();
    let id = test.ledger().enqueue(&Sheet { rows: 2 }).await.unwrap().id;
    let parents = Worker::new(test.ledger(), "sheets").handle(|sheet: Sheet, context: Context| async move {
        let mut totals = Vec::new();
        for row in 1..=sheet.rows {
            context.spawn(&format!("row {row}"), [&Order::new(row)]).await?;
            let children = context.named("all").wait_for_children().await?;
            let succeeded = children.results().with_status(LinkStatus::Succeeded).collect().await?;
            totals.push((children.counts().total(), succeeded.len()));
        }
        context.spawn_detached("notice", JobSet::new().with(context.prepare(&Order::of("north", 9)))).await?;
        Ok::<_, JobError>(totals)
    });
    let rows = Worker::new(test.ledger(), "orders").handle(|_: Order, _: Context| async { Ok::<_, JobError>(()) });
    assert_eq!(test.run_all(&[&parents, &rows]).await.unwrap().len(), 6);
    assert_eq!(test.ledger().wait_for(&id).await.unwrap().output.unwrap().as_str(), "[[1,1],[2,2]]");
}

#[tokio::test]
async fn a_set_with_two_queues_is_refused_whole() {
    let test = TestLedger::new();
    let ledger = test.ledger();
    let set = JobSet::new().with(ledger.prepare(&Order::new(1))).with(ledger.prepare(&Sheet { rows: 1 }));
    let refused = ledger.enqueue_set(set).await.unwrap_err().to_string();
    assert!(refused.contains("one call for each queue"), "{refused}");
    assert_eq!(acta_testkit::invariants::all_jobs(&**ledger.store()).await.unwrap().len(), 0);
}

#[tokio::test]
async fn a_retry_keeps_the_start_time_of_a_job_that_never_ran() {
    let (test, delay) = (TestLedger::new(), std::time::Duration::from_hours(2));
    let ledger = test.ledger();
    let first = ledger.enqueue(&Order::new(1)).await.unwrap().id;
    ledger.prepare(&Order::new(2)).after([&first]).delay(delay).enqueue().await.unwrap();
    ledger.jobs().cancel(&first).await.unwrap();
    assert_eq!(ledger.jobs().retry(&first).await.unwrap().changed, 2);
    let worker = Worker::new(ledger, "orders").handle(|_: Order, _: Context| async { Ok::<_, JobError>(()) });
    assert_eq!(test.run(&worker).await.unwrap().len(), 1);
    test.advance(delay);
    assert_eq!(test.run(&worker).await.unwrap().len(), 1);
}

#[test]
fn repeating_an_interrupted_retry_frees_the_parent() {
    crate::common::memory(async |bench| {
        let sheet = bench.ledger.enqueue(&Sheet { rows: 1 }).await.unwrap().id;
        let parents = Running::start(Worker::new(&bench.ledger, "sheets").handle(add_up));
        bench.until(&sheet, State::Waiting).await;
        parents.end().await;
        let jobs = bench.ledger.jobs();
        jobs.cancel(&sheet).await.unwrap();
        bench.outage.fail("operate", 1);
        assert!(jobs.retry(&sheet).await.is_err());
        assert_eq!(bench.state(&sheet).await, State::Scheduled);
        assert_eq!(jobs.retry(&sheet).await.unwrap().changed, 0);
        assert_eq!(bench.state(&sheet).await, State::Ready);
    });
}
