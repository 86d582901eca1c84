//! A write-back cache of one namespace's job states.
//!
//! Entries stay valid across transactions until another process commits, so a job claimed here is settled without being
//! read again. Changes are flushed before an index query and at the end of the operation. Jobs with identical changes,
//! as is usual in a batch, are written by one statement.

use std::collections::{BTreeMap, HashMap};

use acta_core::{Identity, Job, JobId, JobState, Label, Result};

use super::codec::{self, CELLS, Cell, NamespaceNumber};
use super::connection::{CLEAR_LIMIT_KEY, Db, chunk_of, statement};

/// A job's stored state and its unsaved change.
#[derive(Debug)]
struct Cached {
    id: Option<JobId>,
    read: JobState,
    changed: Option<JobState>,
}

/// The maximum number of jobs cached between operations.
const MAX_CACHED: usize = 4_096;
/// The maximum number of new jobs that wait for their insertion.
const MAX_BUFFERED: usize = 1_024;

/// The cached job states of one namespace, by row.
#[derive(Debug, Default)]
pub(super) struct StateCache {
    ns: NamespaceNumber,
    cached: HashMap<u64, Cached>,
    dirty: Vec<u64>,
    ended: Vec<u64>,
    added: Vec<Added>,
}

/// A job to insert, with its namespace and name numbers.
#[derive(Debug)]
pub(super) struct Added {
    row: u64,
    ns: NamespaceNumber,
    name: i64,
    identity: Identity,
    backoff: Option<String>,
    attributes: Option<String>,
    standing: JobState,
}

impl Added {
    pub(super) fn new(job: Job, ns: NamespaceNumber, name: i64) -> Self {
        let Job { row, identity, standing: job_state, .. } = job;
        let backoff = identity.backoff.as_ref().and_then(|backoff| serde_json::to_string(backoff).ok());
        let attributes = acta_core::model::encode_attributes(&identity.attributes);
        Self { row, ns, name, identity, backoff, attributes, standing: job_state }
    }

    /// The parameters of `insert_job`.
    pub(super) fn identity_cells(&self) -> [Cell<'_>; 14] {
        let Added { row, ns, identity, backoff, attributes, .. } = self;
        [
            Cell::Integer(row.cast_signed()),
            Cell::Text(identity.id.as_str()),
            identity.name.as_ref().map_or(Cell::Null, |name| Cell::Text(name.as_str())),
            text(identity.lane.as_ref()),
            text(identity.key.as_ref()),
            text(identity.dedup_key.as_ref()),
            Cell::Integer(identity.created_at.as_millis()),
            backoff.as_deref().map_or(Cell::Null, Cell::Text),
            identity.lease.map_or(Cell::Null, |lease| Cell::Integer(lease.as_millis())),
            identity.traceparent.as_ref().map_or(Cell::Null, |parent| Cell::Text(parent.as_str())),
            Cell::Integer(i64::from(identity.id.row() != Some(*row))),
            Cell::Integer(*ns),
            Cell::Text(identity.payload.as_str()),
            attributes.as_deref().map_or(Cell::Null, Cell::Text),
        ]
    }

    /// The job's row, if `index_metadata` has anything to do for it.
    pub(super) fn row_to_index(&self) -> Option<i64> {
        (!self.identity.attributes.metadata.is_empty()).then_some(self.row.cast_signed())
    }

    /// The parameters of `insert_standing`.
    pub(super) fn state_cells(&self) -> [Cell<'_>; 17] {
        let all = codec::state_cells(&self.standing);
        let mut cells = [Cell::Null; 17];
        let (of_state, of_row) = cells.split_at_mut(codec::NEW.len());
        of_state.copy_from_slice(&codec::NEW.map(|index| all[index]));
        of_row.copy_from_slice(&[self.row.cast_signed(), self.ns, self.name].map(Cell::Integer));
        cells
    }
}

/// A column mask and the new values of those columns.
type Change<'s> = (u64, Vec<Cell<'s>>);

impl StateCache {
    /// To be called before each operation, with its namespace.
    pub(super) fn select_namespace(&mut self, ns: NamespaceNumber) {
        for row in self.ended.drain(..) {
            self.cached.remove(&row);
        }
        if self.ns != ns || self.cached.len() > MAX_CACHED {
            *self = Self { ns, ..Self::default() };
        }
    }

    /// The cached state of the job in `row`.
    pub(super) fn get(&self, row: u64) -> Option<&JobState> {
        self.cached.get(&row).map(|cached| cached.changed.as_ref().unwrap_or(&cached.read))
    }

    /// The cached state of the job in `row`, if its cached id matches.
    pub(super) fn get_by_id(&self, row: u64, id: &JobId) -> Option<&JobState> {
        self.cached.get(&row).filter(|cached| cached.id.as_ref() == Some(id))?;
        self.get(row)
    }

