//! Deliveries from an outbox, and requests with an idempotency key.

use acta_core::interface::{Action, Delivered, JobBatch, RequestKey};
use acta_core::model::JobSpec;
use acta_core::{Error, Label, Name, State, StoreExt as _};

use crate::fixture::{Fixture, json, label, namespace, new_job, with_key};
use crate::spec;

const Q: &str = "transactions/q";
const DAY: i64 = 86_400;

async fn try_deliver(fixture: &Fixture, arrivals: Vec<(Label, JobSpec)>) -> Result<Vec<Delivered>, Error> {
    fixture.store.add_once(namespace(Q), arrivals).await
}

async fn deliver_jobs(fixture: &Fixture, arrivals: Vec<(&str, JobSpec)>) -> Vec<Delivered> {
    let arrivals = arrivals.into_iter().map(|(key, job)| (label(key), job)).collect();
    try_deliver(fixture, arrivals).await.unwrap()
}

async fn deliver_one(fixture: &Fixture, key: &str) -> Delivered {
    deliver_jobs(fixture, vec![(key, new_job())]).await.remove(0)
}

fn keys(keys: &[&str]) -> Vec<Label> {
    keys.iter().map(|key| label(key)).collect()
}

/// Repeating a delivery, in the same or a later call, has no effect, even after the job has been pruned.
pub async fn delivery_is_idempotent(fixture: Fixture) {
    let Delivered::Now { id, created: true, state: State::Ready } = deliver_one(&fixture, "d").await else { panic!() };
    assert_eq!(deliver_one(&fixture, "d").await, Delivered::Before(id.clone()));
    let claimed = fixture.claim_one(Q, "r").await;
    fixture.done(Q, &claimed).await;
    assert_eq!(deliver_one(&fixture, "d").await, Delivered::Before(id.clone()));
    fixture.pass(40 * DAY);
    fixture.store.prune(namespace(Q), 10).await.unwrap();
    assert!(fixture.store.job(id.clone()).await.is_err(), "the job should be pruned");
    assert_eq!(deliver_one(&fixture, "d").await, Delivered::Before(id), "the delivery key should outlive the job");
    let twice = deliver_jobs(&fixture, vec![("e", new_job()), ("e", new_job()), ("f", new_job())]).await;
    let Delivered::Now { id, .. } = &twice[0] else { panic!("{twice:?}") };
    assert_eq!(twice[1], Delivered::Before(id.clone()));
    assert_eq!(fixture.all(Q).await.len(), 2);
}

/// Duplicates are detected regardless of their number and position in a batch.
pub async fn deliveries_in_a_batch_are_deduplicated_individually(fixture: Fixture) {
    let call = |step: usize| (0..40).step_by(step).map(|number| format!("d{number:02}")).collect::<Vec<_>>();
    let deliver_jobs = async |keys: &[String]| {
        let results = deliver_jobs(&fixture, keys.iter().map(|key| (key.as_str(), new_job())).collect()).await;
        results.into_iter().map(|result| matches!(result, Delivered::Now { .. })).collect::<Vec<_>>()
    };
    assert!(deliver_jobs(&call(5)).await.into_iter().all(|is_new| is_new));
    let second: Vec<bool> = deliver_jobs(&call(1)).await;
    assert_eq!(second, (0..40).map(|number| number % 5 > 0).collect::<Vec<_>>());
    let mut backwards = call(1);
    backwards.reverse();
    assert!(!deliver_jobs(&backwards).await.into_iter().any(|is_new| is_new));
    assert_eq!(fixture.all(Q).await.len(), 40);
}

/// A delivery key is remembered until 90 days after its job finishes.
pub async fn delivery_key_expires_with_the_tombstone(fixture: Fixture) {
    deliver_one(&fixture, "d").await;
    fixture.pass(100 * DAY);
    let claimed = fixture.claim_one(Q, "r").await;
    assert_eq!(claimed.identity.dedup_key, Some(label("d")));
    fixture.done(Q, &claimed).await;
    fixture.pass(90 * DAY - 1);
    fixture.store.prune(namespace(Q), 10).await.unwrap();
    assert!(matches!(deliver_one(&fixture, "d").await, Delivered::Before(_)));
    fixture.pass(1);
    assert!(matches!(deliver_one(&fixture, "d").await, Delivered::Now { created: true, .. }));
}

