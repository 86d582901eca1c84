//! The released form of a [`JobQuery`].

use crate::store::JobQuery;
use crate::{Error, Family, Label, Namespace, Result, State, Timestamp};

/// The conditions of a [`JobQuery`] that the first release had.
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
    /// The pagination cursor, from [`Page::next`](crate::store::Page::next).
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

impl From<JobFilter> for JobQuery {
    fn from(filter: JobFilter) -> Self {
        Self { filter, ..Self::default() }
    }
}

impl JobFilter {
    /// The filter that says the same as `query`, for a store that knows only this form.
    pub(crate) fn of(query: JobQuery) -> Result<Self> {
        match query {
            JobQuery { filter, within, name: None, until: None, oldest_first: false, scan, .. }
                if within.is_empty() && scan.is_empty() =>
            {
                Ok(filter)
            }
            _ => Err(Error::unsupported("search")),
        }
    }
}
