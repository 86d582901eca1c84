//! Exchanges: store calls that settle finished jobs and claim new ones.
//!
//! Batches form without a timer: the results that arrive during one exchange go into the next.

use super::heartbeat::Lease;
use super::shutdown::Phase;
use super::{Action, Exchanged, Note, Ticket, Worker};
use crate::interface::{Interruption, Outcome, SettleAnswer};
use crate::model::MAX_BYTES_PER_CALL;
use crate::value::{Error, Random, Result};

/// The minimum delay before polling for a due job, because the ledger's clock may lag behind ours.
const MIN_POLL_MS: u64 = 10;

/// A result that waits to be settled.
#[derive(Clone, Debug)]
pub(super) struct Pending {
    pub(super) ticket: Ticket,
    pub(super) outcome: Outcome,
    /// Once it is no longer renewed, the settle is retried only until it expires.
    pub(super) lease: Lease,
}

impl Pending {
    /// The note for listeners. It shows an interruption as the release, snooze or failure that it became.
    pub(super) fn into_note(self, answer: Result<SettleAnswer>) -> Note {
        let outcome = match (Interruption::of(&self.outcome), &answer) {
            (Some(interruption), Ok(answer)) => interruption.became(answer),
            (Some(_), Err(_)) => self.outcome.without_reason().into_owned(),
            (None, _) => self.outcome,
        };
        match answer {
            Ok(answer) => Note::Settled(self.ticket, outcome, answer),
            Err(error) => Note::Dropped(self.ticket, outcome, error),
        }
    }
}

/// An exchange in flight.
#[derive(Debug)]
pub(super) struct InFlight {
    pub(super) settlements: Vec<Pending>,
    pub(super) wanted: usize,
    began_ms: u64,
}

impl Worker {
    /// Queues a result for the next exchange.
    pub(super) fn queue_result(&mut self, ticket: Ticket, outcome: Outcome, lease: Lease) {
        self.beats_for(lease);
        self.pending.push(Pending { ticket, outcome, lease });
    }

    /// Starts as many exchanges as are needed and allowed.
    pub(super) fn exchange(&mut self, now_ms: u64, random: &mut dyn Random) {
        while self.phase != Phase::Ended
            && self.flights.len() < self.max_in_flight()
            && now_ms >= self.outage.next_ms()
            && self.begin_exchange(now_ms, random)
        {}
    }

    /// The limit on concurrent exchanges. It is one while calls fail.
    fn max_in_flight(&self) -> usize {
        if self.outage.is_failing() { 1 } else { self.settings.flights }
    }

    /// Starts an exchange if one is needed, and returns whether it did.
    fn begin_exchange(&mut self, now_ms: u64, random: &mut dyn Random) -> bool {
        // Split the slots between exchanges, so that the ledger processes one while another's jobs run.
        let share = self.settings.slots.div_ceil(self.settings.flights);
        let wanted = self.wanted(now_ms).min(share);
        // Always claim when settling: it is cheap in the same commit, and a finished job may unblock another.
        if self.pending.is_empty() && (wanted == 0 || !(self.may_have_work || now_ms >= self.poll_at_ms)) {
            return false;
        }
        let rest = self.pending.split_off(self.pending.len().min(share));
        let settlements = std::mem::replace(&mut self.pending, rest);
        self.last_flight += 1;
        let outcomes = settlements.iter().map(|owed| (owed.ticket.clone(), owed.outcome.clone())).collect();
        self.actions.push(Action::Exchange { number: self.last_flight, settlements: outcomes, wanted });
        self.flights.insert(self.last_flight, InFlight { settlements, wanted, began_ms: now_ms });
        if wanted > 0 {
            self.may_have_work = false;
            self.poll_at_ms = now_ms + spread_ms(self.settings.poll_ms, random);
        }
        true
    }

    /// How many jobs to claim now.
    fn wanted(&self, now_ms: u64) -> usize {
        let may_claim = self.phase == Phase::Working && now_ms >= self.refusal.next_ms();
        if may_claim { self.free_slots() } else { 0 }
    }

