//! The spans of steps and waits. `tracing-opentelemetry` reads the fields that start with `otel.`.

use acta_core::interface::Outcome;
use acta_core::rules::waits::{WaitAnswer, WaitQuestion};
use tracing::field::Empty;
use tracing::{Instrument as _, Span};

use crate::JobError;

/// A name without its numbered words. Tracing backends expect few distinct names, and steps in loops are numbered.
fn general(name: &str) -> String {
    let mut general = String::new();
    for part in name.split_inclusive(|character: char| !character.is_ascii_alphanumeric()) {
        let separator = part.trim_start_matches(|character: char| character.is_ascii_alphanumeric());
        if part.contains(|character: char| character.is_ascii_digit()) {
            general.extend(["*", separator]);
        } else {
            general.push_str(part);
        }
    }
    general
}

/// Runs the work of a step in its span.
pub(super) async fn in_step<T>(name: &str, work: impl Future<Output = Result<T, JobError>>) -> Result<T, JobError> {
    let span = tracing::info_span!(
        target: "acta::handler",
        "step",
        otel.name = %format_args!("step {}", general(name)),
        acta.step.name = name,
        otel.status_code = Empty,
        "error.type" = Empty,
    );
    let result = work.instrument(span.clone()).await;
    if let Err(Outcome::Failed(failure)) = result.as_ref().map_err(JobError::outcome) {
        span.record("otel.status_code", "ERROR").record("error.type", failure.code.as_deref().unwrap_or("_OTHER"));
    }
    result
}

/// Marks the place of a wait that no earlier run has reached. The wait itself lasts until the job's next span.
pub(super) fn mark_wait(question: &WaitQuestion, answer: &WaitAnswer) -> Span {
    let (verb, kind, call, signal) = match question {
        WaitQuestion::Sleep { call, .. } => ("sleep", "sleep", call, None),
        WaitQuestion::Signal { call, signal, .. } => ("wait", "signal", call, Some(signal.as_str())),
        WaitQuestion::Inbox { call, signal } => ("wait", "inbox", call, Some(signal.as_str())),
        WaitQuestion::Children { call, .. } => ("wait", "children", call, None),
        _ => return Span::none(),
    };
    tracing::info_span!(
        target: "acta::handler",
        "wait",
        otel.name = format!("{verb} {}", general(call.name.as_deref().unwrap_or_default())),
        acta.wait.kind = kind,
        acta.wait.name = call.name,
        acta.wait.signal = signal,
        acta.wait.until = answer.pending.as_ref().and_then(|pending| pending.until).map(tracing::field::display),
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn words_with_digits_are_left_out_of_a_name() {
        let names = ["charge", "row-17", "pay 3f2a/ü9 now", "7"].map(super::general);
        assert_eq!(names, ["charge", "row-*", "pay */ü* now", "*"]);
    }
}
