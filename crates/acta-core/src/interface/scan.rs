//! The search conditions that no index covers.

use super::{JobFilter, JobQuery, OpenFailure, Page};
use crate::model::grouping::Signature;
use crate::model::search::{MAX_BYTES, Search};
use crate::model::{Job, grouping};
use crate::value::{Error, Label, Result, State, Timestamp, check_length};

/// A job can appear to end this long before its creation, because the clocks of two machines differ.
const SKEW_MS: i64 = 3_600_000;

/// Conditions that are checked job by job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scan {
    text: Option<Search>,
    finished_since: Option<Timestamp>,
    finished_until: Option<Timestamp>,
    code: Option<String>,
    group: Option<String>,
    import: Option<String>,
    is_handled: Option<bool>,
    is_cancelled: Option<bool>,
}

/// The part of a [`Scan`] that a database can check without returning the jobs. Every match passes it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Sieve {
    /// See [`JobQuery::finished_since`].
    pub finished_since: Option<Timestamp>,
    /// See [`JobQuery::finished_until`].
    pub finished_until: Option<Timestamp>,
    /// See [`JobQuery::cancelled`].
    pub is_cancelled: Option<bool>,
    /// A text in lower case. A job passes if its id, keys, payload, output or stored exception contains the text,
    /// ignoring case. It also passes if one of those is encrypted, has an escape or is not ASCII.
    pub text: Option<String>,
}

/// What [`Store::sift`](crate::Store::sift) has checked.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Sifted {
    /// The jobs that have passed.
    pub page: Page,
    /// For each of them, how many jobs were checked up to and including it.
    pub positions: Vec<u64>,
    /// How many jobs were checked.
    pub checked: u64,
    /// When the last of those was created.
    pub reached: Option<Timestamp>,
}

impl From<Page> for Sifted {
    fn from(page: Page) -> Self {
        let (checked, reached) = (page.jobs.len() as u64, page.jobs.last().map(|last| last.job.identity.created_at));
        Self { page, positions: (1..=checked).collect(), checked, reached }
    }
}

impl Scan {
    /// The conditions that a database can check first.
    pub fn sieve(&self) -> Sieve {
        let code = self.code.as_deref().and_then(Search::new);
        // A database accepts no NUL. A job can contain one only as an escape, so search for the backslash instead.
        let text = self.text.as_ref().or(code.as_ref()).map(|search| search.essence().replace('\0', "\\"));
        Sieve {
            finished_since: self.finished_since,
            finished_until: self.finished_until,
            is_cancelled: self.is_cancelled,
            text,
        }
    }

    /// Whether there are no conditions.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The id of the import whose jobs are wanted.
    pub fn import(&self) -> Option<&str> {
        self.import.as_deref()
    }

    /// Whether a job meets all conditions.
    pub fn matches(&self, job: &Job) -> bool {
        let (state, finished_at) = (job.standing.state, job.standing.finished_at);
        let code = job.detail.exception.as_ref().and_then(|exception| exception.code.as_ref());
        let is_in = |group: &str| {
            OpenFailure::exception_of(job).is_some_and(|exception| Signature::of(state, exception).is_in(group))
        };
        self.finished_since.is_none_or(|since| finished_at.is_some_and(|at| at >= since))
            && self.finished_until.is_none_or(|until| finished_at.is_some_and(|at| at < until))
            && self.is_handled.is_none_or(|wanted| wanted == job.handled().is_some())
            && self.is_cancelled.is_none_or(|wanted| wanted == (state == State::Cancelled))
            && self.code.as_ref().is_none_or(|wanted| code == Some(wanted))
            && self.import().is_none_or(|id| job.identity.attributes.import().is_some_and(|own| own.as_str() == id))
            && self.group.as_deref().is_none_or(is_in)
            && self.text.as_ref().is_none_or(|search| search.matches(job))
    }

    pub(super) fn check(&self) -> Result<()> {
        self.text.iter().try_for_each(Search::check)?;
        check_length("code", self.code.as_deref().unwrap_or_default(), MAX_BYTES)?;
        check_length("import", self.import().unwrap_or_default(), MAX_BYTES)?;
        self.group.as_deref().map_or(Ok(()), grouping::check_id)
    }
}

