//! The line of the steps that wait for one partition of a limit.
//!
//! It has no list of them. Each step is told when its turn should come, and the line keeps only its end. If a step finds
//! no units at its turn, the whole line is delayed, which the others learn when they come back. A line that nobody comes
//! back to ends, so cancelled jobs hold up no others. A line decides only the order: the meter says what may run.

use serde::{Deserialize, Serialize};

use crate::model::{Meter, Throttle};
use crate::value::digest_text;

pub(crate) const LINE: &str = "line/";
/// A step comes back this long before its turn, so that the units do not go unused while its job is replayed.
pub(crate) const EARLY_US: i64 = 1_000_000;
/// How late a step may be without losing its place.
const GRACE_US: i64 = 5_000_000;
const DELAY: &str = "delay";

/// A step's place in a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Ticket {
    line: i64,
    /// The time of its turn, less the line's delay.
    turn_us: i64,
}

/// It is stored as the throttles `line/QUOTA/ID`, with its end, and `line/QUOTA/delay`. So a new quota has a new line.
#[derive(Debug)]
pub(crate) struct Line {
    prefix: String,
    /// When it began.
    id: i64,
    /// The turn of the next step that joins it.
    end_us: i64,
    /// By how much all turns have been postponed.
    delay_us: i64,
    /// It ends unless a step takes its turn before this time.
    until_us: i64,
    /// The least time that a unit takes to become free.
    unit_us: i64,
    now_us: i64,
}

impl Line {
    /// A partition's line, which may be empty.
    pub(crate) fn of(meter: Meter<'_>) -> Self {
        let (prefix, now_us) = (format!("{LINE}{:x}/", digest_text(&meter.quota.to_string())), meter.now_us);
        let unit_us =
            meter.quota.windows.rates().chain(meter.quota.rate).map(super::Rate::interval_us).min().unwrap_or(0);
        let mut line = Self { prefix, id: now_us, end_us: now_us, delay_us: 0, until_us: 0, unit_us, now_us };
        for (tag, throttle) in meter.throttles {
            match tag.strip_prefix(&line.prefix).map(str::parse) {
                Some(Ok(id)) => (line.id, line.end_us, line.until_us) = (id, throttle.interval_us, throttle.until_us),
                Some(Err(_)) => line.delay_us = throttle.interval_us,
                None => {}
            }
        }
        line
    }

    fn turn_of(&self, ticket: Option<Ticket>) -> Option<i64> {
        ticket.filter(|ticket| ticket.line == self.id).map(|ticket| ticket.turn_us + self.delay_us)
    }

    /// Whether no other step is ahead of the one with this ticket, or of a new one.
    pub(crate) fn is_first(&self, ticket: Option<Ticket>) -> bool {
        self.turn_of(ticket).unwrap_or(self.end_us) <= self.now_us + EARLY_US
    }

    /// Notes that a step has got its units at `at_us`. Returns whether that has changed the line.
    pub(crate) fn serve(&mut self, ticket: Option<Ticket>, cost: i64, at_us: i64) -> bool {
        let was_in_line = self.turn_of(ticket).is_some();
        if was_in_line {
            self.expect_next(cost, at_us);
        }
        was_in_line
    }

    /// Keeps a step's place, or puts it at the end. Its units are free at `free_us`. Returns its ticket and its turn.
    pub(crate) fn wait(&mut self, ticket: Option<Ticket>, cost: i64, free_us: i64) -> (Ticket, i64) {
        let kept = self.turn_of(ticket).filter(|turn_us| *turn_us >= self.now_us - GRACE_US);
        let mut turn_us = kept.unwrap_or(self.end_us.max(self.now_us));
        if kept.is_none() {
            self.end_us = turn_us + cost * self.unit_us;
        }
        if turn_us <= self.now_us + EARLY_US {
            let delay_us = (free_us - turn_us).max(0);
            (turn_us, self.end_us, self.delay_us) =
                (turn_us + delay_us, self.end_us + delay_us, self.delay_us + delay_us);
            self.expect_next(cost, turn_us);
        }
        (Ticket { line: self.id, turn_us: turn_us - self.delay_us }, turn_us)
    }

    fn expect_next(&mut self, cost: i64, turn_us: i64) {
        self.until_us = self.until_us.max(turn_us + cost * self.unit_us + GRACE_US);
    }

    /// Its stored form, by tag.
    pub(crate) fn throttles(&self) -> [(String, Throttle); 2] {
        [
            (format!("{}{}", self.prefix, self.id), Throttle::new(self.until_us, self.end_us)),
            (format!("{}{DELAY}", self.prefix), Throttle::new(self.until_us, self.delay_us)),
        ]
    }
}
