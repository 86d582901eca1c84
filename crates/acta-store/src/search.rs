//! Job search for the SQL providers: pick the most selective index, read row numbers from it, then load and check them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use acta_core::interface::{FailurePage, Found, JobQuery, OpenFailure, Page, Sieve, Sifted, page_bytes};
use acta_core::model::MAX_BYTES_PER_CALL;
use acta_core::{Error, Job, Namespace, Result, State, Timestamp};

/// The largest job whose text the database searches.
pub(crate) const MAX_SIFTED_BYTES: i64 = 8 << 10;
/// How many jobs one call sifts.
const MAX_SIFTED: usize = 10_000;

/// An index, and what to look up in it. Lists are JSON, which both databases can unnest.
pub(crate) enum Index<'q> {
    /// The primary key.
    All,
    /// The jobs that have an exception.
    Exception,
    Key {
        queues: String,
        key: &'q str,
    },
    Lane {
        queues: String,
        lane: &'q str,
    },
    /// `groups` lists a queue number, whether the jobs are children, a key and its value.
    Metadata {
        groups: String,
    },
    /// `groups` holds pairs of a queue number and a counter: the state, plus 16 for a business exception.
    Status {
        groups: String,
        name: Option<&'q str>,
    },
}

/// The first `limit` rows from `low` to `high`, inclusive.
#[derive(Clone, Copy)]
pub(crate) struct Window {
    pub(crate) low: i64,
    pub(crate) high: i64,
    pub(crate) limit: i64,
    pub(crate) ascending: bool,
}

impl Window {
    /// Moves past a row.
    fn pass(&mut self, row: Option<i64>) {
        match row {
            Some(row) if self.ascending => self.low = self.low.max(row.saturating_add(1)),
            Some(row) => self.high = self.high.min(row - 1),
            None => {}
        }
    }

    fn select(self, rows: &[u64]) -> Vec<i64> {
        let rows = rows.iter().filter_map(|row| i64::try_from(*row).ok());
        let rows: std::collections::BTreeSet<_> = rows.filter(|row| (self.low..=self.high).contains(row)).collect();
        let (rows, limit) = (rows.into_iter(), usize::try_from(self.limit).unwrap_or(0));
        if self.ascending { rows.take(limit).collect() } else { rows.rev().take(limit).collect() }
    }

    /// Turns a query that is written for descending order into the window's order.
    pub(crate) fn ordered(self, sql: &str) -> String {
        if self.ascending { sql.replace(" DESC", "") } else { sql.to_owned() }
    }
}