/// A delivery whose job was cancelled and pruned is reported as delivered, not closed.
pub async fn cancelled_job_still_counts_as_delivered(fixture: Fixture) {
    let Delivered::Now { id, .. } = deliver_one(&fixture, "d").await else { panic!() };
    fixture.act(Q, &id, Action::Cancel { force: false }).await.unwrap();
    fixture.pass(40 * DAY);
    assert_eq!(fixture.store.prune(namespace(Q), 10).await.unwrap(), (1, 0));
    assert_eq!(deliver_one(&fixture, "d").await, Delivered::Before(id));
}

/// The application's deduplication key is independent of the delivery key.
pub async fn delivered_job_keeps_its_dedup_key(fixture: Fixture) {
    let held = fixture.add_one(Q, with_key("k")).await;
    let results = deliver_jobs(&fixture, vec![("d", with_key("k")), ("e", with_key("other"))]).await;
    assert_eq!(results[0], Delivered::Now { id: held.clone(), created: false, state: State::Ready });
    assert!(matches!(results[1], Delivered::Now { created: true, .. }));
    assert_eq!(deliver_one(&fixture, "d").await, Delivered::Before(held));
    assert_eq!(fixture.all(Q).await.len(), 2);
}

/// A closed delivery is refused until its tombstone expires. A completed delivery cannot be closed.
pub async fn closed_delivery_creates_no_job(fixture: Fixture) {
    let Delivered::Now { id, .. } = deliver_one(&fixture, "there").await else { panic!() };
    let closed = fixture.store.close_deliveries(namespace(Q), keys(&["there", "d", "d"])).await.unwrap();
    assert_eq!(closed, [Delivered::Before(id.clone()), Delivered::Closed, Delivered::Closed]);
    assert_eq!(deliver_one(&fixture, "d").await, Delivered::Closed);
    let mixed = deliver_jobs(&fixture, vec![("d", new_job()), ("e", new_job())]).await;
    assert_eq!(mixed[0], Delivered::Closed);
    assert!(matches!(mixed[1], Delivered::Now { created: true, .. }));
    assert_eq!(fixture.all(Q).await.len(), 2);
    fixture.pass(90 * DAY - 1);
    fixture.store.prune(namespace(Q), 10).await.unwrap();
    let again = fixture.store.close_deliveries(namespace(Q), keys(&["there", "d"])).await.unwrap();
    assert_eq!(again, [Delivered::Before(id), Delivered::Closed]);
    assert_eq!(deliver_one(&fixture, "d").await, Delivered::Closed);
    fixture.pass(1);
    assert!(matches!(deliver_one(&fixture, "d").await, Delivered::Now { created: true, .. }));
}

/// An invalid delivery fails the whole batch, and the error contains its index.
pub async fn invalid_delivery_fails_the_batch(fixture: Fixture) {
    deliver_one(&fixture, "before").await;
    let bad = spec! { priority: Some(3), ..new_job() };
    let arrivals = vec![("before", new_job()), ("a", new_job()), ("b", bad), ("c", new_job())];
    let arrivals = arrivals.into_iter().map(|(key, job)| (label(key), job)).collect();
    let error = try_deliver(&fixture, arrivals).await.unwrap_err();
    assert!(matches!(error, Error::At { index: 2, .. }), "{error:?}");
    assert_eq!(fixture.all(Q).await.len(), 1);
    assert!(matches!(deliver_one(&fixture, "a").await, Delivered::Now { created: true, .. }));
    let differs = spec! { name: Some(Name::new("name", "Mail").unwrap()), ..new_job() };
    fixture.add_one(Q, differs).await;
    let differs = spec! { name: Some(Name::new("name", "mail").unwrap()), ..new_job() };
    let error = try_deliver(&fixture, vec![(label("x"), new_job()), (label("y"), differs)]).await;
    assert!(matches!(error.unwrap_err(), Error::At { index: 1, .. }));
}

