//! What the ledger records about the holder of a claim.
//!
//! A held job stores these facts in [`JobState::settled`], which is otherwise unused until the claim ends. Every claim
//! clears that field, so they never pass to another holder.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::model::{JobState, Settled};
use crate::value::{Error, Label, Random, Result, State, Timestamp};

/// How long after the deadline a worker that reports its own timeouts may keep its lease.
const REPORTING_MS: i64 = 10_000;

// The parts of a held job's `Settled::mark`, from its lowest bits. PostgreSQL repeats them in `definitions.sql`.
const TIMED_BY_LEDGER: i64 = 1;
const TIMED_BY_HOLDER: i64 = 2;
const BEHIND_SERVER: i64 = 4;
const COUNTDOWN_SHIFT: u32 = 3;
const COUNTDOWN: i64 = 15 << COUNTDOWN_SHIFT;
const ID_SHIFT: u32 = 7;
const ID_DIGITS: usize = 13;

/// The random id of one run of one of Acta's workers. Unlike a name or a process id, no other worker has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct HolderId(i64);

impl HolderId {
    /// A new id.
    pub fn random(random: &mut dyn Random) -> Self {
        Self((random.next_u64() >> (64 - 4 * ID_DIGITS)).max(1).cast_signed())
    }

    /// The worker's id in the list of workers.
    pub fn label(self) -> Label {
        Label::trusted(self.to_string().as_str())
    }
}

impl fmt::Display for HolderId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:0ID_DIGITS$x}", self.0)
    }
}

impl FromStr for HolderId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let is_valid = text.len() == ID_DIGITS && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let number = i64::from_str_radix(text, 16).ok().filter(|number| is_valid && *number > 0);
        number.map(Self).ok_or_else(|| Error::invalid("worker id", text, "must be 13 random hexadecimal digits"))
    }
}

impl TryFrom<String> for HolderId {
    type Error = Error;

    fn try_from(text: String) -> Result<Self> {
        text.parse()
    }
}

impl From<HolderId> for String {
    fn from(id: HolderId) -> Self {
        id.to_string()
    }
}

/// One of Acta's workers, as its claims record it. Other claimers are known only by their names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holder {
    /// Which worker it is.
    pub id: HolderId,
    /// Whether it needs a server to reach the ledger.
    pub is_behind_server: bool,
}

impl Holder {
    /// A holder with both values.
    pub fn new(id: HolderId, is_behind_server: bool) -> Self {
        Self { id, is_behind_server }
    }

    /// What its claims store.
    pub fn record(self, reports_timeouts: bool) -> Settled {
        let timing = if reports_timeouts { TIMED_BY_HOLDER } else { TIMED_BY_LEDGER };
        unheard(self.id.0 << ID_SHIFT | if self.is_behind_server { BEHIND_SERVER } else { 0 } | timing)
    }
}

/// The facts of a holder that has sent no heartbeat.
fn unheard(mark: i64) -> Settled {
    Settled { mark, state: State::Claimed, run_at: None }
}

/// The robot that a claimer belongs to: the `ROBOT` of `ROBOT~PROCESS`, which stays the same after a restart.
pub fn robot_of(claimer: &Label) -> Label {
    match claimer.as_str().rsplit_once('~') {
        Some((robot, _)) if !robot.is_empty() => Label::trusted(robot),
        _ => claimer.clone(),
    }
}

/// The process that a claimer runs in. Rust's workers add their number to its name, as in `HOST~PID-2`.
pub(crate) fn process_of(claimer: &Label) -> Label {
    let is_digit = |character: char| character.is_ascii_digit();
    match claimer.as_str().trim_end_matches(is_digit).strip_suffix('-') {
        Some(process) if process.trim_end_matches(is_digit).ends_with('~') => Label::trusted(process),
        _ => claimer.clone(),
    }
}

/// Whether an operator's `name` matches the claimer `TOKEN/ROBOT~PROCESS`. It may be the whole name, `TOKEN/ROBOT`,
/// `TOKEN` or `ROBOT`.
pub fn is_named(claimer: &Label, name: &Label) -> bool {
    let robot = robot_of(claimer);
    let is_part = |(token, own)| token == name.as_str() || own == name.as_str();
    claimer == name || robot == *name || robot.as_str().split_once('/').is_some_and(is_part)
}

impl JobState {
    /// When the holder last claimed the job or renewed its lease.
    pub fn heard_at(&self) -> Option<Timestamp> {
        let renewed_at = self.holder_facts().and_then(|facts| facts.run_at);
        renewed_at.or(self.claimed_at).filter(|_| self.state.is_held())
    }

    /// The worker that holds the job, if it is one of Acta's.
    #[doc(hidden)]
    pub fn holder(&self) -> Option<Holder> {
        let id = self.mark() >> ID_SHIFT;
        (id > 0).then(|| Holder::new(HolderId(id), self.mark() & BEHIND_SERVER != 0))
    }

    /// Records who has just claimed the job, and whether that claimer reports the job's timeout.
    #[doc(hidden)]
    pub fn note_claim(&mut self, holder: Option<Holder>, reports_timeouts: bool) {
        self.settled = match holder {
            Some(holder) => Some(holder.record(reports_timeouts)),
            None => (reports_timeouts && self.timeout_at().is_some()).then(|| unheard(TIMED_BY_HOLDER)),
        };
    }

    /// A heartbeat ends a countdown, unless it is too late to extend the lease.
    pub(crate) fn note_heartbeat(&mut self, now: Timestamp) {
        let kept = if self.lease_limit().is_some_and(|limit| limit <= now) { !0 } else { !COUNTDOWN };
        let mark = self.holder_facts().map_or(TIMED_BY_LEDGER, |facts| facts.mark & kept);
        self.settled = Some(Settled { run_at: Some(now), ..unheard(mark) });
    }

    /// The seconds that a silent holder had left when its lease was last extended for it.
    pub(crate) fn countdown(&self) -> Option<i64> {
        Some((self.mark() & COUNTDOWN) >> COUNTDOWN_SHIFT).filter(|seconds| *seconds > 0)
    }

    /// `seconds` is from 1 to 15.
    pub(crate) fn set_countdown(&mut self, seconds: i64) {
        let mark = self.mark() & !COUNTDOWN | seconds << COUNTDOWN_SHIFT;
        self.settled = self.holder_facts().map(|facts| Settled { mark, ..facts });
    }

    /// The result of the last settle, as opposed to the facts about a holder.
    pub(crate) fn settlement(&self) -> Option<Settled> {
        self.settled.filter(|settled| !settled.state.is_held())
    }

    /// The time beyond which the lease cannot be renewed.
    pub(crate) fn lease_limit(&self) -> Option<Timestamp> {
        let extra_ms = if self.is_timed_by_holder() { REPORTING_MS } else { 0 };
        self.timeout_at().map(|deadline| deadline.plus_ms(extra_ms))
    }

    /// Whether the end of the lease is a timeout: the holder leaves that to the ledger, and has kept the job until its
    /// deadline.
    pub(crate) fn ends_in_timeout(&self) -> bool {
        !self.is_timed_by_holder() && self.timeout_at().is_some_and(|deadline| self.lease_expires_at >= Some(deadline))
    }

    fn is_timed_by_holder(&self) -> bool {
        self.mark() & TIMED_BY_HOLDER != 0
    }

    fn mark(&self) -> i64 {
        self.holder_facts().map_or(0, |facts| facts.mark)
    }

    fn holder_facts(&self) -> Option<Settled> {
        self.settled.filter(|settled| settled.state.is_held())
    }
}
