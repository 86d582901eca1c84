//! The line of the steps that wait for one partition of a limit.
//!
//! It has no list of them. Each step is told when its turn should come, and the line keeps only its end and its length. If
//! a step finds no units at its turn, the whole line is delayed, which the others learn when they come back. A line that
//! nobody comes back to ends, so cancelled jobs hold up no others. A line decides only the order: the meter says what may run.

use serde::{Deserialize, Serialize};

use crate::model::{Meter, Rate, Throttle};
use crate::value::digest_text;

pub(crate) const LINE: &str = "line/";
/// A step comes back this long before its turn, so that the units do not go unused while its job is replayed.
pub(crate) const EARLY_US: i64 = 1_000_000;
/// How late a step may be without losing its place.
const GRACE_US: i64 = 5_000_000;
/// No turn is further away. A step that comes back too early is told a later one.
const HORIZON_US: i64 = 366 * 86_400_000_000;

/// A step's place in a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Ticket {
    line: i64,
    /// The time of its turn, less the line's delay.
    turn_us: i64,
    /// The units of all steps that have joined the line up to this one.
    units: i64,
}

/// Each of its numbers is stored as a throttle `line/QUOTA/NAME`. So a new quota has a new line.
pub(crate) struct Line<'t> {
    meter: Meter<'t>,
    prefix: String,
    /// When it began.
    id: i64,
    /// The earliest turn of the next step that joins it.
    end_us: i64,
    /// By how much all turns have been postponed.
    delay_us: i64,
    /// The units of all steps that have joined it.
    joined: i64,
    /// Those up to the last step that has been served.
    served: i64,
    /// It ends unless a step takes its turn before this time.
    until_us: i64,
}

impl<'t> Line<'t> {
    /// A partition's line, which may be empty.
    pub(crate) fn of(meter: Meter<'t>) -> Self {
        let (prefix, now_us) = (format!("{LINE}{:x}/", digest_text(&meter.quota.to_string())), meter.now_us);
        let stored = |name: &str| {
            meter.throttles.iter().find(|(tag, _)| tag.strip_prefix(&prefix) == Some(name)).map(|(_, stored)| *stored)
        };
        let number = |name| stored(name).map(|stored| stored.interval_us);
        let (end_us, joined) = (number("end").unwrap_or(now_us), number("joined").unwrap_or(0));
        let served = number("served").filter(|_| end_us >= now_us - GRACE_US).unwrap_or(joined);
        Self {
            meter,
            id: number("id").unwrap_or(now_us),
            end_us: if served < joined { end_us.max(now_us) } else { now_us },
            delay_us: number("delay").unwrap_or(0),
            joined,
            served,
            until_us: stored("id").map_or(0, |stored| stored.until_us),
            prefix,
        }
    }

    fn turn_of(&self, ticket: Option<Ticket>) -> Option<i64> {
        ticket.filter(|ticket| ticket.line == self.id).map(|ticket| ticket.turn_us + self.delay_us)
    }

    /// The turn of a step that joins the line now.
    fn last_turn(&self, cost: i64) -> i64 {
        let ahead = self.joined - self.served;
        let admitted_us = if ahead > 0 { self.meter.admitted_at_us(ahead + cost) } else { 0 };
        self.end_us.max(admitted_us).min(self.meter.now_us + HORIZON_US)
    }

    /// Whether a step with this ticket, or a new one, would take nothing from a step that is ahead of it.
    pub(crate) fn is_first(&self, ticket: Option<Ticket>, cost: i64) -> bool {
        self.turn_of(ticket).unwrap_or_else(|| self.last_turn(cost)) <= self.meter.now_us + EARLY_US
    }

    /// Notes that a step has got its units at `at_us`. Returns whether that has changed the line.
    pub(crate) fn serve(&mut self, ticket: Option<Ticket>, cost: i64, at_us: i64) -> bool {
        let Some(ticket) = ticket.filter(|ticket| ticket.line == self.id) else { return false };
        self.served = self.served.max(ticket.units);
        // The next step may cost anything up to the limit's capacity.
        let next = self.meter.required(self.joined - self.served);
        self.expect((at_us + self.spacing_us(cost)).max(self.meter.admitted_at_us(cost + next)));
        true
    }

    /// Keeps a step's place, or puts it at the end. Its units are free at `free_us`. Returns its ticket and its turn.
    pub(crate) fn wait(&mut self, ticket: Option<Ticket>, cost: i64, free_us: i64) -> (Ticket, i64) {
        let now_us = self.meter.now_us;
        let kept = self.turn_of(ticket).filter(|turn_us| *turn_us >= now_us - GRACE_US).zip(ticket);
        let (mut turn_us, units) = kept.map_or_else(|| self.join(cost), |(turn_us, ticket)| (turn_us, ticket.units));
        if turn_us <= now_us + EARLY_US {
            let delay_us = (free_us - turn_us).max(0);
            turn_us += delay_us;
            self.delay_us += delay_us;
            self.end_us = turn_us.max(self.end_us + delay_us);
            self.served = self.served.min(units - cost);
            self.expect(turn_us + self.spacing_us(cost));
        }
        (Ticket { line: self.id, turn_us: turn_us - self.delay_us, units }, turn_us)
    }

    fn join(&mut self, cost: i64) -> (i64, i64) {
        let turn_us = self.last_turn(cost);
        self.end_us = turn_us + self.spacing_us(cost);
        self.joined += cost;
        (turn_us, self.joined)
    }

    /// How long the rate takes to get back so many units.
    fn spacing_us(&self, cost: i64) -> i64 {
        cost * self.meter.quota.rate.map_or(0, Rate::interval_us)
    }

    /// Keeps the line for a step that should come by this time.
    fn expect(&mut self, turn_us: i64) {
        self.until_us = self.until_us.max(turn_us + GRACE_US);
    }

    /// Its stored form, by tag.
    pub(crate) fn throttles(&self) -> impl Iterator<Item = (String, Throttle)> {
        let Self { id, end_us, delay_us, joined, served, .. } = *self;
        let numbers = [("id", id), ("end", end_us), ("delay", delay_us), ("joined", joined), ("served", served)];
        numbers
            .into_iter()
            .map(|(name, number)| (format!("{}{name}", self.prefix), Throttle::new(self.until_us, number)))
    }
}
