//! A drain's totals: the items of its queue that have ended since it began, from any cause.
//!
//! The ledger has two sources, each a lower bound. Counts by state drop when jobs are pruned or restarted. Per-minute
//! throughput does not drop, but is kept for a day, is not copied, and does not distinguish the kinds of exception.

use crate::Ledger;
use acta_core::interface::QueueFilter;
use acta_core::model::{Activity, MINUTES_KEPT, Suspension, Tallies, Tally};
use acta_core::{Error, Namespace, Result, State, Timestamp};
use serde::{Deserialize, Serialize};

use super::DrainCounts;

/// An open transaction may still add to a minute that is younger than this.
const OPEN_MS: i64 = 3_600_000;

/// One snapshot of a queue's counters.
#[derive(Debug)]
pub struct Counters {
    states: Tallies,
    activity: Activity,
    pub(super) suspensions: Vec<Suspension>,
}

impl Counters {
    pub async fn read(ledger: &Ledger, queue: &Namespace) -> Result<Self> {
        let filter = QueueFilter { namespace: Some(queue.clone()), activity: Some(MINUTES_KEPT) };
        let mut overview = ledger.store().queues(filter).await?;
        match overview.queues.pop().zip(overview.activity.remove(queue)) {
            Some(((_, states), activity)) => {
                Ok(Self { states, activity, suspensions: ledger.queue_at(queue).suspensions().await? })
            }
            None => Err(overview.unreadable.pop().unwrap_or_else(|| Error::not_found("queue", &queue.to_string()))),
        }
    }

    pub(super) fn unfinished(&self) -> u64 {
        self.states.iter().filter(|(tally, _)| !tally.0.is_final()).map(|(_, count)| count).sum()
    }

    /// The counts of unpruned jobs: successful, unsuccessful, and the business exceptions among the unsuccessful.
    fn kept(&self) -> [u64; 3] {
        let of = |state, business| self.states.get(&Tally(state, business)).copied().unwrap_or(0);
        let business = of(State::Failed, true);
        [of(State::Succeeded, false), business + of(State::Failed, false) + of(State::Cancelled, false), business]
    }

    /// The cancelled jobs by both sources: those that are not pruned, and those of the minutes starting at `from`.
    fn cancelled(&self, from: Timestamp) -> [u64; 2] {
        let minutes = self.activity.minutes.iter().filter(|minute| minute.at >= from);
        let kept = self.states.get(&Tally(State::Cancelled, false)).copied().unwrap_or(0);
        [kept, minutes.map(|minute| minute.flow.cancelled).sum()]
    }

    /// The numbers of jobs that ended successfully and unsuccessfully in the minutes starting at `from`.
    fn ended_since(&self, from: Timestamp) -> [u64; 2] {
        let flows = self.activity.minutes.iter().filter(|minute| minute.at >= from).map(|minute| minute.flow);
        flows.fold([0; 2], |[good, bad], flow| [good + flow.succeeded, bad + flow.failed + flow.cancelled])
    }
}

/// The counters at the previous reading. It is stored with the drain, so a takeover loses nothing.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Reading {
    /// When the drain began, by the ledger's clock.
    pub(super) began_at: Timestamp,
    kept: [u64; 3],
    from: Timestamp,
    ended: [u64; 2],
    /// The growth of `kept` and of `ended` since the drain began.
    kept_growth: [i64; 3],
    ended_growth: [u64; 2],
    /// The cancelled jobs among the unsuccessful ones, and their growth. A drain of release 0.5 has neither.
    #[serde(default)]
    cancelled: Option<[u64; 2]>,
    #[serde(default)]
    cancelled_growth: [i64; 2],
}

impl Reading {
    /// The first reading of a drain whose totals so far are `counts`.
    pub(super) fn first(counters: &Counters, counts: DrainCounts) -> Self {
        let (began_at, kept) = (counters.activity.at, counters.kept());
        let from = began_at.plus_ms(-OPEN_MS);
        let ended_growth = [counts.successful, counts.done() - counts.successful];
        let (cancelled, cancelled_growth) = (Some(counters.cancelled(from)), [0, counts.cancelled.cast_signed()]);
        Self {
            began_at,
            kept,
            from,
            ended: counters.ended_since(from),
            kept_growth: [0; 3],
            ended_growth,
            cancelled,
            cancelled_growth,
        }
    }

    /// Moves on to newer counters and returns the totals. A failure counts as a system exception unless the counters or
    /// `known` show that it is not.
    pub(super) fn advance(&mut self, counters: &Counters, known: DrainCounts) -> DrainCounts {
        for ((growth, now), before) in self.kept_growth.iter_mut().zip(counters.kept()).zip(self.kept) {
            *growth += now.cast_signed() - before.cast_signed();
        }
        for ((growth, now), before) in self.ended_growth.iter_mut().zip(counters.ended_since(self.from)).zip(self.ended)
        {
            *growth += now.saturating_sub(before);
        }
        let now = counters.cancelled(self.from);
        for ((growth, now), before) in self.cancelled_growth.iter_mut().zip(now).zip(self.cancelled.unwrap_or(now)) {
            *growth += now.cast_signed() - before.cast_signed();
        }
        self.from = counters.activity.at.plus_ms(-OPEN_MS);
        self.cancelled = Some(counters.cancelled(self.from));
        let cancelled = self.cancelled_growth.into_iter().fold(0, i64::max).cast_unsigned().max(known.cancelled);
        (self.kept, self.ended) = (counters.kept(), counters.ended_since(self.from));
        let [successful, unsuccessful, business] = self.kept_growth.map(|growth| growth.max(0).cast_unsigned());
        let business_exceptions = business.max(known.business_exceptions);
        let system_exceptions = unsuccessful.max(self.ended_growth[1]).saturating_sub(business_exceptions + cancelled);
        DrainCounts {
            successful: successful.max(self.ended_growth[0]).max(known.successful),
            business_exceptions,
            system_exceptions: system_exceptions.max(known.system_exceptions),
            cancelled,
            retries: known.retries,
        }
    }
}
