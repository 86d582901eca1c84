//! Enqueueing jobs.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::common::{Bench, Order, with_timeout};
use acta::{Context, Job, JobId, State, Worker};
use acta_core::interface::QueueFilter;
use acta_testkit::postgres::{Database, Server, begin};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

on_every_store! {
    call_options_override_type_defaults,
    concurrent_enqueues_are_batched,
    invalid_job_does_not_fail_other_callers,
    enqueue_recovers_after_an_outage,
    duplicate_returns_the_existing_job,
    enqueue_many_is_atomic,
    trace_context_propagates_through_handlers,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Mail {
    to: String,
}

impl Job for Mail {
    const NAME: &'static str = "mail";
    const QUEUE: &'static str = "mails";
    const LANE: Option<&'static str> = Some("all mails");
    const PRIORITY: Option<u8> = Some(20);
    const RETENTION: Option<Duration> = Some(Duration::from_hours(1));

    fn key(&self) -> Option<String> {
        Some(format!("mail to {}", self.to))
    }

    fn dedup_key(&self) -> Option<String> {
        (self.to == "once").then(|| self.to.clone())
    }
}

fn mail(to: &str) -> Mail {
    Mail { to: to.into() }
}

async fn call_options_override_type_defaults(bench: Bench) {
    let plain = bench.ledger.enqueue(&mail("ada")).await.unwrap().id;
    let item = bench.item(&plain).await;
    assert_eq!(item.lane.unwrap().as_str(), "all mails");
    assert_eq!((item.priority, item.key.unwrap().as_str()), (Some(20), "mail to ada"));
    assert_eq!((item.name.unwrap().as_str(), item.payload.as_str()), ("mail", r#"{"to":"ada"}"#));
    let prepared = bench.ledger.prepare(&mail("bob"));
    let prepared =
        prepared.lane("own").key("k").dedup_key("d").priority(90).delay(Duration::from_mins(1)).max_attempts(7);
    let prepared =
        prepared.expires_in(Duration::from_mins(2)).lease(Duration::from_secs(5)).backoff(acta::Backoff::None);
    let id = prepared.enqueue().await.unwrap().id;
    let item = bench.item(&id).await;
    assert_eq!((item.lane.unwrap().as_str(), item.key.unwrap().as_str()), ("own", "k"));
    assert_eq!((item.dedup_key.unwrap().as_str(), item.priority, item.max_attempts), ("d", Some(90), 7));
    assert_eq!((item.run_at, item.expires_at), (Some(Bench::at(60)), Some(Bench::at(120))));
    assert_eq!(bench.state(&id).await, State::Scheduled);
    assert_eq!(bench.outage.calls("define"), 1, "a type is registered once per process");
    let error = bench.ledger.prepare(&mail("x")).lane("").enqueue().await.unwrap_err();
    assert!(error.is_invalid(), "{error}");
}

async fn enqueue_concurrently(bench: &Bench, orders: Vec<Order>) -> Vec<(u32, acta::Result<acta::Enqueued>)> {
    let mut calls = JoinSet::new();
    for order in orders {
        let ledger = bench.ledger.clone();
        calls.spawn(async move { (order.number, ledger.enqueue(&order).await) });
    }
    let mut results = calls.join_all().await;
    results.sort_by_key(|(number, _)| *number);
    results
}

async fn concurrent_enqueues_are_batched(bench: Bench) {
    bench.ledger.define::<Order>().await.unwrap();
    let results = enqueue_concurrently(&bench, (0..500).map(Order::new).collect()).await;
    for (number, result) in results {
        let item = bench.item(&result.unwrap().id).await;
        assert_eq!(item.payload.as_str(), format!(r#"{{"number":{number}}}"#), "each caller gets its own job");
    }
    let calls = bench.outage.calls("enqueue");
    assert!(calls < 250, "{calls} calls for 500 jobs");
}

async fn invalid_job_does_not_fail_other_callers(bench: Bench) {
    bench.ledger.define::<Order>().await.unwrap();
    let mut calls = JoinSet::new();
    for number in 0..50 {
        let ledger = bench.ledger.clone();
        // Every tenth job has an invalid priority.
        let priority = if number % 10 == 7 { 200 } else { 50 };
        calls.spawn(async move {
            let result = ledger.prepare(&Order::new(number)).priority(priority).enqueue().await;
            (number, result)
        });
    }
    for (number, result) in calls.join_all().await {
        match result {
            Ok(added) => assert!(number % 10 != 7 && added.created),
            Err(error) => {
                assert!(number % 10 == 7 && error.is_invalid(), "{number}: {error}");
                assert!(!error.to_string().contains("element"), "the error should not mention the batch: {error}");
            }
        }
    }
    let jobs = bench.ledger.store().queues(QueueFilter::default()).await.unwrap().queues[0].1.values().sum::<u64>();
    assert_eq!(jobs, 45);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_locked_key_holds_up_only_its_own_caller() {
    let database = Database::new(Server::shared_url(), None);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let ledger = runtime.block_on(acta::Ledger::open(&database.url())).unwrap();
    runtime.block_on(ledger.enqueue(&Order::new(0))).unwrap();
    let open = begin(&database.url(), &format!("SELECT acta.enqueue('{}', '1', dedup_key => 'k')", Order::QUEUE));
    let enqueue = |key: String| {
        let ledger = ledger.clone();
        runtime.spawn(async move { ledger.prepare(&Order::new(1)).dedup_key(&key).enqueue().await })
    };
    let locked = enqueue("k".into());
    // The second round arrives while the locked call waits.
    for round in 0..2 {
        let others: Vec<_> = (0..20).map(|number| enqueue(format!("{round}-{number}"))).collect();
        for other in others {
            assert!(runtime.block_on(other).unwrap().unwrap().created);
        }
    }
    open.commit();
    assert!(!runtime.block_on(locked).unwrap().expect("the others have ended before it gave up").created);
}

async fn enqueue_recovers_after_an_outage(bench: Bench) {
    bench.ledger.define::<Order>().await.unwrap();
    bench.outage.fail("enqueue", 1);
    let results = enqueue_concurrently(&bench, (0..3).map(Order::new).collect()).await;
    let failed = results.iter().filter(|(_, result)| result.as_ref().is_err_and(acta::Error::is_unavailable)).count();
    assert!((1..=3).contains(&failed), "{results:?}");
    assert!(bench.ledger.enqueue(&Order::new(9)).await.unwrap().created);
}

async fn duplicate_returns_the_existing_job(bench: Bench) {
    let first = bench.ledger.enqueue(&mail("once")).await.unwrap();
    let second = bench.ledger.enqueue(&mail("once")).await.unwrap();
    assert!(first.created && !second.created);
    assert_eq!(first.id, second.id);
}

async fn enqueue_many_is_atomic(bench: Bench) {
    let none: [Mail; 0] = [];
    assert!(bench.ledger.enqueue_many(&none).await.unwrap().is_empty());
    let mails: Vec<Mail> = ["a", "once", "once"].map(mail).into();
    let added = bench.ledger.enqueue_many(&mails).await.unwrap();
    assert_eq!(added.iter().map(|added| added.created).collect::<Vec<_>>(), [true, true, false]);
    let long = mail(&"x".repeat(600));
    let error = bench.ledger.enqueue_many(&[mail("b"), long]).await.unwrap_err();
    assert!(error.to_string().starts_with("element 1:"), "{error}");
}

async fn trace_context_propagates_through_handlers(bench: Bench) {
    let trace = |digit: char| format!("00-{}-00f067aa0ba902b7-01", digit.to_string().repeat(32));
    let current = Arc::new(Mutex::new(Some(trace('1'))));
    let source = Arc::clone(&current);
    let ledger = bench.ledger.clone().traced_by(move || source.lock().unwrap().clone());
    let traced = async |id: &JobId| bench.item(id).await.traceparent.map(|parent| parent.to_string());
    let mail = Mail { to: "a@example.com".into() };
    let first = ledger.enqueue(&mail).await.unwrap().id;
    assert_eq!(traced(&first).await, Some(trace('1')));
    let many = ledger.enqueue_many([&mail, &mail]).await.unwrap();
    assert_eq!(traced(&many[1].id).await, Some(trace('1')));
    let explicit = ledger.prepare(&mail).traceparent(&trace('2')).enqueue().await.unwrap().id;
    assert_eq!(traced(&explicit).await, Some(trace('2')), "an explicit traceparent takes precedence");
    assert!(ledger.prepare(&mail).traceparent("2").enqueue().await.unwrap_err().is_invalid());
    *current.lock().unwrap() = Some("nonsense".into());
    let untraced = ledger.enqueue(&mail).await.unwrap().id;
    assert_eq!(traced(&untraced).await, None);

    // A handler runs in its job's trace context.
    let (sender, mut seen) = mpsc::unbounded_channel();
    let within = ledger.clone();
    let worker =
        Worker::new(&ledger, Mail::QUEUE).concurrency(1).until_idle().handle(move |mail: Mail, context: Context| {
            let (sender, within) = (sender.clone(), within.clone());
            async move {
                let next = match mail.to.as_str() {
                    "next" => None,
                    _ => Some(within.enqueue(&Mail { to: "next".into() }).await?.id),
                };
                sender.send((context.traceparent().map(ToString::to_string), next))?;
                Ok(())
            }
        });
    with_timeout(worker.run(std::future::pending())).await.unwrap();
    let expected = [Some(trace('1')), Some(trace('1')), Some(trace('1')), Some(trace('2')), None];
    let mut next = Vec::new();
    for expected in &expected {
        let (of_handler, id) = seen.recv().await.unwrap();
        assert_eq!(&of_handler, expected);
        next.extend(id);
    }
    for (id, expected) in next.iter().zip(expected) {
        assert_eq!(traced(id).await, expected, "jobs enqueued by a handler inherit its trace");
    }
}
