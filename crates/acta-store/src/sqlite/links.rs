//! The index of dependencies and children, and the notices.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use acta_core::interface::{LinkPage, LinkQuery, Relation, Spawn, Spawned};
use acta_core::model::{ChildCounts, LinkStatus};
use acta_core::rules::links::{EndedWaiter, Links, MAX_HOPS, MAX_LISTED_DEPENDENTS, OpenFailure, Peer};
use acta_core::{Attributes, JobId, Json, Name, Namespace, Result};
use rusqlite::Row;

use super::codec::{self, NamespaceNumber};
use super::connection::{Statement, statement};
use super::list::Indexes;
use super::rows::SqlRows;
use super::session::Session;
use super::writes::existing;
use crate::links::{self, LinkRow};

/// The last parameter of `save_links`.
pub(super) fn sources<'i>(ids: impl IntoIterator<Item = &'i JobId>) -> String {
    let pairs: Vec<_> = ids.into_iter().map(|id| (id.row().map(u64::cast_signed), id)).collect();
    serde_json::json!(pairs).to_string()
}

impl Session<'_> {
    /// Whether the ledger has any link or notice. If not, workflows need no further statements.
    pub(super) fn has_links(&mut self) -> Result<bool> {
        if self.memory.has_links.is_none() {
            self.memory.has_links = self.db.first(statement!("has_links"), [], |row| row.get(0))?;
        }
        Ok(self.memory.has_links == Some(true))
    }

    /// Indexes the links of the jobs in `rows`, in any queue, and notifies the jobs.
    pub(super) fn index_links(&mut self, rows: RangeInclusive<i64>, step: Option<&str>) -> Result<()> {
        let (db, (first, last)) = (self.db, rows.into_inner());
        let read = |row: &Row<'_>| <(i64, NamespaceNumber, String)>::try_from(row);
        let save = |job, ns, is_child: bool, position: i64, sources: String| {
            db.execute(statement!("save_links"), (job, ns, is_child, position, sources)).map(drop)
        };
        self.memory.has_links = Some(true);
        if step.is_none() {
            for (job, ns, text) in db.all(statement!("waiters"), (first, last), read)? {
                let attributes: Attributes = serde_json::from_str(&text).unwrap_or_default();
                save(job, ns, false, 1, sources(&attributes.after))?;
                db.execute(statement!("notify"), [job])?;
            }
        }
        let spawns = match step {
            Some(step) => db.all(statement!("spawn"), (first, step), read)?,
            None => db.all(statement!("spawns"), (first, last), read)?,
        };
        for (job, ns, text) in spawns {
            let spawned = Spawned::from_step(&Json::trusted(text))?;
            if !spawned.detached {
                let earlier = spawned.children.saturating_sub(spawned.created().count() as u64);
                save(job, ns, true, earlier.cast_signed() + 1, sources(spawned.created()))?;
            }
            if step.is_none() {
                db.execute(statement!("notify"), [job])?;
                // The copy may have been made after a parent was cancelled but before its children were.
                self.notify(statement!("notify_linked"), [format!("[{job}]")])?;
            }
        }
        Ok(())
    }

    /// Runs a statement that adds notices, and wakes their queues.
    pub(super) fn notify(&mut self, statement: Statement, params: impl rusqlite::Params) -> Result<()> {
        let queues: BTreeSet<NamespaceNumber> = self.db.all(statement, params, |row| row.get(0))?.into_iter().collect();
        for ns in queues {
            let path: Option<String> = self.db.first(statement!("path_of"), [ns], |row| row.get(0))?;
            path.and_then(|path| path.parse().ok()).inspect(|queue| self.wake(queue));
        }
        Ok(())
    }

    /// Cuts the links between a queue that is being deleted and the others.
    pub(super) fn unlink_queue(&mut self, ns: NamespaceNumber) -> Result<()> {
        self.notify(statement!("notify_of_deletion"), [ns])?;
        self.db.execute(statement!("unlink_sources"), [ns])?;
        self.db.execute(statement!("unlink_waiters"), [ns]).map(drop)
    }
}

