//! Notices that a worker does nothing but give back jobs, as it does with those whose key it lacks.
//!
//! If a pass over such a backlog takes longer than its jobs are postponed, no claim is ever empty. One repeat proves
//! nothing, because a postponed job keeps its place ahead of those not yet seen.

use std::collections::HashSet;

use acta_core::Timestamp;
use acta_core::worker::Event;

use super::WorkerLoop;
use crate::encryption::MAX_DELAY_MS;

/// After this many claims in a row, the other queues get a turn. A few bad jobs must not cost a queue its precedence.
const STALLED_AFTER: u64 = 20;

/// The latest claims, as far back as all their jobs were given back.
#[derive(Default)]
pub(super) struct GivenBack {
    claims: u64,
    /// The jobs' queues and rows. Only a worker that runs until it is idle keeps them.
    rows: HashSet<(usize, u64)>,
    pub(super) repeats_from: Option<Timestamp>,
}

impl GivenBack {
    pub(super) fn is_stalled(&self) -> bool {
        self.claims >= STALLED_AFTER
    }

    /// Adds jobs, and returns whether only repeats have come for as long as a job is ever postponed.
    fn has_only_repeats(&mut self, rows: Vec<(usize, u64)>, now: Timestamp) -> bool {
        let known = self.rows.len();
        self.rows.extend(rows);
        self.repeats_from = if self.rows.len() > known { None } else { self.repeats_from.or(Some(now)) };
        self.repeats_from.is_some_and(|from| now.since_ms(from) >= MAX_DELAY_MS.cast_signed())
    }
}

impl WorkerLoop {
    pub(super) fn take_given_back(&mut self, rows: Vec<(usize, u64)>, events: &mut Vec<Event>) {
        self.given_back.claims += 1;
        let may_end = self.until_idle && self.given_back.is_stalled() && self.worker.running() == 0;
        if may_end && self.given_back.has_only_repeats(rows, self.ledger.clock().now()) {
            tracing::warn!("for a minute, this worker has claimed only jobs that it cannot read, so it gives up");
            self.shut_down(events);
        }
    }
}
