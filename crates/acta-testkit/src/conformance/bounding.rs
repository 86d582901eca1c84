//! Calls whose size is bounded however large the ledger is.

use acta_core::interface::{Action, Claim, ClaimAnswer, JobQuery, Outcome};
use acta_core::model::JobSpec;
use acta_core::{Json, Name, Result, StoreExt as _};

use crate::fixture::{Fixture, ids, json, label, namespace, new_job, with_key};
use crate::spec;

/// Sixteen of these stay just under the budget.
fn large() -> Json {
    json(&format!("\"{}\"", "x".repeat(1_000_000)))
}

/// A claim ends with the job that takes it to 16 MiB. The rest stay first in line, and use none of a rate.
pub async fn a_claim_stops_at_its_byte_budget(fixture: Fixture) {
    let all = fixture.add("q", vec![JobSpec::new(large()); 19]).await;
    let first = fixture.claim("q", "r", 100).await;
    assert_eq!(ids(&first), all[..17]);
    assert_eq!(ids(&fixture.claim("q", "r", 100).await), all[17..]);

    fixture.configure("q", r#"{"limits": [{"name": "each", "by": "/tenant", "rate": "1/1d", "burst": 19}]}"#).await;
    fixture.pass(200);
    assert_eq!(ids(&fixture.claim("q", "r", 100).await), all[..17]);
    assert_eq!(ids(&fixture.claim("q", "r", 100).await), all[17..]);
}

/// Payloads and outputs count, unless the query leaves them out. A short page says where to go on.
pub async fn a_page_stops_at_its_byte_budget(fixture: Fixture) {
    let all = fixture.add("q", vec![JobSpec::new(large()); 17]).await;
    fixture.settle("q", &fixture.claim_one("q", "r").await, Outcome::Succeeded(Some(large()))).await.unwrap();
    let query = JobQuery::new().oldest_first();
    let first = fixture.store.search(query.clone()).await.unwrap();
    let rest = fixture.store.search(query.clone().after(first.next)).await.unwrap();
    assert_eq!((first.jobs.len(), rest.next), (16, None));
    assert!(first.jobs.iter().chain(&rest.jobs).map(|found| &found.job.identity.id).eq(&all));

    let outlines = fixture.store.search(query.without_payloads()).await.unwrap().jobs;
    assert_eq!((outlines.len(), &outlines[0].job.standing), (17, &first.jobs[0].job.standing));
    assert!(
        outlines.iter().all(|found| found.job.identity.payload == Json::null() && found.job.detail.output.is_none())
    );
    assert_eq!(fixture.store.outline(all[0].clone()).await.unwrap().job.standing, outlines[0].job.standing);
}

/// A queue that does not exist has no jobs and the default policy.
pub async fn the_oldest_ready_jobs_of_several_queues_are_read_at_once(fixture: Fixture) {
    let named = |name: &str| spec! { name: Some(Name::trusted(name)), ..new_job() };
    let one = fixture.add("one", vec![new_job(), named("b"), named("a"), named("b"), new_job()]).await;
    let two = fixture.add("two", vec![new_job()]).await;
    fixture.add_one("three", new_job()).await;
    fixture.claim_one("one", "r").await;
    fixture.configure("two", r#"{"maxAttempts": 7}"#).await;
    let queues = || ["two", "missing", "one"].map(namespace).to_vec();
    let mut oldest = fixture.store.oldest_ready(queues(), 3).await.unwrap();
    oldest.sort_by_key(|found| found.job.row);
    assert!(oldest.iter().map(|found| &found.job.identity.id).eq(one[1..4].iter().chain(&two)));
    let policies = fixture.store.policies(queues()).await.unwrap();
    assert!(policies.iter().map(|policy| policy.max_attempts).eq([Some(7), None, None]));
}

/// Whatever time alone changes, and whatever is to be pruned, makes its queue due.
pub async fn every_queue_with_work_is_due(fixture: Fixture) {
    fixture.add_one("delay", spec! { run_at: Some(Fixture::at(10)), ..new_job() }).await;
    fixture.add_one("expiry", spec! { expires_at: Some(Fixture::at(10)), ..new_job() }).await;
    fixture.add_one("lease", new_job()).await;
    fixture.claim_for("lease", "r", 10).await;
    for (queue, settings) in
        [("job", r#"{"retention": "10s"}"#), ("key", r#"{"retention": "0s", "keyRetention": "10s"}"#)]
    {
        fixture.configure(queue, settings).await;
        fixture
            .act(queue, &fixture.add_one(queue, with_key("k")).await, Action::Cancel { force: false })
            .await
            .unwrap();
        fixture.store.prune(namespace(queue), 10).await.unwrap();
    }
    fixture.add_one("statistics", new_job()).await;
    let due = async || fixture.store.due_queues(None).await.unwrap().into_iter().collect::<Result<Vec<_>>>().unwrap();
    fixture.pass(10);
    for queue in ["delay", "expiry", "lease", "job", "key"] {
        assert!(due().await.contains(&namespace(queue)), "{queue}");
    }
    fixture.pass(26 * 3_600);
    assert!(due().await.contains(&namespace("statistics")));
}

/// A missing queue also gives an empty claim a reason, which must not pass for a claim that was cut short.
pub async fn a_traced_claim_on_a_missing_queue_ends(fixture: Fixture) {
    let claim = Claim { why: true, trace: true, ..Claim::one(namespace("missing"), label("r")) };
    assert_eq!(fixture.store.claim(claim.clone()).await, Ok(ClaimAnswer::no_such_queue(&claim)));
}
