//! One transaction: its caches and the writes deferred to its commit.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use acta_core::interface::Openness;
use acta_core::model::{Flow, Measures, Queue, Tally, sharing, unknown};
use acta_core::value::Random;
use acta_core::{
    Clock, Definition, Error, Format, JobId, Name, Namespace, QueueConfig, QueueSettings, Result, Timestamp,
};
use rusqlite::Row;

use super::codec::{self, NamespaceNumber};
use super::connection::{Db, statement};
use super::state_cache::StateCache;
use super::stats::{self, flow_cells};

/// Data cached between transactions, until another process commits.
#[derive(Debug, Default)]
pub(super) struct Memory {
    namespaces: HashMap<Namespace, (NamespaceNumber, Queue)>,
    names: HashMap<Name, (i64, Option<Definition>)>,
    last_number: Option<u64>,
    data_version: i64,
    pub(super) openness: Option<Openness>,
    pub(super) format: Option<Format>,
    pub(super) has_links: Option<bool>,
    pub(super) states: StateCache,
}

/// What a group of operations writes once, just before it commits.
#[derive(Clone, Debug, Default)]
struct Pending {
    counts: BTreeMap<(NamespaceNumber, Tally), i64>,
    flows: BTreeMap<(NamespaceNumber, Timestamp), Flow>,
    measures: BTreeMap<(NamespaceNumber, Timestamp), Measures>,
    last_number: Option<u64>,
}

/// A transaction containing several atomic operations.
pub(super) struct Session<'a> {
    pub(super) db: &'a Db,
    pub(super) memory: &'a mut Memory,
    pending: Pending,
    /// The namespaces whose waiters to notify after the commit.
    pub(super) woken: Vec<Namespace>,
    is_fresh: bool,
    begin: &'static str,
    pub(super) environment: &'a Environment,
}

/// The injected clock and random number generator.
pub(super) struct Environment {
    pub(super) clock: Arc<dyn Clock>,
    pub(super) random: Mutex<Box<dyn Random>>,
}

impl std::fmt::Debug for Environment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Environment").field("clock", &self.clock).finish_non_exhaustive()
    }
}

impl<'a> Session<'a> {
    /// Begins a transaction, by the command `begin`.
    pub(super) fn begin(
        db: &'a Db,
        memory: &'a mut Memory,
        environment: &'a Environment,
        begin: &'static str,
    ) -> Result<Self> {
        db.command(begin)?;
        let version = db.data_version()?;
        if memory.data_version != version {
            *memory = Memory { data_version: version, ..Memory::default() };
        }
        Ok(Self { db, memory, pending: Pending::default(), woken: Vec::new(), is_fresh: true, begin, environment })
    }

    /// Runs one operation. If it fails, only its own changes are rolled back.
    ///
    /// The first operation needs no savepoint. The outer error means that the whole transaction was rolled back, as
    /// happens when the disk is full.
    pub(super) fn operation<T>(&mut self, run: impl FnOnce(&mut Self) -> Result<T>) -> Result<Result<T>> {
        let is_first = std::mem::replace(&mut self.is_fresh, false);
        if !is_first {
            self.db.command("SAVEPOINT operation")?;
        }
        let before = self.pending.clone();
        match run(self) {
            // SQLite may have rolled back on an error that the operation handled.
            Ok(_) if self.db.raw.is_autocommit() => Err(self.db.rolled_back()),
            Ok(answer) => {
                if !is_first {
                    self.db.command("RELEASE operation")?;
                }
                Ok(Ok(answer))
            }
            Err(error) => {
                if self.db.raw.is_autocommit() {
                    return Err(error);
                }
                if is_first {
                    self.db.command("ROLLBACK")?;
                    self.db.command(self.begin)?;
                    self.is_fresh = true;
                } else {
                    self.db.command("ROLLBACK TO operation")?;
                    self.db.command("RELEASE operation")?;
                }
                self.pending = before;
                // The cache may contain names, lanes or numbers that were just rolled back.
                *self.memory = Memory { data_version: self.memory.data_version, ..Memory::default() };
                Ok(Err(error))
            }
        }
    }

    /// Notifies the namespace's waiters after the commit. If the operation is rolled back, the wake-up is spurious.
    pub(super) fn wake(&mut self, namespace: &Namespace) {
        if !self.woken.contains(namespace) {
            self.woken.push(namespace.clone());
        }
    }

    /// Whether this transaction has added or restarted jobs.
    pub(super) fn has_added(&self) -> bool {
        self.pending.last_number.is_some()
    }

    /// Performs the deferred writes.
    pub(super) fn finish(&mut self) -> Result<()> {
        let pending = std::mem::take(&mut self.pending);
        for ((ns, tally), change) in pending.counts {
            let statement = if change < 0 { statement!("take_count") } else { statement!("add_count") };
            if change != 0 {
                self.db.execute(statement, (ns, codec::counter(tally), change.abs()))?;
            }
        }
        for ((ns, minute), flow) in pending.flows {
            self.db.execute(statement!("add_minute"), codec::bind(flow_cells(ns, minute, flow)))?;
        }
        for ((ns, minute), measures) in pending.measures {
            stats::add_measures(self.db, ns, minute, measures)?;
        }
        if let Some(last) = pending.last_number {
            self.db.execute(statement!("save_last_number"), [last.cast_signed()])?;
        }
        Ok(())
    }

