//! Background maintenance. Every worker runs it, with no leader: the first does the work, and the others pay for one
//! query that finds nothing.

use std::time::Duration;

use acta_core::{Definition, Namespace, Random, Result, Seeded, Store};
use acta_store::internal::health::Health;
use tokio::time::sleep;

use crate::context::QueueHandle;
use crate::ledger::Ledger;

/// The maximum number of jobs pruned per call. It is small so that other writers are not blocked for long.
const MAX_PRUNED: usize = 100;
/// The maximum number of consecutive prune calls.
const MAX_CALLS: usize = 10;

/// An interval of about one second, jittered so that workers do not run together.
pub(crate) struct Pace(Seeded);

impl Pace {
    pub(crate) fn new(seed: u64) -> Self {
        Self(Seeded::new(seed))
    }

    fn next(&mut self) -> Duration {
        Duration::from_millis(500 + self.0.next_u64() % 1_001)
    }
}

/// Periodically processes due jobs and prunes old ones, until aborted.
pub(crate) async fn maintain(queue: QueueHandle, mut pace: Pace) {
    let mut health = Health::new(format!("maintenance of {}", queue.namespace));
    loop {
        sleep(pace.next()).await;
        health.observe(maintain_once(&*queue.store, &queue.namespace).await);
    }
}

/// Recovers due jobs and prunes a bounded number of old ones. A queue that does not exist needs nothing.
async fn maintain_once(store: &dyn Store, namespace: &Namespace) -> Result<()> {
    match store.recover(namespace.clone()).await {
        Err(error) if error.is_not_found() => return Ok(()),
        recovered => recovered?,
    };
    for _ in 0..MAX_CALLS {
        let (jobs, keys) = store.prune(namespace.clone(), MAX_PRUNED).await?;
        if jobs.max(keys) < MAX_PRUNED {
            break;
        }
    }
    Ok(())
}

/// Registers definitions, retrying each until it succeeds.
pub(crate) async fn register(ledger: Ledger, definitions: Vec<Definition>) {
    const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_mins(1));
    for definition in definitions {
        let mut pause = PAUSES.0;
        let mut health = Health::new(format!("registration of {}", definition.name));
        while health.observe(ledger.register(definition.clone()).await).is_none() {
            sleep(pause).await;
            pause = (pause * 2).min(PAUSES.1);
        }
    }
}

impl Ledger {
    /// Recovers expired leases, promotes due jobs and prunes some old ones, in every queue.
    ///
    /// Workers do this for their own queue. Call it every few seconds for queues that have no [`Worker`](crate::Worker).
    pub async fn maintain(&self) -> Result<()> {
        let mut overview = self.store().queues(acta_core::store::QueueFilter::default()).await?;
        let mut result = overview.unreadable.pop().map_or(Ok(()), Err);
        for (queue, _) in overview.queues {
            result = result.and(maintain_once(&**self.store(), &queue.namespace).await);
        }
        result
    }
}
