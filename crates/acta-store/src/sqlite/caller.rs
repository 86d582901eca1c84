//! Enqueues inside the application's transaction, through any supported driver.
//!
//! An enqueue reads only a namespace and a few names, lanes and keys. These are loaded into an in-memory queue, the
//! rules run on it, and the changes are written back, all on the caller's connection. The first statement takes
//! SQLite's write lock, so the loaded data stays current. Other connections see the jobs when the caller commits.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::path::Path;
use std::sync::PoisonError;

use acta_core::Format;
use acta_core::job::LaneNumber;
use acta_core::memory::{Common, Contents};
use acta_core::rows::{KeyRecord, Lane, Queue, Rows};
use acta_core::store::{Enqueued, JobBatch, JobSpec, Openness};
use acta_core::{Definition, Error, Job, JobId, Label, MemoryQueue, Name, Namespace, Result, Rules, State, Timestamp};

use super::codec::{self, Cell};
use super::connection::{Statement, statement};
use super::session::Environment;
use super::state_cache::Added;
use super::stats::flow_cells;

/// A column value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    Null,
    Integer(i64),
    Text(String),
}

/// A caller's connection.
pub(super) trait SqlExecutor {
    /// Runs a statement and returns its rows.
    fn ask(
        &mut self,
        statement: Statement,
        values: &[Cell<'_>],
    ) -> impl Future<Output = Result<Vec<Vec<Value>>>> + Send;
}

/// Adds jobs. After an error, the caller must roll back.
///
/// `definition` is registered with them, unless the ledger knows it already.
pub(super) async fn enqueue(
    executor: &mut impl SqlExecutor,
    (path, environment): (&Path, &Environment),
    enqueue: &JobBatch,
    definition: Option<&Definition>,
) -> Result<Vec<Enqueued>> {
    let mut snapshot = EnqueueSnapshot::read(executor, path, enqueue, definition).await?;
    let answers = {
        // Ignore poisoning: a random number generator is valid in any state.
        let mut random = environment.random.lock().unwrap_or_else(PoisonError::into_inner);
        Rules::new(&mut snapshot.memory, environment.clock.now(), random.as_mut()).add(&enqueue.jobs)?
    };
    snapshot.write(executor).await?;
    Ok(answers)
}

/// The data that an enqueue reads, as it was before the enqueue.
struct EnqueueSnapshot {
    memory: MemoryQueue,
    ns: i64,
    last_number: u64,
    /// The row ids of existing job names.
    names: BTreeMap<Name, i64>,
    /// The definition to register.
    definition: Option<Definition>,
    lanes: BTreeSet<LaneNumber>,
    keys: BTreeMap<Label, KeyRecord>,
}

impl EnqueueSnapshot {
    async fn read(
        executor: &mut impl SqlExecutor,
        path: &Path,
        enqueue: &JobBatch,
        definition: Option<&Definition>,
    ) -> Result<Self> {
        // Take the write lock first: a transaction that has already read cannot wait for another writer.
        let held = one(executor, statement!("hold_last_number"), &[]).await;
        check_file(executor, path).await?;
        let mut common = Common::default();
        common.last_number = whole(&held?, 0)?;
        check_ledger(executor, path).await?;
        let last_number = common.last_number;
        let (ns, queue) = namespace(executor, &enqueue.namespace).await?;
        let row = one(executor, statement!("policy"), &[Cell::Text(&enqueue.namespace.to_string())]).await?;
        let policy: acta_core::QueueConfig =
            serde_json::from_str(text(&row, 0)?).map_err(|error| unreadable("policy", error))?;
        let jobs: Vec<JobSpec> = enqueue.jobs.iter().map(|job| policy.complete(job).into_owned()).collect();
        common.policies.insert(enqueue.namespace.clone(), policy);
        let mut contents = Contents::new(queue);
        let mut page_names = BTreeMap::new();
        let mut definitions = BTreeMap::new();
        for name in distinct(&jobs, |job| job.name.as_ref()) {
            let Some(row) = first(executor, statement!("name"), &[Cell::Text(name.as_str())]).await? else { continue };
            let existing = Name::trusted(text(&row, 1)?);
            common.add_name(&existing);
            page_names.insert(existing, number(&row, 0)?);
            if let Value::Text(encoded) = cell(&row, 2)? {
                let known: Definition =
                    serde_json::from_str(encoded).map_err(|fault| unreadable(name.as_str(), fault))?;
                definitions.insert(known.name.clone(), known);
            }
        }
        let definition = definition.filter(|definition| definitions.get(&definition.name) != Some(definition)).cloned();
        if let Some(definition) = &definition {
            definitions.insert(definition.name.clone(), definition.clone());
        }
        for job in &jobs {
            let of_name = job.name.as_ref().and_then(|name| definitions.get(name)).and_then(|of| of.lane.as_ref());
            let Some(name) = job.lane.as_ref().or(of_name) else { continue };
            if contents.lanes.values().all(|lane| lane.name != *name)
                && let Some(lane) = lane(executor, ns, name).await?
            {
                contents.lanes.insert(lane.number, lane);
            }
        }
        for key in distinct(&jobs, |job| job.dedup.as_ref().map(|dedup| &dedup.key)) {
            if let Some(record) = key_record(executor, ns, key).await? {
                contents.keys.insert(key.clone(), record);
            }
        }
        for definition in definitions.into_values() {
            common.define(definition)?;
        }
        let (lanes, keys) = (contents.lanes.keys().copied().collect(), contents.keys.clone());
        let memory = MemoryQueue::open(contents, common);
        Ok(Self { memory, ns, last_number, names: page_names, definition, lanes, keys })
    }