    /// The namespace's number and row, if it exists.
    pub(super) fn namespace(&mut self, namespace: &Namespace) -> Result<Option<(NamespaceNumber, Queue)>> {
        if let Some(known) = self.memory.namespaces.get(namespace) {
            return Ok(Some(known.clone()));
        }
        let path = namespace.to_string();
        let found = self.db.first(statement!("namespace"), [&path], queue_columns)?;
        let Some(columns) = found else { return Ok(None) };
        if columns.1 != path {
            return Err(Error::CaseDiffers { what: "queue", given: path, existing: columns.1 });
        }
        let (ns, queue) = self.queue_of(columns)?;
        self.memory.namespaces.insert(namespace.clone(), (ns, queue.clone()));
        Ok(Some((ns, queue)))
    }

    /// Creates the namespace if needed.
    pub(super) fn ensure_namespace(&mut self, namespace: &Namespace) -> Result<()> {
        if self.namespace(namespace)?.is_none() {
            self.db.execute(statement!("add_namespace"), [namespace.to_string()])?;
        }
        Ok(())
    }

    /// Decodes a row of `acta_namespaces`.
    pub(super) fn queue_of(
        &self,
        (ns, path, settings, paused): (NamespaceNumber, String, String, bool),
    ) -> Result<(NamespaceNumber, Queue)> {
        let namespace = path.parse().map_err(|error| self.db.unreadable("acta_namespaces", error))?;
        let settings: QueueSettings = serde_json::from_str(&settings)
            .map_err(|error| self.db.unreadable(&format!("acta_namespaces, settings of {path}"), error))?;
        Ok((ns, Queue { namespace, settings, paused }))
    }

    pub(super) fn forget_namespace(&mut self, namespace: &Namespace) {
        self.memory.namespaces.remove(namespace);
    }

    /// The number and definition of a name, if the ledger has seen it.
    pub(super) fn name(&mut self, name: &Name) -> Result<Option<(i64, Option<Definition>)>> {
        if let Some(known) = self.memory.names.get(name) {
            return Ok(Some(known.clone()));
        }
        let found = self.db.first(statement!("name"), [name.as_str()], name_columns)?;
        found.map(|columns| self.remember_name(name, columns)).transpose()
    }

    fn remember_name(&mut self, given: &Name, columns: NameColumns) -> Result<(i64, Option<Definition>)> {
        let (number, name, definition) = columns;
        if name != given.as_str() {
            let given = given.to_string();
            return Err(Error::CaseDiffers { what: "name", given, existing: name });
        }
        let definition = match definition {
            None => None,
            Some(text) => Some(
                serde_json::from_str(&text)
                    .map_err(|error| self.db.unreadable(&format!("acta_names, definition {name}"), error))?,
            ),
        };
        self.memory.names.insert(given.clone(), (number, definition.clone()));
        Ok((number, definition))
    }

    /// The number of a name, which is inserted if it is new.
    pub(super) fn ensure_name(&mut self, name: &Name) -> Result<i64> {
        if let Some((number, _)) = self.name(name)? {
            return Ok(number);
        }
        self.db.execute(statement!("add_name"), [name.as_str()])?;
        self.name(name)?
            .map(|(number, _)| number)
            .ok_or_else(|| self.db.unreadable("acta_names", "a newly inserted name is missing"))
    }

    /// Registers a job definition.
    pub(super) fn define(&mut self, definition: &Definition) -> Result<()> {
        let number = self.ensure_name(&definition.name)?;
        let stored = self.db.first(statement!("name"), [definition.name.as_str()], name_columns)?;
        let text = unknown::rewrite(stored.and_then(|(.., text)| text).as_deref(), definition);
        let text = text.map_err(|error| self.db.unreadable("definition", error))?;
        self.db.execute(statement!("save_definition"), (number, text))?;
        self.memory.names.remove(&definition.name);
        Ok(())
    }

    /// Sets a queue's job defaults, creating the queue if needed.
    pub(super) fn configure(&mut self, namespace: &Namespace, settings: &QueueSettings) -> Result<()> {
        self.ensure_namespace(namespace)?;
        let text = serde_json::to_string(settings).map_err(|error| self.db.unreadable("settings", error))?;
        if let Some((ns, _)) = self.namespace(namespace)? {
            self.db.execute(statement!("save_settings"), (ns, text))?;
        }
        self.forget_namespace(namespace);
        Ok(())
    }

    /// The last allocated row number or position.
    pub(super) fn last_number(&self) -> Result<u64> {
        match self.pending.last_number.or(self.memory.last_number) {
            Some(last) => Ok(last),
            None => self
                .db
                .first(statement!("last_number"), [], |row| codec::number(row, 0))?
                .ok_or_else(|| self.db.unreadable("acta_counters", "has no row counter")),
        }
    }