    pub(super) fn take_exchanged(
        &mut self,
        now_ms: u64,
        number: u64,
        answer: Result<Exchanged>,
        random: &mut dyn Random,
    ) {
        let Some(flight) = self.flights.remove(&number) else { return };
        match answer {
            Ok(answer) => self.take_done(now_ms, flight, answer),
            Err(error) => self.on_exchange_failed(now_ms, flight, &error, random),
        }
    }

    fn take_done(&mut self, now_ms: u64, flight: InFlight, answer: Exchanged) {
        let Exchanged { settled, claimed, next_in_ms } = answer;
        let was_failing = self.outage.succeeded();
        // A call that did not claim does not show that claims are accepted again.
        let was_refused = flight.wanted > 0 && self.refusal.succeeded();
        if was_failing || was_refused {
            self.note(Note::Recovered);
        }
        for (owed, answer) in flight.settlements.into_iter().zip(settled) {
            self.note(owed.into_note(answer));
        }
        if flight.wanted > 0 {
            let bytes: usize = claimed.iter().map(|job| job.identity.payload.as_str().len()).sum();
            self.may_have_work |= claimed.len() >= flight.wanted || bytes >= MAX_BYTES_PER_CALL;
            self.is_work_due = next_in_ms == Some(0);
        }
        if let Some(next_in_ms) = next_in_ms {
            self.poll_at_ms = self.poll_at_ms.min(now_ms.saturating_add(next_in_ms.max(MIN_POLL_MS)));
        }
        for job in claimed {
            if self.phase == Phase::Working {
                self.start(job, flight.began_ms);
            } else {
                // The claim was sent before the shutdown began, and the job has not started.
                self.queue_result(Ticket::of(&job), Outcome::Release, Lease::of(&job, flight.began_ms));
            }
        }
    }

    fn on_exchange_failed(&mut self, now_ms: u64, flight: InFlight, error: &Error, random: &mut dyn Random) {
        // If the store is healthy but rejected the request or met a lock, the claim may be the cause. The results are
        // then retried immediately without it.
        let again_in_ms = match flight.wanted {
            1.. if error.is_busy() => self.refusal.failed_briefly(now_ms, random),
            1.. if !error.is_unavailable() => self.refusal.failed(now_ms, random),
            _ => self.outage.failed(now_ms, random),
        };
        self.note(Note::Failing(error.clone(), again_in_ms));
        self.may_have_work |= flight.wanted > 0;
        self.has_lost_claim |= flight.wanted > 0 && error.is_outcome_unknown();
        let mut owed = flight.settlements;
        if flight.wanted == 0 && !error.is_busy() && !error.is_unavailable() {
            // The results themselves were refused. Renewing their leases would hold the jobs for ever.
            for refused in &mut owed {
                refused.lease.is_renewed = false;
            }
        }
        owed.append(&mut self.pending);
        for pending in owed {
            // The ledger does not count an outage, so it may accept the result however late.
            if pending.lease.is_renewed || now_ms < pending.lease.expires_at_ms() {
                self.pending.push(pending);
            } else {
                self.note(pending.into_note(Err(error.clone())));
            }
        }
    }

    pub(super) fn exchange_alarm_ms(&self) -> Option<u64> {
        if self.phase == Phase::Ended || self.flights.len() >= self.max_in_flight() {
            return None;
        }
        if !self.pending.is_empty() {
            return Some(self.outage.next_ms());
        }
        if self.phase != Phase::Working || self.free_slots() == 0 {
            return None;
        }
        let claim_at_ms = if self.may_have_work { 0 } else { self.poll_at_ms };
        Some(claim_at_ms.max(self.outage.next_ms()).max(self.refusal.next_ms()))
    }
}

/// Adds ±10% jitter, so that workers do not call at the same time.
fn spread_ms(base_ms: u64, random: &mut dyn Random) -> u64 {
    let tenth = base_ms / 10;
    base_ms - tenth + random.next_u64() % (2 * tenth + 1)
}
