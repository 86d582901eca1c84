//! Queue policies, deletion, logs, records and search.

use acta_core::interface::{
    Claimant, Contact, Delivered, Failure, Heartbeats, JobBatch, JobFilter, JobQuery, Outcome, Record, RecordKind,
    RecordQuery, RequestKey, Swap,
};
use acta_core::model::{FailureKind, Presence};
use acta_core::{Backoff, Name, QueueConfig, State, StoreExt as _, Timestamp};

use crate::fixture::{Fixture, in_lane, json, label, namespace, new_job, with_key};
use crate::spec;

/// A policy fills in what jobs leave open, for enqueues and deliveries.
pub async fn a_policy_applies_to_every_new_job(fixture: Fixture) {
    let policy = r#"{"maxAttempts": 7, "backoff": "none", "uniqueKeys": true, "jobName": "book", "maxLostLeases": 0}"#;
    let policy: QueueConfig = serde_json::from_str(policy).unwrap();
    for is_first in [true, false] {
        assert_eq!(
            fixture.store.swap_config(namespace("q"), QueueConfig::default(), policy.clone()).await,
            Ok(is_first)
        );
    }
    assert_eq!(fixture.store.policies(vec![namespace("q")]).await, Ok(vec![policy]));
    let keyed = spec! { key: Some(label("k")), max_attempts: Some(2), ..new_job() };
    let plain = fixture.add_one("q", new_job()).await;
    let ids = fixture.add("q", vec![keyed.clone(), keyed.clone()]).await;
    fixture.store.add_once(namespace("q"), vec![(label("delivery"), keyed)]).await.unwrap();
    assert_eq!((&ids[0], fixture.all("q").await.len(), fixture.item(&ids[0]).await.max_attempts), (&ids[1], 2, 2));
    let job = fixture.claim_for("q", "r", 1).await;
    assert_eq!(
        (job.identity.name, job.identity.backoff, job.standing.max_attempts),
        (Some(Name::trusted("book")), Some(Backoff::None), 7)
    );
    fixture.pass(2);
    fixture.store.recover(namespace("q"), Contact::unbroken()).await.unwrap();
    assert_eq!(fixture.state(&plain).await, State::Failed, "a lost job is not run again");
}

/// Deletion needs force while jobs are unfinished, and leaves nothing behind.
pub async fn a_deleted_queue_starts_empty_and_others_stay(fixture: Fixture) {
    let other = fixture.add_one("other", with_key("k")).await;
    let ids = fixture.add("q", vec![with_key("k"), in_lane("a"), in_lane("a")]).await;
    assert!(fixture.store.delete_queue(namespace("q"), false).await.unwrap_err().is_refused());
    fixture.store.delete_queue(namespace("q"), true).await.unwrap();
    assert!(fixture.store.job(ids[0].clone()).await.unwrap_err().is_not_found());
    assert!(fixture.store.delete_queue(namespace("q"), true).await.unwrap_err().is_not_found());
    fixture.add("q", vec![with_key("k"), in_lane("a")]).await;
    assert_eq!(fixture.claim("q", "r", 9).await.len(), 2);
    assert_eq!(fixture.state(&other).await, State::Ready);
}

/// A claim may append to its job's log until the next claim, even after it has ended.
pub async fn only_the_latest_claim_appends_to_a_log(fixture: Fixture) {
    let id = fixture.add_one("q", new_job()).await;
    fixture.add_one("other", new_job()).await;
    let append = async |queue, fence, robot: &str| {
        let claimant = Claimant { fence: Some(fence), robot: Some(label(robot)) };
        fixture.store.append_log(id.clone(), robot.into(), Some((namespace(queue), claimant))).await
    };
    let first = fixture.claim_one("q", "a").await;
    fixture.settle("q", &first, Outcome::Release).await.unwrap();
    assert_eq!(append("q", 1, "a").await, Ok(()));
    fixture.claim_one("q", "b").await;
    for (fence, robot) in [(1, "a"), (2, "a"), (3, "b")] {
        assert!(append("q", fence, robot).await.unwrap_err().is_lease_lost(), "{fence} {robot}");
    }
    assert!(append("other", 2, "b").await.unwrap_err().is_not_found());
    assert_eq!(append("q", 2, "b").await, Ok(()));
    assert_eq!(fixture.store.read_log(id, 0).await.unwrap(), "ab");
}

