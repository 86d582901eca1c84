//! How much of its rate and its windows a partition has used.
//!
//! The state is a set of [`Throttle`]s that expire. Those of a shared limit are in its owner, apart from each queue's
//! needs and turns. Earlier releases write them to their own queue, so all queues are read. Each has a *tag*:
//!
//! | Tag | Until | Number |
//! | --- | --- | --- |
//! | None | Past starts have used up the rate (GCRA) | The interval between starts |
//! | `LENGTH/SLICE` | The slice's last start leaves the window of that length | The units of the slice's starts |
//! | `LENGTH/stepSLICE` | The same, for steps. They may be charged ahead of their time | The units of those steps |
//! | `line/…` | See [`Line`](super::line::Line) | |
//! | `hold` | No job may start | |
//! | `need/NAME` | No job may start | The units that a costly job of that name is waiting for |
//! | `turn` | The queue waits for its turn at a shared limit | Since when, which is its place in line |
//! | `rest` | The queue gets no further turn | The end of the last offer of a turn to it |
//!
//! A need keeps cheap jobs from starving a costly one. Only a claim that could take that job lifts it: to start the job,
//! or to see whether it is still waiting. Without such claims, the need soon expires.

use serde::{Deserialize, Serialize};

use crate::model::{Quota, Rate};

pub(crate) const HOLD: &str = "hold";
pub(crate) const NEED: &str = "need/";
pub(crate) const TURN: &str = "turn";
pub(crate) const REST: &str = "rest";
const NEED_US: i64 = 10_000_000;
/// A window counts starts in slices, so a start may count for this fraction of its length longer than it has to.
const SLICES: i64 = 10;

/// The stored state of a rate limit (GCRA), in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Throttle {
    /// The time until which past starts have used up the rate.
    pub until_us: i64,
    /// The interval between starts when they were charged. A throttle with a different interval is ignored. The
    /// throttles of windows keep a number of units here instead.
    pub interval_us: i64,
}

impl Throttle {
    /// Saving this removes a throttle.
    pub(crate) const ENDED: Self = Self { until_us: 0, interval_us: 0 };

    /// Creates a throttle from its stored values.
    pub fn new(until_us: i64, interval_us: i64) -> Self {
        Self { until_us, interval_us }
    }
}

/// The key under which a partition's throttle is stored. The length keeps a payload's value from posing as a tag.
pub(crate) fn tagged(limit_key: &str, tag: &str) -> String {
    format!("{} {limit_key} {tag}", limit_key.len())
}

/// The limit key and the tag of a stored throttle.
pub(crate) fn untagged(stored: &str) -> (&str, &str) {
    let after_length = stored.split_once(' ').filter(|(length, _)| !length.contains(':'));
    after_length.and_then(|(_, rest)| rest.rsplit_once(' ')).unwrap_or((stored, ""))
}

/// What takes units, and when.
#[derive(Clone, Copy)]
pub(crate) enum Use {
    Start { at_us: i64 },
    Step { at_us: i64 },
}

impl Use {
    pub(crate) fn at_us(self) -> i64 {
        let (Self::Start { at_us } | Self::Step { at_us }) = self;
        at_us
    }

    /// The tag of its slice of a window, and the time until which it counts there.
    pub(crate) fn slice(self, window: Rate) -> (String, i64) {
        let (length_ms, kind) = (window.period.as_millis(), if let Self::Step { .. } = self { "step" } else { "" });
        (format!("{length_ms}/{kind}{}", self.at_us() / 1_000 * SLICES / length_ms), self.at_us() + length_ms * 1_000)
    }
}

/// One partition at one moment.
#[derive(Clone, Copy)]
pub(crate) struct Meter<'t> {
    pub(crate) quota: Quota,
    /// The unexpired throttles, with their tags.
    pub(crate) throttles: &'t [(String, Throttle)],
    pub(crate) now_us: i64,
}