    /// Writes what has changed.
    async fn write(mut self, executor: &mut impl SqlExecutor) -> Result<()> {
        let ns = Cell::Integer(self.ns);
        let last = self.memory.common().last_number;
        if last != self.last_number {
            executor.ask(statement!("save_last_number"), &[Cell::Integer(last.cast_signed())]).await?;
        }
        let tallies = self.memory.tallies()?;
        let minutes = self.memory.changed_vitals().map(|(vitals, _)| vitals.minutes).unwrap_or_default();
        let is_new = |name: &&Name| !self.names.contains_key(*name);
        let new_names: Vec<Name> = self.memory.common().names().filter(is_new).cloned().collect();
        for name in new_names {
            let text = [Cell::Text(name.as_str())];
            executor.ask(statement!("add_name"), &text).await?;
            let row = one(executor, statement!("name"), &text).await?;
            self.names.insert(name, number(&row, 0)?);
        }
        if let Some(definition) = &self.definition {
            let encoded = serde_json::to_string(definition).map_err(|error| unreadable("a definition", error))?;
            let of = self.names.get(&definition.name).copied().unwrap_or_default();
            executor.ask(statement!("save_definition"), &[Cell::Integer(of), Cell::Text(&encoded)]).await?;
        }
        let contents = self.memory.into_contents();
        // Map the in-memory queue's temporary lane numbers to the database's.
        let mut numbers = BTreeMap::new();
        for (temporary, changed) in &contents.lanes {
            let mut kept = *temporary;
            if !self.lanes.contains(temporary) {
                executor.ask(statement!("add_lane"), &[ns, Cell::Text(changed.name.as_str())]).await?;
                let made = lane(executor, self.ns, &changed.name).await?;
                kept = made.map(|lane| lane.number).ok_or_else(|| unreadable("a new lane", "does not exist"))?;
            }
            numbers.insert(*temporary, kept);
            let values = [kept.0.cast_signed(), changed.live.cast_signed(), i64::from(changed.paused)];
            executor.ask(statement!("save_lane"), &values.map(Cell::Integer)).await?;
        }
        for mut job in contents.jobs.into_values() {
            job.standing.lane = job.standing.lane.and_then(|number| numbers.get(&number).copied());
            insert(executor, job, self.ns, &self.names).await?;
        }
        for (key, record) in contents.keys.iter().filter(|(key, record)| self.keys.get(*key) != Some(record)) {
            executor.ask(statement!("save_key"), &codec::key_cells(self.ns, key, record)).await?;
        }
        for (tally, count) in tallies {
            let values = [Cell::Integer(codec::counter(tally)), Cell::Integer(count.cast_signed())];
            executor.ask(statement!("add_count"), &[ns, values[0], values[1]]).await?;
        }
        for (minute, flow) in minutes {
            executor.ask(statement!("add_minute"), &flow_cells(self.ns, minute, flow)).await?;
        }
        Ok(())
    }
}

async fn insert(executor: &mut impl SqlExecutor, job: Job, ns: i64, names: &BTreeMap<Name, i64>) -> Result<()> {
    let name = job.identity.name.as_ref().and_then(|name| names.get(name)).copied().unwrap_or_default();
    let added = Added::new(job, ns, name);
    executor.ask(statement!("insert_job"), &added.identity_cells()).await?;
    executor.ask(statement!("insert_standing"), &added.state_cells()).await?;
    Ok(())
}

/// Rejects a connection to another file, where no worker of this ledger would see the jobs.
async fn check_file(executor: &mut impl SqlExecutor, path: &Path) -> Result<()> {
    let row = one(executor, statement!("main_file"), &[]).await?;
    let file = match cell(&row, 0)? {
        Value::Text(file) => file.as_str(),
        Value::Null | Value::Integer(_) => "",
    };
    // The same file may be opened through different paths.
    let same = |path: &Path| std::fs::canonicalize(path).ok();
    if same(Path::new(file)).is_some_and(|file| Some(file) == same(path)) {
        return Ok(());
    }
    let why = format!("is not the ledger's file, {}; the transaction must be on the same database", path.display());
    Err(Error::invalid("connection to", if file.is_empty() { ":memory:" } else { file }, why))
}

/// Rejects a ledger that is read-only or no longer admits this release.
async fn check_ledger(executor: &mut impl SqlExecutor, path: &Path) -> Result<()> {
    let row = one(executor, statement!("openness"), &[]).await?;
    let format = |column| u32::try_from(number(&row, column)?).map_err(|error| unreadable("acta_ledger", error));
    Format::of(format(1)?, format(2)?).check_admitted(path.display())?;
    let openness: Openness = serde_json::from_str(text(&row, 0)?).map_err(|error| unreadable("acta_ledger", error))?;
    openness.check(path.display())
}

/// Loads the namespace, creating it if needed.
async fn namespace(executor: &mut impl SqlExecutor, namespace: &Namespace) -> Result<(i64, Queue)> {
    let path = namespace.to_string();
    let found = first(executor, statement!("namespace"), &[Cell::Text(&path)]).await?;
    let row = if let Some(row) = found {
        row
    } else {
        executor.ask(statement!("add_namespace"), &[Cell::Text(&path)]).await?;
        one(executor, statement!("namespace"), &[Cell::Text(&path)]).await?
    };
    let existing = text(&row, 1)?;
    if existing != path {
        return Err(Error::CaseDiffers { what: "queue", given: path, existing: existing.to_owned() });
    }
    let settings = serde_json::from_str(text(&row, 2)?).map_err(|error| unreadable("acta_namespaces", error))?;
    Ok((number(&row, 0)?, Queue { namespace: namespace.clone(), settings, paused: number(&row, 3)? != 0 }))
}

async fn lane(executor: &mut impl SqlExecutor, ns: i64, name: &Label) -> Result<Option<Lane>> {
    let found = first(executor, statement!("lane"), &[Cell::Integer(ns), Cell::Text(name.as_str())]).await?;
    let Some(row) = found else { return Ok(None) };
    let (number_of, live) = (LaneNumber(whole(&row, 0)?), whole(&row, 1)?);
    Ok(Some(Lane { number: number_of, name: name.clone(), live, paused: number(&row, 2)? != 0 }))
}

/// Loads a key's owner. The record includes a live owner's current state, as a tombstone would, so the rules do not
/// need the job's row.
async fn key_record(executor: &mut impl SqlExecutor, ns: i64, key: &Label) -> Result<Option<KeyRecord>> {
    let found = first(executor, statement!("key"), &[Cell::Integer(ns), Cell::Text(key.as_str())]).await?;
    let Some(row) = found else { return Ok(None) };
    let id = JobId::trusted(text(&row, 0)?);
    let digest = number(&row, 2)?;
    let (state, expires_at) = match cell(&row, 3)? {
        Value::Integer(at) => (number(&row, 1)?, Timestamp::from_millis(*at)),
        Value::Null | Value::Text(_) => {
            let row = id.row().map_or(Cell::Null, |row| Cell::Integer(row.cast_signed()));
            let holder = one(executor, statement!("state"), &[row, Cell::Text(id.as_str())]).await?;
            (number(&holder, 0)?, Timestamp::from_millis(i64::MAX))
        }
    };
    let state = State::from_code(state).ok_or_else(|| unreadable(id.as_str(), "has no valid state"))?;
    Ok(Some(KeyRecord { id, state, digest, expires_at: Some(expires_at) }))
}

fn distinct<'j, T: Ord>(jobs: &'j [JobSpec], of: impl Fn(&'j JobSpec) -> Option<&'j T>) -> BTreeSet<&'j T> {
    jobs.iter().filter_map(of).collect()
}