/// A page of records can pass over the first ones, in either direction.
pub async fn a_page_of_records_can_skip_some(fixture: Fixture) {
    for key in ["a", "b", "c"] {
        fixture.store.swap_record(None, Record::new(RecordKind::Mapping.name(), key, &1).unwrap()).await.unwrap();
    }
    for (skip, descending, keys) in [(1, false, "bc"), (2, true, "a"), (3, false, "")] {
        let mut query = RecordQuery::new(RecordKind::Mapping, 2);
        (query.skip, query.descending) = (skip, descending);
        let page = fixture.store.record_page(query).await.unwrap();
        assert_eq!(page.iter().map(|record| record.key.as_str()).collect::<String>(), keys);
    }
}

/// A log is read from any offset, is cut with a mark, and is pruned with its job.
pub async fn a_log_is_bounded_and_pruned_with_its_job(fixture: Fixture) {
    let id = fixture.add_one("q", new_job()).await;
    for text in ["één", "", "\0two"] {
        fixture.store.append_log(id.clone(), text.into(), None).await.unwrap();
    }
    for (offset, text) in [(0, "één\u{fffd}two"), (1, "én\u{fffd}two"), (9, "wo"), (u64::MAX, "")] {
        assert_eq!(fixture.store.read_log(id.clone(), offset).await.unwrap(), text);
    }
    fixture.store.append_log(id.clone(), "x".repeat(16 << 20), None).await.unwrap();
    fixture.store.append_log(id.clone(), "more".into(), None).await.unwrap();
    assert!(fixture.store.read_log(id.clone(), 16 << 20).await.unwrap().ends_with("is not kept]\n"));
    assert_eq!(fixture.store.logged_jobs(namespace("q")).await, Ok(vec![id.clone()]));
    fixture.done("q", &fixture.claim_one("q", "r").await).await;
    fixture.pass(31 * 86_400);
    fixture.store.prune(namespace("q"), 9).await.unwrap();
    assert!(fixture.store.append_log(id, "late".into(), None).await.unwrap_err().is_not_found());
}

/// A record changes only from the expected value, and an expired one is absent.
pub async fn records_are_compared_and_swapped(fixture: Fixture) {
    let record = |value: u8| Record::new("kind", "key", &value).unwrap();
    assert_eq!(fixture.store.swap_record(None, record(1)).await, Ok(true));
    assert_eq!(fixture.store.swap_record(None, record(2)).await, Ok(false));
    assert_eq!(fixture.store.swap_record(Some(json("2")), record(3)).await, Ok(false));
    assert_eq!(fixture.store.records("kind".into(), None).await, Ok(vec![record(1)]));
    assert_eq!(fixture.store.swap_record(Some(json("1")), record(2).expiring(Fixture::at(5))).await, Ok(true));
    fixture.pass(5);
    assert_eq!(fixture.store.swap_record(None, record(3).expiring(Timestamp::MIN)).await, Ok(true));
    assert_eq!(fixture.store.records("kind".into(), Some("key".into())).await, Ok(Vec::new()));
}

/// An add that depends on a record changes it, and creates no queue if another call has changed it first.
pub async fn an_add_can_depend_on_a_record(fixture: Fixture) {
    let (store, record) = (&fixture.store, |value: u8| Record::new("kind", "key", &value).unwrap());
    let batch = |expected: Option<u8>, value| {
        let swap = Swap { expected: expected.map(|value| record(value).value), record: record(value) };
        JobBatch::new(namespace("q"), vec![new_job()]).only_if(Some(swap))
    };
    let key = || RequestKey::new(&namespace("q"), "key", "digest", Fixture::at(0)).unwrap();
    let existing = async || store.existing(vec![namespace("other"), namespace("q"), namespace("Q")]).await;
    assert!(Swap::has_refused(&store.add(batch(Some(1), 3)).await.unwrap_err()));
    assert_eq!(store.swap_record(None, record(2)).await, Ok(true));
    assert!(Swap::has_refused(&store.add(batch(None, 3)).await.unwrap_err()));
    assert!(Swap::has_refused(&store.add_request(batch(Some(1), 3), key()).await.unwrap_err()));
    assert_eq!(existing().await, Ok(vec![false; 3]));
    let added = store.add(batch(Some(2), 3)).await.unwrap();
    assert_eq!(existing().await, Ok(vec![false, true, false]));
    assert_eq!(fixture.claim_one("q", "r").await.identity.id, added[0].id);

    let delivered = store.add_request(batch(Some(3), 4), key()).await.unwrap();
    assert!(matches!(delivered[..], [Delivered::Now { created: true, .. }]), "{delivered:?}");
    let add = |value| store.add(batch(Some(4), value));
    let rivals: [_; 3] = tokio::join!(add(5), add(6), add(7)).into();
    assert_eq!(rivals.iter().filter(|added| added.is_ok()).count(), 1, "{rivals:?}");
}

