//! The model's steps for shared limits, windows, costs, holds, the backlog's cap and failure notices.

use acta_core::interface::JobBatch;
use serde_json::json;

use super::generators::{JobShape, PATHS};
use super::{in_seconds, new_job, now};
use crate::fixture::{Fixture, namespace};

/// Gives the last two queues the same limits, and shares some of them.
pub(super) async fn configure(fixture: &Fixture, bits: u8) -> String {
    let is_set = |mask: u8| bits & mask != 0;
    // A queue stops sharing a limit only by removing it.
    fixture.configure(PATHS[1 + usize::from(is_set(1))], "{}").await;
    fixture.configure(PATHS[2 - usize::from(is_set(1))], "{}").await;
    for (own, other) in [(PATHS[1], PATHS[2]), (PATHS[2], PATHS[1])] {
        let shared_with = |mask| Vec::from_iter(is_set(mask).then_some(other));
        let overall = json!({
            "name": "all", "windows": ["6/2s", "15/20s"], "concurrency": is_set(1).then_some(3),
            "sharedWith": shared_with(6),
        });
        let each = json!({
            "name": "each", "by": "/tenant", "rate": "3/7s", "burst": if is_set(8) { 4 } else { 3 }, "concurrency": 2,
            "partitions": { "1": { "windows": ["4/9s"] } }, "sharedWith": shared_with(20),
        });
        let settings = json!({
            "limits": if is_set(34) { vec![overall, each] } else { vec![each] }, "onFailure": ["*"], "maxAttempts": 2,
            "fairBy": is_set(64).then_some("/tenant"), "maxBacklog": is_set(128).then_some(6),
        });
        fixture.configure(own, &settings.to_string()).await;
    }
    String::new()
}

pub(super) async fn add(fixture: &Fixture, path: usize, shapes: &[(JobShape, u32)]) -> String {
    let job = |(shape, cost): &(JobShape, u32)| {
        let mut job = new_job(shape, path, now(fixture));
        job.attributes.cost = (*cost > 0).then_some(*cost);
        job
    };
    format!("{:?}", fixture.store.add(JobBatch::new(namespace(PATHS[path]), shapes.iter().map(job).collect())).await)
}

pub(super) async fn hold(fixture: &Fixture, path: usize, key: &str, until: Option<i8>) -> String {
    let until = until.map(|count| in_seconds(now(fixture), count));
    format!("{:?}", fixture.store.hold_limit(namespace(PATHS[path]), key.into(), until).await)
}
