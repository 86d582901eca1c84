//! `jobs show` and `jobs history`.

use acta::internal::phases::first_claim;
use acta::internal::text::CountExt;
use acta::internal::timeline::Timeline;
use acta::ops::{HistoryEntry, JobView, Signal};
use acta_core::interface::LifeParts;
use acta_core::model::{EventKind, Exception};
use acta_core::{Item, Json, Label, Timestamp};
use anyhow::Result;
use serde::Serialize;

use crate::args::JobArgs;
use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Shown<'j> {
    #[serde(flatten)]
    job: &'j JobView,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unread_signals: Vec<Signal>,
}

pub(crate) async fn show(settings: &Settings, printer: &mut Printer, job: &JobArgs) -> Result<Exit> {
    let (ledger, found) = super::find(settings, printer, job).await?;
    let found = ledger.jobs().get(found.id()).await?;
    let item = found.item();
    let life = ledger.jobs().life(&item.id, LifeParts::Outline).await?;
    let (began_at, history) = (first_claim(&found.job, &life), life.history);
    let unread_signals = ledger.jobs().signals_left(&found.job, history.iter().map(|(entry, _)| entry)).await?;
    if printer.is_json() {
        printer.json(&Shown { job: &found, unread_signals })?;
        return Ok(Exit::Done);
    }
    for (name, value) in lines(&found.namespace.path(), &item, counted_attempts(&found), began_at) {
        printer.line(&format!("{name:<12} {value}"))?;
    }
    for file in ledger.jobs().attachments(&item.id).await? {
        printer.line(&format!(
            "{:<12} {} ({}, {})",
            "file",
            file.name,
            super::attachments::role(&file),
            file.size.bytes()
        ))?;
    }
    let mut attributes = found.attributes();
    attributes.attachments.clear();
    for (name, value) in serde_json::json!(attributes).as_object().into_iter().flatten() {
        printer.line(&format!(
            "{:<12} {}",
            words(name),
            value.as_str().map_or_else(|| value.to_string(), Into::into)
        ))?;
    }
    if let Some(parent) = found.job.identity.parent() {
        let kind = if found.job.identity.awaiting_parent().is_some() { "" } else { " (detached)" };
        printer.line(&format!("{:<12} {parent}{kind}", "parent"))?;
    }
    if let Some(origin) = found.job.identity.fork_of() {
        printer.line(&format!("{:<12} {} from {}", "fork of", origin.id, origin.step))?;
    }
    for fork in found.job.identity.forks() {
        printer.line(&format!("{:<12} {fork}", "fork"))?;
    }
    if let Some(at) = found.job.standing.timeout_at() {
        printer.line(&format!("{:<12} {at}", "times out"))?;
    }
    if found.job.standing.holds_lane() {
        printer.line(&format!("{:<12} until it is restarted, skipped or marked as handled", "holds lane"))?;
    }
    if let Some(mark) = found.handled() {
        let actor = mark.actor.as_ref().map_or_default(|actor| format!(", by {actor}"));
        let note = mark.note.as_ref().map_or_default(|note| format!(": {note}"));
        printer.line(&format!("{:<12} {}{actor}{note}", "handled", mark.at))?;
    }
    for Signal { name, payload } in unread_signals {
        printer.line(&format!("{:<12} signal {name} {}", "unread", single_line(&payload)))?;
    }
    for (entry, _) in history {
        printer.line(&format!("{:<12} {}", "history", describe_entry(&entry.into())))?;
    }
    Ok(Exit::Done)
}

pub(super) async fn history(settings: &Settings, printer: &Printer, job: &JobArgs) -> Result<Exit> {
    let (ledger, found) = super::find(settings, printer, job).await?;
    let life = ledger.jobs().life(found.id(), LifeParts::Outline).await?;
    let events = Timeline::new(&found.job, &life, usize::MAX, true).events;
    printer.list(&events, "", &["AT", "EVENT", "BY", "DETAIL"], |event| {
        let previous = event.previous_payload.as_ref().map(|json| format!("previous payload {}", single_line(json)));
        let detail: Vec<_> = event.detail.iter().cloned().chain(previous).collect();
        let actor = event.actor.as_ref().map_or("-", Label::as_str);
        vec![event.at.to_string(), event.title.clone(), actor.into(), detail.join("; ")]
    })
}