/// Calls that are made together get their own answers, although a store may send them as one.
pub async fn concurrent_registrations_get_their_own_answers(fixture: Fixture) {
    let (store, kind) = (&fixture.store, RecordKind::Worker.name());
    let swap = |key, value: u8| store.swap_record(None, Record::new(kind, key, &value).unwrap());
    let (a, b, again) = tokio::join!(swap("a", 1), swap("b", 2), swap("b", 2));
    assert_eq!((a, b.unwrap() ^ again.unwrap()), (Ok(true), true));
    let find = async |key: &str| store.records(kind.into(), Some(key.into())).await.unwrap().pop().map(|one| one.value);
    assert_eq!(tokio::join!(find("b"), find("c"), find("a")), (Some(json("2")), None, Some(json("1"))));

    fixture.add_one("q", new_job()).await;
    let leave = |queue| {
        let worker = Some(Presence::Gone(label("w")));
        store.heartbeat(Heartbeats { namespace: namespace(queue), beats: Vec::new(), lease: None, worker })
    };
    let (missing, found, other_case) = tokio::join!(leave("z"), leave("q"), leave("Q"));
    assert!(missing.unwrap_err().is_not_found() && found.is_ok() && other_case.unwrap_err().is_invalid());
}

/// Whichever index a search uses, its pages hold exactly the matching jobs.
pub async fn every_combination_of_filters_pages_through_its_matches(fixture: Fixture) {
    for number in 0..24 {
        let path = ["q", "transactions/t"][number % 2];
        let name = (number % 3 > 0).then(|| Name::trusted(format!("n{}", number % 3)));
        fixture
            .add_one(
                path,
                spec! {
                    name,
                    key: (number % 5 < 3).then(|| label("k")),
                    lane: (number % 7 < 4).then(|| label("a")),
                    ..new_job()
                },
            )
            .await;
        if number % 4 == 1 {
            let failure = Outcome::Failed(Failure::new(FailureKind::Business, "no"));
            fixture.settle(path, &fixture.claim_one(path, "r").await, failure).await.unwrap();
        }
        fixture.pass(1);
    }
    let all = fixture.store.search(JobQuery::new().limit(99)).await.unwrap().jobs;
    assert_eq!(all.len(), 24);
    for bits in 0..192_usize {
        let has = |bit: usize| bits >> bit & 1 == 1;
        let mut query = JobQuery::from(JobFilter {
            namespace: has(0).then(|| namespace("transactions/t")),
            status: [None, Some("pending"), Some("business-exception")][bits >> 6].map(Into::into),
            lane: has(1).then(|| label("a")),
            key: has(2).then(|| label("k")),
            since: has(3).then(|| Fixture::at(3)),
            after_row: None,
            limit: 4,
        });
        (query.name, query.until, query.oldest_first) =
            (has(4).then(|| Name::trusted("n1")), has(3).then(|| Fixture::at(19)), has(5));
        let mut expected: Vec<_> =
            all.iter().filter(|found| query.matches(&found.namespace, &found.job)).cloned().collect();
        if query.oldest_first {
            expected.reverse();
        }
        let mut listed = Vec::new();
        loop {
            let page = fixture.store.search(query.clone()).await.unwrap();
            listed.extend(page.jobs);
            query.filter.after_row = page.next;
            if page.next.is_none() {
                break;
            }
        }
        assert_eq!(listed, expected, "{query:?}");
    }
}
