//! Maps a process's exit to a job outcome.

use std::io;
use std::process::ExitStatus;

use acta::internal::FreezeWatch;
use acta_core::interface::{Failure, Outcome};
use acta_core::model::FailureKind;
use acta_core::rules::conclusion::{RunFacts, StopCause, conclude};
use acta_core::rules::plan::Plan;
use acta_core::{Job, Json};
use serde::Deserialize;

use super::orders::Stop;
use crate::platform::INTERRUPTED;

/// The exit code for a business exception: the job rejects its input.
const BUSINESS: i32 = 65;

/// A longer result file is refused. The largest output fits as UTF-16, with a byte order mark and a line end.
pub(super) const MAX_RESULT_BYTES: usize = 2 * Json::MAX_BYTES + 6;

/// How an attempt ended.
#[derive(Debug)]
pub(crate) enum AttemptResult {
    /// The process ended by itself.
    Exited(ExitStatus),
    /// It could not be started.
    NotStarted(String),
    /// It was stopped after its timeout.
    TimedOut(String),
}

/// What a job may write into its result file when it fails.
#[derive(Debug, Default, Deserialize)]
struct FailureReport {
    message: Option<String>,
    code: Option<String>,
    details: Option<Json>,
}

/// The facts about a program that has ended with `outcome`. `freezes` has watched since it started.
pub(super) fn facts_of(job: &Job, outcome: &Outcome, freezes: FreezeWatch) -> RunFacts {
    let mut facts = RunFacts::under(Plan::of(job));
    if let Outcome::Failed(failure) = outcome {
        facts.stop = failure.is_timeout().then_some(StopCause::Timeout);
        facts.frozen = Some(freezes.frozen());
        facts.after_signal = INTERRUPTED.is_cancelled() || acta::internal::was_sent_stop_signal();
    }
    facts
}

/// The outcome of a job that its robot has stopped. The exit status is ignored.
pub(crate) fn outcome_after_stop(job: &Job, stop: &Stop, has_started: bool) -> Outcome {
    let mut facts = RunFacts::under(Plan::of(job)).stopped_by(match stop {
        Stop::TimedOut(_) => StopCause::Timeout,
        Stop::Interrupted | Stop::ShutDown => StopCause::Shutdown,
        Stop::CancelRequested => StopCause::Cancel,
        Stop::Lost => StopCause::Lost,
    });
    facts.unstarted = !has_started;
    conclude(Outcome::Cancelled, &facts)
}

/// The outcome of an attempt.
pub(crate) fn outcome_of(
    ending: &AttemptResult,
    result_file: io::Result<Vec<u8>>,
    last_stderr_line: Option<&str>,
) -> Outcome {
    let status = match ending {
        AttemptResult::NotStarted(why) => return failed(FailureKind::System, "not-started", why.clone()),
        AttemptResult::TimedOut(limit) => {
            return failed(FailureKind::System, "timeout", format!("the job exceeded its timeout of {limit}"));
        }
        AttemptResult::Exited(status) => *status,
    };
    let result = parse_result(result_file);
    if status.success() {
        return match result {
            Ok(result) => Outcome::Succeeded(result),
            Err(why) => failed(FailureKind::System, "bad-result", why),
        };
    }
    // An invalid result file must not hide the original failure.
    let result = result.unwrap_or_default();
    let report: FailureReport =
        result.and_then(|result| serde_json::from_str(result.as_str()).ok()).unwrap_or_default();
    let how = match (status.code(), crate::platform::signal_of(status)) {
        (Some(code), _) => format!("exit code {code}"),
        (None, Some(signal)) => format!("killed by signal {signal}"),
        (None, None) => "ended in an unknown way".into(),
    };
    let kind = if status.code() == Some(BUSINESS) { FailureKind::Business } else { FailureKind::System };
    let message = report.message.or_else(|| last_stderr_line.map(ToOwned::to_owned)).unwrap_or_else(|| how.clone());
    Outcome::Failed(Failure {
        code: Some(report.code.unwrap_or_else(|| how.replace(' ', "-"))),
        details: report.details,
        ..Failure::new(kind, message)
    })
}

