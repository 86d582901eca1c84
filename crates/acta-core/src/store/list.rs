//! Listing jobs, lanes and queues.

use std::collections::BTreeMap;

use crate::clock::Timestamp;
use crate::error::{Error, Result};
use crate::explain::Pause;
use crate::job::Job;
use crate::name::{Family, Label, Namespace};
use crate::rows::{Queue, Tallies};
use crate::state::State;
use crate::stats::Activity;

/// A job and its namespace.
#[derive(Clone, Debug, PartialEq)]
pub struct Found {
    /// Its namespace.
    pub namespace: Namespace,
    /// The job.
    pub job: Job,
}

/// Which jobs to list.
#[derive(Clone, Debug, Default)]
pub struct JobFilter {
    /// In this namespace.
    pub namespace: Option<Namespace>,
    /// With this status: a state name, or a status name of the kind of queue.
    pub status: Option<String>,
    /// In this lane.
    pub lane: Option<Label>,
    /// With this business key.
    pub key: Option<Label>,
    /// Enqueued at or after.
    pub since: Option<Timestamp>,
    /// The pagination cursor, from [`Page::next`].
    pub after_row: Option<u64>,
    /// The maximum number of results.
    pub limit: usize,
}

impl JobFilter {
    /// Whether a job of `namespace` has the wanted status.
    pub fn takes_status(&self, namespace: &Namespace, state: State, business: bool) -> bool {
        self.status
            .as_deref()
            .is_none_or(|word| word == state.word() || word == namespace.family().word(state, business))
    }

    /// The valid values of [`JobFilter::status`].
    pub fn status_names() -> Vec<&'static str> {
        let mut words: Vec<&str> = Vec::new();
        for family in [Family::JobQueue, Family::TransactionQueue, Family::Plain] {
            for state in State::ALL {
                for business in [false, true] {
                    let word = family.word(state, business);
                    if !words.contains(&word) {
                        words.push(word);
                    }
                }
            }
        }
        words
    }

    /// The states that a status name can mean in any kind of queue.
    pub fn states_of(word: &str) -> Vec<State> {
        let families = [Family::JobQueue, Family::TransactionQueue, Family::Plain];
        let means = |state: State| {
            let is_word_of =
                |family: &Family| [false, true].iter().any(|&business| family.word(state, business) == word);
            state.word() == word || families.iter().any(is_word_of)
        };
        State::ALL.into_iter().filter(|state| means(*state)).collect()
    }

    /// Rejects an unknown status.
    pub fn check(&self) -> Result<()> {
        match self.status.as_deref() {
            Some(word) if !Self::status_names().contains(&word) => {
                let why = format!("must be one of {}", Self::status_names().join(", "));
                Err(Error::invalid("status", word, why))
            }
            _ => Ok(()),
        }
    }
}

/// A page of jobs.
#[derive(Clone, Debug, PartialEq)]
pub struct Page {
    /// The jobs, newest first.
    pub jobs: Vec<Found>,
    /// Where the next page begins, if there may be one.
    pub next: Option<u64>,
    /// Errors for unreadable namespaces. Jobs from the others are still listed.
    pub unreadable: Vec<Error>,
}

/// Which lanes of a namespace to list, by name.
#[derive(Clone, Debug)]
pub struct LaneFilter {
    /// The namespace.
    pub namespace: Namespace,
    /// Only this lane.
    pub name: Option<Label>,
    /// Start after this name.
    pub after: Option<Label>,
    /// The maximum number of results.
    pub limit: usize,
}

impl LaneFilter {
    /// All lanes of a namespace.
    pub fn all(namespace: Namespace) -> Self {
        Self { namespace, name: None, after: None, limit: usize::MAX }
    }
}

/// Selects the namespaces and details of an overview.
#[derive(Clone, Debug, Default)]
pub struct QueueFilter {
    /// Only this namespace.
    pub namespace: Option<Namespace>,
    /// Include workers and this many minutes of throughput, up to one day.
    pub activity: Option<usize>,
}

impl QueueFilter {
    /// One namespace with its workers and the last hour.
    pub fn closely(namespace: Namespace) -> Self {
        Self { namespace: Some(namespace), activity: Some(60) }
    }

    /// Whether the filter matches this namespace.
    pub fn takes(&self, namespace: &Namespace) -> bool {
        self.namespace.as_ref().is_none_or(|wanted| wanted == namespace)
    }
}

/// The namespaces of a ledger.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Overview {
    /// Each with its counts, by path.
    pub queues: Vec<(Queue, Tallies)>,
    /// The pause details of paused namespaces.
    pub pauses: BTreeMap<Namespace, Pause>,
    /// Workers and throughput, if requested.
    pub activity: BTreeMap<Namespace, Activity>,
    /// Namespaces that can't be read, and why.
    pub unreadable: Vec<Error>,
}
