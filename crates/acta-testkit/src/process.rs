//! Signals to processes.

use std::fmt::Display;
use std::process::{Command, Stdio};

/// Sends a signal such as `-TERM` to each process in turn, and returns whether that succeeded.
///
/// It uses the shell's builtin, because the `kill` program is missing from minimal systems.
pub fn kill(signal: &str, ids: &[impl Display]) -> bool {
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"kill "$@""#, "sh", signal]).args(ids.iter().map(ToString::to_string));
    shell.stderr(Stdio::null()).status().unwrap_or_else(|error| panic!("sh: {error}")).success()
}
