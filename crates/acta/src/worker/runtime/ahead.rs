//! Gives back the jobs that were claimed ahead, once a claim would no longer take them.
//!
//! The ledger is asked at each heartbeat. After an outcome that may itself stop claims, no waiting job starts until
//! that outcome is settled and the ledger has been asked.

use std::collections::{BTreeMap, HashMap, HashSet};

use acta_core::JobId;
use acta_core::interface::{Claimant, Outcome};
use acta_core::loops::worker::Ticket;
use acta_store::health::Recurring;

use super::{TaskKind, TaskOutput, WorkerLoop};
use crate::ops::claims::ahead::Obstacle;

/// What the waiting jobs must wait for.
#[derive(Default)]
pub(super) struct Doubts {
    unsettled: HashMap<Ticket, Obstacle>,
    /// The greatest obstacle that was settled in each queue since the last question.
    settled: BTreeMap<usize, Obstacle>,
    /// The number of questions about settled obstacles that are in flight.
    asked: usize,
}

impl Doubts {
    pub(super) fn is_empty(&self) -> bool {
        self.unsettled.is_empty() && self.settled.is_empty() && self.asked == 0
    }

    /// Notes that the ledger has answered for a claim of this queue, or never will.
    pub(super) fn settle(&mut self, ticket: &Ticket, queue: usize) {
        if let Some(obstacle) = self.unsettled.remove(ticket) {
            let greatest = self.settled.entry(queue).or_insert(obstacle);
            *greatest = obstacle.max(*greatest);
        }
    }
}

impl WorkerLoop {
    /// Notes a handler's outcome.
    pub(super) fn doubt(&mut self, ticket: &Ticket, outcome: &Outcome) {
        if let Some(obstacle) = Obstacle::of(outcome)
            && (self.prefetch > 0 || self.has_batches)
            && self.worker.will_settle(ticket)
        {
            self.doubts.unsettled.insert(ticket.clone(), obstacle);
        }
    }

    /// Asks about the waiting jobs if an obstacle was settled.
    pub(super) fn resolve_doubts(&mut self) {
        if !self.doubts.settled.is_empty() {
            let obstacles = std::mem::take(&mut self.doubts.settled);
            self.ask_about_waiting(obstacles);
        }
    }

    /// Asks which waiting jobs are held back. With `obstacles`, it first asks whether any of those has had an effect.
    pub(super) fn ask_about_waiting(&mut self, obstacles: BTreeMap<usize, Obstacle>) {
        static UNKNOWN: Recurring = Recurring::new("could not ask whether the jobs that were claimed ahead may start");
        let waiting = self.prefetched.tickets();
        if waiting.is_empty() {
            return;
        }
        let (queues, is_awaited) = (self.queues.clone(), !obstacles.is_empty());
        self.doubts.asked += usize::from(is_awaited);
        self.spawn(TaskKind::HeldBack { is_awaited }, async move {
            let (mut is_needed, mut held_back) = (!is_awaited, HashSet::new());
            for (queue, obstacle) in obstacles {
                is_needed = is_needed || queues[queue].claims().may_hold_back(obstacle).await;
            }
            for (queue, tickets) in waiting.into_iter().filter(|_| is_needed) {
                let ids = tickets.iter().map(|ticket| ticket.id.clone()).collect();
                let answer = queues[queue].claims().held_back(ids).await.inspect_err(|error| UNKNOWN.warn(error));
                let ids: HashSet<JobId> = answer.into_iter().flatten().collect();
                held_back.extend(tickets.into_iter().filter(|ticket| ids.contains(&ticket.id)));
            }
            TaskOutput::HeldBack(held_back)
        });
    }

    pub(super) fn give_back(&mut self, held_back: &HashSet<Ticket>, is_awaited: bool) {
        static KEPT: Recurring = Recurring::new("jobs that did not start still count against their limits' windows");
        self.doubts.asked -= usize::from(is_awaited);
        let unstarted = self.prefetched.remove_all(held_back);
        if unstarted.is_empty() {
            return;
        }
        let (queues, mut claims) = (self.queues.clone(), BTreeMap::<_, Vec<_>>::new());
        for ticket in &unstarted {
            let claim = (ticket.id.clone(), Claimant::fence(ticket.fence));
            claims.entry(self.queue_order.home(ticket)).or_default().push(claim);
        }
        self.spawn(TaskKind::Refund(unstarted), async move {
            for (queue, jobs) in claims {
                queues[queue].claims().refund(jobs).await.unwrap_or_else(|error| KEPT.warn(&error));
            }
            TaskOutput::Refunded
        });
    }
}
