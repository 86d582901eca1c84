//! `doctor`: what is wrong with the ledger, and how to fix it.

use acta_core::store::{Finding, Openness, Overview, QueueFilter};
use acta_core::{Error, Store, Timestamp, audit};
use anyhow::Result;
use indicatif::{ProgressBar, ProgressStyle};

use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn doctor(settings: &Settings, printer: &Printer) -> Result<Exit> {
    let place = settings.address().to_string();
    let fix = "`run` or `buildout add` creates one; or select another with --root";
    let absent = || vec![Finding::new(&place, "there is no ledger", fix)];
    let findings = match settings.address().exists().await {
        Ok(false) => absent(),
        Err(error) => vec![refused(&place, &error.into())],
        Ok(true) => match settings.open(printer).await {
            Err(error) => vec![refused(&place, &error)],
            Ok(store) => check(store.as_ref(), &place, settings.now()).await?,
        },
    };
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

/// Opening checks the schema version, the file system and the permissions.
fn refused(place: &str, error: &anyhow::Error) -> Finding {
    let hint = error.downcast_ref::<Error>().and_then(Error::hint);
    Finding::new(place, format!("can't be opened: {error:#}"), hint.unwrap_or_else(|| "see the error".into()))
}

async fn check(store: &dyn Store, place: &str, now: Timestamp) -> Result<Vec<Finding>> {
    let mut findings = store.examine().await?;
    // A damaged ledger gets no trial write, and a closed one is reported below.
    if findings.is_empty()
        && let Err(error) = store.check_writable().await
        && !error.is_closed()
    {
        let fix = "free some disk space, or end the process that holds the ledger's lock";
        findings.push(Finding::new(place, format!("writes fail: {error}"), fix));
    }
    let overview = match store.queues(QueueFilter::default()).await {
        Ok(overview) => overview,
        Err(fault) => {
            findings.push(Finding::new("queues", fault.to_string(), "fix the first finding"));
            return Ok(findings);
        }
    };
    let bar = job_progress("checking", &overview)?;
    match audit::check_queues(store, now, &|jobs| bar.inc(jobs)).await {
        Ok(found) => findings.extend(found),
        Err(error) => findings.push(Finding::new("queues", error.to_string(), "fix the first finding")),
    }
    if let Ok(all) = store.export(None).await
        && let Err(Error::Closed { place, why }) = all.common.openness.check(place)
    {
        let fix = match all.common.openness {
            Openness::Arriving { .. } => "finish the copy, or abandon it with --give-up and delete this ledger",
            _ => "use the new ledger; this one is read-only",
        };
        findings.push(Finding::new(place, why, fix));
    }
    Ok(findings)
}

/// A bar over all jobs of the ledger, shown only on a terminal.
pub(super) fn job_progress(action: &'static str, overview: &Overview) -> Result<ProgressBar> {
    let jobs = overview.queues.iter().flat_map(|(_, counts)| counts.values()).sum();
    Ok(ProgressBar::new(jobs)
        .with_message(action)
        .with_style(ProgressStyle::with_template("{msg} {wide_bar} {human_pos}/{human_len} jobs, {eta} left")?))
}