impl Meter<'_> {
    fn with_tag(&self, is_wanted: impl Fn(&str) -> bool) -> impl Iterator<Item = Throttle> {
        self.throttles.iter().filter(move |(tag, _)| is_wanted(tag)).map(|(_, throttle)| *throttle)
    }

    fn slices(&self, window: Rate) -> impl Iterator<Item = Throttle> {
        let prefix = format!("{}/", window.period.as_millis());
        self.with_tag(move |tag| tag.starts_with(&prefix))
    }

    fn burst(&self) -> i64 {
        self.quota.burst.unwrap_or(1).into()
    }

    /// The state of the rate, if there is one.
    pub(crate) fn pace(&self) -> Option<Throttle> {
        let interval_us = self.quota.rate?.interval_us();
        let stored = self.with_tag(str::is_empty).filter(|throttle| throttle.interval_us == interval_us);
        Some(Throttle::new(stored.map(|throttle| throttle.until_us).fold(self.now_us, i64::max), interval_us))
    }

    /// The units that a window has counted.
    pub(crate) fn used(&self, window: Rate) -> i64 {
        self.slices(window).map(|slice| slice.interval_us).sum()
    }

    pub(crate) fn held_until_us(&self) -> Option<i64> {
        self.with_tag(|tag| tag == HOLD).map(|hold| hold.until_us).max()
    }

    /// The units that must be free for a job to start. A job that was added before its limit may cost more than the
    /// limit's capacity, and then needs the whole capacity.
    pub(crate) fn required(&self, cost: i64) -> i64 {
        self.quota.capacity().map_or(1, |most| cost.min(most.into()))
    }

    fn needs(&self) -> impl Iterator<Item = Throttle> {
        self.with_tag(|tag| tag.starts_with(NEED))
    }

    /// The need that reserves units for a job of this cost.
    pub(crate) fn need(&self, cost: i64) -> Throttle {
        Throttle::new(self.now_us + NEED_US, cost)
    }

    /// Whether a need is met, or has lasted half its time.
    pub(crate) fn may_lift(&self, need: Throttle) -> bool {
        self.quota.capacity().is_some()
            && (need.until_us <= self.now_us + NEED_US / 2 || self.unused() >= self.required(need.interval_us))
    }

    /// The units that jobs may use now.
    pub(crate) fn units(&self) -> i64 {
        if self.needs().next().is_some() || self.held_until_us().is_some() { 0 } else { self.unused().max(0) }
    }

    fn unused(&self) -> i64 {
        let of_rate = self.pace().map(|pace| self.burst() + (self.now_us - pace.until_us).div_euclid(pace.interval_us));
        let of_windows = self.quota.windows.rates().map(|window| i64::from(window.count) - self.used(window));
        of_windows.chain(of_rate).fold(i64::MAX, i64::min)
    }

    /// When a job may start again, if none may now.
    pub(crate) fn next_start_us(&self) -> Option<i64> {
        let needed = self.required(self.needs().map(|need| need.interval_us).fold(1, i64::max));
        self.free_at_us(needed).or_else(|| self.needs().map(|need| need.until_us).max())
    }

    /// When so many units are free and no hold is in force, if that is not now.
    pub(crate) fn free_at_us(&self, needed: i64) -> Option<i64> {
        let of_rate = self.pace().map(|pace| pace.until_us - (self.burst() - needed) * pace.interval_us);
        let of_windows = self.quota.windows.rates().filter_map(|window| self.room_at_us(window, needed));
        of_windows.chain(of_rate).chain(self.held_until_us()).max().filter(|at| *at > self.now_us)
    }

    /// When a window has room for so many units, if it has none now.
    fn room_at_us(&self, window: Rate, needed: i64) -> Option<i64> {
        let mut slices: Vec<_> = self.slices(window).collect();
        slices.sort_by_key(|slice| slice.until_us);
        // The newest slices may stay, as long as they leave enough room.
        let mut total = needed;
        let last_to_leave = slices.into_iter().rfind(|slice| {
            total += slice.interval_us;
            total > i64::from(window.count)
        });
        last_to_leave.map(|slice| slice.until_us)
    }

    /// When the windows can have admitted so many units, if each is used as soon as it is free.
    pub(crate) fn admitted_at_us(&self, units: i64) -> i64 {
        let of_window = |window: Rate| {
            let count = i64::from(window.count);
            let (periods, rest) = ((units - 1) / count, (units - 1) % count + 1);
            let waited_us = periods.saturating_mul(window.period.as_millis() * 1_000);
            self.room_at_us(window, rest).unwrap_or(self.now_us).saturating_add(waited_us)
        };
        self.quota.windows.rates().map(of_window).fold(self.now_us, i64::max)
    }

    /// Whether recent starts, a hold or a need still count.
    pub(crate) fn is_in_use(&self) -> bool {
        self.pace().is_some_and(|pace| pace.until_us > self.now_us)
            || self.quota.windows.rates().any(|window| self.used(window) > 0)
            || self.units() == 0
    }
}