/// One snapshot of a database.
pub(crate) trait Searchable {
    fn number_of(&mut self, namespace: &Namespace) -> Result<Option<i64>>;
    fn queues(&mut self) -> Result<BTreeMap<i64, Namespace>>;
    /// The first and the last row created in a period.
    fn created_between(&mut self, since: i64, until: i64) -> Result<Option<(i64, i64)>>;
    fn rows(&mut self, index: &Index<'_>, window: Window) -> Result<Vec<i64>>;
    /// The jobs in the order of `rows`, each with its queue's number, up to the one that reaches the byte budget.
    fn load(&mut self, rows: &[i64], without_payloads: bool) -> Result<Vec<(i64, Job)>>;
    /// Up to `limit` open failures of these queues below the row `before`, newest first, within the byte budget. If
    /// `among` is given, only those rows are considered.
    fn failures(&mut self, queues: &[i64], before: i64, limit: i64, among: Option<&[i64]>) -> Result<Vec<FailureRow>>;
    /// The rows from `rows` and from `range` whose state and finish time pass the sieve, in any order.
    fn sift_states(&mut self, rows: &[i64], range: RangeInclusive<i64>, sieve: &Sieve) -> Result<Vec<i64>>;
    /// Those of these rows that pass a [`Sieve::text`] or are larger than [`MAX_SIFTED_BYTES`], in any order.
    fn sift_texts(&mut self, rows: &[i64], text: &str) -> Result<Vec<i64>>;
}

/// An open failure as it is stored.
pub(crate) struct FailureRow {
    pub(crate) row: i64,
    pub(crate) queue: i64,
    pub(crate) state: i64,
    pub(crate) at: Option<i64>,
    pub(crate) exception: String,
}

pub(crate) fn failures(db: &mut impl Searchable, wanted: &[Namespace], after: Option<u64>) -> Result<FailurePage> {
    /// Small enough that other reads do not wait long.
    const PAGE: usize = 10_000;
    let (wanted, mut queues) = (std::collections::BTreeSet::from_iter(wanted), db.queues()?);
    let has_others = queues.values().any(|queue| !wanted.contains(queue));
    queues.retain(|_, queue| wanted.contains(queue));
    let (before, limit) =
        (after.and_then(|row| row.try_into().ok()).unwrap_or(i64::MAX), PAGE.try_into().unwrap_or(i64::MAX));
    // The index of exceptions spans all queues, so it is faster only if the chosen queues have a large backlog.
    let mut among = None;
    if has_others {
        let may_be_open =
            |_: &Namespace, state, _| !matches!(state, State::Waiting | State::Succeeded | State::Cancelled);
        let index = Index::Status { groups: status_groups(&queues, may_be_open), name: None };
        among = Some(db.rows(&index, Window { low: 0, high: before - 1, limit, ascending: false })?);
        among.take_if(|rows| rows.len() == PAGE);
    }
    let rows = db.failures(&queues.keys().copied().collect::<Vec<_>>(), before, limit, among.as_deref())?;
    let is_full = rows.len() == PAGE || rows.iter().map(|row| row.exception.len()).sum::<usize>() >= MAX_BYTES_PER_CALL;
    let mut page = FailurePage::default();
    page.next = rows.last().filter(|_| is_full).map(|last| last.row.cast_unsigned());
    for FailureRow { row, queue, state, at, exception } in rows {
        let (Some(queue), Some(state)) = (queues.get(&queue), State::from_code(state)) else { continue };
        let exception = serde_json::from_str(&exception).map_err(|error| Error::Unreadable {
            place: format!("the exception of row {row}"),
            why: error.to_string(),
        })?;
        let at = at.map(Timestamp::from_millis);
        page.failures.push(OpenFailure::new(queue.clone(), row.cast_unsigned(), (state, at), exception));
    }
    Ok(page)
}

/// The queues that a query covers, by number.
fn queues_of(db: &mut impl Searchable, query: &JobQuery) -> Result<BTreeMap<i64, Namespace>> {
    query.check()?;
    let mut queues = match &query.filter.namespace {
        Some(queue) => {
            let number = db.number_of(queue)?.ok_or_else(|| Error::not_found("queue", &queue.to_string()))?;
            BTreeMap::from([(number, queue.clone())])
        }
        None => db.queues()?,
    };
    queues.retain(|_, namespace| query.covers(namespace));
    Ok(queues)
}

/// The first `limit` rows after the query's cursor, within its period.
fn first_window(db: &mut impl Searchable, query: &JobQuery, limit: usize) -> Result<Window> {
    let (low, high) = match (query.filter.since, query.until) {
        (None, None) => (0, i64::MAX),
        (since, until) => db
            .created_between(since.map_or(0, Timestamp::as_millis), until.map_or(i64::MAX, Timestamp::as_millis))?
            .unwrap_or((1, 0)),
    };
    let mut window = Window { low, high, limit: limit.try_into().unwrap_or(1), ascending: query.oldest_first };
    window.pass(query.filter.after_row.map(|row| i64::try_from(row).unwrap_or(i64::MAX)));
    Ok(window)
}

/// See [`Store::sift`](acta_core::Store::sift).
pub(crate) fn sift(db: &mut impl Searchable, query: &JobQuery, sieve: &Sieve) -> Result<Sifted> {
    let queues = queues_of(db, query)?;
    let ([index], []) = (&choose(query, &queues)[..], &query.rows[..]) else {
        return page_of(db, query, &queues).map(Sifted::from);
    };
    let limit = query.filter.limit.clamp(1, MAX_SIFTED);
    let window = first_window(db, query, limit)?;
    let rows = db.rows(index, window)?;
    let mut passed = rows.clone();
    if sieve.finished_since.is_some() || sieve.finished_until.is_some() || sieve.is_cancelled.is_some() {
        // Reading a range costs a third as much as probing for each of its rows.
        let (first, last) = (rows.first().copied().unwrap_or(1), rows.last().copied().unwrap_or(1));
        passed = if first.abs_diff(last) < 2 * rows.len() as u64 {
            db.sift_states(&[], first.min(last)..=first.max(last), sieve)?
        } else {
            db.sift_states(&rows, RangeInclusive::new(1, 0), sieve)?
        };
    }
    if let Some(text) = sieve.text.as_ref().filter(|_| !passed.is_empty()) {
        passed = db.sift_texts(&passed, text)?;
    }
    // Always load the last job, because it shows how far the search has got.
    passed.extend(rows.last());
    passed.sort_unstable();
    let wanted: Vec<_> = rows.iter().copied().filter(|row| passed.binary_search(row).is_ok()).collect();
    let (mut sifted, mut positions) =
        (Sifted::from(Page { jobs: Vec::new(), next: None, unreadable: Vec::new() }), rows.iter().zip(1..));
    for (queue, job) in db.load(&wanted, !query.needs_payloads())? {
        sifted.checked = positions.find(|(row, _)| row.cast_unsigned() == job.row).map_or(0, |(_, position)| position);
        (sifted.reached, sifted.page.next) = (Some(job.identity.created_at), Some(job.row));
        if let Some(namespace) = queues.get(&queue).filter(|namespace| query.matches(namespace, &job)) {
            sifted.positions.push(sifted.checked);
            sifted.page.jobs.push(Found { namespace: namespace.clone(), job });
        }
    }
    sifted.page.next.take_if(|_| rows.len() < limit && sifted.checked == rows.len() as u64);
    Ok(sifted)
}

pub(crate) fn page(db: &mut impl Searchable, query: &JobQuery) -> Result<Page> {
    let queues = queues_of(db, query)?;
    page_of(db, query, &queues)
}

fn page_of(db: &mut impl Searchable, query: &JobQuery, queues: &BTreeMap<i64, Namespace>) -> Result<Page> {
    let (mut indexes, mut window) = (choose(query, queues), first_window(db, query, query.page_size())?);
    let mut page = Page { jobs: Vec::new(), next: None, unreadable: Vec::new() };
    let mut bytes = 0;
    loop {
        let rows = if query.rows.is_empty() { db.rows(&indexes[0], window)? } else { window.select(&query.rows) };
        let is_full = visit(db, &rows, !query.needs_payloads(), |queue, job| {
            if let Some(namespace) = queues.get(&queue).filter(|namespace| query.matches(namespace, &job)) {
                bytes += page_bytes(&job);
                page.jobs.push(Found { namespace: namespace.clone(), job });
            }
            page.jobs.len() == query.page_size() || bytes >= MAX_BYTES_PER_CALL
        })?;
        if is_full {
            return Ok(Page { next: page.jobs.last().map(|last| last.job.row), ..page });
        }
        if i64::try_from(rows.len()).is_ok_and(|count| count < window.limit) {
            return Ok(page);
        }
        // The index does not cover every condition, so continue in larger steps. Each index lists all matches, so
        // alternating between them costs at most about twice as much as using the more selective one.
        indexes.rotate_left(1);
        window.pass(rows.last().copied());
        window.limit = (window.limit * 4).min(1_000);
    }
}

/// Loads these rows in order, one byte budget at a time, until `is_enough` returns true. Returns whether it did.
pub(crate) fn visit(
    db: &mut impl Searchable,
    mut rows: &[i64],
    without_payloads: bool,
    mut is_enough: impl FnMut(i64, Job) -> bool,
) -> Result<bool> {
    while !rows.is_empty() {
        let jobs = db.load(rows, without_payloads)?;
        let last = jobs.last().and_then(|(_, last)| rows.iter().position(|row| row.cast_unsigned() == last.row));
        rows = last.map_or(&[], |last| &rows[last + 1..]);
        if jobs.into_iter().any(|(queue, job)| is_enough(queue, job)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The jobs in these rows, without their payloads. `queues` names their queues.
pub(crate) fn outlines(
    db: &mut impl Searchable,
    rows: &[i64],
    queues: &BTreeMap<i64, Namespace>,
) -> Result<Vec<Found>> {
    let mut found = Vec::with_capacity(rows.len());
    visit(db, rows, true, |queue, job| {
        found.extend(queues.get(&queue).map(|namespace| Found { namespace: namespace.clone(), job }));
        false
    })?;
    Ok(found)
}

fn choose<'q>(query: &'q JobQuery, queues: &BTreeMap<i64, Namespace>) -> Vec<Index<'q>> {
    let filter = &query.filter;
    let numbers = || queues.keys().copied().collect::<serde_json::Value>().to_string();
    let mut indexes =
        Vec::from_iter(filter.key.as_ref().map(|key| Index::Key { queues: numbers(), key: key.as_str() }));
    indexes.extend(filter.lane.as_ref().map(|lane| Index::Lane { queues: numbers(), lane: lane.as_str() }));
    for (key, value) in &query.metadata {
        let kinds = if query.without_children { &[false][..] } else { &[false, true] };
        let groups = queues.keys().flat_map(|queue| kinds.iter().map(move |is_child| (queue, is_child, key, value)));
        indexes.push(Index::Metadata { groups: serde_json::json!(groups.collect::<Vec<_>>()).to_string() });
    }
    indexes.extend(query.needs_exception.then_some(Index::Exception));
    if filter.status.is_none() && query.name.is_none() {
        if !indexes.is_empty() {
            return indexes;
        }
        if filter.namespace.is_none() && query.within.is_empty() {
            return vec![Index::All];
        }
    }
    indexes.push(Index::Status {
        groups: status_groups(queues, |namespace, state, business| filter.takes_status(namespace, state, business)),
        name: query.name.as_ref().map(acta_core::Name::as_str),
    });
    indexes
}

/// The `groups` of an [`Index::Status`]. `takes` gets a queue, a state and whether that is a business exception.
fn status_groups(queues: &BTreeMap<i64, Namespace>, takes: impl Fn(&Namespace, State, bool) -> bool) -> String {
    let groups = queues.iter().flat_map(|(number, namespace)| {
        let counters = State::ALL.into_iter().map(|state| (state, false)).chain([(State::Failed, true)]);
        counters
            .filter(|(state, business)| takes(namespace, *state, *business))
            .map(|(state, business)| [*number, i64::from(state.code()) + 16 * i64::from(business)])
    });
    groups.collect::<serde_json::Value>().to_string()
}
