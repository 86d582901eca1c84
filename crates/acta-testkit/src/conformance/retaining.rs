//! Changes of retention.

use acta_core::store::{Define, NewJob};
use acta_core::{Definition, JobId, Name, QueueSettings, Span};

use crate::fixture::{Fixture, namespace, new_job};

/// Sets the retention of the queue `q`, or of a definition.
async fn retain(fixture: &Fixture, name: Option<&Name>, seconds: i64) {
    let retention = Some(Span::from_millis(seconds * 1_000));
    let define = match name {
        Some(name) => Define::Job(Definition { retention, ..Definition::new(name.clone()) }),
        None => Define::Queue(namespace("q"), QueueSettings { lease: None, retention }),
    };
    fixture.store.define(define).await.unwrap();
}

async fn finish(fixture: &Fixture, name: Option<&Name>) -> JobId {
    let id = fixture.add_one("q", NewJob { name: name.cloned(), ..new_job() }).await;
    fixture.done("q", &fixture.claim_one("q", "r").await).await;
    id
}

async fn pruned_after(fixture: &Fixture, seconds: i64) -> usize {
    fixture.pass(seconds);
    fixture.store.prune(namespace("q"), 10).await.unwrap().0
}

/// A longer retention, of a queue or of a definition, keeps the jobs that have already finished, and their logs.
pub async fn a_longer_retention_applies_to_finished_jobs(fixture: Fixture) {
    for name in [None, Some(&Name::trusted("report"))] {
        retain(&fixture, name, 5).await;
        let id = finish(&fixture, name).await;
        fixture.store.append_log(id.clone(), "kept".into()).await.unwrap();
        retain(&fixture, name, 100).await;
        assert_eq!(pruned_after(&fixture, 99).await, 0);
        assert_eq!(fixture.store.read_log(id, 0).await.unwrap(), "kept");
        assert_eq!(pruned_after(&fixture, 1).await, 1);
        retain(&fixture, None, 1).await;
    }
}

/// A shorter retention deletes finished jobs early only on request.
pub async fn a_shorter_retention_applies_on_request(fixture: Fixture) {
    retain(&fixture, None, 100).await;
    let ids = vec![finish(&fixture, None).await, fixture.add_one("q", new_job()).await];
    retain(&fixture, None, 5).await;
    assert_eq!(pruned_after(&fixture, 50).await, 0);
    fixture.store.apply_retention(namespace("q"), ids).await.unwrap();
    assert_eq!((pruned_after(&fixture, 0).await, fixture.all("q").await.len()), (1, 1));
}
