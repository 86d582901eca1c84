//! `drains`.

use acta::Ledger;
use acta::internal::drains::{self, Drain};
use acta_core::{Name, Namespace};
use anyhow::Result;

use crate::args::DrainsCommand;
use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

const COLUMNS: [&str; 7] = ["ID", "QUEUE", "STATE", "PROCESSOR", "STARTED", "DONE", "REMAINING"];

pub(super) async fn drains(settings: &Settings, printer: &Printer, command: Option<DrainsCommand>) -> Result<Exit> {
    let ledger = settings.open(printer).await?;
    match command {
        None => list(&ledger, printer, None).await,
        Some(DrainsCommand::List(queue)) => list(&ledger, printer, queue.namespace()?).await,
        Some(DrainsCommand::Show { id }) => show(printer, &drains::get(&ledger, &Name::new("drain", &id)?).await?),
        Some(DrainsCommand::Cancel { id, why }) => {
            show(printer, &drains::cancel(&why.on(&ledger)?, &Name::new("drain", &id)?).await?)
        }
    }
}

async fn list(ledger: &Ledger, printer: &Printer, only: Option<Namespace>) -> Result<Exit> {
    let mut drains = drains::list(ledger).await?;
    drains.retain(|drain| only.as_ref().is_none_or(|queue| drain.queue == *queue));
    printer.list(&drains, "no drains on servers; `orchestrator drain` shows its own progress", &COLUMNS, row)
}

fn row(drain: &Drain) -> Vec<String> {
    vec![
        drain.id.to_string(),
        drain.queue.path(),
        format!("{:?}", drain.state).to_lowercase(),
        drain.processor.to_string(),
        drain.started_at.to_string(),
        drain.counts.done().to_string(),
        drain.remaining.to_string(),
    ]
}

fn show(printer: &Printer, drain: &Drain) -> Result<Exit> {
    if printer.is_json() {
        return printer.json(drain).map(|()| Exit::Done);
    }
    let mut lines: Vec<_> = COLUMNS.into_iter().zip(row(drain)).collect();
    lines.push(("outcomes", super::drain::summary(&drain.counts)));
    lines.extend(drain.error.clone().map(|error| ("error", error)));
    lines.extend(drain.suspensions.iter().map(|suspension| ("waiting", format!("the {suspension}"))));
    lines.extend(drain.left.iter().map(|line| ("left", line.clone())));
    for (name, value) in lines {
        printer.line(&format!("{:<12} {value}", name.to_lowercase()))?;
    }
    Ok(Exit::Done)
}
