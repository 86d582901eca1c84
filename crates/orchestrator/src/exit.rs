//! Exit codes, and how an error ends the process.

use std::fmt;
use std::process::ExitCode;

use crate::printer::Printer;

/// The process's exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// Success.
    Done,
    /// The job failed, or `doctor` found a problem.
    Failed,
    /// Wrong usage, or a bad input file.
    Usage,
    /// Another item was next, or the lease was lost.
    ClaimFailure,
    /// There is nothing to claim.
    Nothing,
    /// Not allowed in the current state.
    Refused,
    /// Not found.
    NotFound,
    /// The ledger is unavailable or unreadable.
    Unavailable,
    /// Interrupted.
    Interrupted,
}

impl Exit {
    fn code(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Failed => 1,
            Self::Usage => 2,
            Self::ClaimFailure => 3,
            Self::Nothing => 4,
            Self::Refused => 5,
            Self::NotFound => 6,
            Self::Unavailable => 7,
            Self::Interrupted => 130,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}

/// A CLI error with its exit code and an optional hint.
#[derive(Debug)]
pub(crate) struct CliError {
    pub(crate) exit: Exit,
    pub(crate) message: String,
    pub(crate) hint: Option<String>,
}

impl CliError {
    pub(crate) fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self { exit, message: message.into(), hint: None }
    }

    /// Adds a suggested fix.
    pub(crate) fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }
}

impl fmt::Display for CliError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for CliError {}

pub(crate) fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error.downcast_ref::<std::io::Error>().is_some_and(|error| error.kind() == std::io::ErrorKind::BrokenPipe)
}

/// Prints an error and its hint, and returns the exit code.
pub(crate) fn report(error: &anyhow::Error, printer: &mut Printer) -> Exit {
    if is_broken_pipe(error) {
        // The reader, such as `head`, has closed the pipe.
        return Exit::Done;
    }
    let (exit, hint) = match (error.downcast_ref::<CliError>(), error.downcast_ref::<acta_core::Error>()) {
        (Some(error), _) => (error.exit, error.hint.clone()),
        (None, Some(error)) => (exit_of(error), error.hint()),
        (None, None) => (Exit::Unavailable, None),
    };
    printer.complain(&format!("error: {error:#}"));
    if let Some(hint) = hint {
        printer.complain(&format!("hint: {hint}"));
    }
    exit
}

/// Maps a ledger error to an exit code.
pub(crate) fn exit_of(error: &acta_core::Error) -> Exit {
    if error.is_lease_lost() {
        Exit::ClaimFailure
    } else if error.is_refused() || error.is_closed() || error.is_forbidden() {
        Exit::Refused
    } else if error.is_not_found() {
        Exit::NotFound
    } else if error.is_invalid() {
        Exit::Usage
    } else {
        Exit::Unavailable
    }
}
