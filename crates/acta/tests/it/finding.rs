//! Finding an application's jobs by their metadata and status.

use acta::ops::{JobQuery, Queue};
use acta::{Context, JobError, OnDuplicate, State, Worker};
use acta_core::interface::Claim;
use acta_core::{JobId, StoreExt as _};
use acta_testkit::fixture::label;

use crate::common::{Bench, Order, drain};

on_every_provider! {
    every_entry_must_match_and_pages_follow_each_other,
    running_includes_claimed_jobs_and_statuses_add_up,
    children_can_be_left_out,
    a_replaced_job_is_found_by_its_new_metadata_and_an_erased_one_by_none,
}

fn orders(bench: &Bench) -> Queue {
    bench.direct.queue("orders").unwrap()
}

fn of(customer: &str) -> JobQuery {
    JobQuery::new().metadata("customer", customer)
}

async fn add(bench: &Bench, customer: &str, region: &str) -> JobId {
    let order = Order::new(1);
    bench.direct.prepare(&order).metadata("customer", customer).metadata("region", region).enqueue().await.unwrap().id
}

async fn find(bench: &Bench, query: JobQuery) -> Vec<JobId> {
    orders(bench).find(query).await.unwrap().jobs.iter().map(|job| job.id().clone()).collect()
}

async fn every_entry_must_match_and_pages_follow_each_other(bench: Bench) {
    assert_eq!(find(&bench, of("acme")).await, []);
    let mut wanted = Vec::new();
    for _ in 0..3 {
        wanted.insert(0, add(&bench, "acme", "it's \"east\"").await);
        add(&bench, "acme", "west").await;
        add(&bench, "Acme", "it's \"east\"").await;
        bench.direct.enqueue(&Order::new(2)).await.unwrap();
    }
    let query = of("acme").metadata("region", "it's \"east\"").limit(2);
    let first = orders(&bench).find(query.clone()).await.unwrap();
    assert_eq!(find(&bench, query.clone()).await, wanted[..2]);
    assert_eq!(find(&bench, query.after(first.next)).await, wanted[2..]);
    assert_eq!(find(&bench, of("acme")).await.len(), 6);
    assert_eq!(find(&bench, of("west")).await, []);
}

async fn running_includes_claimed_jobs_and_statuses_add_up(bench: Bench) {
    let (claimed, ready) = (add(&bench, "acme", "east").await, add(&bench, "acme", "east").await);
    bench.direct.store().claim(Claim::one(orders(&bench).namespace().clone(), label("r"))).await.unwrap();
    assert_eq!(find(&bench, of("acme").state(State::Running)).await, std::slice::from_ref(&claimed));
    assert_eq!(find(&bench, of("acme").status("ready,running")).await, [ready, claimed]);
    assert_eq!(find(&bench, of("acme").status("waiting,failed")).await, []);
    let error = orders(&bench).find(of("acme").status("ready,runing")).await.unwrap_err();
    assert!(error.to_string().contains("runing"), "{error}");
}

async fn children_can_be_left_out(bench: Bench) {
    let parent = add(&bench, "acme", "east").await;
    drain(Worker::new(&bench.direct, "orders").handle(async |order: Order, context: Context| {
        if order.number == 1 {
            context.spawn("parts", &[Order::new(2), Order::new(3)]).await?;
            context.named("parts").wait_for_children().await?;
        }
        Ok::<_, JobError>(())
    }))
    .await;
    assert_eq!(find(&bench, of("acme")).await.len(), 3);
    assert_eq!(find(&bench, of("acme").without_children()).await, std::slice::from_ref(&parent));
    assert_eq!(find(&bench, JobQuery::new().without_children()).await, [parent]);
}

async fn a_replaced_job_is_found_by_its_new_metadata_and_an_erased_one_by_none(bench: Bench) {
    let order = Order::new(1);
    let replace = async |customer| {
        let job = bench.direct.prepare(&order).dedup_key("k").on_duplicate(OnDuplicate::Replace);
        job.metadata("customer", customer).enqueue().await.unwrap().id
    };
    replace("acme").await;
    let id = replace("globex").await;
    assert_eq!(find(&bench, of("acme")).await, []);
    assert_eq!(find(&bench, of("globex")).await, std::slice::from_ref(&id));
    drain(Worker::new(&bench.direct, "orders").handle(async |_: Order, _: Context| Ok::<_, JobError>(()))).await;
    bench.direct.jobs().erase(&id).await.unwrap();
    assert_eq!(find(&bench, of("globex")).await, []);
}
