//! Searching for jobs.

use std::collections::BTreeMap;

use super::scan::Scan;
use crate::model::{Identity, Job, check_metadata};
use crate::value::{Error, Family, Label, Name, Namespace, Result, State, Timestamp};

/// Which jobs to list or act on. All conditions must hold. Start from `JobQuery::new()`, which matches every job.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "they are independent options")]
pub struct JobQuery {
    /// The basic conditions, the cursor and the page size.
    pub filter: JobFilter,
    /// Only in these queues, unless the list is empty.
    pub within: Vec<Namespace>,
    /// With this job name.
    pub name: Option<Name>,
    /// Enqueued before this time.
    pub until: Option<Timestamp>,
    /// List in the order of enqueueing instead of newest first.
    pub oldest_first: bool,
    /// The store need not read payloads and outputs. It may return a null payload and no output instead.
    pub without_payloads: bool,
    /// The store need not list jobs that have no exception.
    pub needs_exception: bool,
    /// Only the jobs with these row numbers, unless the list is empty.
    pub rows: Vec<u64>,
    /// With all of these entries in their metadata.
    pub metadata: BTreeMap<String, String>,
    /// Leave out the jobs that other jobs have spawned.
    pub without_children: bool,
    pub(crate) scan: Scan,
    /// A listing ignores a blank search text, but an action must refuse it.
    pub(crate) has_blank_search: bool,
}

impl JobQuery {
    /// One search of [`Store::newest_by_key`](crate::Store::newest_by_key).
    #[doc(hidden)]
    pub fn newest_by_key(queue: &Namespace, key: &Label, before: Option<u64>) -> Self {
        Self::new().queue(queue).key(key.as_str()).after(before).without_payloads().limit(1)
    }

    /// All jobs, newest first, 50 a page.
    pub fn new() -> Self {
        Self::default().limit(50)
    }

    /// Only in this queue.
    pub fn queue(mut self, queue: &Namespace) -> Self {
        self.filter.namespace = Some(queue.clone());
        self
    }

    /// Only in this state. `Running` also matches claimed jobs, because few workers report a start. In a job queue,
    /// `Failed` also matches cancelled jobs, which have that status there.
    pub fn state(self, state: State) -> Self {
        self.status(state.word())
    }

    /// Only with this status, such as `business-exception`, or with one of several, such as `waiting,running`.
    pub fn status(mut self, status: &str) -> Self {
        self.filter.status = Some(status.into());
        self
    }

    /// Only in this lane.
    pub fn lane(mut self, lane: &str) -> Self {
        self.filter.lane = Some(Label::trusted(lane));
        self
    }

    /// Only with this business key.
    pub fn key(mut self, key: &str) -> Self {
        self.filter.key = Some(Label::trusted(key));
        self
    }

    /// Only with this job name.
    pub fn name(self, name: &str) -> Self {
        Self { name: Some(Name::trusted(name)), ..self }
    }

    /// Only with this entry in their metadata. A job must match every entry that is given.
    pub fn metadata(mut self, key: &str, value: &str) -> Self {
        self.metadata.insert(key.into(), value.into());
        self
    }

    /// Only the jobs that no other job has spawned. Children inherit their parent's metadata.
    pub fn without_children(self) -> Self {
        Self { without_children: true, ..self }
    }

    /// Only jobs enqueued at or after this time.
    pub fn since(mut self, time: Timestamp) -> Self {
        self.filter.since = Some(time);
        self
    }

    /// Only jobs enqueued before this time.
    pub fn until(self, time: Timestamp) -> Self {
        Self { until: Some(time), ..self }
    }

    /// In the order of enqueueing.
    pub fn oldest_first(self) -> Self {
        Self { oldest_first: true, ..self }
    }

    /// Without payloads and outputs, which is much cheaper if they are large.
    pub fn without_payloads(self) -> Self {
        Self { without_payloads: true, ..self }
    }

    /// The page size, from 1 to 1,000. A page also ends once its payloads, outputs and exceptions reach 16 MiB.
    pub fn limit(mut self, jobs: usize) -> Self {
        self.filter.limit = jobs;
        self
    }

    /// Continues from the `next` of a page, or starts over with `None`.
    pub fn after(mut self, cursor: Option<u64>) -> Self {
        self.filter.after_row = cursor;
        self
    }

