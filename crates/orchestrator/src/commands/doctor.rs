//! `doctor`: what is wrong with the ledger, and how to fix it.

use acta_core::Error;
use acta_core::interface::Finding;
use anyhow::Result;
use indicatif::{ProgressBar, ProgressStyle};

use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn doctor(settings: &Settings, printer: &Printer) -> Result<Exit> {
    let place = settings.address().to_string();
    let fix = "`run` or `jobs add` creates one; or select another with --root";
    let absent = || vec![Finding::new(&place, "there is no ledger", fix)];
    let mut findings = match settings.address().exists().await {
        Ok(false) => absent(),
        Err(error) => vec![refused(&place, &error.into())],
        Ok(true) => match settings.open(printer).await {
            Err(error) if settings.address().pending().await.is_ok_and(|pending| pending.is_required) => {
                let fix = "back up the ledger, and run `orchestrator migrate`";
                vec![Finding::new(&place, format!("can't be opened: {error:#}"), fix)]
            }
            Err(error) => vec![refused(&place, &error)],
            Ok(ledger) => {
                // Ignore a failed count: the check itself reports that problem.
                let bar = job_progress("checking", ledger.storage().job_count().await.unwrap_or_default())?;
                ledger.storage().check(&place, &|jobs| bar.inc(jobs)).await?
            }
        },
    };
    findings.extend(acta_store::exposure(settings.address()));
    for finding in &findings {
        if printer.is_json() {
            printer.json(finding)?;
            continue;
        }
        printer.line(&format!("{}: {}", finding.place, finding.what))?;
        printer.line(&format!("    fix: {}", finding.fix))?;
    }
    if findings.is_empty() {
        if !printer.is_json() {
            printer.line(&format!("{place}: no problems found"))?;
        }
        return Ok(Exit::Done);
    }
    printer.complain(&format!("found: {}", findings.len()));
    Ok(Exit::Failed)
}

/// The finding for a ledger that cannot be opened. Opening checks the schema version, file system and permissions.
fn refused(place: &str, error: &anyhow::Error) -> Finding {
    let usual = "check the address with `config show`, and this user's access to it; restore a backup if it is damaged";
    let hint = error.downcast_ref::<Error>().and_then(Error::hint);
    Finding::new(place, format!("can't be opened: {error:#}"), hint.unwrap_or_else(|| usual.into()))
}

/// A bar over all jobs of the ledger, shown only on a terminal.
pub(super) fn job_progress(action: &'static str, jobs: u64) -> Result<ProgressBar> {
    Ok(ProgressBar::new(jobs)
        .with_message(action)
        .with_style(ProgressStyle::with_template("{msg} {wide_bar} {human_pos}/{human_len} jobs, {eta} left")?))
}
