//! Claims that are repeated under an idempotency key.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use acta::Ledger;
use acta::ops::{AddRequest, ClaimRequest, JobSpec};
use acta_core::interface::ClaimOutcome;
use acta_core::snapshot::MemoryStore;
use acta_core::{Clock, Json, Seeded, Span, Timestamp};
use acta_testkit::fixture::label;

/// A millisecond passes whenever it is read.
#[derive(Debug)]
struct Ticking(AtomicI64);

impl Clock for Ticking {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.0.fetch_add(1, Ordering::SeqCst))
    }
}

#[tokio::test]
async fn a_repeat_at_the_end_of_a_lease_leaves_the_robot_with_one_job() {
    for lease_ms in [2_000, 600_000] {
        for left_ms in 0..30 {
            let clock = Arc::new(Ticking(AtomicI64::new(1_000_000)));
            let store = MemoryStore::new(clock.clone(), Box::new(Seeded::new(1)));
            let queue = Ledger::by_clock(Arc::new(store), clock.clone()).queue("q").unwrap();
            queue.add(AddRequest::new(vec![JobSpec::new(Json::null()); 3])).await.unwrap();
            let mut request = ClaimRequest::new(label("r"));
            (request.lease, request.idempotency_key) = (Some(Span::from_millis(lease_ms)), Some(label("k")));
            let claim = async || match queue.claims().claim(&request).await.unwrap() {
                ClaimOutcome::Claimed(mut jobs) => jobs.pop(),
                _ => None,
            };
            let end = claim().await.unwrap().standing.lease_expires_at.unwrap();
            clock.0.store(end.as_millis() - left_ms, Ordering::SeqCst);
            let Some(repeated) = claim().await else { continue };
            clock.0.fetch_add(lease_ms / 2, Ordering::SeqCst);
            assert_eq!(claim().await.unwrap().identity.id, repeated.identity.id, "{left_ms} ms before the end");
        }
    }
}
