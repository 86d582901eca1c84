//! A worker's output: one line when a job starts and one when it ends.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use acta::{Note, Ticket};
use acta_core::interface::{Outcome, SettleAnswer};
use acta_core::{Clock, JobId, Name, State, Timestamp};
use anyhow::Result;
use serde::Serialize;

use crate::printer::Printer;

/// Printed messages are truncated to this length. The ledger keeps the full text.
const MAX_MESSAGE_CHARS: usize = 200;

/// An event to print.
#[derive(Debug)]
pub(super) enum Notice {
    /// A job started.
    Began { ticket: Ticket, name: Name, attempt: u32, lost: u32, of: u32 },
    /// The job's process exited.
    Returned(Ticket),
    /// An event from the library's worker.
    Note(Note),
    /// A problem that does not stop the worker.
    Warning(String),
    /// A deploy has removed a jobdef, so the worker must be restarted.
    Outdated(String),
}

/// One line of `--json` output.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct EventOutput<'a> {
    at: Timestamp,
    event: &'static str,
    id: &'a JobId,
    name: &'a Name,
    fence: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    attempt: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_attempts: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    took_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    run_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<&'a str>,
}

/// A started job whose result has not been printed yet.
struct Running {
    name: Name,
    since: Instant,
    /// Why the claim was lost, if it was.
    lost: Option<String>,
}

/// Prints worker events.
pub(super) struct Reporter<'a> {
    printer: &'a Printer,
    clock: Arc<dyn Clock>,
    running: HashMap<Ticket, Running>,
    began: u64,
}

impl<'a> Reporter<'a> {
    pub(super) fn new(printer: &'a Printer, clock: Arc<dyn Clock>) -> Self {
        Self { printer, clock, running: HashMap::new(), began: 0 }
    }

    /// The number of jobs started.
    pub(super) fn began(&self) -> u64 {
        self.began
    }

    /// The number of jobs still running.
    pub(super) fn running(&self) -> usize {
        self.running.len()
    }

    pub(super) fn tell(&mut self, news: Notice) -> Result<()> {
        match news {
            Notice::Began { ticket, name, attempt, lost, of } => self.begin(ticket, name, attempt, lost, of),
            Notice::Returned(ticket) => match self.running.get_mut(&ticket).and_then(|running| running.lost.take()) {
                Some(why) => self.end(&ticket, "lost", None, Some(&why)),
                None => Ok(()),
            },
            Notice::Outdated(_) => Ok(()),
            Notice::Note(note) => self.note(note),
            Notice::Warning(text) => {
                self.printer.news(&format!("warning: {text}"));
                Ok(())
            }
        }
    }

    /// Reports the remaining jobs as abandoned. Their leases will expire.
    pub(super) fn close(mut self) -> Result<()> {
        let left: Vec<Ticket> = self.running.keys().cloned().collect();
        for ticket in left {
            self.end(&ticket, "abandoned", None, None)?;
        }
        Ok(())
    }

    fn begin(&mut self, ticket: Ticket, name: Name, attempt: u32, lost: u32, of: u32) -> Result<()> {
        self.began += 1;
        let at = self.clock.now();
        if self.printer.is_json() {
            let line =
                EventOutput { attempt: Some(attempt), max_attempts: Some(of), ..line(at, "started", &ticket, &name) };
            self.printer.json_news(&line)?;
        } else {
            let id = &ticket.id;
            let attempt = attempt.saturating_sub(lost);
            let lost = if lost > 0 { format!(", lost leases: {lost}") } else { String::new() };
            self.printer.news(&format!("{at} started {id} {name} (attempt {attempt} of {of}{lost})"));
        }
        self.running.insert(ticket, Running { name, since: Instant::now(), lost: None });
        Ok(())
    }

    fn note(&mut self, note: Note) -> Result<()> {
        match note {
            Note::Settled(ticket, outcome, settled) => {
                let message = match &outcome {
                    Outcome::Failed(failure) => Some(failure.message.as_str()),
                    _ => None,
                };
                self.end(&ticket, outcome_name(&outcome, settled), settled.run_at, message)
            }
            // Printed once the process has exited.
            Note::Lost(ticket, error) => {
                if let Some(running) = self.running.get_mut(&ticket) {
                    running.lost = Some(error.to_string());
                }
                Ok(())
            }
            Note::Dropped(ticket, _, error) => {
                let is_lost = error.is_lease_lost() || error.is_not_found();
                self.end(&ticket, if is_lost { "lost" } else { "dropped" }, None, Some(&error.to_string()))
            }
            Note::Abandoned(ticket) => self.end(&ticket, "abandoned", None, None),
            Note::Failing(error, again_in_ms) => {
                let seconds = super::super::show::seconds(i64::try_from(again_in_ms).unwrap_or(i64::MAX));
                self.printer.news(&format!("warning: {error}; trying again in {seconds}"));
                Ok(())
            }
            Note::Recovered => {
                self.printer.news("the ledger is available again");
                Ok(())
            }
        }
    }

    fn end(
        &mut self,
        ticket: &Ticket,
        outcome: &'static str,
        run_at: Option<Timestamp>,
        message: Option<&str>,
    ) -> Result<()> {
        // A job released before it started has no start line either.
        let Some(Running { name, since, .. }) = self.running.remove(ticket) else { return Ok(()) };
        let took_ms = i64::try_from(since.elapsed().as_millis()).unwrap_or(i64::MAX);
        let at = self.clock.now();
        let message: Option<String> = message.map(|text| text.chars().take(MAX_MESSAGE_CHARS).collect());
        if self.printer.is_json() {
            let message = message.as_deref();
            let ended = line(at, "ended", ticket, &name);
            let line = EventOutput { outcome: Some(outcome), took_ms: Some(took_ms), run_at, message, ..ended };
            return self.printer.json_news(&line);
        }
        let (id, took) = (&ticket.id, super::super::show::seconds(took_ms));
        let again = run_at.map_or_default(|at| format!(", next attempt at {at}"));
        let why = message.map_or_default(|message| format!(": {message}"));
        self.printer.news(&format!("{at} {outcome} {id} {name} in {took}{again}{why}"));
        Ok(())
    }
}

fn line<'a>(at: Timestamp, event: &'static str, ticket: &'a Ticket, name: &'a Name) -> EventOutput<'a> {
    EventOutput {
        at,
        event,
        id: &ticket.id,
        name,
        fence: ticket.fence,
        attempt: None,
        max_attempts: None,
        outcome: None,
        took_ms: None,
        run_at: None,
        message: None,
    }
}

fn outcome_name(outcome: &Outcome, settled: SettleAnswer) -> &'static str {
    match (settled.state, outcome) {
        (State::Cancelled, _) => "cancelled",
        (State::Succeeded, _) => "succeeded",
        (State::Failed, _) => "failed",
        (_, Outcome::Failed(_)) => "retried",
        (_, outcome) if *outcome == acta_core::interface::wait_for_children() => "spawned",
        (_, Outcome::Wait { .. } | Outcome::Snooze(_)) => "put-off",
        (_, Outcome::Release | Outcome::Cancelled | Outcome::Succeeded(_)) => "released",
    }
}
