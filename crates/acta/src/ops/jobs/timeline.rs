//! A job's history, merged with its claims and steps.

use std::collections::BTreeMap;

use acta_core::interface::Life;
use acta_core::model::{EndReason, Entry, EventKind};
use acta_core::{Job, Json, Label, State, Timestamp};

use super::life::{StepRun, claims_without_entry, holder_in, step_before_loss, step_runs};
use crate::internal::text::MillisExt;
use crate::ops::HistoryEntry;

#[derive(Debug)]
pub struct Timeline {
    /// The events, oldest first.
    pub events: Vec<Event>,
    /// How many older history entries are left out.
    pub omitted: usize,
}

#[derive(Debug, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Event {
    pub at: Timestamp,
    /// The end of a step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Timestamp>,
    pub title: String,
    #[serde(skip)]
    pub tone: &'static str,
    pub actor: Option<Label>,
    pub detail: Option<String>,
    /// The payload that a correction replaced.
    pub previous_payload: Option<Json>,
    /// The time since the previous event.
    #[serde(skip)]
    pub gap: Option<String>,
}

fn event(at: Timestamp, title: &str, tone: &'static str) -> Event {
    Event {
        at,
        ended_at: None,
        title: title.into(),
        tone,
        actor: None,
        detail: None,
        previous_payload: None,
        gap: None,
    }
}

impl Timeline {
    /// Shows the last `max_entries` of the history. With `has_steps`, it also shows when each step ran.
    pub fn new(job: &Job, life: &Life, max_entries: usize, has_steps: bool) -> Self {
        let (state, omitted) = (&job.standing, life.history.len().saturating_sub(max_entries));
        let mut claims = claims(job, life, has_steps);
        let mut events = vec![event(job.identity.created_at, "Enqueued", "accent")];
        for (index, (entry, _)) in life.history.iter().enumerate() {
            // The fence orders the events of one millisecond.
            while let Some(claim) = claims.first_entry()
                && (Some(*claim.key()) <= entry.fence || claim.get()[0].at < entry.at)
            {
                events.extend(claim.remove().into_iter().filter(|_| index >= omitted));
            }
            events.extend((index >= omitted).then(|| of_entry(entry.clone(), step_before_loss(entry, &life.steps))));
        }
        events.extend(claims.into_values().flatten());
        events.extend(
            state.finished_at.filter(|_| state.state == State::Succeeded).map(|at| event(at, "Succeeded", "good")),
        );
        events.extend(job.handled().map(|mark| Event {
            actor: mark.actor.clone(),
            detail: mark.note.clone(),
            ..event(mark.at, "Marked as handled", "good")
        }));
        events.sort_by_key(|event| event.at);
        let mut previous = None;
        for event in &mut events {
            event.gap = previous.replace(event.at).map(|previous| event.at.since_ms(previous).duration());
        }
        Self { events, omitted }
    }
}

/// The start of each claim and what happened in it, by fence.
fn claims(job: &Job, life: &Life, has_steps: bool) -> BTreeMap<u64, Vec<Event>> {
    let claimed = |at, actor: Option<Label>| vec![Event { actor, ..event(at, "Claimed", "info") }];
    let mut claims = BTreeMap::new();
    for (fence, (start, _)) in claims_without_entry(&life.steps) {
        claims.insert(fence, claimed(start, None));
    }
    for (entry, times) in &life.history {
        claims.extend(entry.fence.zip(times.claimed_at.map(|at| claimed(at, holder_in(entry)))));
    }
    if let Some(at) = job.standing.claimed_at {
        let mut latest = claimed(at, job.standing.claimed_by.clone());
        latest.extend(job.detail.started_at.map(|at| event(at, "Started", "info")));
        claims.insert(job.standing.fence, latest);
    }
    for StepRun { title, tone, fence, started_at, ended_at } in step_runs(&life.steps).filter(|_| has_steps) {
        let detail = started_at.map(|start| format!("took {}", ended_at.since_ms(start).duration()));
        let step = event(started_at.unwrap_or(ended_at), &title, tone);
        claims.entry(fence).or_default().push(Event { detail, ended_at: Some(ended_at), ..step });
    }
    claims
}

fn of_entry(entry: Entry, after_step: Option<String>) -> Event {
    let HistoryEntry { entry, previous_payload, ended, .. } = entry.into();
    let (title, tone) = match entry.event {
        EventKind::Failed => ("Failed", "bad"),
        EventKind::Retried => ("Attempt failed", "bad"),
        EventKind::LeaseLost => ("Lease lost", "bad"),
        EventKind::Expired => ("Expired", "bad"),
        EventKind::Waited => ("Began waiting", "warn"),
        EventKind::WaitTimedOut => ("Wait timed out", "warn"),
        EventKind::Snoozed => ("Snoozed", "warn"),
        EventKind::Released => ("Released", "neutral"),
        EventKind::Cancelled => ("Cancelled", "neutral"),
        EventKind::CancelRequested => ("Asked to stop", "neutral"),
        EventKind::Paused => ("Paused", "warn"),
        EventKind::Resumed if entry.lane.is_some() => ("Lane released", "accent"),
        EventKind::Resumed => ("Resumed", "accent"),
        EventKind::Reprioritised => ("Priority changed", "neutral"),
        EventKind::Postponed if previous_payload.is_some() => ("Edited", "accent"),
        EventKind::Postponed if entry.run_at.is_none() => ("Made due", "neutral"),
        EventKind::Postponed => ("Rescheduled", "neutral"),
        EventKind::Restarted if previous_payload.is_some() => ("Corrected and restarted", "accent"),
        EventKind::Restarted => ("Restarted", "accent"),
        EventKind::Signalled => ("Signal received", "accent"),
    };
    let title = match ended {
        Some(EndReason::ShutDown) => "Worker shut down",
        Some(EndReason::Outage) => "Ledger unreachable",
        Some(EndReason::Interrupted) => "Interrupted",
        Some(EndReason::BatchFailed) => "Batch failed",
        Some(EndReason::Held) => "Limit held",
        Some(EndReason::MissingKey) => "Key missing",
        Some(EndReason::NotStarted) => "Not started",
        Some(EndReason::Conflict) => "Transaction conflict",
        _ => title,
    };
    let place = match (entry.step(), after_step) {
        (Some(step), _) => format!(" in step “{step}”"),
        (None, Some(step)) => format!(" after step “{step}”"),
        (None, None) => String::new(),
    };
    let title = match entry.run_at.filter(|due| *due > entry.at) {
        Some(due) => format!("{title}{place}, due {} later", due.since_ms(entry.at).duration()),
        None => format!("{title}{place}"),
    };
    let detail = entry.reason.clone().or_else(|| entry.message());
    Event { actor: entry.actor, detail, previous_payload, ..event(entry.at, &title, tone) }
}
