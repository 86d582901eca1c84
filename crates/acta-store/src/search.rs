//! Job search for the SQL providers: pick the most selective index, read row numbers from it, then load and check them.

use std::collections::BTreeMap;

use acta_core::internal::page_bytes;
use acta_core::policy::MAX_BYTES_PER_CALL;
use acta_core::store::{FailurePage, Found, JobQuery, OpenFailure, Page};
use acta_core::{Error, Job, Namespace, Result, State, Timestamp};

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
    /// Up to `limit` open failures of these queues below the row `before`, newest first, within the byte budget.
    fn failures(&mut self, queues: &[i64], before: i64, limit: i64) -> Result<Vec<FailureRow>>;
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
    queues.retain(|_, queue| wanted.contains(queue));
    let before = after.and_then(|row| row.try_into().ok()).unwrap_or(i64::MAX);
    let rows = db.failures(&queues.keys().copied().collect::<Vec<_>>(), before, PAGE.try_into().unwrap_or(i64::MAX))?;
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

pub(crate) fn page(db: &mut impl Searchable, query: &JobQuery) -> Result<Page> {
    query.check()?;
    let mut queues = match &query.filter.namespace {
        Some(queue) => {
            let number = db.number_of(queue)?.ok_or_else(|| Error::not_found("queue", &queue.to_string()))?;
            BTreeMap::from([(number, queue.clone())])
        }
        None => db.queues()?,
    };
    queues.retain(|_, namespace| query.covers(namespace));
    let mut indexes = choose(query, &queues);
    let mut page = Page { jobs: Vec::new(), next: None, unreadable: Vec::new() };
    let (low, high) = match (query.filter.since, query.until) {
        (None, None) => (0, i64::MAX),
        (since, until) => db
            .created_between(since.map_or(0, Timestamp::as_millis), until.map_or(i64::MAX, Timestamp::as_millis))?
            .unwrap_or((1, 0)),
    };
    let limit = i64::try_from(query.page_size()).unwrap_or(1);
    let mut window = Window { low, high, limit, ascending: query.oldest_first };
    let mut cursor = query.filter.after_row.map(|row| i64::try_from(row).unwrap_or(i64::MAX));
    let mut bytes = 0;
    loop {
        match cursor {
            Some(row) if window.ascending => window.low = window.low.max(row.saturating_add(1)),
            Some(row) => window.high = window.high.min(row - 1),
            None => {}
        }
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
        cursor = rows.last().copied();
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
    indexes.extend(query.needs_exception.then_some(Index::Exception));
    if filter.status.is_none() && query.name.is_none() {
        if !indexes.is_empty() {
            return indexes;
        }
        if filter.namespace.is_none() && query.within.is_empty() {
            return vec![Index::All];
        }
    }
    let groups = queues.iter().flat_map(|(number, namespace)| {
        let counters = State::ALL.into_iter().map(|state| (state, false)).chain([(State::Failed, true)]);
        counters
            .filter(|(state, business)| filter.takes_status(namespace, *state, *business))
            .map(|(state, business)| [*number, i64::from(state.code()) + 16 * i64::from(business)])
    });
    indexes.push(Index::Status {
        groups: groups.collect::<serde_json::Value>().to_string(),
        name: query.name.as_ref().map(acta_core::Name::as_str),
    });
    indexes
}
