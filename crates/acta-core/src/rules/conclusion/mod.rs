//! How a run ended. Every worker reports facts, and [`conclude`] alone decides whether the job is to blame.

mod facts;
#[cfg(test)]
mod tests;

pub use self::facts::{FailureOrigin, RunFacts, StopCause, Unstopped};
use crate::interface::{Failure, Interruption, Outcome};
use crate::model::steps::CallId;
use crate::model::{EndReason, FailureKind, Span};
use crate::rules::timeouts::timeout_failure;
use crate::value::{Timestamp, digest_text};

/// A job that has lost this much of its time has not had a fair attempt.
const UNFAIR_MS: i64 = 2_000;
/// Nor has one that has lost this fraction of a shorter timeout.
const UNFAIR_DIVISOR: i64 = 5;
/// How long the job of a handler that has not stopped waits for its process to exit.
const EXIT_DELAY: Span = Span::of(std::time::Duration::from_secs(5));

/// The outcome to settle with. `reported` is what the handler returned, or [`Outcome::Cancelled`] if it only stopped.
///
/// The same facts always give the same outcome, so the ledger recognises a repeated settlement.
pub fn conclude(reported: Outcome, facts: &RunFacts) -> Outcome {
    if Interruption::of(&reported).is_some() {
        return reported;
    }
    let failure = match (reported, facts.stop) {
        (Outcome::Failed(failure), _) => failure,
        (Outcome::Cancelled, Some(StopCause::Timeout)) => timeout_failure(),
        (Outcome::Cancelled, Some(StopCause::Shutdown)) if !facts.unstarted => shutdown_failure(),
        (Outcome::Cancelled, Some(StopCause::Shutdown | StopCause::Lost | StopCause::HeldBack)) => {
            return Outcome::Release;
        }
        (other, _) => return other,
    };
    let step = failure.step.clone().or_else(|| facts.step.as_deref().map(|id| CallId::parse(id).title()));
    let failure = Failure { step, is_final: failure.is_final || facts.is_final, ..failure };
    let Some(reason) = reason_to_spare(&failure, facts) else {
        let failure = ended_if_saved(failure, facts);
        return Outcome::Failed(Failure { is_final: failure.is_final || facts.plan.once, ..failure });
    };
    let (interruption, delay) = match reason {
        EndReason::ShutDown => {
            let interruption = Interruption { step: failure.step, ..Interruption::new(reason, SHUT_DOWN) };
            (interruption, facts.still_running.map(|_| EXIT_DELAY))
        }
        EndReason::Conflict => (Interruption::instead_of(reason, &failure), facts.ended_at.map(conflict_delay)),
        EndReason::BatchFailed => (Interruption::instead_of(reason, &failure), failure.retry_after),
        _ => (Interruption::instead_of(reason, &explained(failure, facts)), None),
    };
    let until = facts.ended_at.zip(delay).map(|(end, delay)| end.plus_ms(delay.as_millis()));
    Interruption { until, ..interruption }.into()
}

/// Makes a saved failure final, and says what to do about it.
fn ended_if_saved(failure: Failure, facts: &RunFacts) -> Failure {
    if facts.origin != Some(FailureOrigin::SavedStep) || failure.is_final {
        return failure;
    }
    // A business exception is meant to end the job.
    let step = failure.step.as_ref().map_or_else(|| "NAME".into(), |step| format!("{step:?}"));
    let message = match failure.kind {
        FailureKind::Business => failure.message,
        FailureKind::System => format!("{}; {SAVED} {step}`", failure.message),
    };
    Failure { message, is_final: true, ..failure }
}

/// Up to 200 ms, so that the transactions which have met do not meet again. It follows from the facts alone.
fn conflict_delay(ended_at: Timestamp) -> Span {
    Span::from_millis(digest_text(&ended_at.to_string()).rem_euclid(200))
}

