//! The indexes that job search reads.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use acta_core::interface::{Found, JobQuery, Sieve, page_bytes};
use acta_core::model::MAX_BYTES_PER_CALL;
use acta_core::{Detail, Error, Identity, Job, JobId, Label, Namespace, Result, Timestamp};
use rusqlite::Params;

use super::codec;
use super::connection::statement;
use super::rows::jobs::detail;
use super::session::{Session, queue_columns};
use crate::search::{self, FailureRow, Index, Searchable, Window};

/// The lane index is divided into blocks of 2^12 rows.
const BLOCK_BITS: u32 = 12;

pub(super) struct Indexes<'s, 'a>(pub(super) &'s mut Session<'a>);

impl Indexes<'_, '_> {
    fn numbers(&self, sql: &str, params: impl Params) -> Result<Vec<i64>> {
        let run =
            || self.0.db.raw.prepare_cached(sql)?.query_map(params, |row| row.get(0))?.collect::<rusqlite::Result<_>>();
        run().map_err(|error| self.0.db.fault(&error))
    }

    pub(super) fn job(&mut self, id: &JobId, without_payload: bool) -> Result<Found> {
        let (namespace, row) = self.0.locate(id)?;
        let (_, job) = self.load(&[row], without_payload)?.pop().ok_or_else(|| Error::not_found("job", id.as_str()))?;
        Ok(Found { namespace, job })
    }

    pub(super) fn oldest_ready(&mut self, wanted: Vec<Namespace>, limit: usize) -> Result<Vec<Found>> {
        let (mut queues, mut rows) = (BTreeMap::new(), Vec::new());
        for queue in wanted {
            let Some(ns) = self.number_of(&queue)? else { continue };
            rows.extend(self.first_ready(ns, limit)?);
            queues.insert(ns, queue);
        }
        search::outlines(self, &rows, &queues)
    }

    /// Reads the first ready rows per job name. Overviews do this for every queue, where a search would cost far more.
    fn first_ready(&self, ns: i64, limit: usize) -> Result<Vec<i64>> {
        let (mut rows, mut after, most) = (Vec::new(), -1, i64::try_from(limit).unwrap_or(i64::MAX));
        loop {
            let found: Vec<(i64, i64)> =
                self.0.db.all(statement!("ready_after"), (ns, after, most), |row| row.try_into())?;
            let Some(&(name, _)) = found.first().filter(|_| found.len() == limit) else {
                rows.extend(found.iter().map(|(_, row)| row));
                break;
            };
            rows.extend(found.iter().filter(|(of, _)| *of == name).map(|(_, row)| row));
            after = name;
        }
        rows.sort_unstable();
        rows.truncate(limit);
        Ok(rows)
    }

    fn lane_rows(&self, queues: &str, lane: &str, window: Window) -> Result<Vec<i64>> {
        let (next, in_block) =
            (window.ordered(query!("sqlite/search_all")), window.ordered(query!("sqlite/search_lane")));
        let Window { mut low, mut high, mut limit, ascending } = window;
        let mut rows = Vec::new();
        while limit > 0
            && let Some(row) = self.numbers(&next, (low, high, 1))?.pop()
        {
            let block = row >> BLOCK_BITS;
            for row in self.numbers(&in_block, (low, high, limit, queues, lane, block))? {
                rows.push(row);
                limit -= 1;
            }
            if ascending {
                low = (block + 1) << BLOCK_BITS;
            } else {
                high = (block << BLOCK_BITS) - 1;
            }
        }
        Ok(rows)
    }
}

impl Searchable for Indexes<'_, '_> {
    fn number_of(&mut self, namespace: &Namespace) -> Result<Option<i64>> {
        Ok(self.0.namespace(namespace)?.map(|(ns, _)| ns))
    }

    fn queues(&mut self) -> Result<BTreeMap<i64, Namespace>> {
        let rows = self.0.db.all(statement!("namespaces"), [], queue_columns)?;
        rows.into_iter().map(|row| self.0.queue_of(row).map(|(ns, queue)| (ns, queue.namespace))).collect()
    }

    fn created_between(&mut self, since: i64, until: i64) -> Result<Option<(i64, i64)>> {
        self.0.db.first(statement!("created_between"), (since, until), |row| row.try_into())
    }

