//! Asking before a command destroys something.

use std::io::{IsTerminal, Write};

use anyhow::Result;

use crate::exit::{CliError, Exit};
use crate::printer::Printer;

pub(super) fn has_terminal() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// States a consequence, and returns whether the user accepts it. Without a terminal it fails with the hint.
pub(super) async fn ask(printer: &Printer, consequence: &str, hint: &str) -> Result<bool> {
    if !has_terminal() {
        let message = format!("{consequence}; cannot ask for confirmation without a terminal");
        return Err(CliError::new(Exit::Usage, message).hint(hint).into());
    }
    printer.complain(&format!("{consequence}. Continue? [y/N]"));
    std::io::stderr().flush()?;
    // The runtime must go on meanwhile, to notice if a server closes its connection.
    let answer = crate::detached::run(|| std::io::stdin().lines().next())?.await?.transpose()?.unwrap_or_default();
    let is_accepted = matches!(answer.trim(), "y" | "Y" | "yes");
    if !is_accepted {
        printer.complain("nothing was changed");
    }
    Ok(is_accepted)
}

/// The hint for a command that has no dry run.
pub(super) const PASS_YES: &str = "pass --yes to confirm";
