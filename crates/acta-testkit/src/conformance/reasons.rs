//! The reason of an empty claim is true. Drains and scripts stop when it is `held`.

use acta_core::QueuePolicy;
use acta_core::store::{Action, EmptyReason, Hold, NewJob};

use crate::desk::{Desk, in_lane, label, namespace, new_job};

async fn limit(desk: &Desk, quota: &str) {
    let policy = serde_json::from_str(&format!(r#"{{"limits": [{{"name": "all", {quota}}}]}}"#)).unwrap();
    assert_eq!(desk.store.swap_policy(namespace("q"), QueuePolicy::default(), policy).await, Ok(true));
}

/// The job that waits for the slot is not paused.
pub async fn a_slot_held_in_a_paused_lane_is_reported_as_leased(desk: Desk) {
    limit(&desk, r#""concurrency": 1"#).await;
    desk.add("q", vec![in_lane("a"), new_job()]).await;
    desk.claim_one("q", "r").await;
    let pause = Hold { namespace: namespace("q"), lane: Some(label("a")), paused: true, actor: None, reason: None };
    desk.store.hold(pause).await.unwrap();
    assert_eq!(desk.why("q").await.why, EmptyReason::Leased);
}

/// The next start that a rate allows changes nothing for a paused job.
pub async fn a_rate_is_no_reason_when_every_job_is_paused(desk: Desk) {
    limit(&desk, r#""rate": "1/1h""#).await;
    let ids = desk.add("q", vec![new_job(), new_job()]).await;
    desk.done("q", &desk.claim_one("q", "r").await).await;
    assert_eq!(desk.why("q").await.why, EmptyReason::Deferred);
    desk.act("q", &ids[1], Action::Pause).await.unwrap();
    assert_eq!(desk.why("q").await.why, EmptyReason::Held);
}

/// One claim ends only so many expired jobs. The next one continues.
pub async fn jobs_behind_expired_ones_are_not_reported_as_held(desk: Desk) {
    desk.add("q", vec![NewJob { expires_at: Some(Desk::at(1)), ..in_lane("a") }; 1_001]).await;
    let last = desk.add_one("q", in_lane("a")).await;
    desk.pass(2);
    let empty = desk.why("q").await;
    assert_eq!((empty.why, empty.next_at), (EmptyReason::Deferred, Some(empty.at)));
    assert_eq!(desk.claim_one("q", "r").await.identity.id, last);
}