/// Jobs join their lane in delivery order.
pub async fn deliveries_preserve_order(fixture: Fixture) {
    let in_lane = |number: u32| spec! { payload: json(&number.to_string()), lane: Some(label("A")), ..new_job() };
    deliver_jobs(&fixture, vec![("1", in_lane(1)), ("2", in_lane(2))]).await;
    deliver_jobs(&fixture, vec![("2", in_lane(2)), ("3", in_lane(3)), ("4", in_lane(4))]).await;
    for number in 1..=4 {
        let claimed = fixture.claim_one(Q, "r").await;
        assert_eq!(claimed.identity.payload, json(&number.to_string()));
        fixture.done(Q, &claimed).await;
    }
}

async fn request(fixture: &Fixture, content: &str, jobs: Vec<JobSpec>) -> Result<Vec<Delivered>, Error> {
    let key = RequestKey::new(&namespace(Q), "key", content, Fixture::at(fixture.clock_at()))?;
    fixture.store.add_request(JobBatch::new(namespace(Q), jobs), key).await
}

/// A repeat gets the same ids for a day. Another request cannot use the key for an hour.
pub async fn request_is_added_once(fixture: Fixture) {
    let jobs = || vec![new_job(), with_key("k"), with_key("k")];
    let first = request(&fixture, "one", jobs()).await.unwrap();
    let are_new: Vec<_> = first.iter().map(|answer| matches!(answer, Delivered::Now { created: true, .. })).collect();
    assert_eq!(are_new, [true, true, false]);
    let again: Vec<_> = first.iter().map(Delivered::again).collect();
    assert_eq!(again[1], again[2]);
    assert_eq!(request(&fixture, "one", jobs()).await.unwrap(), again);

    let refused = request(&fixture, "other", vec![new_job()]).await.unwrap_err();
    assert_eq!(refused, Error::conflict("this Idempotency-Key was used for a different request; use a new key"));
    assert_eq!(fixture.all(Q).await.len(), 2);

    fixture.pass(DAY - 1);
    assert_eq!(request(&fixture, "one", jobs()).await.unwrap(), again);
    fixture.pass(1);
    assert!(matches!(request(&fixture, "one", jobs()).await.unwrap()[0], Delivered::Now { created: true, .. }));
    fixture.pass(3_600);
    request(&fixture, "other", vec![new_job()]).await.unwrap();
    assert_eq!(fixture.all(Q).await.len(), 4);
}

/// The key that a client makes has the same guarantees, although a store may keep it in another way.
pub async fn request_with_a_timed_key_is_added_once(fixture: Fixture) {
    let key = |content| {
        let (key, now) = ("caller acta-0194a1b2c3d4-0123456789abcdef0123", Fixture::at(fixture.clock_at()));
        RequestKey::new(&namespace(Q), key, content, now).unwrap()
    };
    let request =
        async |content, jobs| fixture.store.add_request(JobBatch::new(namespace(Q), jobs), key(content)).await;
    let refused = request("wrong", vec![new_job(), spec! { max_attempts: Some(0), ..new_job() }]).await;
    assert!(matches!(refused, Err(Error::At { index: 1, .. })), "{refused:?}");

    let jobs = || [vec![with_key("k"); 2], vec![new_job(); 10]].concat();
    let again: Vec<_> = request("one", jobs()).await.unwrap().iter().map(Delivered::again).collect();
    assert_eq!(request("one", jobs()).await.unwrap(), again);
    let refused = request("other", vec![new_job()]).await.unwrap_err();
    assert_eq!(refused, Error::conflict("this Idempotency-Key was used for a different request; use a new key"));
    assert_eq!(fixture.all(Q).await.len(), 11);
    let created = key("one").created_by_own_call(&*fixture.store, &namespace(Q), 3).await.unwrap();
    assert_eq!(created, Some(vec![true, false, true]));

    fixture.pass(DAY - 1);
    assert_eq!(request("one", jobs()).await.unwrap(), again);
    fixture.pass(3_600);
    let added = request("other", vec![new_job()]).await.unwrap();
    assert!(matches!(added[0], Delivered::Now { created: true, .. }));
    assert_eq!(request("other", vec![new_job()]).await.unwrap(), [added[0].again()]);
}