pub(super) fn spawn(session: &mut Session<'_>, spawn: &Spawn) -> Result<Spawned> {
    let lineage = match existing(session, &spawn.namespace, |rules| rules.begin_spawn(spawn))? {
        Ok(lineage) => lineage,
        Err(saved) => return Ok(saved),
    };
    session.ensure_namespace(&spawn.children.namespace)?;
    let spawned =
        existing(session, &spawn.children.namespace, |rules| rules.add_children(&spawn.children.jobs, &lineage))?;
    existing(session, &spawn.namespace, |rules| rules.end_spawn(spawn, &spawned)).map(|()| spawned)
}

pub(super) fn page(session: &mut Session<'_>, query: &LinkQuery) -> Result<LinkPage> {
    let ((_, job), (after, last, status, limit)) = (session.locate(&query.id)?, links::bounds(query));
    let read = |row: &Row<'_>| LinkRow::try_from(row);
    let rows = if query.relation == Relation::Dependents {
        session.db.all(statement!("dependents"), (job, after, status, limit), read)?
    } else {
        let params = (job, after, last, status, limit, query.relation == Relation::Children);
        session.db.all(statement!("awaited_jobs"), params, read)?
    };
    links::page(&mut Indexes(session), query, rows)
}

pub(super) fn child_counts(session: &mut Session<'_>, id: &JobId, first: Option<u64>) -> Result<ChildCounts> {
    let (_, job) = session.locate(id)?;
    let rows = session.db.all(statement!("child_counts"), (job, links::last_position(first)), counts_in)?;
    Ok(rows.first().copied().unwrap_or_default())
}

fn counts_in(row: &Row<'_>) -> rusqlite::Result<ChildCounts> {
    use LinkStatus::{Cancelled, Failed, Missing, Succeeded, Unfinished};
    let columns = [Unfinished, Succeeded, Failed, Cancelled, Missing].into_iter().enumerate();
    columns.map(|(column, status)| Ok((status, codec::number(row, column)?))).collect()
}

pub(super) fn cancelled_dependents(session: &mut Session<'_>) -> Result<Vec<(Namespace, JobId)>> {
    let read = |row: &Row<'_>| Ok((row.get::<_, String>(0)?, codec::id(row, 1)?));
    let found = session.db.all(statement!("cancelled_dependents"), [MAX_LISTED_DEPENDENTS.cast_signed()], read)?;
    found.into_iter().map(|(path, id)| Ok((path.parse()?, id))).collect()
}

pub(super) fn notified_queues(session: &mut Session<'_>) -> Result<Vec<Namespace>> {
    let paths: Vec<String> = session.db.all(statement!("notified_queues"), [], |row| row.get(0))?;
    Ok(paths.iter().filter_map(|path| path.parse().ok()).collect())
}

impl SqlRows<'_, '_> {
    /// Writes buffered changes, then updates the links of the changed jobs and notifies the linked jobs.
    pub(super) fn flush_links(&mut self) -> Result<()> {
        self.flush()?;
        let announced = std::mem::take(&mut self.announced);
        if announced.is_empty() || !self.session.has_links()? {
            return Ok(());
        }
        let rows = serde_json::Value::from(announced).to_string();
        self.session.db.execute(statement!("update_links"), [&rows])?;
        self.session.notify(statement!("notify_linked"), [&rows])
    }

    fn linked<T>(
        &mut self,
        statement: Statement,
        params: impl rusqlite::Params,
        read: impl Fn(&Row<'_>) -> rusqlite::Result<T>,
    ) -> Result<Vec<T>> {
        if !self.session.has_links()? {
            return Ok(Vec::new());
        }
        self.flush_links()?;
        self.session.db.all(statement, params, read)
    }
}

impl Links for SqlRows<'_, '_> {
    fn peer(&mut self, id: &JobId) -> Result<Option<Peer>> {
        self.flush()?;
        let read = |row: &Row<'_>| Ok(Peer::of_attributes(row.get::<_, Option<String>>(0)?.as_deref()));
        self.session.db.first(statement!("peer"), (id.row().map(u64::cast_signed), id.as_str()), read)
    }

    fn index(&mut self, rows: RangeInclusive<u64>, step: Option<&str>) -> Result<()> {
        self.flush()?;
        if step.is_none() {
            self.session.wake(&self.queue.namespace);
        }
        self.session.index_links(rows.start().cast_signed()..=rows.end().cast_signed(), step)
    }

    fn announce(&mut self, row: u64) -> Result<()> {
        self.announced.push(row);
        Ok(())
    }