fn lines(namespace: &str, item: &Item, counted: u32, began_at: Option<Timestamp>) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    let mut add = |name, value: Option<String>| {
        if let Some(value) = value {
            lines.push((name, value));
        }
    };
    let when = |timestamp: Option<Timestamp>| timestamp.map(|timestamp| timestamp.to_string());
    add("id", Some(item.id.to_string()));
    add("queue", Some(namespace.to_owned()));
    let status = match item.state {
        Some(state) if state.word() != item.status => format!("{} ({state})", item.status),
        _ => item.status.to_owned(),
    };
    add("status", Some(status));
    add("flags", flags(item));
    add("name", item.name.as_ref().map(ToString::to_string));
    add("lane", item.lane.as_ref().map(ToString::to_string));
    add("key", item.key.as_ref().map(ToString::to_string));
    add("dedup key", item.dedup_key.as_ref().map(ToString::to_string));
    add("trace", item.traceparent.as_ref().map(ToString::to_string));
    add("priority", item.priority.map(|priority| priority.to_string()));
    let retry = if item.retryable { "" } else { ", not retryable" };
    add("attempts", Some(format!("{counted} of {}{retry}", item.max_attempts)));
    add("claimed by", item.claimed_by.as_ref().map(ToString::to_string));
    add("fence", item.fence.map(|fence| fence.to_string()));
    add("lost leases", Some(item.attempts - counted).filter(|lost| *lost > 0).map(|lost| lost.to_string()));
    add("created", Some(item.created_at.to_string()));
    add("run at", when(item.run_at));
    add("expires", when(item.expires_at));
    add("claimed", when(item.claimed_at));
    add("started", when(item.started_at));
    add("lease until", when(item.lease_expires_at));
    add("finished", when(item.finished_at));
    let took = began_at.zip(item.finished_at).map(|(start, end)| seconds(end.since_ms(start)));
    add("took", took);
    add("progress", item.progress.clone());
    add("payload", Some(single_line(&item.payload)));
    add("output", item.output.as_ref().map(single_line));
    if let Some(exception) = &item.exception {
        add("exception", Some(describe_exception(exception)));
        add("details", exception.details.as_ref().map(single_line));
    }
    lines
}

fn describe_exception(exception: &Exception) -> String {
    let code = exception.code.as_ref().map_or_default(|code| format!(" [{code}]"));
    let step = exception.step.as_ref().map_or_default(|step| format!(" in step {step:?}"));
    format!("{}{code}{step}: {}", words(&format!("{:?}", exception.kind)), exception.message)
}

/// JSON allows raw line breaks only between tokens, so spaces can replace them.
pub(super) fn single_line(json: &Json) -> String {
    json.as_str().replace(['\n', '\r'], " ")
}

fn flags(item: &Item) -> Option<String> {
    let mut flags = Vec::new();
    if item.paused == Some(true) {
        flags.push("paused".to_owned());
    }
    if item.cancel_requested == Some(true) {
        flags.push("cancel requested".to_owned());
    }
    if let Some(wait) = &item.wait {
        let is_any = acta_core::model::waits::takes_any(wait.signal.as_str());
        flags.push(if is_any { "waiting for a signal".into() } else { format!("waiting for signal {}", wait.signal) });
    }
    (!flags.is_empty()).then(|| flags.join(", "))
}

fn describe_entry(HistoryEntry { entry, previous_payload, after_step, .. }: &HistoryEntry) -> String {
    let event = match entry.event {
        EventKind::Postponed if previous_payload.is_some() => "edited".into(),
        EventKind::Postponed if entry.run_at.is_none() => "made due".into(),
        event => words(&format!("{event:?}")),
    };
    let mut text = format!("{} {event}", entry.at);
    let mut add = |name: &str, value: Option<String>| {
        text.extend(value.map(|value| format!(", {name} {value}")));
    };
    add("claim", entry.fence.map(|fence| fence.to_string()));
    add("by", entry.actor.as_ref().map(ToString::to_string));
    add("after step", after_step.as_ref().map(|step| format!("{step:?}")));
    add("next attempt at", entry.run_at.map(|at| at.to_string()));
    add("because", entry.reason.clone());
    let parsed = entry.exception.as_ref().and_then(|json| serde_json::from_str(json.as_str()).ok());
    add("exception", parsed.as_ref().map(describe_exception));
    add("previous payload", previous_payload.as_ref().map(single_line));
    text
}

/// Converts `LeaseLost` to `lease lost`.
fn words(name: &str) -> String {
    let mut words = String::new();
    for character in name.chars() {
        if character.is_uppercase() && !words.is_empty() {
            words.push(' ');
        }
        words.extend(character.to_lowercase());
    }
    words
}

/// Formats a duration in seconds.
pub(crate) fn seconds(millis: i64) -> String {
    format!("{}.{:03} s", millis / 1_000, (millis % 1_000).abs())
}

/// The number of attempts, excluding claims whose lease was lost. With those, it could exceed `maxAttempts`.
pub(super) fn counted_attempts(found: &JobView) -> u32 {
    found.job.shown_attempts().min(found.job.standing.max_attempts)
}
