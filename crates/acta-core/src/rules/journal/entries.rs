//! A journal as people and applications read it: one entry for each call of the handler.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use super::cut::title_of;
use crate::interface::{Spawned, TimedStep};
use crate::model::Job;
use crate::model::steps::StepName;
use crate::model::waits::is_taken_id;
use crate::rules::waits::PlannedRetry;
use crate::value::{Json, State, Timestamp};

/// What a handler has called.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum EntryKind {
    /// A step. Its value is its result.
    Step,
    /// A spawn. Its value lists the children's ids.
    Spawn,
    /// A sleep. Its value is its deadline.
    Sleep,
    /// A wait for a signal. Its value is the signal's payload. After a timeout it has an end, but no value.
    Signal,
    /// A take of signals. Its value lists their payloads.
    Inbox,
    /// A wait for children. Its value is their number.
    Children,
    /// A call of `patched`. Its value is the answer. A job cannot run again from it.
    Patch,
}

impl EntryKind {
    /// Its name in JSON.
    pub fn word(self) -> &'static str {
        match self {
            Self::Step => "step",
            Self::Spawn => "spawn",
            Self::Sleep => "sleep",
            Self::Signal => "signal",
            Self::Inbox => "inbox",
            Self::Children => "children",
            Self::Patch => "patch",
        }
    }
}

/// One call of a job's handler.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct JournalEntry {
    /// The name by which a fork or a restart chooses it. The second call of `pay` is `pay#2`.
    pub name: String,
    /// What was called.
    pub kind: EntryKind,
    /// Absent while the call is open, and if it has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<Json>,
    /// Its failed tries, oldest first. Each has a `message`, and the last may have a `kind`, a `code` and `details`.
    pub failures: Vec<Json>,
    /// When a step's last try began, or a wait.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    /// When it ended, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Timestamp>,
}

/// The entries of a job that has these saved steps, in the order in which they were first saved.
pub fn entries(job: &Job, steps: &[TimedStep]) -> Vec<JournalEntry> {
    let saved: HashMap<_, _> = steps.iter().map(|step| (step.name.as_str(), &step.value)).collect();
    let mut entries = Entries::default();
    for TimedStep { name, value, times } in steps {
        let step = StepName::parse(name);
        let Some(entry) = entries.of_step(step) else { continue };
        match step {
            StepName::Retry(_) => entry.failures.extend(decode(value).map(failed_try)),
            StepName::Failed(_) => {
                entry.failures.push(value.clone());
                entry.ended_at = times.ended_at;
            }
            StepName::Sleep(_) | StepName::Children(_) => {
                (entry.value, entry.started_at) = (Some(value.clone()), times.ended_at);
            }
            StepName::Begun(_) => entry.started_at = times.ended_at,
            StepName::Ended(_) => {
                let logged = decode::<End>(value).and_then(|end| payload_in(saved.get(end.step.as_str())?));
                (entry.value, entry.ended_at) = (logged, times.ended_at);
            }
            StepName::Inbox(_) => {
                let logged = decode::<Vec<String>>(value).unwrap_or_default();
                let payloads: Vec<_> = logged.iter().filter_map(|step| payload_in(saved.get(step.as_str())?)).collect();
                (entry.value, entry.ended_at) = (Some(encode(&payloads)), times.ended_at);
            }
            StepName::Spawn(_) => {
                // Python saves a spawn for several queues in parts.
                let mut ids = entry.value.as_ref().and_then(decode::<Vec<_>>).unwrap_or_default();
                ids.extend(Spawned::from_step(value).map_or_default(|spawned| spawned.ids));
                (entry.value, entry.ended_at) = (Some(encode(&ids)), times.ended_at);
            }
            _ => {
                (entry.value, entry.started_at, entry.ended_at) =
                    (Some(value.clone()), times.started_at, times.ended_at);
            }
        }
    }
    // A failure that has ended the job or its attempt is not among the saved steps.
    if let Some(exception) = job.detail.exception.as_ref().filter(|_| job.standing.state != State::Succeeded)
        && let Some(title) = &exception.step
        && !entries.list.iter().any(|entry| entry.name == *title && (entry.ended_at.is_some() || entry.value.is_some()))
    {
        let entry = entries.named(title.clone(), EntryKind::Step);
        entry.failures.push(encode(exception));
        entry.ended_at = job.standing.finished_at;
    }
    entries.list
}

#[derive(Default)]
struct Entries {
    list: Vec<JournalEntry>,
    /// By kind and by what tells calls of that kind apart.
    positions: HashMap<(EntryKind, String), usize>,
}

impl Entries {
    /// The entry that a saved step tells about, unless that is only a note.
    fn of_step(&mut self, step: StepName<'_>) -> Option<&mut JournalEntry> {
        let kind = match step {
            StepName::Patch(label) => return Some(self.named(label.into(), EntryKind::Patch)),
            // Waits for different signals may share a title.
            StepName::Begun(id) | StepName::Ended(id) if !is_taken_id(id) => {
                return Some(self.find_or_add(title_of(step)?, (EntryKind::Signal, id.into())));
            }
            StepName::Inbox(id) => return Some(self.find_or_add(title_of(step)?, (EntryKind::Inbox, id.into()))),
            StepName::Sleep(_) => EntryKind::Sleep,
            StepName::Children(_) => EntryKind::Children,
            _ if step.outcome_of().or(step.try_of().map(|(call, _)| call))?.is_spawn => EntryKind::Spawn,
            _ => EntryKind::Step,
        };
        Some(self.named(title_of(step)?, kind))
    }

    fn named(&mut self, name: String, kind: EntryKind) -> &mut JournalEntry {
        self.find_or_add(name.clone(), (kind, name))
    }

    fn find_or_add(&mut self, name: String, key: (EntryKind, String)) -> &mut JournalEntry {
        let kind = key.0;
        let position = *self.positions.entry(key).or_insert(self.list.len());
        if position == self.list.len() {
            self.list.push(JournalEntry {
                name,
                kind,
                value: None,
                failures: Vec::new(),
                started_at: None,
                ended_at: None,
            });
        }
        &mut self.list[position]
    }
}

/// The value of a [`StepName::Ended`].
#[derive(Deserialize)]
struct End {
    step: String,
}

/// The payload in an entry of the log of signals, unless that is a timeout.
fn payload_in(logged: &Json) -> Option<Json> {
    decode::<HashMap<String, Json>>(logged)?.remove("payload")
}

fn failed_try(retry: PlannedRetry) -> Json {
    encode(&HashMap::from([("message", retry.message)]))
}

fn decode<T: serde::de::DeserializeOwned>(value: &Json) -> Option<T> {
    serde_json::from_str(value.as_str()).ok()
}

fn encode(value: &impl Serialize) -> Json {
    Json::trusted(serde_json::to_string(value).unwrap_or_default())
}
