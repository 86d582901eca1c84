//! The job state machine.
//!
//! [`transition`] maps a state and an [`Event`] to a new state and a list of [`Effect`]s, which the rules apply to the
//! job's row. The caller checks an event's preconditions, such as lease expiry or remaining attempts.

use crate::value::State;

/// An input to the state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// The job becomes the head of its lane, or its dependencies have finished, and it is due.
    PromoteNow,
    /// Like `PromoteNow`, but the job's `runAt` is in the future.
    PromoteLater,
    /// `runAt` or the wait deadline has been reached.
    Due,
    /// A worker claims the job.
    Claim,
    /// The worker reports that it started.
    Start,
    /// The worker extends its lease, or records progress or a step.
    Touch,
    /// The attempt succeeded.
    Succeed,
    /// The attempt failed and will not be retried.
    Fail,
    /// The attempt failed and will be retried immediately.
    RetryNow,
    /// The attempt failed and will be retried after the back-off.
    RetryLater,
    /// The job starts waiting for a signal or its children or, if it is not claimed, for its dependencies.
    Wait,
    /// The job waits for a signal that has already arrived.
    WaitMet,
    /// The worker snoozes the job without a delay.
    SnoozeNow,
    /// The worker snoozes the job until a later time.
    SnoozeLater,
    /// The worker returns the job unprocessed.
    Release,
    /// The worker settles the job as cancelled.
    Withdraw,
    /// The lease expired and the job becomes claimable again.
    Lapse,
    /// The lease expired and the job has lost too many leases.
    LapseExhausted,
    /// The lease expired while a cancellation request was pending.
    LapseCancelled,
    /// `expiresAt` passed before the first claim.
    Expire,
    /// An operator cancels a job that no worker is running.
    Cancel,
    /// An operator asks the worker to stop.
    RequestCancel,
    /// An operator cancels the job immediately, invalidating the worker's claim.
    ForceCancel,
    /// An operator pauses the job.
    Pause,
    /// An operator resumes the job.
    Resume,
    /// An operator changes the priority.
    Reprioritise,
    /// An operator clears `runAt` or moves it to the past.
    PostponeNow,
    /// An operator moves `runAt` to the future.
    PostponeLater,
    /// The awaited signal arrives.
    SignalAwaited,
    /// A signal arrives that the job is not waiting for.
    SignalKept,
    /// An operator restarts the job, and no other job precedes it in its lane.
    RestartNow,
    /// An operator restarts the job behind another job in its lane. The event also blocks a head that waits for its
    /// dependencies when an earlier job is restarted.
    RestartBlocked,
}

impl Event {
    /// All events.
    pub const ALL: [Self; 32] = [
        Self::PromoteNow,
        Self::PromoteLater,
        Self::Due,
        Self::Claim,
        Self::Start,
        Self::Touch,
        Self::Succeed,
        Self::Fail,
        Self::RetryNow,
        Self::RetryLater,
        Self::Wait,
        Self::WaitMet,
        Self::SnoozeNow,
        Self::SnoozeLater,
        Self::Release,
        Self::Withdraw,
        Self::Lapse,
        Self::LapseExhausted,
        Self::LapseCancelled,
        Self::Expire,
        Self::Cancel,
        Self::RequestCancel,
        Self::ForceCancel,
        Self::Pause,
        Self::Resume,
        Self::Reprioritise,
        Self::PostponeNow,
        Self::PostponeLater,
        Self::SignalAwaited,
        Self::SignalKept,
        Self::RestartNow,
        Self::RestartBlocked,
    ];
}

/// A change that a transition makes to the job's row, in addition to the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Effect {
    /// Increments `attempts`.
    CountAttempt,
    /// Decrements `attempts`, so that the claim does not count towards the limit.
    ReturnAttempt,
    /// Increments the fencing token and clears the stored settle result.
    RaiseFence,
    /// Sets `claimedBy` and `claimedAt`.
    StampClaim,
    /// Sets or extends `leaseExpiresAt`.
    TakeLease,
    /// Clears `leaseExpiresAt`.
    EndLease,
    /// Increments `lostLeases`.
    CountLoss,
    /// Resets `lostLeases` after an accepted settle.
    ForgetLosses,
    /// Sets `runAt`.
    SetRunAt,
    /// Sets the wait deadline.
    TakeWait,
    /// Clears the wait deadline.
    EndWait,
    /// Sets `finishedAt`, which starts the retention period.
    Finish,
    /// Unblocks the next job in the lane.
    PromoteNext,
    /// Sets `cancelRequested`.
    RequestCancel,
    /// Sets `paused`.
    Hold,
    /// Clears `paused`.
    Unhold,
    /// Sets the priority.
    SetPriority,
    /// Resets the job for a restart and assigns a new position. Keeps the immutable fields, fencing token and keys.
    Renew,
}