    fn rows(&mut self, index: &Index<'_>, window: Window) -> Result<Vec<i64>> {
        let Window { low, high, limit, .. } = window;
        match index {
            Index::All => self.numbers(&window.ordered(query!("sqlite/search_all")), (low, high, limit)),
            Index::Exception => self.numbers(&window.ordered(query!("sqlite/search_exception")), (low, high, limit)),
            Index::Key { queues, key } => {
                self.numbers(&window.ordered(query!("sqlite/search_key")), (low, high, limit, queues, key))
            }
            Index::Lane { queues, lane } => self.lane_rows(queues, lane, window),
            Index::Metadata { .. } if super::migrate::format(self.0.db)?.admits_previous_release() => {
                self.rows(&Index::All, window)
            }
            Index::Metadata { groups } => {
                self.numbers(&window.ordered(query!("sqlite/search_metadata")), (low, high, limit, groups))
            }
            Index::Status { groups, name } => {
                self.numbers(&window.ordered(query!("sqlite/search_status")), (low, high, limit, groups, name))
            }
        }
    }

    fn failures(&mut self, queues: &[i64], before: i64, limit: i64, among: Option<&[i64]>) -> Result<Vec<FailureRow>> {
        let (sql, list) =
            among.map_or((query!("sqlite/failures"), queues), |rows| (query!("sqlite/failures_among"), rows));
        let read = || {
            let mut statement = self.0.db.raw.prepare_cached(sql)?;
            let mut rows = statement.query((serde_json::json!(list).to_string(), before, limit))?;
            let (mut failures, mut bytes) = (Vec::new(), 0);
            while bytes < MAX_BYTES_PER_CALL
                && let Some(found) = rows.next()?
            {
                let (row, queue, state, at, exception) = found.try_into()?;
                let failure = FailureRow { row, queue, state, at, exception };
                bytes += failure.exception.len();
                failures.push(failure);
            }
            Ok(failures)
        };
        read().map_err(|error| self.0.db.fault(&error))
    }

    fn sift_states(&mut self, rows: &[i64], range: RangeInclusive<i64>, sieve: &Sieve) -> Result<Vec<i64>> {
        let [since, until] = [sieve.finished_since, sieve.finished_until].map(|time| time.map(Timestamp::as_millis));
        self.numbers(
            query!("sqlite/sift_states"),
            (serde_json::json!(rows).to_string(), since, until, sieve.is_cancelled, range.start(), range.end()),
        )
    }

    fn sift_texts(&mut self, rows: &[i64], text: &str) -> Result<Vec<i64>> {
        self.numbers(query!("sqlite/sift_texts"), (serde_json::json!(rows).to_string(), text, search::MAX_SIFTED_BYTES))
    }

    fn load(&mut self, rows: &[i64], without_payloads: bool) -> Result<Vec<(i64, Job)>> {
        let (db, mut jobs, mut bytes) = (self.0.db, Vec::new(), 0);
        for number in rows {
            let found = db.first(statement!("load"), (number, !without_payloads), |row| {
                Ok((codec::candidate(row)?, row.get(1 + codec::STATE_WIDTH + codec::IDENTITY_WIDTH)?))
            })?;
            let Some(((row, job_state, identity), ns)) = found else { continue };
            let detail = if job_state.has_detail { detail(db, row, !without_payloads)? } else { Detail::default() };
            let job = Job { row, identity, standing: job_state, detail };
            bytes += page_bytes(&job);
            jobs.push((ns, job));
            if bytes >= MAX_BYTES_PER_CALL {
                break;
            }
        }
        Ok(jobs)
    }
}

/// See [`Store::newest_by_key`](acta_core::Store::newest_by_key).
pub(super) fn newest_by_key(
    session: &mut Session<'_>,
    namespace: &Namespace,
    keys: &[(Label, Option<u64>)],
) -> Result<Vec<Option<Identity>>> {
    let (ns, _) = session.namespace(namespace)?.ok_or_else(|| Error::not_found("queue", &namespace.to_string()))?;
    let mut indexes = Indexes(session);
    let newest = |(key, before): &(Label, Option<u64>)| {
        // An import asks for many keys, of which few exist.
        if indexes.0.db.first(statement!("has_business_key"), (ns, key.as_str()), |_| Ok(()))?.is_none() {
            return Ok(None);
        }
        let page = search::page(&mut indexes, &JobQuery::newest_by_key(namespace, key, *before))?;
        Ok(page.jobs.into_iter().next().map(|found| found.job.identity))
    };
    keys.iter().map(newest).collect()
}

/// See [`Store::keys_after`](acta_core::Store::keys_after).
pub(super) fn keys_after(
    session: &mut Session<'_>,
    queue: &Namespace,
    after: &str,
    limit: usize,
) -> Result<Vec<Label>> {
    let (ns, _) = session.namespace(queue)?.ok_or_else(|| Error::not_found("queue", &queue.to_string()))?;
    let params = (ns, after, i64::try_from(limit).unwrap_or(i64::MAX));
    session.db.all(statement!("keys_after"), params, |row| row.get::<_, String>(0).map(Label::trusted))
}
