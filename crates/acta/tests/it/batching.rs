//! Handlers that take several jobs in one call.

use std::sync::mpsc::channel;
use std::time::Duration;

use acta::ops::{AddRequest, JobSpec};
use acta::testing::TestLedger;
use acta::{Context, JobError, JobId, Json, Ledger, Limit, Name, Quota, State, Worker};

use crate::common::{Bench, Order, Running, drain, memory};

on_every_store!(each_job_gets_its_own_outcome, a_batch_keeps_lanes_and_limits);

type Orders = Vec<(Order, Context)>;

fn numbers(orders: &Orders) -> Vec<u32> {
    orders.iter().map(|(order, _)| order.number).collect()
}

fn successes(orders: &Orders) -> Vec<Result<u32, JobError>> {
    numbers(orders).into_iter().map(Ok).collect()
}

async fn add(ledger: &Ledger, count: u32) -> Vec<JobId> {
    let orders: Vec<_> = (0..count).map(Order::new).collect();
    ledger.enqueue_many(&orders).await.unwrap().into_iter().map(|added| added.id).collect()
}

async fn each_job_gets_its_own_outcome(bench: Bench) {
    let mut undecodable = JobSpec::new(Json::null());
    undecodable.name = Some(Name::trusted("order"));
    let added = bench.direct.queue("orders").unwrap().add(AddRequest::new(vec![undecodable])).await.unwrap();
    let (ids, (sender, calls)) = (add(&bench.ledger, 6).await, channel());
    drain(bench.worker().concurrency(1).handle_batch(4, Duration::ZERO, move |orders: Orders| {
        sender.send(numbers(&orders)).unwrap();
        let result = |number| if number == 1 { Err(JobError::business("one", "refused")) } else { Ok(number) };
        async move { Ok(numbers(&orders).into_iter().map(result).collect()) }
    }))
    .await;
    assert_eq!(calls.try_iter().collect::<Vec<_>>(), [[0, 1, 2], [3, 4, 5]]);
    assert_eq!(bench.item(&added.items[0].id).await.exception.unwrap().code.unwrap(), "undecodable");
    assert_eq!(bench.item(&ids[1]).await.exception.unwrap().code.unwrap(), "one");
    assert_eq!(bench.item(&ids[2]).await.output.unwrap().as_str(), "2");
}

async fn a_batch_keeps_lanes_and_limits(bench: Bench) {
    let limit = Limit::new("all", Quota::default().concurrency(3)).unwrap();
    bench.direct.queue("orders").unwrap().limits().set(limit).await.unwrap();
    let orders = [Order::of("a", 1), Order::of("a", 2), Order::new(3), Order::new(4), Order::new(5)];
    bench.ledger.enqueue_many(&orders).await.unwrap();
    let (sender, calls) = channel();
    drain(bench.worker().handle_batch(9, Duration::ZERO, move |orders: Orders| {
        sender.send(numbers(&orders)).unwrap();
        async move { Ok(successes(&orders)) }
    }))
    .await;
    assert_eq!(calls.try_iter().collect::<Vec<_>>(), [vec![1, 3, 4], vec![2, 5]]);
}

async fn misbehave(orders: Orders, how: &str) -> Result<Vec<Result<u32, JobError>>, JobError> {
    match how {
        _ if !numbers(&orders).contains(&7) => Ok(successes(&orders)),
        "panicked" => panic!("on purpose"),
        "timeout" => std::future::pending().await,
        "0 results" => Ok(Vec::new()),
        _ => Err(JobError::system(how)),
    }
}

#[test]
fn only_the_bad_job_of_a_batch_uses_attempts() {
    for how in ["panicked", "timeout", "0 results", "an error"] {
        memory(async |bench| {
            let settings = serde_json::json!({ "timeout": "10s" });
            bench
                .direct
                .queue("orders")
                .unwrap()
                .configure(|config| config.patch(settings.as_object().unwrap()))
                .await
                .unwrap();
            let ids = add(&bench.ledger, 30).await;
            drain(bench.worker().concurrency(2).handle_batch(16, Duration::ZERO, move |orders| misbehave(orders, how)))
                .await;
            for (number, id) in ids.iter().enumerate() {
                let expected = if number == 7 { (State::Failed, 3) } else { (State::Succeeded, 1) };
                assert_eq!((bench.state(id).await, bench.item(id).await.attempts), expected, "{how} {number}");
            }
            assert!(bench.item(&ids[7]).await.exception.unwrap().message.contains(how));
        });
    }
}

