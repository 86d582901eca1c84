//! Workers with several queues, on-failure handlers, and handlers that hold a limit.

use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use acta::ops::{Action, AddRequest, Amendment, ClaimRequest, JobQuery, JobSpec, SummaryOptions};
use acta::{Context, Definition, JobError, JobId, Json, Label, Ledger, Limit, Name, Outcome, Quota, State, Worker};
use acta_core::StoreExt as _;
use acta_core::interface::{Failure, Operation};
use acta_core::model::FailureKind;

use crate::common::{Bench, Order, Running, drain, memory};

on_every_store!(
    queues_are_served_in_order_or_by_weight,
    each_final_failure_reaches_its_handler,
    a_restart_cancels_the_on_failure_job,
    a_failure_queue_counts_towards_its_source_and_is_deleted_with_it,
    pending_failures_count_behind_the_backlog_of_another_queue,
    a_handler_holds_its_partition_without_using_an_attempt,
);

async fn fill(ledger: &Ledger, queue: &str, count: usize) {
    let mut job = JobSpec::new(Json::null());
    job.name = Some(Name::trusted("any"));
    ledger.queue(queue).unwrap().add(AddRequest::new(vec![job; count])).await.unwrap();
}

/// A worker of the queues a, b and c that logs each start as its queue's name, and the end of a pause as a dot.
fn logging(ledger: &Ledger, pause: Duration) -> (Worker, impl Fn() -> String) {
    let log = Arc::new(Mutex::new(String::new()));
    let (worker, shared) = (Worker::new(ledger, "a").queue("b").queue("c").concurrency(1), Arc::clone(&log));
    let worker = worker.handle_raw(Definition::new(Name::trusted("any")), move |context: Context| {
        let log = Arc::clone(&shared);
        async move {
            log.lock().unwrap().push_str(context.namespace().name().as_str());
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
                log.lock().unwrap().push('.');
            }
            Outcome::Succeeded(None)
        }
    });
    (worker, move || std::mem::take(&mut *log.lock().unwrap()))
}

async fn queues_are_served_in_order_or_by_weight(bench: Bench) {
    for (weight, expected) in [(None, "aaacccccc"), (Some(2), "accaccacc")] {
        fill(&bench.direct, "c", 6).await;
        fill(&bench.direct, "a", 3).await;
        let (worker, log) = logging(&bench.direct, Duration::ZERO);
        drain(weight.into_iter().fold(worker, |worker, weight| worker.weight("c", weight))).await;
        assert_eq!(log(), expected);
    }
}

