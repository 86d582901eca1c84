//! Operator actions on jobs.

use super::Rules;
use crate::error::{Error, Result};
use crate::history::{Entry, EventKind};
use crate::id::JobId;
use crate::internal::waits;
use crate::job::{Exception, Facts, FailureKind, JobState};
use crate::policy::{MAX_PER_CALL, check_priority};
use crate::rows::Rows;
use crate::state::State;
use crate::store::{Action, Operated, Operation, Restart};
use crate::transition::{Event, transition};

impl Action {
    /// Whether the action applies to a job in this state. It may still be rejected for other reasons.
    pub fn applies_to(&self, state: State) -> bool {
        let is_possible = |event| transition(state, event).is_some();
        match self {
            Self::Cancel { .. } => is_possible(Event::Cancel) || is_possible(Event::RequestCancel),
            Self::Skip => state.is_head(),
            Self::Pause => is_possible(Event::Pause),
            Self::Resume => is_possible(Event::Resume),
            Self::Reprioritise(_) => is_possible(Event::Reprioritise),
            Self::Postpone(_) => is_possible(Event::PostponeNow) || is_possible(Event::PostponeLater),
            Self::Restart => is_possible(Event::RestartNow),
            Self::Signal { .. } => is_possible(Event::SignalKept) || is_possible(Event::SignalAwaited),
        }
    }
}

impl<R: Rows> Rules<'_, R> {
    /// Applies an operator action to each job. Returns one result per job, in order.
    pub fn operate(&mut self, operation: &Operation) -> Result<Vec<Result<Operated>>> {
        check_reason(operation.reason.as_deref())?;
        self.on_each(&operation.ids, |id| id, |rules, id| rules.act(id, operation))
    }

    /// Applies `act` to the job of each request. An error that concerns only one job is that job's result.
    pub(super) fn on_each<T>(
        &mut self,
        requests: &[T],
        id_of: fn(&T) -> &JobId,
        act: impl Fn(&mut Self, &T) -> Result<Operated>,
    ) -> Result<Vec<Result<Operated>>> {
        super::check_size("number of jobs", requests.len(), MAX_PER_CALL)?;
        self.rows.prefetch(&mut requests.iter().map(id_of))?;
        let mut answers = Vec::with_capacity(requests.len());
        for request in requests {
            match act(self, request) {
                Err(error) if !error.is_job_specific() => return Err(error),
                answer => answers.push(answer),
            }
        }
        Ok(answers)
    }

    pub(super) fn act(&mut self, id: &JobId, operation: &Operation) -> Result<Operated> {
        let (row, mut standing) = self.find(id)?;
        let before = standing.clone();
        match &operation.action {
            Action::Cancel { .. } if standing.state == State::Cancelled => {
                let changed = self.confirm_cancellation(row, &mut standing, operation)?;
                return Ok(Operated { state: State::Cancelled, changed, cancel_requested: false });
            }
            Action::Cancel { force } => self.cancel(id, row, &mut standing, *force, operation)?,
            Action::Skip if standing.holds_lane() => {
                self.release_lane(row, &mut standing, (operation.actor.clone(), operation.reason.clone()))?;
            }
            Action::Skip => {
                let is_head = standing.lane.is_some() && standing.state.is_head();
                if !is_head {
                    return Err(refused(id, &standing, "it is not the head of a lane"));
                }
                self.cancel(id, row, &mut standing, false, operation)?;
            }
            Action::Pause if standing.paused => {}
            Action::Pause => self.mark(id, row, &mut standing, Event::Pause, EventKind::Paused, operation)?,
            Action::Resume if !standing.paused && !standing.state.is_final() => {
                // This repairs a stranded waiter, and links that are missing.
                if let Some(links) = self.rows.links().filter(|_| standing.has_detail || standing.fence > 0) {
                    links.index(row..=row, None)?;
                }
            }
            Action::Resume => self.mark(id, row, &mut standing, Event::Resume, EventKind::Resumed, operation)?,
            Action::Reprioritise(priority) => {
                check_priority(self.rows.queue().namespace.family(), *priority)?;
                let facts = Facts { priority: *priority, ..Facts::at(self.now) };
                self.try_advance(id, row, &mut standing, Event::Reprioritise, &facts)?;
                self.note(row, EventKind::Reprioritised, |entry| sign(entry, operation))?;
            }
            Action::Postpone(until) => {
                let run_at = Some(*until).filter(|&at| at > self.now);
                if !self.reschedule(row, &mut standing, run_at)? {
                    return Err(impossible(id, &standing));
                }
                self.end_sleep(row, &standing)?;
                self.note(row, EventKind::Postponed, |entry| {
                    sign(entry, operation);
                    entry.run_at = run_at;
                })?;
            }
            Action::Restart => {
                self.restart(id, row, &mut standing, &Restart::default())?;
                self.note(row, EventKind::Restarted, |entry| sign(entry, operation))?;
            }
            Action::Signal { name, .. } if waits::is_reserved(name.as_str()) => {
                return Err(Error::invalid("signal", name.as_str(), "is reserved for the ledger"));
            }
            Action::Signal { name, payload } => {
                let waits_for = if standing.state == State::Waiting { self.rows.detail(row)?.wait } else { None };
                if waits_for.is_some_and(|awaited| awaited == *name || waits::takes_any(awaited.as_str())) {
                    self.end_wait(row, &mut standing, Some((name, payload)))?;
                    self.advance(row, &mut standing, Event::SignalAwaited, &Facts::at(self.now))?;
                } else {
                    self.try_advance(id, row, &mut standing, Event::SignalKept, &Facts::at(self.now))?;
                    self.rows.push_signal(row, name, payload)?;
                }
                self.note(row, EventKind::Signalled, |entry| {
                    sign(entry, operation);
                    entry.reason.get_or_insert_with(|| name.to_string());
                })?;
                return Ok(Operated {
                    state: standing.state,
                    changed: true,
                    cancel_requested: standing.cancel_requested,
                });
            }
        }
        let changed = standing != before;
        Ok(Operated { state: standing.state, changed, cancel_requested: standing.cancel_requested })
    }

    /// Cancels an unclaimed job immediately. For a claimed job, asks its holder to stop, unless `force` is set.
    fn cancel(
        &mut self,
        id: &JobId,
        row: u64,
        standing: &mut JobState,
        force: bool,
        operation: &Operation,
    ) -> Result<()> {
        let event = match standing.state {
            State::Blocked | State::Ready | State::Scheduled | State::Waiting => Event::Cancel,
            State::Claimed | State::Running if force => Event::ForceCancel,
            State::Claimed | State::Running if standing.is_lapsed(self.now) => Event::Cancel,
            State::Claimed | State::Running if standing.cancel_requested => return Ok(()),
            State::Claimed | State::Running => Event::RequestCancel,
            State::Cancelled => return Ok(()),
            State::Succeeded | State::Failed => {
                return Err(refused(id, standing, "a finished job cannot be cancelled"));
            }
        };
        if event == Event::RequestCancel {
            return self.mark(id, row, standing, event, EventKind::CancelRequested, operation);
        }
        self.change_detail(row, standing, |detail| {
            (detail.exception, detail.wait) = (Some(cancellation(operation)), None);
        })?;
        self.mark(id, row, standing, event, EventKind::Cancelled, operation)
    }

    /// Makes a cancellation for a failed dependency the operator's own, so that no alert or retry takes the job up again.
    /// Returns whether it was one.
    fn confirm_cancellation(&mut self, row: u64, standing: &mut JobState, operation: &Operation) -> Result<bool> {
        if !self.rows.detail(row)?.is_cancelled_by_dependency() {
            return Ok(false);
        }
        self.change_detail(row, standing, |detail| detail.exception = Some(cancellation(operation)))?;
        self.note(row, EventKind::Cancelled, |entry| sign(entry, operation)).map(|()| true)
    }

    fn mark(
        &mut self,
        id: &JobId,
        row: u64,
        standing: &mut JobState,
        event: Event,
        event_kind: EventKind,
        operation: &Operation,
    ) -> Result<()> {
        let fence = Some(standing.fence).filter(|_| standing.state.is_held());
        self.try_advance(id, row, standing, event, &Facts::at(self.now))?;
        self.note(row, event_kind, |entry| {
            sign(entry, operation);
            entry.fence = fence;
        })
    }

    fn try_advance(
        &mut self,
        id: &JobId,
        row: u64,
        standing: &mut JobState,
        event: Event,
        facts: &Facts<'_>,
    ) -> Result<()> {
        if crate::transition::transition(standing.state, event).is_none() {
            return Err(impossible(id, standing));
        }
        self.advance(row, standing, event, facts)
    }
}

