//! Spawns, and the index of dependencies and children. `sql/functions/notices.sql` acts on the notices.

use std::ops::RangeInclusive;

use acta_core::interface::{Link, LinkPage, LinkQuery, Relation, Spawn, Spawned};
use acta_core::model::{ChildCounts, LinkStatus};
use acta_core::rules::links::{EndedWaiter, Links, MAX_LISTED_DEPENDENTS, OpenFailure, Peer};
use acta_core::{Error, JobId, Json, Label, Namespace, Result};
use tokio_postgres::Row;

use super::PostgresStore;
use super::claimants::refusal;
use super::codec::{self, get};
use super::enqueue::{NewJobs, enqueued};
use super::list::Indexes;
use super::query::locate;
use super::rows::known::KnownLinks;
use super::rows::{PgRows, most};
use super::session::{Session, params, statement};
use crate::links;

impl PostgresStore {
    pub(super) async fn spawn_children(&self, spawn: Spawn) -> Result<Spawned> {
        if let Err(error) = spawn.check() {
            return self.refuse(&spawn.namespace, error).await;
        }
        let (mut randoms, queue, now) = (self.randoms().await, spawn.children.namespace.clone(), self.given_now());
        let stems = self.stems(&mut randoms, &queue, spawn.children.jobs.len());
        let (spawned, is_new) = self.write(move |session| add_children(session, &spawn, stems.clone(), now)).await?;
        if is_new {
            randoms.take(spawned.created().count());
            self.wake(&queue).await;
        }
        Ok(spawned)
    }

    pub(super) async fn list_cancelled_dependents(&self) -> Result<Vec<(Namespace, JobId)>> {
        self.read_in_order(|session| {
            let rows =
                session.last(statement!("cancelled_dependents"), params![most(MAX_LISTED_DEPENDENTS) => INT8])?;
            rows.iter().map(|row| Ok((get::<&str>(row, 0)?.parse()?, JobId::trusted(get::<&str>(row, 1)?)))).collect()
        })
        .await
    }

    pub(super) async fn list_notified_queues(&self) -> Result<Vec<Namespace>> {
        let rows = self.db.all(None, statement!("notified_queues"), &[]).await?;
        rows.iter()
            .map(|row| get::<&str>(row, 0)?.parse().map_err(|error| self.db.unreadable("namespaces", error)))
            .collect()
    }
}

pub(super) fn page(session: &Session, query: &LinkQuery) -> Result<LinkPage> {
    let ((_, job), (after, last, status, limit)) = (locate(session, &query.id)?, links::bounds(query));
    let rows = if query.relation == Relation::Dependents {
        session.all(statement!("dependents"), params![job => INT8, after => INT8, status => INT2, limit => INT8])?
    } else {
        let is_child = query.relation == Relation::Children;
        let params = params![job => INT8, after => INT8, last => INT8, status => INT2, limit => INT8, is_child => BOOL];
        session.all(statement!("awaited_jobs"), params)?
    };
    page_of(session, query, &rows)
}

pub(super) fn ahead(session: &Session, id: JobId, limit: usize) -> Result<Vec<Link>> {
    let params = params![id.row().map(u64::cast_signed) => INT8, id.as_str() => TEXT, most(limit) => INT8];
    let rows = session.all(statement!("links_ahead"), params)?;
    Ok(page_of(session, &LinkQuery::new(id, Relation::Dependents).without_payloads(), &rows)?.links)
}

fn page_of(session: &Session, query: &LinkQuery, rows: &[Row]) -> Result<LinkPage> {
    let read = |row| Ok((get(row, 0)?, get(row, 1)?, get(row, 2)?, get(row, 3)?, get(row, 4)?));
    links::page(&mut Indexes(session), query, rows.iter().map(read).collect::<Result<_>>()?)
}

pub(super) fn child_counts(session: &Session, id: &JobId, first: Option<u64>) -> Result<ChildCounts> {
    let ((_, job), last) = (locate(session, id)?, links::last_position(first));
    counts_in(&session.last(statement!("child_counts"), params![job => INT8, last => INT8])?)
}

fn counts_in(rows: &[Row]) -> Result<ChildCounts> {
    rows.iter().map(|row| Ok((LinkStatus::from_code(get(row, 0)?), codec::number(row, 1)?))).collect()
}