#[test]
fn every_queue_wakes_the_worker_and_an_empty_one_earns_no_credit() {
    memory(async |bench| {
        let (worker, log) = logging(&bench.direct, Duration::ZERO);
        let worker = Running::start(worker.weight("a", 1).poll(Duration::from_hours(1)));
        for (queues, expected) in [(&[][..], ""), (&["c"], "cccc"), (&["b", "c"], "bbcbcbcc")] {
            for queue in queues {
                fill(&bench.direct, queue, 4).await;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(log(), expected);
        }
        worker.end().await;
    });
}

/// It does so for its probation, which is 5 s after two lost leases, 3 minutes after four, and endless after five.
#[test]
fn a_job_that_may_crash_its_worker_runs_apart_from_other_queues() {
    for (losses, seconds, expected) in [(2, 4, "a.bc.."), (2, 100, "abc..."), (4, 100, "a.bc.."), (5, 200, "a.bc..")] {
        memory(async |bench| {
            for queue in ["a", "b", "c"] {
                fill(&bench.direct, queue, 1).await;
            }
            for _ in 0..losses {
                bench
                    .direct
                    .queue("a")
                    .unwrap()
                    .claims()
                    .claim(&ClaimRequest::new(Label::trusted("dies")))
                    .await
                    .unwrap();
                bench.pass(3_600);
            }
            let (worker, log) = logging(&bench.direct, Duration::from_secs(seconds));
            drain(worker.concurrency(3)).await;
            assert_eq!(log(), expected, "after {losses} losses");
        });
    }
}

#[test]
fn a_wrong_list_of_queues_is_refused() {
    memory(async |bench| {
        let worker = || bench.worker().handle(|_: Order, _| async { Ok(()) });
        for (worker, why) in [
            (worker().queue("plain/orders"), "is listed twice"),
            (worker().queue("other"), r#""other" has no handler"#),
            (worker().weight("other", 2), "one of the worker's queues"),
            (worker().weight("orders", 0), "from 1 to 1000"),
        ] {
            let error = worker.run(async {}).await.unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
        }
    });
}

async fn each_final_failure_reaches_its_handler(bench: Bench) {
    let (ledger, (sender, reports)) = (&bench.direct, channel());
    let worker = || {
        let sender = sender.clone();
        let worker =
            Worker::new(ledger, "orders").handle(|_: Order, _| async { Err::<(), _>(JobError::system("down")) });
        worker.on_failure(move |order: Order, context: Context| {
            let failure = context.failure().unwrap().clone();
            sender.send((order.number, failure.id, failure.attempts, failure.message)).unwrap();
            async move { if context.attempt() == 1 { Err(JobError::system("also down")) } else { Ok(()) } }
        })
    };
    let id = ledger.enqueue(&Order::new(1)).await.unwrap().id;
    drain(worker()).await;
    assert_eq!(reports.try_iter().collect::<Vec<_>>(), vec![(1, id, 3, "down".to_owned()); 2]);
    let id = ledger.prepare(&Order::new(2)).expires_in(Duration::from_secs(1)).enqueue().await.unwrap().id;
    bench.pass(2);
    drain(worker()).await;
    assert_eq!(reports.try_iter().collect::<Vec<_>>(), vec![(2, id, 0, "not claimed before it expired".to_owned()); 2]);
}

/// Adds an order and fails it for good, while no on-failure handler runs.
async fn fail_order(ledger: &Ledger) -> JobId {
    let queue = ledger.queue("orders").unwrap();
    queue.report_failures(None).await.unwrap();
    let id = ledger.enqueue(&Order::new(1)).await.unwrap().id;
    drain(
        Worker::new(ledger, "orders")
            .handle(|_: Order, _| async { Err::<(), _>(JobError::business("declined", "no")) }),
    )
    .await;
    id
}

/// Whether the job has been added or not, and even if the restarting process dies at once.
async fn a_restart_cancels_the_on_failure_job(bench: Bench) {
    let (ledger, undone) = (&bench.direct, Arc::new(Mutex::new(0)));
    for (is_delivered, dies) in [(false, false), (true, false), (false, true), (true, true)] {
        let (id, undone) = (fail_order(ledger).await, Arc::clone(&undone));
        if is_delivered {
            ledger.maintain().await.unwrap();
        }
        if dies {
            let (namespace, ids) = ("orders".parse().unwrap(), vec![id.clone()]);
            let restart = Operation { namespace, ids, action: Action::Restart, actor: None, reason: None };
            ledger.store().operate(restart).await.unwrap();
        } else {
            ledger.jobs().restart(&id).await.unwrap();
        }
        let worker = Worker::new(ledger, "orders").handle(|_: Order, _| async { Ok(()) });
        drain(worker.on_failure(move |_: Order, _| {
            *undone.lock().unwrap() += 1;
            async { Ok(()) }
        }))
        .await;
        assert_eq!(bench.state(&id).await, State::Succeeded);
    }
    assert_eq!(*undone.lock().unwrap(), 0);
}

async fn a_failure_queue_counts_towards_its_source_and_is_deleted_with_it(bench: Bench) {
    let (ledger, id) = (&bench.direct, fail_order(&bench.direct).await);
    let (queue, failures) = (ledger.queue("orders").unwrap(), ledger.queue("orders.on-failure").unwrap());
    assert_eq!((queue.demand().await, failures.demand().await), (Ok(1), Ok(1)));
    fail_order(ledger).await;
    ledger.maintain().await.unwrap();
    assert_eq!(queue.demand().await, Ok(2));

    let fix = "`queues set plain/orders --on-failure`";
    let alerts = ledger.alerts().await.unwrap();
    assert!(alerts.iter().any(|alert| alert.detail.contains(fix)), "{alerts:?}");
    let waiting = ledger.jobs().list(JobQuery::new().queue(failures.namespace())).await.unwrap().jobs.remove(0);
    assert!(ledger.jobs().explain(waiting.id()).await.unwrap().causes.iter().any(|cause| cause.message.contains(fix)));
    assert!(ledger.jobs().apply(&id, Amendment::Erase).await.unwrap_err().to_string().contains(fix));

    assert!(queue.delete(false).await.unwrap_err().to_string().contains("unfinished on-failure jobs (2)"));
    fail_order(ledger).await;
    queue.delete(true).await.unwrap();
    ledger.maintain().await.unwrap();
    assert!(ledger.queues(SummaryOptions::counts()).await.unwrap().queues.is_empty());
}

async fn pending_failures_count_behind_the_backlog_of_another_queue(bench: Bench) {
    let ledger = &bench.direct;
    let failures = [("a", 0), ("b", 60), ("c", 0), ("d", 1), ("e", 1), ("f", 0)];
    for (name, count) in failures {
        ledger.queue(name).unwrap().report_failures(None).await.unwrap();
        if count > 0 {
            fill(ledger, name, count).await;
            let fail = |_| async { Outcome::Failed(Failure::new(FailureKind::Business, "no")) };
            drain(Worker::new(ledger, name).handle_raw(Definition::new(Name::trusted("any")), fail)).await;
        }
    }
    let queues = failures.map(|(name, _)| name.parse().unwrap());
    assert_eq!(ledger.demand(queues.into()).await, Ok(vec![0, 1, 0, 1, 1, 0]));
}

async fn a_handler_holds_its_partition_without_using_an_attempt(bench: Bench) {
    let (ledger, quota) = (&bench.direct, Quota::default().concurrency(5));
    for limit in [Limit::new("all", quota).unwrap(), Limit::new("each", quota).unwrap().by("/number")] {
        ledger.queue("orders").unwrap().limits().set(limit).await.unwrap();
    }
    let added = ledger.enqueue_many(&[1, 1, 2].map(Order::new)).await.unwrap();
    let handler = |order: Order, context: Context| async move {
        let is_refused = order.number == 1 && context.now() < Bench::at(30);
        if is_refused { Err(context.hold_limit(Duration::from_secs(30)).await) } else { Ok(()) }
    };
    for expected in [[(State::Scheduled, 0), (State::Ready, 0), (State::Succeeded, 1)], [(State::Succeeded, 1); 3]] {
        drain(Worker::new(ledger, "orders").concurrency(1).handle(handler)).await;
        for (job, expected) in added.iter().zip(expected) {
            assert_eq!((bench.state(&job.id).await, bench.item(&job.id).await.attempts), expected);
        }
        bench.pass(30);
    }
}
