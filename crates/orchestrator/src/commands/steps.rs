//! `jobs steps` and `jobs fork`.

use acta::ops::Fork;
use acta_core::Json;
use anyhow::Result;

use super::show::{seconds, single_line};
use crate::args::{ForkArgs, JobArgs};
use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

pub(super) async fn list(settings: &Settings, printer: &Printer, job: &JobArgs) -> Result<Exit> {
    let (ledger, found) = super::find(settings, printer, job).await?;
    let entries = ledger.jobs().journal(found.id()).await?;
    printer.list(&entries, "no steps", &["NAME", "KIND", "AT", "TOOK", "FAILURES", "VALUE"], |entry| {
        let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".into());
        vec![
            entry.name.clone(),
            entry.kind.word().into(),
            or_dash(entry.started_at.or(entry.ended_at).map(|at| at.to_string())),
            or_dash(entry.started_at.zip(entry.ended_at).map(|(start, end)| seconds(end.since_ms(start)))),
            entry.failures.len().to_string(),
            or_dash(entry.value.as_ref().or(entry.failures.last()).map(single_line)),
        ]
    })
}

pub(super) async fn fork(settings: &Settings, printer: &Printer, args: &ForkArgs) -> Result<Exit> {
    let fork = Fork::from_step(&args.from_step).payload(args.payload.as_deref().map(Json::new).transpose()?);
    let fork = args.idempotency_key.as_deref().into_iter().fold(fork, Fork::idempotent);
    let (ledger, found) = super::find(settings, printer, &args.job).await?;
    let forked =
        args.why.on(&ledger)?.jobs().fork(found.id(), if args.dry_run { fork.dry_run() } else { fork }).await?;
    let repeats = forked.repeats.iter().map(|name| format!("{name:?}")).collect::<Vec<_>>().join(", ");
    let text =
        forked.id.as_ref().map_or_else(|| format!("a fork would run these again: {repeats}"), ToString::to_string);
    printer.result(&forked, &text)
}