    /// Caches a state that was read, without replacing an existing entry.
    pub(super) fn remember(&mut self, row: u64, id: Option<&JobId>, job_state: &JobState) {
        let cached =
            self.cached.entry(row).or_insert_with(|| Cached { id: None, read: job_state.clone(), changed: None });
        if cached.id.is_none() {
            cached.id = id.cloned();
        }
    }

    /// Buffers a job for insertion. `name` is the number of its definition's name.
    pub(super) fn add(&mut self, db: &Db, job: Job, ns: NamespaceNumber, name: i64) -> Result<()> {
        self.added.push(Added::new(job, ns, name));
        if self.added.len() < MAX_BUFFERED { Ok(()) } else { self.insert(db) }
    }

    /// Buffers a change. Returns false if the job is not cached.
    pub(super) fn change(&mut self, row: u64, job_state: &JobState) -> bool {
        let Some(cached) = self.cached.get_mut(&row) else { return false };
        if cached.changed.is_none() {
            self.dirty.push(row);
        }
        cached.changed = Some(job_state.clone());
        true
    }

    /// Drops a deleted job. A flush skips the changes of jobs that are not cached.
    pub(super) fn forget(&mut self, row: u64) {
        self.cached.remove(&row);
    }

    /// Writes all changes.
    pub(super) fn flush(&mut self, db: &Db) -> Result<()> {
        self.insert(db)?;
        if self.dirty.is_empty() {
            return Ok(());
        }
        let mut alike: BTreeMap<Change<'_>, Vec<i64>> = BTreeMap::new();
        for row in &self.dirty {
            if let Some(Cached { read, changed: Some(changed), .. }) = self.cached.get(row) {
                alike.entry(change_between(read, changed)).or_default().push(row.cast_signed());
            }
        }
        for ((mask, cells), rows) in &alike {
            if *mask != 0 {
                db.update_states(*mask, cells, rows)?;
            }
        }
        drop(alike);
        for row in self.dirty.drain(..) {
            if let Some(cached) = self.cached.get_mut(&row)
                && let Some(changed) = cached.changed.take()
            {
                if changed.state.is_final() {
                    self.ended.push(row);
                }
                cached.read = changed;
            }
        }
        Ok(())
    }
}

impl StateCache {
    /// Inserts the buffered new jobs.
    pub(super) fn insert(&mut self, db: &Db) -> Result<()> {
        let mut rest = &self.added[..];
        while !rest.is_empty() {
            let (chunk, behind) = rest.split_at(chunk_of(rest.len()));
            let mut cells = Vec::with_capacity(chunk.len() * 28);
            for added in chunk {
                cells.extend(added.identity_cells());
            }
            db.insert_many(statement!("insert_job"), chunk.len(), &cells)?;
            cells.clear();
            for added in chunk {
                cells.extend(added.state_cells());
            }
            db.insert_many(statement!("insert_standing"), chunk.len(), &cells)?;
            rest = behind;
        }
        let mut indexed = self.added.iter().filter_map(Added::row_to_index);
        if let Some(first) = indexed.next() {
            db.execute(statement!("index_metadata"), [first, indexed.next_back().unwrap_or(first)])?;
        }
        self.added.clear();
        Ok(())
    }
}

/// Inserts an imported job, which may be in any state.
pub(super) fn insert_whole(db: &Db, job: Job, ns: NamespaceNumber, name: i64) -> Result<()> {
    let added = Added::new(job, ns, name);
    db.insert_many(statement!("insert_job"), 1, &added.identity_cells())?;
    let mut cells = codec::state_cells(&added.standing).to_vec();
    cells.extend([added.row.cast_signed(), ns, name].map(Cell::Integer));
    db.execute(statement!("import_standing"), codec::bind(cells))?;
    added.row_to_index().map_or(Ok(()), |row| db.execute(statement!("index_metadata"), [row, row]).map(drop))
}

fn text(label: Option<&Label>) -> Cell<'_> {
    label.map_or(Cell::Null, |label| Cell::Text(label.as_str()))
}

/// The changed columns and their new values. Writing only these leaves other indexes untouched.
fn change_between<'s>(before: &JobState, after: &'s JobState) -> Change<'s> {
    let (old, new) = (codec::state_cells(before), codec::state_cells(after));
    let mut mask = 0;
    let mut cells = Vec::with_capacity(CELLS);
    for index in 0..CELLS {
        if old[index] != new[index] {
            mask |= 1 << index;
            cells.push(new[index]);
        }
    }
    // A limit key is valid only while its job is parked or held. The limits may have changed since. A turn key also
    // depends on the priority.
    if after.is_candidate() && (!before.is_candidate() || after.priority != before.priority) {
        mask |= CLEAR_LIMIT_KEY;
    }
    (mask, cells)
}
