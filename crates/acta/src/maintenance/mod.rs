//! Background maintenance. Every worker runs it, with no leader: the first does the work, and the others pay for one
//! query that finds nothing.

#[doc(hidden)]
pub mod admission;
pub(crate) mod contact;
pub(crate) mod pruning;

use std::collections::VecDeque;
use std::time::Duration;

use acta_core::{Definition, Namespace, Random, Result, Seeded, Store};
use acta_store::health::Health;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use crate::ledger::Ledger;
use crate::maintenance::pruning::Pruner;

/// How often a pass that is still pruning looks for due jobs again.
const RECOVERY_INTERVAL: Duration = Duration::from_secs(1);
/// A worker purges the data of deleted queues, and delivers the failures that no claim has asked for, once
/// in this many passes.
const PASSES_PER_PURGE: u32 = 60;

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
pub(crate) async fn maintain(ledger: Ledger, queues: Vec<Namespace>, mut pace: Pace) {
    let mut health = Health::new(match &queues[..] {
        [queue] => format!("maintenance of {queue:#}"),
        several => format!("maintenance of {} queues", several.len()),
    });
    for number in (0..PASSES_PER_PURGE).cycle() {
        sleep(pace.next()).await;
        health.observe(pass(&ledger, Some(&queues), number == 0).await);
    }
}

/// Recovers due jobs, and prunes until nothing is past its retention: in `only`, or else in all queues, which take
/// turns. One queue's error does not stop the others.
async fn pass(ledger: &Ledger, only: Option<&[Namespace]>, mut purges: bool) -> Result<()> {
    let (store, delivers) = (&**ledger.store(), purges);
    let (mut pruners, mut result) = (VecDeque::<Pruner>::new(), Ok(()));
    // A queue that does not exist needs nothing.
    let mut note = |error: acta_core::Error| {
        if result.is_ok() && !error.is_not_found() {
            result = Err(error);
        }
    };
    loop {
        let due = match only {
            Some([queue]) => vec![Ok(queue.clone())],
            _ => ledger.note_call(store.due_queues(only.map(<[_]>::to_vec)).await)?,
        };
        for queue in due {
            match async { ledger.recover(queue.clone()?).await.and(queue) }.await {
                Ok(queue) if pruners.iter().any(|pruner| pruner.queue == queue) => {}
                Ok(queue) => pruners.push_back(Pruner::new(queue)),
                Err(error) => note(error),
            }
        }
        if delivers {
            let queues = match only {
                Some(own) => ledger.with_pending_failures(&Vec::from_iter(own)).await?.into_iter().map(Some).collect(),
                None => vec![None],
            };
            for queue in queues {
                ledger.deliver_failures(queue, RECOVERY_INTERVAL).await.unwrap_or_else(&mut note);
            }
        }
        let recovered = Instant::now();
        while recovered.elapsed() < RECOVERY_INTERVAL {
            if let Some(mut pruner) = pruners.pop_front() {
                match pruner.step(store).await {
                    Ok(has_more) => pruners.extend(has_more.then_some(pruner)),
                    Err(error) => note(error),
                }
            }
            purges = purges && purge_step(store).await.map_err(&mut note).unwrap_or(false);
            if pruners.is_empty() && !purges {
                return result;
            }
        }
    }
}

/// Frees one batch of deleted queues' data and returns whether more may remain. If so, it first sleeps for as long as
/// the batch took, to give other writers a turn.
pub(crate) async fn purge_step(store: &dyn Store) -> Result<bool> {
    let start = Instant::now();
    let has_more = store.purge().await?;
    if has_more {
        sleep(start.elapsed()).await;
    }
    Ok(has_more)
}

/// Registers definitions, retrying each until it succeeds.
pub(crate) async fn register(ledger: Ledger, definitions: Vec<Definition>) {
    const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_mins(1));
    let register = async |definition: Definition| {
        let mut pause = PAUSES.0;
        let mut health = Health::new(format!("registration of {}", definition.name));
        while health.observe(ledger.register(definition.clone()).await).is_none() {
            sleep(pause).await;
            pause = (pause * 2).min(PAUSES.1);
        }
    };
    join_all(definitions.into_iter().map(register)).await;
}

impl Ledger {
    /// Recovers expired leases, promotes due jobs and prunes old ones, in every queue. It returns when pruning has
    /// caught up, which takes a while after a retention was shortened.
    ///
    /// Workers do this for their own queue. Call it every few seconds for queues without a [`Worker`](crate::Worker).
    pub async fn maintain(&self) -> Result<()> {
        let passed = self.watch_callers().await.and(pass(self, None, true).await);
        passed.and(self.follow_links().await)
    }

    /// The part of [`Ledger::maintain`] that changes no job, such as deleting the expired receipts of requests.
    #[doc(hidden)]
    pub async fn tidy(&self) -> Result<()> {
        self.store().due_queues(Some(Vec::new())).await.map(drop)
    }
}