fn failed(kind: FailureKind, code: &str, message: String) -> Outcome {
    Outcome::Failed(Failure { code: Some(code.into()), ..Failure::new(kind, message) })
}

fn parse_result(file: io::Result<Vec<u8>>) -> Result<Option<Json>, String> {
    let bytes = file.map_err(|error| format!("cannot read the result file: {error}"))?;
    // Windows PowerShell writes UTF-16, or UTF-8 with a byte order mark.
    let (text, _, is_damaged) = encoding_rs::UTF_8.decode(&bytes);
    if text.trim_ascii().is_empty() {
        return Ok(None);
    }
    if bytes.len() > MAX_RESULT_BYTES {
        return Err("invalid result file: it is larger than 1 MiB; put large results in ACTA_OUTPUT_DIR".into());
    }
    if is_damaged {
        return Err("the result file is not UTF-8 or UTF-16".into());
    }
    Json::new(text).map(Some).map_err(|error| match error {
        // Do not quote the file: an excerpt could end within a secret, which would then escape masking.
        acta::Error::Invalid { why, .. } => format!("invalid result file: it {why}"),
        other => other.to_string(),
    })
}

#[cfg(all(test, unix))]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    fn after(code: i32, result: &str, last_stderr_line: Option<&str>) -> Outcome {
        outcome_of(&AttemptResult::Exited(ExitStatus::from_raw(code << 8)), Ok(result.into()), last_stderr_line)
    }

    #[test]
    fn a_result_file_may_start_with_a_byte_order_mark() {
        let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
        for bytes in ["\u{feff}\"Köln\"".into(), utf16("\u{feff}\"Köln\"")] {
            assert_eq!(parse_result(Ok(bytes)), Ok(Some(Json::new("\"Köln\"").unwrap())));
        }
        assert_eq!(parse_result(Ok(utf16("\u{feff}\r\n"))), Ok(None));
        assert_eq!(parse_result(Ok(b"\"K\xf6ln\"".into())), Err("the result file is not UTF-8 or UTF-16".into()));
        let largest = format!("\"{}\"", "a".repeat(Json::MAX_BYTES - 2));
        for bytes in [format!("{largest}\n").into(), utf16(&format!("\u{feff}{largest}\r\n"))] {
            assert_eq!(parse_result(Ok(bytes)), Ok(Some(Json::new(largest.as_str()).unwrap())));
        }
        let cut = format!("1{}", " ".repeat(MAX_RESULT_BYTES));
        assert!(parse_result(Ok(cut.into())).unwrap_err().contains("larger than 1 MiB"));
    }

    #[test]
    fn each_exit_maps_to_a_kind_and_message() {
        assert_eq!(after(0, "", None), Outcome::Succeeded(None));
        assert_eq!(
            after(0, "{\"total\": 1.10}", None),
            Outcome::Succeeded(Some(Json::new("{\"total\": 1.10}").unwrap()))
        );
        let failure = |outcome| match outcome {
            Outcome::Failed(failure) => failure,
            other => panic!("{other:?}"),
        };
        let business = failure(after(65, "", Some("row 3: no amount")));
        assert_eq!((business.kind, business.message.as_str()), (FailureKind::Business, "row 3: no amount"));
        let system = failure(after(1, "", None));
        assert_eq!((system.kind, system.message.as_str()), (FailureKind::System, "exit code 1"));
        let report = failure(after(65, r#"{"message": "no", "code": "E1", "details": [1]}"#, Some("other")));
        assert_eq!((report.message.as_str(), report.code.as_deref()), ("no", Some("E1")));
        let rejected = failure(after(65, "{", Some("no such customer")));
        assert_eq!((rejected.kind, rejected.message.as_str()), (FailureKind::Business, "no such customer"));
        let malformed = failure(after(0, "{", None));
        assert_eq!((malformed.kind, malformed.code.as_deref()), (FailureKind::System, Some("bad-result")));
        let killed = failure(outcome_of(&AttemptResult::Exited(ExitStatus::from_raw(9)), Ok(Vec::new()), None));
        assert_eq!((killed.kind, killed.message.as_str()), (FailureKind::System, "killed by signal 9"));
    }
}
