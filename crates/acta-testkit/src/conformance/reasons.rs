//! The reason of an empty claim is true. Drains and scripts stop when it is `held`.

use acta_core::QueueConfig;
use acta_core::interface::{Action, EmptyReason, Hold};

use crate::fixture::{Fixture, in_lane, label, namespace, new_job};
use crate::spec;

async fn limit(fixture: &Fixture, quota: &str) {
    let policy = serde_json::from_str(&format!(r#"{{"limits": [{{"name": "all", {quota}}}]}}"#)).unwrap();
    assert_eq!(fixture.store.swap_config(namespace("q"), QueueConfig::default(), policy).await, Ok(true));
}

/// The job that waits for the slot is not paused.
pub async fn a_slot_held_in_a_paused_lane_is_reported_as_leased(fixture: Fixture) {
    limit(&fixture, r#""concurrency": 1"#).await;
    fixture.add("q", vec![in_lane("a"), new_job()]).await;
    fixture.claim_one("q", "r").await;
    let pause = Hold { namespace: namespace("q"), lane: Some(label("a")), paused: true, actor: None, reason: None };
    fixture.store.hold(pause).await.unwrap();
    assert_eq!(fixture.why("q").await.why, EmptyReason::Leased);
}

/// The next start that a rate allows changes nothing for a paused job.
pub async fn a_rate_is_no_reason_when_every_job_is_paused(fixture: Fixture) {
    limit(&fixture, r#""rate": "1/1h""#).await;
    let ids = fixture.add("q", vec![new_job(), new_job()]).await;
    fixture.done("q", &fixture.claim_one("q", "r").await).await;
    assert_eq!(fixture.why("q").await.why, EmptyReason::Deferred);
    fixture.act("q", &ids[1], Action::Pause).await.unwrap();
    assert_eq!(fixture.why("q").await.why, EmptyReason::Held);
}

/// One claim ends only so many expired jobs. The next one continues.
pub async fn jobs_behind_expired_ones_are_not_reported_as_held(fixture: Fixture) {
    fixture.add("q", vec![spec! { expires_at: Some(Fixture::at(1)), ..in_lane("a") }; 1_001]).await;
    let last = fixture.add_one("q", in_lane("a")).await;
    fixture.pass(2);
    let empty = fixture.why("q").await;
    assert_eq!((empty.why, empty.next_at), (EmptyReason::Deferred, Some(empty.at)));
    assert_eq!(fixture.claim_one("q", "r").await.identity.id, last);
}