/// # Conditions that need a scan
impl JobQuery {
    /// Only jobs with this text in their key, payload, output or error, ignoring case. `field=value` also finds the
    /// payloads in which a member of that name, or of that path such as `customer.name`, has that value.
    ///
    /// A listing ignores a blank text, and an action refuses it.
    pub fn search(mut self, text: &str) -> Self {
        self.scan.text = Search::new(text);
        self.has_blank_search = self.scan.text.is_none();
        self
    }

    /// Only jobs that finished at or after this time.
    pub fn finished_since(mut self, time: Timestamp) -> Self {
        self.scan.finished_since = Some(time);
        self
    }

    /// Only jobs that finished before this time.
    pub fn finished_until(mut self, time: Timestamp) -> Self {
        self.scan.finished_until = Some(time);
        self
    }

    /// Only jobs whose latest exception has this code.
    pub fn code(mut self, code: &str) -> Self {
        (self.scan.code, self.needs_exception) = (Some(code.into()), true);
        self
    }

    /// Only jobs in the failure group, or the variant of a group, that has this id.
    pub fn group(mut self, id: &str) -> Self {
        (self.scan.group, self.needs_exception) = (Some(id.into()), true);
        self
    }

    /// Only the jobs that the import with this id added.
    pub fn import(mut self, id: &str) -> Self {
        self.scan.import = Some(id.into());
        self
    }

    /// Only the failures that are marked as handled, or only other jobs.
    pub fn handled(mut self, is_handled: bool) -> Self {
        self.scan.is_handled = Some(is_handled);
        self.needs_exception |= is_handled;
        self
    }

    /// Only the jobs that have failed for good and are not marked as handled.
    pub fn open_failures(self) -> Self {
        self.state(State::Failed).handled(false).cancelled(false)
    }

    /// Only cancelled jobs, or only others.
    pub fn cancelled(mut self, is_cancelled: bool) -> Self {
        self.scan.is_cancelled = Some(is_cancelled);
        self
    }

    /// Whether the query asks for the rows of one import, or for those with one key.
    pub fn names_rows(&self) -> bool {
        self.scan.import.is_some() || self.filter.key.is_some()
    }

    /// The import whose jobs are wanted, if no other condition than its queue narrows them.
    pub fn whole_import(&self) -> Option<&str> {
        let JobFilter { status, lane, key, since, .. } = &self.filter;
        let is_whole = (status, lane, key, since, &self.name, self.until) == (&None, &None, &None, &None, &None, None)
            && self.metadata.is_empty()
            && !self.without_children
            && self.scan == Scan { import: self.scan.import.clone(), ..Scan::default() };
        self.scan.import().filter(|_| is_whole)
    }

    /// Refuses a condition that is given but blank, as happens when a script's variable is empty. The action would
    /// otherwise change jobs that were not meant. [`JobQuery::check`] already refuses a blank status, name or group.
    pub fn check_for_action(&self) -> Result<()> {
        if self.has_blank_search {
            return Err(Error::invalid("q", "", "(the search text) is blank, so no job was changed; give it a value"));
        }
        let conditions = [
            ("key", self.filter.key.as_ref().map(Label::as_str)),
            ("lane", self.filter.lane.as_ref().map(Label::as_str)),
            ("code", self.scan.code.as_deref()),
            ("import", self.scan.import()),
        ];
        for (what, text) in conditions {
            if let Some(blank) = text.filter(|text| text.trim().is_empty()) {
                return Err(Error::invalid(what, blank, "is blank, so no job was changed; give it a value"));
            }
        }
        self.scan.text.iter().try_for_each(Search::check_has_value)
    }

    /// Whether the store must read payloads and outputs.
    pub fn needs_payloads(&self) -> bool {
        !self.without_payloads || self.scan.text.is_some()
    }

    /// Removes the search text from the query.
    pub fn take_search(&mut self) -> Option<Search> {
        self.scan.text.take()
    }

    /// Splits the query into an indexed query and the conditions to check on its results.
    pub fn split(mut self) -> (Self, Scan) {
        self.without_payloads = !self.needs_payloads();
        let created_until = self.scan.finished_until.map(|until| until.plus_ms(SKEW_MS));
        self.until = self.until.into_iter().chain(created_until).min();
        let scan = std::mem::take(&mut self.scan);
        (self, scan)
    }
}
