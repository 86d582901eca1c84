//! Changes of retention.

use acta_core::store::{Define, NewJob};
use acta_core::{Definition, JobId, Name, QueueSettings, Span};

use crate::desk::{Desk, namespace, new_job};

/// Sets the retention of the queue `q`, or of a definition.
async fn retain(desk: &Desk, name: Option<&Name>, seconds: i64) {
    let retention = Some(Span::from_millis(seconds * 1_000));
    let define = match name {
        Some(name) => Define::Job(Definition { retention, ..Definition::new(name.clone()) }),
        None => Define::Queue(namespace("q"), QueueSettings { lease: None, retention }),
    };
    desk.store.define(define).await.unwrap();
}

async fn finish(desk: &Desk, name: Option<&Name>) -> JobId {
    let id = desk.add_one("q", NewJob { name: name.cloned(), ..new_job() }).await;
    desk.done("q", &desk.claim_one("q", "r").await).await;
    id
}

async fn pruned_after(desk: &Desk, seconds: i64) -> usize {
    desk.pass(seconds);
    desk.store.prune(namespace("q"), 10).await.unwrap().0
}

/// A longer retention, of a queue or of a definition, keeps the jobs that have already finished, and their logs.
pub async fn a_longer_retention_applies_to_finished_jobs(desk: Desk) {
    for name in [None, Some(&Name::trusted("report"))] {
        retain(&desk, name, 5).await;
        let id = finish(&desk, name).await;
        desk.store.append_log(id.clone(), "kept".into()).await.unwrap();
        retain(&desk, name, 100).await;
        assert_eq!(pruned_after(&desk, 99).await, 0);
        assert_eq!(desk.store.read_log(id, 0).await.unwrap(), "kept");
        assert_eq!(pruned_after(&desk, 1).await, 1);
        retain(&desk, None, 1).await;
    }
}

/// A shorter retention deletes finished jobs early only on request.
pub async fn a_shorter_retention_applies_on_request(desk: Desk) {
    retain(&desk, None, 100).await;
    let ids = vec![finish(&desk, None).await, desk.add_one("q", new_job()).await];
    retain(&desk, None, 5).await;
    assert_eq!(pruned_after(&desk, 50).await, 0);
    desk.store.apply_retention(namespace("q"), ids).await.unwrap();
    assert_eq!((pruned_after(&desk, 0).await, desk.all("q").await.len()), (1, 1));
}