async fn first(
    executor: &mut impl SqlExecutor,
    statement: Statement,
    values: &[Cell<'_>],
) -> Result<Option<Vec<Value>>> {
    Ok(executor.ask(statement, values).await?.into_iter().next())
}

async fn one(executor: &mut impl SqlExecutor, statement: Statement, values: &[Cell<'_>]) -> Result<Vec<Value>> {
    first(executor, statement, values).await?.ok_or_else(|| unreadable(statement.name, "has no row"))
}

fn unreadable(what: &str, why: impl std::fmt::Display) -> Error {
    Error::Unreadable { place: format!("the ledger: {what}"), why: why.to_string() }
}

fn cell(row: &[Value], column: usize) -> Result<&Value> {
    row.get(column).ok_or_else(|| unreadable("a row", "has too few columns"))
}

fn number(row: &[Value], column: usize) -> Result<i64> {
    match cell(row, column)? {
        Value::Integer(number) => Ok(*number),
        other => Err(unreadable("a row", format!("has {other:?} where a number is expected"))),
    }
}

fn whole(row: &[Value], column: usize) -> Result<u64> {
    number(row, column).map(i64::cast_unsigned)
}

fn text(row: &[Value], column: usize) -> Result<&str> {
    match cell(row, column)? {
        Value::Text(text) => Ok(text),
        other => Err(unreadable("a row", format!("has {other:?} where text is expected"))),
    }
}
