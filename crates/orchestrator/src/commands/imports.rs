//! `imports`.

use acta::Ledger;
use acta::internal::text::{CountExt, TextExt, TimeExt};
use acta::ops::JobQuery;
use acta_core::{Handled, Label};
use acta_import::{Conflict, Import, Imports};
use anyhow::Result;
use serde::Serialize;
use serde_json::json;

use super::confirm;
use crate::args::ImportsCommand;
use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

const MAX_FAILURES: usize = 10;

pub(super) async fn imports(settings: &Settings, printer: &Printer, command: ImportsCommand) -> Result<Exit> {
    let ledger = settings.open(printer).await?;
    match command {
        ImportsCommand::List { queue, limit } => {
            let imports = Imports::of(&ledger).list(queue.namespace()?.as_ref(), limit.into()).await?;
            printer.list(&imports, "no imports", &["ID", "QUEUE", "FILE", "BY", "SENT", "PROGRESS"], |import| {
                let Import { id, queue, file, sent_at, .. } = import;
                vec![
                    id.to_string(),
                    queue.path(),
                    file.to_string(),
                    sender(import),
                    sent_at.to_string(),
                    progress(import),
                ]
            })
        }
        ImportsCommand::Show { id } => show(&ledger, printer, &id).await.map(|()| Exit::Done),
        ImportsCommand::Handle { id, why } => {
            let import = Imports::of(&why.on(&ledger)?).mark_handled(&id).await?;
            printer.result(&import, &format!("{} marked as handled", import.conflicts.of("conflict")))
        }
        ImportsCommand::Cancel { id, yes, why } => {
            let Import { file, counts, replaced, .. } = Imports::of(&ledger).get(&id).await?;
            let consequence = match (counts.remaining.of("remaining item"), replaced) {
                (remaining, 0) => format!("{remaining} of {file} will be cancelled"),
                (remaining, _) => format!(
                    "{remaining} of {file} will be cancelled, and its corrections taken back unless they have run"
                ),
            };
            if !yes && !confirm::ask(printer, &consequence, confirm::PASS_YES).await? {
                return Ok(Exit::Done);
            }
            let outcome = Imports::of(&why.on(&ledger)?).cancel(&id).await?;
            let (cancelled, running) = (outcome.changed, outcome.refused);
            printer
                .complain("hint: import the right file now, even if you already have; this one may have held its keys");
            printer.result(
                &json!({ "cancelled": cancelled, "running": running }),
                &format!("{cancelled} cancelled, {running} left running"),
            )
        }
    }
}

fn sender(import: &Import) -> String {
    import.actor.as_ref().map_or("-", Label::as_str).into()
}

fn progress(import: &Import) -> String {
    let outcome = match (import.added, import.replaced) {
        (0, 0) if import.conflicts > 0 => "nothing added".into(),
        (0, 0) => "nothing added; interrupted, or still being added".into(),
        (0, replaced) => format!("{} replaced", replaced.grouped()),
        _ => import.counts.to_string(),
    };
    if import.has_open_conflicts() {
        format!("{outcome}; {}", (import.conflicts - import.resolved).of("conflict"))
    } else {
        outcome
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Shown {
    #[serde(flatten)]
    import: Import,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    conflicting_rows: Vec<Conflict>,
}

async fn show(ledger: &Ledger, printer: &Printer, id: &str) -> Result<()> {
    let import = Imports::of(ledger).get(id).await?;
    let conflicts = if import.conflicts > 0 { Imports::of(ledger).conflicts(id).await? } else { Vec::new() };
    if printer.is_json() {
        return printer.json(&Shown { import, conflicting_rows: conflicts });
    }
    let mut lines = vec![
        ("id", id.to_owned()),
        ("queue", import.queue.path()),
        ("file", format!("{} (SHA-256 {})", import.file, import.sha256)),
        ("sent", import.sent_at.to_string()),
        ("sender", sender(&import)),
        ("rows", format!("{} new, {} replaced, {} skipped", import.added, import.replaced, import.skipped())),
        ("progress", progress(&import)),
    ];
    lines.extend(import.corrects.iter().map(|id| ("corrects", id.to_string())));
    lines.extend(import.expected_at.map(|at| ("expected", format!("{at} ({})", at.relative(ledger.clock().now())))));
    lines
        .push(import.finished_at.map_or(("counted", import.counted_at.to_string()), |at| ("finished", at.to_string())));
    lines.extend(import.cancelled_at.map(|at| ("cancelled", at.to_string())));
    lines.extend(conflicts.iter().map(|conflict| ("conflict", conflict.to_string())));
    if let Some(Handled { at, actor, note, .. }) = &import.handled {
        let by = actor.as_ref().map_or_default(|actor| format!(" by {actor}"));
        lines.push(("handled", format!("{at}{by}{}", note.as_ref().map_or_default(|note| format!(": {note}")))));
    }
    let query = JobQuery::new().import(id).open_failures().oldest_first().without_payloads().limit(MAX_FAILURES);
    for job in ledger.jobs().list(query).await?.jobs {
        let item = job.job.identity.key.as_ref().map_or(job.id().as_str(), Label::as_str);
        lines.extend(job.exception().map(|exception| ("failure", format!("{item}: {}", exception.message.excerpt()))));
    }
    lines.extend(
        (import.added + import.conflicts > 0)
            .then(|| ("report", format!("orchestrator jobs export --import {id} --output report.xlsx"))),
    );
    lines.iter().try_for_each(|(name, value)| printer.line(&format!("{name:<12} {value}")))
}