#[test]
fn a_batch_waits_to_fill_and_a_shutdown_releases_it() {
    memory(async |bench| {
        let ((sender, calls), start) = (channel(), tokio::time::Instant::now());
        let worker = bench.worker().poll(Duration::from_secs(30)).heartbeat(Duration::from_secs(1)).concurrency(1);
        let worker = Running::start(worker.handle_batch(3, Duration::from_secs(10), move |orders: Orders| {
            sender.send((start.elapsed().as_secs(), numbers(&orders))).unwrap();
            async move { Ok(successes(&orders)) }
        }));
        let mut ids = Vec::new();
        for number in 0..8 {
            ids.push(bench.ledger.enqueue(&Order::new(number)).await.unwrap().id);
            tokio::time::sleep(Duration::from_secs(2)).await;
            if number == 4 {
                bench.ledger.cancel(&ids[4]).await.unwrap();
            }
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
        worker.end().await;
        assert_eq!(calls.try_iter().collect::<Vec<_>>(), [(8, vec![0, 1, 2]), (22, vec![3, 5])]);
        assert_eq!((bench.state(&ids[4]).await, bench.state(&ids[7]).await), (State::Cancelled, State::Ready));
    });
}

#[tokio::test]
async fn the_wait_of_one_job_is_not_given_to_the_others() {
    let test = TestLedger::new();
    let ids = add(test.ledger(), 2).await;
    let worker = Worker::new(test.ledger(), "orders").handle_batch(9, Duration::ZERO, |orders: Orders| async move {
        if orders[0].0.number == 0 {
            orders[0].1.named("paid").wait_signal::<u32>("paid", None).await?;
        }
        Ok(successes(&orders))
    });
    assert_eq!(test.run(&worker).await.unwrap().len(), 3);
    assert_eq!((test.state(&ids[0]).await, test.state(&ids[1]).await), (Ok(State::Waiting), Ok(State::Succeeded)));
}

#[test]
fn a_batch_that_fails_with_a_delay_waits_for_it() {
    memory(async |bench| {
        let ids = add(&bench.ledger, 3).await;
        let refuse = async |_: Orders| -> Result<Vec<Result<(), JobError>>, JobError> {
            Err(JobError::retry_after(Duration::from_hours(1), "too many requests"))
        };
        let worker = Running::start(bench.worker().handle_batch(9, Duration::ZERO, refuse));
        tokio::time::sleep(Duration::from_secs(5)).await;
        worker.end().await;
        for id in &ids {
            let job = bench.direct.job(id).await.unwrap().job.standing;
            assert_eq!((job.fence, job.attempts), (1, 0));
        }
    });
}

#[test]
fn a_batch_stops_waiting_when_the_next_job_cannot_join_it() {
    memory(async |bench| {
        let (ids, start) = (add(&bench.ledger, 3).await, tokio::time::Instant::now());
        let (ledger, (sender, calls)) = (bench.ledger.clone(), channel());
        drain(bench.worker().concurrency(1).handle_batch(3, Duration::from_mins(1), move |orders: Orders| {
            sender.send((start.elapsed().as_secs(), numbers(&orders))).unwrap();
            let ledger = ledger.clone();
            async move {
                if orders.len() == 3 {
                    ledger.prepare(&Order::new(9)).priority(99).enqueue().await?;
                    return Err(JobError::system("each of these must now run alone"));
                }
                Ok(successes(&orders))
            }
        }))
        .await;
        assert_eq!(calls.try_iter().nth(1), Some((0, vec![9])));
        assert_eq!(bench.state(&ids[2]).await, State::Succeeded);
    });
}
