//! Windows, costs, holds and shared limits, and the cap on a backlog.

use acta_core::interface::{Claim, Claimant, JobBatch, Spawn};
use acta_core::model::JobSpec;
use acta_core::{Name, OnDuplicate, Timestamp};

use crate::fixture::{Fixture, ids, json, label, namespace, new_job, with_key};

fn costing(tenant: &str, cost: u32) -> JobSpec {
    let mut job = JobSpec::new(json(&format!(r#"{{"t": "{tenant}"}}"#)));
    job.attributes.cost = Some(cost);
    job
}

async fn limit(fixture: &Fixture, queue: &str, fields: &str) {
    fixture.configure(queue, &format!(r#"{{"limits": [{{"name": "api", {fields}}}]}}"#)).await;
}

async fn share(fixture: &Fixture, fields: &str) {
    for (own, other) in [("q", "jobs/r"), ("jobs/r", "q")] {
        limit(fixture, own, &format!(r#"{fields}, "sharedWith": ["{other}"]"#)).await;
    }
}

/// Runs what one claim gives, and returns the costs.
async fn run(fixture: &Fixture, queue: &str) -> Vec<u32> {
    let jobs = fixture.claim(queue, "r", 100).await;
    for job in &jobs {
        fixture.done(queue, job).await;
    }
    jobs.iter().map(|job| job.identity.attributes.cost.unwrap_or(1)).collect()
}

/// A token bucket of this size would allow 14 starts in the first minute.
pub async fn no_span_has_more_starts_than_its_window(fixture: Fixture) {
    limit(&fixture, "q", r#""windows": ["3/1s", "7/1m"]"#).await;
    fixture.add("q", vec![new_job(); 20]).await;
    let mut starts = Vec::new();
    for _ in 0..6 {
        starts.push((fixture.clock_at(), run(&fixture, "q").await.len()));
        let empty = fixture.why("q").await;
        fixture.clock.advance_ms(empty.next_at.unwrap().since_ms(empty.at) - 1);
        assert!(run(&fixture, "q").await.is_empty());
        fixture.clock.advance_ms(1);
    }
    assert_eq!(starts, [(0, 3), (1, 3), (2, 1), (62, 3), (63, 3), (64, 1)]);
}

/// Cheap jobs do not overtake the costly job, and other partitions do not wait for it.
pub async fn a_costly_job_waits_for_its_units(fixture: Fixture) {
    limit(&fixture, "q", r#""by": "/t", "rate": "1/10s", "burst": 5"#).await;
    fixture.add("q", vec![costing("a", 3), costing("a", 5), costing("a", 1), costing("b", 2)]).await;
    assert_eq!([run(&fixture, "q").await, run(&fixture, "q").await].concat(), [3, 2]);
    assert_eq!(fixture.why("q").await.next_at, Some(Fixture::at(30)));
    fixture.pass(29);
    assert!(run(&fixture, "q").await.is_empty());
    fixture.pass(1);
    assert_eq!(run(&fixture, "q").await, [5]);
    fixture.pass(10);
    assert_eq!(run(&fixture, "q").await, [1]);
}

/// Neither another queue nor another job name takes the saved units, unless the job has gone or nobody claims it.
pub async fn units_are_saved_only_for_a_job_that_is_asked_for(fixture: Fixture) {
    share(&fixture, r#""windows": ["10/2s", "25/1d"]"#).await;
    // One worker serves both queues, so they take no turns.
    for queue in ["q", "jobs/r"] {
        fixture.register(queue, "r").await;
    }
    let named = |name, cost| {
        let mut job = costing("a", cost);
        job.name = Some(Name::trusted(name));
        job
    };
    let starts = async |queue, name| {
        let claim = Claim { names: Some(vec![Name::trusted(name)]), ..Claim::one(namespace(queue), label("r")) };
        !fixture.claim_with(claim).await.is_empty()
    };
    let mut expiring = named("big", 10);
    expiring.expires_at = Some(Fixture::at(15));
    fixture.add("q", vec![named("big", 10), named("big", 10), expiring, named("big", 1), named("small", 1)]).await;
    fixture.add("jobs/r", vec![named("big", 1); 2]).await;
    assert!(starts("jobs/r", "big").await && !starts("q", "big").await);
    fixture.pass(2);
    assert!(!starts("jobs/r", "big").await && !starts("q", "small").await && starts("q", "big").await);
    fixture.pass(2);
    assert!(starts("q", "big").await);
    fixture.pass(2);
    assert!(!starts("q", "big").await, "only four units are left for the day");
    fixture.pass(6);
    assert!(!starts("q", "big").await);
    fixture.pass(6);
    assert!(!starts("jobs/r", "big").await, "the need was renewed");
    assert!(starts("q", "big").await, "the costly job has expired");
    fixture.add("q", vec![named("big", 10)]).await;
    assert!(!starts("q", "big").await);
    fixture.pass(10);
    assert!(starts("jobs/r", "big").await);
}

/// A job with such a cost that was added before its limit runs when the whole quota is free.
pub async fn a_cost_that_never_fits_is_refused(fixture: Fixture) {
    fixture.add("q", vec![costing("a", 1), costing("a", 50)]).await;
    limit(&fixture, "q", r#""by": "/t", "windows": ["4/1m"], "partitions": {"big": {"windows": ["9/1m"]}}"#).await;
    let error = fixture.try_add("q", vec![costing("big", 9), costing("a", 5)]).await.unwrap_err().to_string();
    assert!(error.starts_with(r#"element 1: cost "5" is more than the 4 that the limit api allows"#), "{error}");
    let error = fixture.try_add("q", vec![costing("a", 0)]).await.unwrap_err().to_string();
    assert_eq!(error, r#"element 0: cost "0" is not between 1 and 1000000"#);
    assert_eq!([run(&fixture, "q").await, run(&fixture, "q").await].concat(), [1]);
    fixture.pass(60);
    assert_eq!(run(&fixture, "q").await, [50]);
}

/// The slots, the rate and the window are each the bottleneck in turn.
pub async fn queues_count_against_the_limit_that_they_share(fixture: Fixture) {
    share(&fixture, r#""concurrency": 3, "rate": "1/1s", "burst": 4, "windows": ["6/1h"]"#).await;
    for queue in ["q", "jobs/r"] {
        fixture.add(queue, vec![new_job(); 9]).await;
    }
    let held = fixture.claim("q", "r", 2).await;
    assert_eq!(run(&fixture, "jobs/r").await, [1]);
    for job in &held {
        fixture.done("q", job).await;
    }
    assert_eq!(run(&fixture, "q").await, [1]);
    fixture.pass(60);
    assert_eq!(run(&fixture, "jobs/r").await, [1, 1]);
    assert!(run(&fixture, "q").await.is_empty());
    assert_eq!(fixture.store.limit_usage(namespace("q")).await.unwrap()[0].used, [6]);
}

/// A shorter hold does not cut a longer one short.
pub async fn a_hold_stops_one_partition_in_every_queue(fixture: Fixture) {
    share(&fixture, r#""by": "/t", "concurrency": 9"#).await;
    let hold = async |until| fixture.store.hold_limit(namespace("jobs/r"), "api:é b".into(), until).await;
    fixture.add("q", vec![costing("é b", 2), costing("é", 3)]).await;
    for seconds in [30, 10] {
        hold(Some(Fixture::at(seconds))).await.unwrap();
    }
    assert!(hold(Some(Timestamp::MAX)).await.unwrap_err().is_invalid());
    assert_eq!(run(&fixture, "q").await, [3]);
    assert_eq!(fixture.why("q").await.next_at, Some(Fixture::at(30)));
    hold(None).await.unwrap();
    assert_eq!(run(&fixture, "q").await, [2]);
}

/// Repeats and replacements add nothing, and a parent must be able to finish.
pub async fn a_full_queue_refuses_only_new_jobs(fixture: Fixture) {
    fixture.configure("q", r#"{"maxBacklog": 2}"#).await;
    let deliver = async |key| fixture.store.add_once(namespace("q"), vec![(label(key), new_job())]).await;
    deliver("first").await.unwrap();
    let mut replacing = with_key("k");
    replacing.attributes.on_duplicate = Some(OnDuplicate::Replace);
    fixture.add("q", vec![replacing.clone(), replacing.clone(), new_job()]).await;
    let error = fixture.try_add("q", vec![with_key("k"), new_job()]).await.unwrap_err();
    assert_eq!(error.to_string(), "plain/q: the queue is full: its unfinished jobs have reached the maxBacklog of 2");
    assert!(error.is_queue_full() && deliver("second").await.unwrap_err().is_queue_full());
    deliver("first").await.unwrap();
    fixture.add("q", vec![with_key("k"), replacing]).await;
    let (parent, child) =
        (ids(&fixture.claim("q", "r", 1).await).remove(0), JobBatch::new(namespace("q"), vec![new_job()]));
    fixture.store.spawn(Spawn::new(namespace("q"), parent, Claimant::fence(1), "step", child)).await.unwrap();
    assert_eq!(run(&fixture, "q").await.len(), 3);
    deliver("second").await.unwrap();
}
