//! The indexes that job search reads.

use std::collections::BTreeMap;

use crate::search::{Index, Searchable, Window};
use acta_core::{Job, Namespace, Result};

use super::codec::{self, NAMESPACE, get};
use super::connection::Param;
use super::session::{Session, params, statement};

pub(super) struct Indexes<'s>(pub(super) &'s Session);

impl Searchable for Indexes<'_> {
    fn exists(&mut self, namespace: &Namespace) -> Result<bool> {
        Ok(self.0.namespace(namespace)?.is_some())
    }

    fn queues(&mut self) -> Result<BTreeMap<i64, Namespace>> {
        // Stale statistics must not turn an ordered index scan into a scan and a sort.
        self.0.command("SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; SET LOCAL enable_sort = off; SET LOCAL jit = off")?;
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
            Index::Key { queues, key } => (by("key"), Some(queues), Some(*key)),
            Index::Lane { queues, lane } => (by("lane"), Some(queues), Some(*lane)),
            Index::Status { groups, name } => (statement!("search_status").into(), Some(groups), *name),
        };
        let params: &[Param<'_>] =
            params![window.low => INT8, window.high => INT8, window.limit => INT8, list => TEXT, value => TEXT];
        self.0.all(&window.ordered(&sql), params)?.iter().map(|row| get(row, 0)).collect()
    }

    fn load(&mut self, rows: &[i64]) -> Result<Vec<(i64, Job)>> {
        let rows = self.0.all(statement!("load"), params![rows => INT8_ARRAY])?;
        rows.iter().map(|row| Ok((get::<i32>(row, NAMESPACE)?.into(), codec::job(row, 0)?))).collect()
    }
}