/// A client withdraws a try that may still arrive by sending no jobs under the same key. Only the first counts.
pub async fn empty_request_with_a_timed_key_withdraws_a_later_try(fixture: Fixture) {
    let request = async |nth: u8, content, jobs| {
        let key = format!("caller acta-0194a1b2c3d4-{nth:020x}");
        let key = RequestKey::new(&namespace(Q), &key, content, Fixture::at(0))?;
        fixture.store.add_request(JobBatch::new(namespace(Q), jobs), key).await
    };
    request(1, "one", vec![new_job()]).await.unwrap();
    assert!(matches!(request(1, "none", vec![]).await, Err(Error::Conflict { .. })));

    assert_eq!(request(2, "none", vec![]).await.unwrap(), []);
    assert!(matches!(request(2, "one", vec![new_job()]).await, Err(Error::Conflict { .. })));
    assert_eq!(request(2, "none", vec![]).await.unwrap(), []);
    assert_eq!(fixture.all(Q).await.len(), 1);
}

/// A corrected request may use the key of one that was refused.
pub async fn refused_request_leaves_its_key_free(fixture: Fixture) {
    let refused = request(&fixture, "wrong", vec![new_job(), spec! { max_attempts: Some(0), ..new_job() }]).await;
    assert!(matches!(refused, Err(Error::At { index: 1, .. })), "{refused:?}");
    request(&fixture, "corrected", vec![new_job()]).await.unwrap();
    assert_eq!(fixture.all(Q).await.len(), 1);
}

/// Only the queue's own jobs count, and with a row only the older ones.
pub async fn newest_job_is_found_by_its_key(fixture: Fixture) {
    let keyed = |key| spec! { key: Some(label(key)), ..new_job() };
    let ids = fixture.add(Q, vec![keyed("a"), keyed("a"), keyed("b"), with_key("c")]).await;
    fixture.add("other", vec![keyed("a"), keyed("d")]).await;
    let asked = [("a", None), ("a", ids[1].row()), ("a", ids[0].row()), ("b", None), ("c", None), ("d", None)];
    let found = fixture.store.newest_by_key(namespace(Q), asked.map(|(key, row)| (label(key), row)).into()).await;
    let found: Vec<_> = found.unwrap().into_iter().map(|job| job.map(|job| job.id)).collect();
    assert_eq!(found, [Some(1), Some(0), None, Some(2), None, None].map(|nth| nth.map(|nth: usize| ids[nth].clone())));
    let missing = fixture.store.newest_by_key(namespace("missing"), vec![(label("a"), None)]).await;
    assert!(missing.is_err_and(|error| error.is_not_found()));
}

/// The keys of jobs and their deduplication keys come as one list, each once.
pub async fn keys_are_listed_in_order(fixture: Fixture) {
    let keyed = |key| spec! { key: Some(label(key)), ..new_job() };
    fixture.add(Q, vec![keyed("b"), keyed("b"), with_key("b"), with_key("a"), keyed("é"), with_key("Z")]).await;
    fixture.add("other", vec![keyed("c")]).await;
    for (after, limit, expected) in [("", 10, "Z a b é"), ("Z", 2, "a b"), ("é", 1, "")] {
        let keys = fixture.store.keys_after(namespace(Q), after.into(), limit).await.unwrap();
        assert_eq!(keys.iter().map(Label::as_str).collect::<Vec<_>>().join(" "), expected);
    }
}
