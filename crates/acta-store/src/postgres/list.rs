//! The indexes that job search reads.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use acta_core::interface::{Found, Sieve};
use acta_core::model::MAX_BYTES_PER_CALL;
use acta_core::{Job, Namespace, Result};

use super::codec::{self, NAMESPACE, get};
use super::connection::Param;
use super::rows::cells::millis;
use super::rows::most;
use super::session::{Session, params, statement};
use crate::search::{self, FailureRow, Index, Searchable, Window};

pub(super) struct Indexes<'s>(pub(super) &'s Session);

impl Indexes<'_> {
    pub(super) fn oldest_ready(&mut self, wanted: &BTreeSet<Namespace>, limit: usize) -> Result<Vec<Found>> {
        let mut queues = match wanted.first() {
            Some(only) if wanted.len() == 1 => self.number_of(only)?.map(|ns| (ns, only.clone())).into_iter().collect(),
            _ => self.queues()?,
        };
        queues.retain(|_, queue| wanted.contains(queue));
        let numbers: Vec<i64> = queues.keys().copied().collect();
        let rows = self.0.all(statement!("oldest_ready"), params![numbers => INT8_ARRAY, most(limit) => INT8])?;
        let rows = rows.iter().map(|row| get(row, 0)).collect::<Result<Vec<_>>>()?;
        search::outlines(self, &rows, &queues)
    }
}

impl Searchable for Indexes<'_> {
    fn number_of(&mut self, namespace: &Namespace) -> Result<Option<i64>> {
        Ok(self.0.namespace(namespace)?.map(|(ns, _)| ns.into()))
    }

    fn queues(&mut self) -> Result<BTreeMap<i64, Namespace>> {
        Ok(self.0.namespaces()?.into_iter().map(|(ns, queue)| (ns.into(), queue.namespace)).collect())
    }

    fn created_between(&mut self, since: i64, until: i64) -> Result<Option<(i64, i64)>> {
        let row = self.0.first(statement!("created_between"), params![since => INT8, until => INT8])?;
        row.map(|row| Ok((get(&row, 0)?, get(&row, 1)?))).transpose()
    }

    fn rows(&mut self, index: &Index<'_>, window: Window) -> Result<Vec<i64>> {
        let by = |column| statement!("search_column").replace("{column}", column);
        let (sql, list, value) = match index {
            Index::All => (statement!("search_all").into(), None, None),
            Index::Exception => (statement!("search_exception").into(), None, None),
            Index::Key { queues, key } => (by("key"), Some(queues), Some(*key)),
            Index::Lane { queues, lane } => (by("lane"), Some(queues), Some(*lane)),
            Index::Metadata { groups } => (statement!("search_metadata").into(), Some(groups), None),
            Index::Status { groups, name } => (statement!("search_status").into(), Some(groups), *name),
        };
        let params: &[Param<'_>] =
            params![window.low => INT8, window.high => INT8, window.limit => INT8, list => TEXT, value => TEXT];
        // One array is cheaper to send and to decode than thousands of rows.
        get(&self.0.one(&format!("SELECT ARRAY(\n{}\n)", window.ordered(&sql)), params)?, 0)
    }

    fn failures(&mut self, queues: &[i64], before: i64, limit: i64, among: Option<&[i64]>) -> Result<Vec<FailureRow>> {
        let params = params![queues => INT8_ARRAY, before => INT8, limit => INT8, among => INT8_ARRAY];
        let rows = self.0.all(statement!("failures"), params)?;
        let failure = |row| {
            Ok(FailureRow {
                row: get(row, 0)?,
                queue: get::<i32>(row, 1)?.into(),
                state: get::<i16>(row, 2)?.into(),
                at: get(row, 3)?,
                exception: get(row, 4)?,
            })
        };
        rows.iter().map(failure).collect()
    }

    fn sift_states(&mut self, rows: &[i64], range: RangeInclusive<i64>, sieve: &Sieve) -> Result<Vec<i64>> {
        let (since, until) = (millis(sieve.finished_since), millis(sieve.finished_until));
        let (low, high) = range.into_inner();
        let params = params![
            rows => INT8_ARRAY, since => INT8, until => INT8, sieve.is_cancelled => BOOL, low => INT8, high => INT8
        ];
        self.0.all(statement!("sift_states"), params)?.iter().map(|row| get(row, 0)).collect()
    }

    fn sift_texts(&mut self, rows: &[i64], text: &str) -> Result<Vec<i64>> {
        let params = params![rows => INT8_ARRAY, text => TEXT, search::MAX_SIFTED_BYTES => INT8];
        self.0.all(statement!("sift_texts"), params)?.iter().map(|row| get(row, 0)).collect()
    }

    fn load(&mut self, rows: &[i64], without_payloads: bool) -> Result<Vec<(i64, Job)>> {
        let params = params![rows => INT8_ARRAY, most(MAX_BYTES_PER_CALL) => INT8, !without_payloads => BOOL];
        let rows = self.0.all(statement!("load"), params)?;
        rows.iter().map(|row| Ok((get::<i32>(row, NAMESPACE)?.into(), codec::job(row, 0)?))).collect()
    }
}
