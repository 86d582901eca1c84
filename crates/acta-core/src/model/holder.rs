//! What the ledger records about the holder of a claim.
//!
//! [`JobState`] cannot gain a field, so a held job keeps these facts in `settled`, which is otherwise unused until the
//! claim ends. Every release's claim clears that field, so they never pass to another holder.

use crate::model::{JobState, Settled};
use crate::value::{Label, State, Timestamp};

/// How long after the deadline a worker that reports its own timeouts may keep its lease.
const REPORTING_MS: i64 = 10_000;
/// The values of [`Settled::mark`] for a held job.
const TIMED_BY_LEDGER: i64 = 1;
const TIMED_BY_HOLDER: i64 = 2;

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
        let renewed_at = self.holder().and_then(|holder| holder.run_at);
        renewed_at.or(self.claimed_at).filter(|_| self.state.is_held())
    }

    /// Records that the worker which has just claimed the job reports its timeout, if the job has one.
    #[doc(hidden)]
    pub fn leave_timeout_to_holder(&mut self) {
        self.settled =
            self.timeout_at().map(|_| Settled { mark: TIMED_BY_HOLDER, state: State::Claimed, run_at: None });
    }

    pub(crate) fn note_heartbeat(&mut self, now: Timestamp) {
        let mark = self.holder().map_or(TIMED_BY_LEDGER, |holder| holder.mark);
        self.settled = Some(Settled { mark, state: State::Claimed, run_at: Some(now) });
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
        self.holder().is_some_and(|holder| holder.mark == TIMED_BY_HOLDER)
    }

    fn holder(&self) -> Option<Settled> {
        self.settled.filter(|settled| settled.state.is_held())
    }
}