/// A legal transition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// The new state.
    pub to: State,
    /// The effects to apply, in order.
    pub effects: &'static [Effect],
}

#[expect(clippy::unnecessary_wraps, reason = "each arm reads as a row of a table")]
fn to(to: State, effects: &'static [Effect]) -> Option<Step> {
    Some(Step { to, effects })
}

/// Returns the transition for `event` in state `from`, or `None` if it is illegal.
pub fn transition(from: State, event: Event) -> Option<Step> {
    match from {
        State::Blocked => blocked(event),
        State::Ready | State::Scheduled => unclaimed(from, event),
        State::Claimed | State::Running => leased(from, event),
        State::Waiting => waiting(event),
        State::Succeeded => None,
        State::Failed | State::Cancelled => ended(event),
    }
}

fn blocked(event: Event) -> Option<Step> {
    use Effect::{Finish, SetRunAt};
    match event {
        Event::PromoteNow => to(State::Ready, &[]),
        Event::PromoteLater => to(State::Scheduled, &[]),
        Event::Wait => to(State::Waiting, &[]),
        Event::Cancel | Event::ForceCancel => to(State::Cancelled, &[Finish]),
        Event::Expire => to(State::Failed, &[Finish]),
        Event::PostponeNow | Event::PostponeLater => to(State::Blocked, &[SetRunAt]),
        other => in_place(State::Blocked, other),
    }
}

fn unclaimed(from: State, event: Event) -> Option<Step> {
    use Effect::{CountAttempt, Finish, PromoteNext, RaiseFence, SetRunAt, StampClaim, TakeLease};
    match event {
        Event::Due if from == State::Scheduled => to(State::Ready, &[]),
        Event::Wait if from == State::Ready => to(State::Waiting, &[]),
        Event::Claim if from == State::Ready => to(State::Claimed, &[CountAttempt, RaiseFence, StampClaim, TakeLease]),
        Event::Cancel | Event::ForceCancel => to(State::Cancelled, &[Finish, PromoteNext]),
        Event::Expire => to(State::Failed, &[Finish, PromoteNext]),
        Event::PostponeNow => to(State::Ready, &[SetRunAt]),
        Event::PostponeLater => to(State::Scheduled, &[SetRunAt]),
        other => in_place(from, other),
    }
}

fn leased(from: State, event: Event) -> Option<Step> {
    use Effect::{
        CountLoss, EndLease, Finish, ForgetLosses, PromoteNext, RequestCancel, ReturnAttempt, SetRunAt, TakeLease,
        TakeWait,
    };
    match event {
        Event::Start => to(State::Running, &[]),
        Event::Touch => to(from, &[TakeLease]),
        Event::Succeed => to(State::Succeeded, &[EndLease, ForgetLosses, Finish, PromoteNext]),
        Event::Fail => to(State::Failed, &[EndLease, ForgetLosses, Finish, PromoteNext]),
        Event::Withdraw => to(State::Cancelled, &[EndLease, ForgetLosses, Finish, PromoteNext]),
        Event::RetryNow => to(State::Ready, &[EndLease, ForgetLosses, SetRunAt]),
        Event::RetryLater => to(State::Scheduled, &[EndLease, ForgetLosses, SetRunAt]),
        Event::Wait => to(State::Waiting, &[EndLease, ForgetLosses, ReturnAttempt, TakeWait]),
        Event::WaitMet | Event::Release => to(State::Ready, &[EndLease, ForgetLosses, ReturnAttempt]),
        Event::SnoozeNow => to(State::Ready, &[EndLease, ForgetLosses, ReturnAttempt, SetRunAt]),
        Event::SnoozeLater => to(State::Scheduled, &[EndLease, ForgetLosses, ReturnAttempt, SetRunAt]),
        Event::Lapse => to(State::Ready, &[EndLease, CountLoss]),
        Event::LapseExhausted => to(State::Failed, &[EndLease, CountLoss, Finish, PromoteNext]),
        Event::LapseCancelled => to(State::Cancelled, &[EndLease, CountLoss, Finish, PromoteNext]),
        Event::Cancel | Event::ForceCancel => to(State::Cancelled, &[EndLease, Finish, PromoteNext]),
        Event::RequestCancel => to(from, &[RequestCancel]),
        other => in_place(from, other),
    }
}