    fn notify(&mut self, row: u64) -> Result<()> {
        self.flush()?;
        self.session.memory.has_links = Some(true);
        self.session.wake(&self.queue.namespace);
        self.session.db.execute(statement!("notify"), [row.cast_signed()]).map(drop)
    }

    fn take_notices(&mut self, limit: usize) -> Result<Vec<u64>> {
        // Most claims have no notices, and this read costs much less than the delete.
        if self.linked(statement!("has_notices"), [self.ns], |_| Ok(()))?.is_empty() {
            return Ok(Vec::new());
        }
        let read = |row: &Row<'_>| Ok(row.get::<_, bool>(1)?.then_some(codec::number(row, 0)?));
        let taken =
            self.linked(statement!("take_notices"), (self.ns, i64::try_from(limit).unwrap_or(i64::MAX)), read)?;
        Ok(Vec::from_iter(taken.into_iter().flatten().collect::<BTreeSet<_>>()))
    }

    fn failed_dependency(&mut self, row: u64) -> Result<Option<(JobId, LinkStatus)>> {
        let read = |row: &Row<'_>| Ok((codec::id(row, 0)?, LinkStatus::from_code(row.get(1)?)));
        Ok(self.linked(statement!("failed_dependency"), [row.cast_signed()], read)?.pop())
    }

    fn unfinished(&mut self, row: u64, are_children: bool, limit: usize) -> Result<Vec<JobId>> {
        let params = (row.cast_signed(), are_children, i64::try_from(limit).unwrap_or(i64::MAX));
        self.linked(statement!("unfinished"), params, |row| codec::id(row, 0))
    }

    fn child_count(&mut self, row: u64) -> Result<u64> {
        Ok(self.linked(statement!("child_count"), [row.cast_signed()], |row| codec::number(row, 0))?.pop().unwrap_or(0))
    }

    fn child_counts(&mut self, row: u64) -> Result<ChildCounts> {
        let params = (row.cast_signed(), links::last_position(None));
        Ok(self.linked(statement!("child_counts"), params, counts_in)?.pop().unwrap_or_default())
    }

    fn cancelled_parent(&mut self, row: u64) -> Result<Option<JobId>> {
        Ok(self.linked(statement!("cancelled_parent"), [row.cast_signed()], |row| codec::id(row, 0))?.pop())
    }

    fn is_linked(&mut self, row: u64) -> Result<bool> {
        Ok(self.linked(statement!("is_linked"), [row.cast_signed()], |row| row.get(0))?.pop() == Some(true))
    }

    fn keyed_child(&mut self, row: u64) -> Result<Option<JobId>> {
        Ok(self.linked(statement!("keyed_child"), [row.cast_signed()], |row| codec::id(row, 0))?.pop())
    }

    fn outside_waiter(&mut self) -> Result<Option<JobId>> {
        Ok(self.linked(statement!("outside_waiter"), [self.ns], |row| codec::id(row, 0))?.pop())
    }

    fn needs(&mut self, rows: &[u64]) -> Result<Vec<(u64, Option<EndedWaiter>)>> {
        let read = |row: &Row<'_>| {
            let name = row.get::<_, Option<String>>(3)?.map(Name::trusted);
            let queue_retention = row.get::<_, Option<String>>(4)?.and_then(|text| text.parse().ok());
            let ended = codec::instant(row, 1)?.zip(codec::instant(row, 2)?);
            let waiter =
                ended.map(|(prune_at, finished_at)| EndedWaiter { prune_at, finished_at, name, queue_retention });
            Ok((codec::number(row, 0)?, waiter))
        };
        self.linked(statement!("needs"), (serde_json::Value::from(rows).to_string(), MAX_HOPS.cast_signed()), read)
    }

    fn open_failures(&mut self, rows: &[u64]) -> Result<Vec<(u64, OpenFailure)>> {
        let read = |row: &Row<'_>| {
            let name = row.get::<_, Option<String>>(1)?.map(Name::trusted);
            let queue_retention = row.get::<_, Option<String>>(2)?.and_then(|text| text.parse().ok());
            Ok((codec::number(row, 0)?, OpenFailure { name, queue_retention }))
        };
        let rows = serde_json::Value::from(rows).to_string();
        self.linked(statement!("linked_failures"), (rows, MAX_HOPS.cast_signed()), read)
    }
}