/// Why the job gets a free run instead of this failure, if it does.
fn reason_to_spare(failure: &Failure, facts: &RunFacts) -> Option<EndReason> {
    if facts.origin == Some(FailureOrigin::Payload) && facts.batch <= Some(1) {
        return facts.plan.typed.then_some(EndReason::NotStarted);
    }
    let (may_repeat, is_shared) = (!facts.plan.once, facts.batch > Some(1));
    let of_batch = (is_shared && may_repeat).then_some(EndReason::BatchFailed);
    if failure.kind == FailureKind::Business {
        return of_batch;
    }
    if failure.is_final && !is_shared {
        return None;
    }
    if facts.stop == Some(StopCause::Shutdown) {
        // A thread may still do the work, however long the job is delayed.
        return (may_repeat || facts.still_running != Some(Unstopped::Thread)).then_some(EndReason::ShutDown);
    }
    if may_repeat && facts.origin == Some(FailureOrigin::Conflict) {
        return Some(EndReason::Conflict);
    }
    if may_repeat && is_outage(facts) {
        return Some(EndReason::Outage);
    }
    if was_cut_short(facts) || (may_repeat && was_hindered(facts)) {
        // A batch that is interrupted again must shrink, or the job that causes it would fail all the others.
        let must_shrink = is_shared && facts.plan.was_interrupted;
        return Some(if must_shrink { EndReason::BatchFailed } else { EndReason::Interrupted });
    }
    of_batch
}

fn is_outage(facts: &RunFacts) -> bool {
    facts.origin == Some(FailureOrigin::Ledger) || (has_timed_out(facts) && facts.waited.is_some())
}

/// Whether something other than the job is known to have ended the run.
fn was_cut_short(facts: &RunFacts) -> bool {
    match facts.origin {
        Some(FailureOrigin::Worker) => true,
        Some(FailureOrigin::Signal) if facts.after_signal => true,
        _ => facts.unstarted,
    }
}

/// Whether something other than the job may have caused its failure.
fn was_hindered(facts: &RunFacts) -> bool {
    if has_timed_out(facts) { facts.lease_lapsed || has_lost_time(facts) } else { facts.after_signal }
}

fn has_timed_out(facts: &RunFacts) -> bool {
    facts.stop == Some(StopCause::Timeout)
}

fn has_lost_time(facts: &RunFacts) -> bool {
    let share_ms = facts.plan.timeout.map_or(UNFAIR_MS, |timeout| timeout.as_millis() / UNFAIR_DIVISOR);
    lost_time(facts).as_millis() >= share_ms.clamp(1, UNFAIR_MS)
}

fn lost_time(facts: &RunFacts) -> Span {
    Span::from_millis([facts.frozen, facts.blocked, facts.plan.late].into_iter().flatten().map(Span::as_millis).sum())
}

/// Adds to the message why the job is spared, such as where the time of a timeout went.
fn explained(failure: Failure, facts: &RunFacts) -> Failure {
    let cause = match () {
        () if facts.origin == Some(FailureOrigin::Payload) => AWAITS_DEPLOY.into(),
        () if !has_timed_out(facts) => return failure,
        () if facts.waited.is_some() => "it had to wait for the ledger".into(),
        () if facts.plan.late.is_some() => "the response to its claim was lost".into(),
        () if has_lost_time(facts) => format!("it was frozen or blocked for {}", lost_time(facts)),
        () if facts.unstarted => "its handler had not begun".into(),
        () => "its worker could not renew the lease".into(),
    };
    Failure { message: format!("{}; {cause}", failure.message), ..failure }
}

const AWAITS_DEPLOY: &str =
    "its producer accepted this payload, so the job waits about an hour for a newer worker, and then fails";
const SAVED: &str = "the handler went on after this step had failed, so a retry would get the same error. Give the step \
                     retries of its own with `max_attempts` (`maxAttempts` in TypeScript), or run it again with \
                     `orchestrator jobs restart ID --from-step";
const SHUT_DOWN: &str = "the worker shut down before the job had finished";

fn shutdown_failure() -> Failure {
    Failure { code: Some(EndReason::ShutDown.word().into()), ..Failure::new(FailureKind::System, SHUT_DOWN) }
}
