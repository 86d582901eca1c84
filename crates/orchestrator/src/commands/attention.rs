//! `alerts`, `jobs failures` and `audit`.

use acta::internal::text::TextExt;
use acta::ops::{Alert, FailureGroup, SummaryOptions};
use acta_core::Namespace;
use acta_core::model::FailureKind;
use acta_ops::outbox::OutboxStatus;
use anyhow::Result;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::args::QueueArgs;
use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

#[derive(Deserialize)]
struct Listed {
    items: Vec<Box<RawValue>>,
}

/// The columns of an alert, which may be of a kind that only a later server knows.
#[derive(Default, Deserialize)]
struct Shown {
    title: String,
    subject: String,
    detail: String,
    queue: Option<Namespace>,
    job: Option<String>,
}

pub(super) async fn alerts(settings: &Settings, printer: &Printer) -> Result<Exit> {
    let ledger = settings.open(printer).await?;
    let alerts = if let Some(server) = settings.server() {
        // This waits for the server, and explains a wrong address or token, as in every other command.
        ledger.queues(SummaryOptions::counts()).await?;
        // Only the server knows its outboxes.
        server.get::<Listed>("/alerts").await?.items
    } else {
        let mut alerts = ledger.alerts().await?;
        for (name, source) in super::serve::outboxes(settings, &[])? {
            alerts.extend(OutboxStatus::read(name.as_str(), &*source).await.alerts());
        }
        Alert::sort(&mut alerts);
        alerts.iter().map(serde_json::value::to_raw_value).collect::<Result<_, _>>()?
    };
    printer.list(&alerts, "nothing needs attention", &["ALERT", "SUBJECT", "QUEUE", "DETAIL"], |alert| {
        let Shown { title, subject, detail, queue, job } = serde_json::from_str(alert.get()).unwrap_or_default();
        let job = job.map_or_default(|id| format!(" See {id}."));
        vec![title, subject, queue.map_or_else(|| "-".into(), |queue| queue.path()), format!("{detail}{job}")]
    })
}

pub(super) async fn failures(settings: &Settings, printer: &Printer, queue: &QueueArgs) -> Result<Exit> {
    let (only, ledger) = (queue.namespace()?, settings.open(printer).await?);
    let queues = match only {
        Some(queue) => vec![super::summary(&ledger.queue_at(&queue)).await?],
        None => ledger.queues(SummaryOptions::counts()).await?.queues,
    };
    let failures = ledger.failures(&queues.into_iter().map(|queue| queue.namespace).collect::<Vec<_>>()).await?;
    if printer.is_json() {
        failures.groups.iter().try_for_each(|group| printer.json(group))?;
    } else if !failures.groups.is_empty() {
        let rows: Vec<_> = failures.groups.iter().flat_map(rows).collect();
        printer.table(&["GROUP", "JOBS", "STATE", "KIND", "CODE", "MESSAGE"], &rows)?;
    }
    printer
        .complain(&format!("{} open, {} retrying, {} handled", failures.failed, failures.retrying, failures.handled));
    Ok(super::unreadable(printer, &failures.unreadable))
}

/// A group, followed by its variants if it has several.
fn rows(group: &FailureGroup) -> Vec<Vec<String>> {
    let one_line = |message: &str| message.split_whitespace().collect::<Vec<_>>().join(" ").excerpt();
    let (message, variants) = match &group.variants[..] {
        [only] => (one_line(&only.message), &[][..]),
        several => (String::new(), several),
    };
    let state = if group.is_retrying { "retrying" } else { "failed" };
    let kind = if group.kind == FailureKind::Business { "business" } else { "system" };
    let own = [&group.id, &group.count.to_string(), state, kind, group.code.as_deref().unwrap_or("-"), &message]
        .map(String::from);
    let variants = variants.iter().map(|variant| {
        [&variant.id, &variant.count.to_string(), "", "", "", &one_line(&variant.message)].map(String::from)
    });
    std::iter::once(own).chain(variants).map(Vec::from).collect()
}

pub(super) async fn audit(settings: &Settings, printer: &Printer, limit: usize) -> Result<Exit> {
    let log = settings.open(printer).await?.audit_log(None, limit).await?;
    printer.list(&log.items, "no actions", &["TIME", "ACTOR", "ACTION", "REASON"], |entry| {
        let actor = entry.actor.as_ref().map_or("-".into(), ToString::to_string);
        vec![entry.at.to_string(), actor, entry.action.clone(), entry.reason.clone().unwrap_or_else(|| "-".into())]
    })
}