    /// Rejects an unknown status, and a lane, key, name or metadata that no job could have.
    pub fn check(&self) -> Result<()> {
        for (what, label) in [("lane", &self.filter.lane), ("key", &self.filter.key)] {
            label.iter().try_for_each(|label| Label::new(what, label.as_str()).map(drop))?;
        }
        self.name.iter().try_for_each(|name| Name::new("name", name.as_str()).map(drop))?;
        check_metadata(&self.metadata)?;
        self.scan.check()?;
        self.filter.check()
    }

    /// Whether the query covers this queue.
    pub fn covers(&self, namespace: &Namespace) -> bool {
        self.filter.namespace.as_ref().is_none_or(|wanted| wanted == namespace)
            && (self.within.is_empty() || self.within.contains(namespace))
    }

    /// Whether a job meets all conditions.
    pub fn matches(&self, namespace: &Namespace, job: &Job) -> bool {
        let (filter, Job { row, identity, standing: job_state, .. }) = (&self.filter, job);
        self.covers(namespace)
            && filter.takes_status(namespace, job_state.state, job_state.business)
            && (filter.lane.is_none() || filter.lane == identity.lane)
            && (filter.key.is_none() || filter.key == identity.key)
            && (self.name.is_none() || self.name == identity.name)
            && filter.since.is_none_or(|since| identity.created_at >= since)
            && self.until.is_none_or(|until| identity.created_at < until)
            && filter.after_row.is_none_or(|cursor| if self.oldest_first { *row > cursor } else { *row < cursor })
            && (self.rows.is_empty() || self.rows.contains(row))
            && (!self.needs_exception || job.detail.exception.is_some())
            && self.matches_attributes(identity)
            && self.scan.matches(job)
    }

    /// Whether a job meets the conditions on its metadata and its parent.
    #[doc(hidden)]
    pub fn matches_attributes(&self, job: &Identity) -> bool {
        self.metadata.iter().all(|(key, value)| job.attributes.metadata.get(key) == Some(value))
            && !(self.without_children && job.parent().is_some())
    }

    /// The number of jobs on a page, from 1 to 1,000.
    pub fn page_size(&self) -> usize {
        self.filter.limit.clamp(1, 1_000)
    }
}

/// The basic conditions of a [`JobQuery`], with its cursor and page size.
#[derive(Clone, Debug, Default)]
pub struct JobFilter {
    /// In this namespace.
    pub namespace: Option<Namespace>,
    /// With this status: a state name, or a status name of the kind of queue. Several are separated by commas.
    pub status: Option<String>,
    /// In this lane.
    pub lane: Option<Label>,
    /// With this business key.
    pub key: Option<Label>,
    /// Enqueued at or after.
    pub since: Option<Timestamp>,
    /// The pagination cursor, from [`Page::next`](crate::interface::Page::next).
    pub after_row: Option<u64>,
    /// The maximum number of results.
    pub limit: usize,
}

impl JobFilter {
    /// Whether a job of `namespace` has the wanted status.
    pub fn takes_status(&self, namespace: &Namespace, state: State, business: bool) -> bool {
        let is_own = |word| names_state(word, state) || word == namespace.family().word(state, business);
        self.status.as_deref().is_none_or(|status| words_of(status).any(is_own))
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

    /// The states that a [status](JobFilter::status) can mean in any kind of queue.
    pub fn states_of(status: &str) -> Vec<State> {
        let families = [Family::JobQueue, Family::TransactionQueue, Family::Plain];
        let means = |word: &str, state: State| {
            let is_word_of =
                |family: &Family| [false, true].iter().any(|&business| family.word(state, business) == word);
            names_state(word, state) || families.iter().any(is_word_of)
        };
        State::ALL.into_iter().filter(|state| words_of(status).any(|word| means(word, *state))).collect()
    }

    /// Rejects an unknown status.
    pub fn check(&self) -> Result<()> {
        match self.status.as_deref().into_iter().flat_map(words_of).find(|word| !Self::status_names().contains(word)) {
            Some(word) => {
                let why = format!("must be one of {}", Self::status_names().join(", "));
                Err(Error::invalid("status", word, why))
            }
            None => Ok(()),
        }
    }
}

fn words_of(status: &str) -> impl Iterator<Item = &str> {
    status.split(',').map(str::trim)
}

fn names_state(word: &str, state: State) -> bool {
    word == state.word() || (word == State::Running.word() && state.is_held())
}

impl From<JobFilter> for JobQuery {
    fn from(filter: JobFilter) -> Self {
        Self { filter, ..Self::default() }
    }
}