fn cancellation(operation: &Operation) -> Exception {
    let message = operation.reason.as_ref().map_or_else(|| "cancelled".into(), |reason| format!("cancelled: {reason}"));
    Exception { kind: FailureKind::System, message, code: Some("cancelled".into()), details: None }
}

fn impossible(id: &JobId, standing: &JobState) -> Error {
    let why = match standing.state {
        State::Claimed | State::Running => "a robot has claimed it; cancel it, or wait",
        State::Waiting => "it is waiting for a signal or its children; end the wait, or cancel it",
        State::Succeeded | State::Failed | State::Cancelled => "it has already finished",
        State::Blocked | State::Ready | State::Scheduled => "the action is not allowed in this state",
    };
    refused(id, standing, why)
}

/// Validates the reason given for an operator action.
pub(super) fn check_reason(reason: Option<&str>) -> Result<()> {
    const MAX_REASON: usize = 4 * 1024;
    match reason {
        Some(reason) if reason.len() > MAX_REASON => {
            let why = format!("has {} bytes, more than the {MAX_REASON} allowed", reason.len());
            Err(Error::invalid("reason", reason, why))
        }
        _ => Ok(()),
    }
}

pub(super) fn refused(id: &JobId, standing: &JobState, why: &str) -> Error {
    Error::Refused { id: id.clone(), state: standing.state, why: why.into() }
}

fn sign(entry: &mut Entry, operation: &Operation) {
    entry.actor.clone_from(&operation.actor);
    entry.reason.clone_from(&operation.reason);
}
