//! Checks that an outbox treats every spelling of a queue as one queue.

use acta_core::Span;
use acta_core::loops::relay::Source;

/// `run` executes SQL in the outbox's database.
pub(crate) async fn check(source: &dyn Source, run: impl Fn(&str)) {
    let stage =
        |queue: &str| run(&format!("INSERT INTO acta_outbox (namespace, payload, lane) VALUES ('{queue}', '1', 'a')"));
    let poll = async || source.look(10, &[], &[]).await.unwrap().rows;
    for (one, other) in [("jobs/a", "queues/a"), ("queues/b", "jobs/b"), ("plain/c", "c"), ("d", "plain/d")] {
        [one, other].into_iter().for_each(stage);
        let rows = poll().await;
        assert_eq!(rows[0].lane_key(), rows[1].lane_key());
        source.defer(&rows[0], &[rows[1].id], Span::from_millis(3_600_000), "no").await.unwrap();
        [one, other].into_iter().for_each(stage);
        assert_eq!(poll().await, [], "behind {one}");

        assert_eq!(
            source.remove(&[acta_core::loops::relay::Row { has_behind: true, ..rows[0].clone() }]).await.unwrap(),
            1
        );
        let rest = poll().await;
        assert_eq!((rest.len(), rest[0].id), (3, rows[1].id), "after {one}");
        source.remove(&rest).await.unwrap();
    }
}
