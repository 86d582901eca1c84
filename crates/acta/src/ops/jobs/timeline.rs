//! A job's history, merged with the times that only its row records.

use acta_core::history::{EndReason, Entry, EventKind};
use acta_core::{Job, Json, Label, State, Timestamp};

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
    Event { at, title: title.into(), tone, actor: None, detail: None, previous_payload: None, gap: None }
}

impl Timeline {
    pub fn new(job: &Job, mut history: Vec<Entry>, max_entries: usize) -> Self {
        let (state, omitted) = (&job.standing, history.len().saturating_sub(max_entries));
        history.drain(..omitted);
        // Only the latest claim has a recorded time. The fence orders entries of the same millisecond.
        let is_after_claim = |entry: &Entry| entry.fence == Some(state.fence) || Some(entry.at) > state.claimed_at;
        let later = history.split_off(history.iter().position(is_after_claim).unwrap_or(history.len()));
        let mut events = vec![event(job.identity.created_at, "Enqueued", "accent")];
        events.extend(history.into_iter().map(Event::from));
        events.extend(
            state.claimed_at.map(|at| Event { actor: state.claimed_by.clone(), ..event(at, "Claimed", "info") }),
        );
        events.extend(job.detail.started_at.map(|at| event(at, "Started", "info")));
        events.extend(later.into_iter().map(Event::from));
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

impl From<Entry> for Event {
    fn from(entry: Entry) -> Self {
        let HistoryEntry { entry, previous_payload, ended } = entry.into();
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
            _ => title,
        };
        let title = match entry.run_at.filter(|due| *due > entry.at) {
            Some(due) => format!("{title}, due {} later", due.since_ms(entry.at).duration()),
            None => title.into(),
        };
        let detail = entry.reason.clone().or_else(|| entry.message());
        Self { actor: entry.actor, detail, previous_payload, ..event(entry.at, &title, tone) }
    }
}