/// Adds the children, and also returns whether the spawn is new rather than a repeat.
fn add_children(session: &Session, spawn: &Spawn, stems: Vec<String>, now: Option<i64>) -> Result<(Spawned, bool)> {
    let Spawn { id, claimant, children, detached, .. } = spawn;
    let parent = |locks: bool| {
        let (fence, robot) = (claimant.fence.map(u64::cast_signed), claimant.robot.as_ref().map(Label::as_str));
        let params = params![spawn.namespace.to_string() => TEXT, id.as_str() => TEXT, fence => INT8, robot => TEXT, locks => BOOL];
        let row = session.one(statement!("parent_claim"), params)?;
        match get(&row, 0)? {
            Some(fault) => Err(refusal(fault, id, claimant, get(&row, 1)?, get(&row, 2)?, get(&row, 3)?)),
            None => get::<i64>(&row, 4),
        }
    };
    let decode = |text: &str| Spawned::from_step(&Json::trusted(text));
    let (job, step, count) =
        (parent(false)?, spawn.step_name(), i32::try_from(children.jobs.len()).unwrap_or(i32::MAX));
    let begun =
        session.one(statement!("begin_spawn"), params![job => INT8, step => TEXT, count => INT4, *detached => BOOL])?;
    if let Some(saved) = get(&begun, 0)? {
        return Ok((decode(saved)?, false));
    }
    let (jobs, lineage) = (NewJobs::of(children, stems, now)?, get::<&str>(&begun, 1)?);
    let family = Some(children.namespace.family());
    let added =
        enqueued(&session.all_in(family, statement!("add_children"), &jobs.params(params![lineage => TEXT]))?)?;
    let (ids, are_new): (Vec<_>, Vec<_>) = added.iter().map(|child| (child.id.as_str(), child.created)).unzip();
    let params = params![
        parent(true)? => INT8, step => TEXT, ids => TEXT_ARRAY, are_new => BOOL_ARRAY, *detached => BOOL, now => INT8,
    ];
    Ok((decode(get(&session.one(statement!("end_spawn"), params)?, 0)?)?, true))
}

/// The jobs whose links an operation has yet to update.
#[derive(Default)]
pub(super) struct Announcements {
    changed: Vec<i64>,
    waiters: Vec<i64>,
}

impl PgRows<'_> {
    pub(super) fn flush_links(&mut self) -> Result<()> {
        let Announcements { changed, waiters } = std::mem::take(&mut self.announcements);
        if !changed.is_empty() || !waiters.is_empty() {
            self.db()?.defer(statement!("announce"), params![changed => INT8_ARRAY, waiters => INT8_ARRAY])?;
        }
        Ok(())
    }
}

fn id_in(row: &Row) -> Result<JobId> {
    get::<&str>(row, 0).map(JobId::trusted)
}

/// The error for an operation that only the SQL functions implement.
pub(super) fn in_sql<T>() -> Result<T> {
    Err(Error::conflict("the rules cannot do this on PostgreSQL, where a SQL function does it"))
}

impl Links for PgRows<'_> {
    fn peer(&mut self, id: &JobId) -> Result<Option<Peer>> {
        let found = self
            .db()?
            .first(statement!("peer"), params![id.row().map(u64::cast_signed) => INT8, id.as_str() => TEXT])?;
        found.map(|row| get(&row, 0).map(Peer::of_attributes)).transpose()
    }

    fn index(&mut self, rows: RangeInclusive<u64>, step: Option<&str>) -> Result<()> {
        let (first, last) = (rows.start().cast_signed(), rows.end().cast_signed());
        self.known.links = KnownLinks::default();
        self.db()?.defer(statement!("index_links"), params![first => INT8, last => INT8, step => TEXT, self.ns => INT4])
    }

    fn announce(&mut self, row: u64) -> Result<()> {
        self.known.note_change(row);
        self.announcements.changed.push(row.cast_signed());
        Ok(())
    }

    fn notify(&mut self, row: u64) -> Result<()> {
        self.announcements.waiters.push(row.cast_signed());
        Ok(())
    }

    fn take_notices(&mut self, _limit: usize) -> Result<Vec<u64>> {
        in_sql()
    }

    fn failed_dependency(&mut self, row: u64) -> Result<Option<(JobId, LinkStatus)>> {
        Ok(self.obstacles(row)?.iter().find_map(|obstacle| Some((obstacle.id.clone(), obstacle.status?))))
    }

    fn unfinished(&mut self, row: u64, are_children: bool, limit: usize) -> Result<Vec<JobId>> {
        self.flush_links()?;
        let params = params![row.cast_signed() => INT8, are_children => BOOL, most(limit) => INT8];
        self.db()?.all(statement!("unfinished"), params)?.iter().map(id_in).collect()
    }

    fn child_count(&mut self, _row: u64) -> Result<u64> {
        in_sql()
    }

    fn child_counts(&mut self, row: u64) -> Result<ChildCounts> {
        if !self.is_linked(row)? {
            return Ok(ChildCounts::default());
        }
        self.flush_links()?;
        let params = params![row.cast_signed() => INT8, links::last_position(None) => INT8];
        counts_in(&self.db()?.all(statement!("child_counts"), params)?)
    }

    fn cancelled_parent(&mut self, row: u64) -> Result<Option<JobId>> {
        Ok(self.obstacles(row)?.iter().find(|obstacle| obstacle.status.is_none()).map(|parent| parent.id.clone()))
    }

    fn is_linked(&mut self, row: u64) -> Result<bool> {
        Ok(self.linkage(row)?.is_linked())
    }

    fn keyed_child(&mut self, row: u64) -> Result<Option<JobId>> {
        Ok(self.linkage(row)?.keyed_child)
    }

    fn outside_waiter(&mut self) -> Result<Option<JobId>> {
        self.db()?.first(statement!("outside_waiter"), params![self.ns => INT4])?.as_ref().map(id_in).transpose()
    }

    fn needs(&mut self, _rows: &[u64]) -> Result<Vec<(u64, Option<EndedWaiter>)>> {
        in_sql()
    }

    fn open_failures(&mut self, _rows: &[u64]) -> Result<Vec<(u64, OpenFailure)>> {
        in_sql()
    }

    fn is_needed(&mut self, row: u64) -> Result<bool> {
        self.is_needed_by_workflow(row)
    }
}