fn waiting(event: Event) -> Option<Step> {
    use Effect::{EndWait, Finish, PromoteNext};
    match event {
        Event::Due | Event::SignalAwaited => to(State::Ready, &[EndWait]),
        Event::Cancel | Event::ForceCancel => to(State::Cancelled, &[EndWait, Finish, PromoteNext]),
        Event::PromoteNow => to(State::Ready, &[]),
        Event::PromoteLater => to(State::Scheduled, &[]),
        Event::RestartBlocked => to(State::Blocked, &[]),
        Event::Expire => to(State::Failed, &[Finish, PromoteNext]),
        other => in_place(State::Waiting, other),
    }
}

/// Operator events that apply to any unfinished job and leave its state unchanged.
fn in_place(state: State, event: Event) -> Option<Step> {
    match event {
        Event::Pause => to(state, &[Effect::Hold]),
        Event::Resume => to(state, &[Effect::Unhold]),
        Event::Reprioritise => to(state, &[Effect::SetPriority]),
        Event::SignalKept => to(state, &[]),
        Event::PromoteNow
        | Event::PromoteLater
        | Event::Due
        | Event::Claim
        | Event::Start
        | Event::Touch
        | Event::Succeed
        | Event::Fail
        | Event::RetryNow
        | Event::RetryLater
        | Event::Wait
        | Event::WaitMet
        | Event::SnoozeNow
        | Event::SnoozeLater
        | Event::Release
        | Event::Withdraw
        | Event::Lapse
        | Event::LapseExhausted
        | Event::LapseCancelled
        | Event::Expire
        | Event::Cancel
        | Event::RequestCancel
        | Event::ForceCancel
        | Event::PostponeNow
        | Event::PostponeLater
        | Event::SignalAwaited
        | Event::RestartNow
        | Event::RestartBlocked => None,
    }
}

fn ended(event: Event) -> Option<Step> {
    match event {
        Event::RestartNow => to(State::Ready, &[Effect::Renew]),
        Event::RestartBlocked => to(State::Blocked, &[Effect::Renew]),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write;

    use super::*;

    #[test]
    fn transition_table_matches_snapshot() {
        let mut table = String::new();
        for from in State::ALL {
            for event in Event::ALL {
                match transition(from, event) {
                    Some(step) => {
                        writeln!(
                            table,
                            "{from:<9} {:<15} -> {:<9} {:?}",
                            format!("{event:?}"),
                            step.to.word(),
                            step.effects
                        )
                    }
                    None => writeln!(table, "{from:<9} {:<15} -", format!("{event:?}")),
                }
                .unwrap();
            }
        }
        insta::assert_snapshot!("transitions", table);
    }

    #[test]
    fn only_restart_leaves_a_final_state() {
        for from in State::ALL.into_iter().filter(|state| state.is_final()) {
            for event in Event::ALL {
                let restart = matches!(event, Event::RestartNow | Event::RestartBlocked);
                let legal = restart && from != State::Succeeded;
                assert_eq!(transition(from, event).is_some(), legal, "{from} {event:?}");
            }
        }
    }

    #[test]
    fn effects_are_consistent_with_state_changes() {
        for from in State::ALL {
            for event in Event::ALL {
                let Some(step) = transition(from, event) else { continue };
                assert_eq!(step.effects.contains(&Effect::RaiseFence), event == Event::Claim);
                let ends = step.to.is_final();
                assert_eq!(step.effects.contains(&Effect::Finish), ends, "{from} {event:?}");
                assert_eq!(step.effects.contains(&Effect::PromoteNext), ends && from.is_head(), "{from} {event:?}");
                let ends_lease = from.is_held() && !step.to.is_held();
                assert_eq!(step.effects.contains(&Effect::EndLease), ends_lease, "{from} {event:?}");
            }
        }
    }
}
