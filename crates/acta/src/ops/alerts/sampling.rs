//! Reading a few jobs of many queues at once.

use std::collections::BTreeMap;

use acta_core::interface::JobQuery;
use acta_core::{Namespace, Result, State};

use crate::Ledger;
use crate::ops::{BATCH, JobView, QueueSummary};

/// How many of a queue's oldest claimed jobs, and of its oldest running ones, are read.
const HELD_JOBS: usize = 200;

/// Some jobs of each queue, without their payloads.
#[derive(Default)]
pub(super) struct Samples(BTreeMap<Namespace, Vec<JobView>>);

impl Samples {
    /// The first `count` matches in each of these queues.
    pub(super) async fn read(ledger: &Ledger, queues: Vec<Namespace>, query: JobQuery, count: usize) -> Result<Self> {
        let (mut samples, mut query) = (Self::default(), query.without_payloads());
        query.within = queues;
        while !query.within.is_empty() {
            let size = BATCH.min(count * query.within.len());
            let page = ledger.jobs().list(query.clone().limit(size)).await?;
            for job in page.jobs {
                let sample = samples.0.entry(job.namespace.clone()).or_default();
                sample.extend((sample.len() < count).then_some(job));
            }
            query.within.retain(|queue| page.next.is_some() && samples.of(queue).len() < count);
            query = query.after(page.next);
        }
        Ok(samples)
    }

    /// The oldest jobs that robots hold.
    pub(super) async fn held(ledger: &Ledger, queues: &[QueueSummary]) -> Result<Self> {
        let busy = queues.iter().filter(|queue| queue.count(State::is_held) > 0).map(|queue| queue.namespace.clone());
        Self::read(ledger, busy.collect(), JobQuery::new().state(State::Running).oldest_first(), HELD_JOBS).await
    }

    pub(super) fn of(&self, queue: &Namespace) -> &[JobView] {
        self.0.get(queue).map_or(&[], Vec::as_slice)
    }
}