    pub(super) fn next_number(&mut self) -> Result<u64> {
        let next = self.last_number()? + 1;
        self.raise_last_number(next);
        Ok(next)
    }

    /// Makes allocation continue after `last`.
    pub(super) fn raise_last_number(&mut self, last: u64) {
        self.pending.last_number = Some(last);
        self.memory.last_number = Some(last);
    }

    pub(super) fn policy(&self, namespace: &Namespace) -> Result<QueueConfig> {
        let text: Option<String> = self.db.first(statement!("policy"), [namespace.to_string()], |row| row.get(0))?;
        self.policy_of(text.as_deref())
    }

    /// The policies of these queues with the limits that they share, in one statement.
    pub(super) fn policies(&self, queues: &[Namespace]) -> Result<Vec<QueueConfig>> {
        if let [only] = queues {
            return Ok(vec![sharing::resolve(only, self.policy(only)?, |owner| self.policy(owner))?]);
        }
        let rows: Vec<(String, String)> = self.db.all(statement!("policies"), [], |row| row.try_into())?;
        let texts = HashMap::<_, _>::from_iter(rows);
        let stored =
            |queue: &Namespace| self.policy_of(texts.get(&queue.to_string().to_ascii_lowercase()).map(String::as_str));
        queues.iter().map(|queue| sharing::resolve(queue, stored(queue)?, stored)).collect()
    }

    fn policy_of(&self, text: Option<&str>) -> Result<QueueConfig> {
        let parse = |text| serde_json::from_str(text).map_err(|error| self.db.unreadable("policy", error));
        Ok(text.map(parse).transpose()?.unwrap_or_default())
    }

    /// Whether the ledger accepts writes.
    pub(super) fn openness(&self) -> Result<Openness> {
        let text: Option<String> = self.db.first(statement!("openness"), [], |row| row.get(0))?;
        let text = text.ok_or_else(|| self.db.unreadable("acta_ledger", "has no row"))?;
        serde_json::from_str(&text).map_err(|error| self.db.unreadable("acta_ledger", error))
    }

    /// Fails if the ledger no longer admits this release.
    pub(super) fn check_admitted(&mut self) -> Result<()> {
        self.format()?.check_admitted(self.db.place())
    }

    pub(super) fn format(&mut self) -> Result<acta_core::Format> {
        let format = self.memory.format.map_or_else(|| super::migrate::format(self.db), Ok)?;
        Ok(*self.memory.format.insert(format))
    }

    /// Fails if the ledger is read-only.
    pub(super) fn check_open(&mut self) -> Result<()> {
        let openness = match self.memory.openness.take() {
            Some(openness) => openness,
            None => self.openness()?,
        };
        openness.check(self.db.place())?;
        self.memory.openness = Some(openness);
        Ok(())
    }

    pub(super) fn count(&mut self, ns: NamespaceNumber, tally: Tally, change: i64) {
        *self.pending.counts.entry((ns, tally)).or_default() += change;
    }

    pub(super) fn measure(&mut self, ns: NamespaceNumber, minute: Timestamp, measures: Measures) {
        *self.pending.measures.entry((ns, minute)).or_default() += measures;
    }

    pub(super) fn flow(&mut self, ns: NamespaceNumber, minute: Timestamp, flow: Flow) {
        *self.pending.flows.entry((ns, minute)).or_default() += flow;
    }

    /// Changes of the counts that are not written yet.
    pub(super) fn pending_counts(&self, ns: NamespaceNumber) -> impl Iterator<Item = (Tally, i64)> + '_ {
        self.pending.counts.iter().filter(move |((of, _), _)| *of == ns).map(|((_, tally), change)| (*tally, *change))
    }

    /// The namespace and the row of the job with this id.
    pub(super) fn locate(&mut self, id: &JobId) -> Result<(Namespace, i64)> {
        let read = |row: &Row<'_>| <(String, i64)>::try_from(row);
        let mut found = None;
        if let Some(row) = id.row() {
            found = self.db.first(statement!("locate"), (row.cast_signed(), id.as_str()), read)?;
        }
        if found.is_none() {
            found = self.db.first(statement!("locate_foreign"), [id.as_str()], read)?;
        }
        let (path, row) = found.ok_or_else(|| Error::not_found("job", id.as_str()))?;
        Ok((path.parse().map_err(|error| self.db.unreadable("acta_namespaces", error))?, row))
    }
}

type NameColumns = (i64, String, Option<String>);

fn name_columns(row: &Row<'_>) -> rusqlite::Result<NameColumns> {
    Ok((row.get(0)?, row.get(1)?, row.get(2)?))
}

pub(super) fn queue_columns(row: &Row<'_>) -> rusqlite::Result<(NamespaceNumber, String, String, bool)> {
    Ok((row.get(0)?, row.get(1)?, row.get(2)?, row.get(3)?))
}
