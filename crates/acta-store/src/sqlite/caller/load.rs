//! Reads what an operation needs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use acta_core::interface::{Common, Contents, JobBatch, Openness};
use acta_core::model::{
    JobSpec, KeyRecord, Lane, LaneNumber, Queue, failure_queue, join_config, sharing, successor_lanes,
};
use acta_core::{
    Definition, Error, Format, Job, JobId, Json, Label, Name, Namespace, QueueConfig, Result, State, Timestamp,
};

use super::values::{SqlExecutor, Value, Values, cell, first, number, one, text, unreadable, whole};
use crate::sqlite::codec::{self, Cell};
use crate::sqlite::connection::statement;

/// The data that an operation reads, as it was before the operation.
pub(super) struct Snapshot {
    pub(super) contents: Contents,
    pub(super) common: Common,
    pub(super) ns: i64,
    /// The row ids of existing job names.
    pub(super) names: BTreeMap<Name, i64>,
    /// The definition to register.
    pub(super) definition: Option<Definition>,
    /// The existing jobs that new ones may run after.
    pub(super) dependencies: Vec<JobId>,
}

impl Snapshot {
    async fn open(executor: &mut impl SqlExecutor, path: &Path, queue: &Namespace) -> Result<(Self, QueueConfig)> {
        // Take the write lock first: a transaction that has already read cannot wait for another writer.
        let held = one(executor, statement!("hold_last_number"), &[]).await;
        check_file(executor, path).await?;
        let mut common = Common::default();
        (common.last_number, common.format) = (whole(&held?, 0)?, open_format(executor, path).await?);
        let (ns, stored) = namespace(executor, queue).await?;
        let policy = effective_policy(executor, &stored).await?;
        common.policies.insert(queue.clone(), policy.clone());
        Ok((
            Self {
                contents: Contents::new(stored),
                common,
                ns,
                names: BTreeMap::new(),
                definition: None,
                dependencies: Vec::new(),
            },
            policy,
        ))
    }

    pub(super) async fn for_enqueue(
        executor: &mut impl SqlExecutor,
        path: &Path,
        batch: &JobBatch,
        definition: Option<&Definition>,
    ) -> Result<Self> {
        let (mut snapshot, policy) = Self::open(executor, path, &batch.namespace).await?;
        snapshot.common.format.check_admitted(path.display())?;
        let jobs: Vec<JobSpec> = batch.jobs.iter().map(|job| policy.complete(job).into_owned()).collect();
        let mut definitions = BTreeMap::new();
        for name in distinct(&jobs, |job| job.name.as_ref()) {
            let Some(row) = first(executor, statement!("name"), &[Cell::Text(name.as_str())]).await? else { continue };
            let existing = Name::trusted(text(&row, 1)?);
            snapshot.common.add_name(&existing);
            snapshot.names.insert(existing, number(&row, 0)?);
            if let Value::Text(encoded) = cell(&row, 2)? {
                let known: Definition =
                    serde_json::from_str(encoded).map_err(|fault| unreadable(name.as_str(), fault))?;
                definitions.insert(known.name.clone(), known);
            }
        }
        snapshot.definition = definition.filter(|new| definitions.get(&new.name) != Some(new)).cloned();
        if let Some(definition) = &snapshot.definition {
            definitions.insert(definition.name.clone(), definition.clone());
        }
        for job in &jobs {
            let of_name = job.name.as_ref().and_then(|name| definitions.get(name)).and_then(|of| of.lane.as_ref());
            snapshot.load_lane(executor, job.lane.as_ref().or(of_name)).await?;
        }
        let replaced = distinct(&jobs, |job| Some(&job.dedup.as_ref().filter(|_| job.attributes.replaces())?.key));
        for key in distinct(&jobs, |job| job.dedup.as_ref().map(|dedup| &dedup.key)) {
            snapshot.load_key(executor, key, replaced.contains(key)).await?;
        }
        // A `ref` may stand for the owner of a key.
        let owners =
            snapshot.contents.keys.values().filter(|_| jobs.iter().any(|job| job.attributes.reference.is_some()));
        let named = jobs.iter().flat_map(|job| &job.attributes.after).chain(owners.map(|owner| &owner.id));
        for id in named.collect::<BTreeSet<_>>() {
            let row = id.row().map_or(Cell::Null, |row| Cell::Integer(row.cast_signed()));
            let found = first(executor, statement!("peer"), &[row, Cell::Text(id.as_str())]).await?;
            snapshot.dependencies.extend(found.map(|_| id.clone()));
        }
        definitions.into_values().try_for_each(|definition| snapshot.common.define(definition))?;
        Ok(snapshot)
    }

    /// Loads what a success needs. A release that the ledger no longer admits may still finish its jobs.
    pub(super) async fn for_success(
        executor: &mut impl SqlExecutor,
        path: &Path,
        queue: &Namespace,
        id: &JobId,
    ) -> Result<Self> {
        let (mut snapshot, _) = Self::open(executor, path, queue).await?;
        let Job { identity, standing: job_state, .. } = snapshot.load_job(executor, id).await?;
        if let Some(key) = &identity.dedup_key {
            snapshot.load_key(executor, key, false).await?;
        }
        if let Some(lane) = job_state.lane
            && let Some(next) = first(executor, statement!("lane_next"), &[Cell::Integer(lane.0.cast_signed())]).await?
        {
            snapshot.load_row(executor, number(&next, 0)?).await?;
        }
        Ok(snapshot)
    }

    /// Loads a job with the names of its steps, which number the entry of a signal that ends its wait.
    pub(super) async fn for_signal(
        executor: &mut impl SqlExecutor,
        path: &Path,
        queue: &Namespace,
        id: &JobId,
    ) -> Result<Self> {
        let (mut snapshot, _) = Self::open(executor, path, queue).await?;
        snapshot.common.format.check_admitted(path.display())?;
        let row = snapshot.load_job(executor, id).await?.row;
        let names = executor.ask(statement!("step_names"), &[Cell::Integer(row.cast_signed())]).await?;
        let steps = names.iter().map(|name| Ok((text(name, 0)?.to_owned(), Json::null())));
        snapshot.contents.steps.insert(row, steps.collect::<Result<_>>()?);
        Ok(snapshot)
    }

    /// Takes the write lock, and loads a job.
    pub(super) async fn only_job(
        executor: &mut impl SqlExecutor,
        path: &Path,
        queue: &Namespace,
        id: &JobId,
    ) -> Result<Job> {
        Self::open(executor, path, queue).await?.0.load_job(executor, id).await
    }

    /// Refuses new jobs if the queue is full. The rules cannot tell, because they see only the jobs that were loaded.
    pub(super) async fn check_backlog(&self, executor: &mut impl SqlExecutor) -> Result<()> {
        let queue = &self.contents.queue.namespace;
        let Some(policy) = self.common.policies.get(queue).filter(|policy| policy.max_backlog.is_some()) else {
            return Ok(());
        };
        let first_final = Cell::Integer(State::Succeeded.code().into());
        let backlog = one(executor, statement!("backlog"), &[Cell::Integer(self.ns), first_final]).await?;
        policy.check_backlog(queue, whole(&backlog, 0)?)
    }

    async fn load_lane(&mut self, executor: &mut impl SqlExecutor, name: Option<&Label>) -> Result<()> {
        if let Some(name) = name.filter(|name| self.contents.lanes.values().all(|lane| lane.name != **name))
            && let Some(lane) = lane(executor, self.ns, name).await?
        {
            self.contents.lanes.insert(lane.number, lane);
        }
        Ok(())
    }

    /// Loads a job of this queue, with its lane.
    async fn load_job(&mut self, executor: &mut impl SqlExecutor, id: &JobId) -> Result<Job> {
        let row = id.row().map_or(Cell::Null, |row| Cell::Integer(row.cast_signed()));
        let found =
            first(executor, statement!("state"), &[row, Cell::Text(id.as_str()), Cell::Integer(self.ns)]).await?;
        let job =
            self.load_row(executor, number(&found.ok_or_else(|| Error::not_found("job", id.as_str()))?, 1)?).await?;
        self.load_lane(executor, job.identity.lane.as_ref()).await?;
        Ok(job)
    }

    /// Loads a job that may get a successor, with the lanes whose names the successor's lane must avoid. If the job
    /// ended unclaimed, this also loads the head of its lane, which may be its predecessor.
    async fn load_replaced(&mut self, executor: &mut impl SqlExecutor, id: &JobId) -> Result<()> {
        let Job { identity, standing: job_state, .. } = self.load_job(executor, id).await?;
        let lane_left = identity.lane.as_ref().filter(|_| job_state.state.is_final() && job_state.fence == 0);
        if let Some(lane) = self.contents.lanes.values().find(|lane| Some(&lane.name) == lane_left)
            && let Some(head) =
                first(executor, statement!("lane_head"), &[Cell::Integer(lane.number.0.cast_signed())]).await?
        {
            self.load_row(executor, number(&head, 0)?).await?;
        }
        if identity.lane.is_none() {
            let mut name = successor_lanes::first(id);
            while let Some(taken) = lane(executor, self.ns, &name).await? {
                self.contents.lanes.insert(taken.number, taken);
                name = successor_lanes::next(&name);
            }
        }
        Ok(())
    }

    async fn load_row(&mut self, executor: &mut impl SqlExecutor, row: i64) -> Result<Job> {
        let (params, invalid) = ([Cell::Integer(row), Cell::Integer(1)], |error| unreadable("a job", error));
        let found = one(executor, statement!("load"), &params).await?;
        let (row, job_state, identity) = codec::candidate_in(&Values(&found)).map_err(invalid)?;
        let detail = first(executor, statement!("detail"), &params).await?;
        let detail = detail.map(|found| codec::detail(&Values(&found))).transpose().map_err(invalid)?;
        let job = Job { row, identity, standing: job_state, detail: detail.unwrap_or_default() };
        self.contents.jobs.insert(row, job.clone());
        Ok(job)
    }

    /// Loads a key's owner. Unless `with_job`, the record has a live owner's current state, as a tombstone would, so
    /// the rules do not need the job's row.
    async fn load_key(&mut self, executor: &mut impl SqlExecutor, key: &Label, with_job: bool) -> Result<()> {
        let ns = Cell::Integer(self.ns);
        let Some(row) = first(executor, statement!("key"), &[ns, Cell::Text(key.as_str())]).await? else {
            return Ok(());
        };
        let id = JobId::trusted(text(&row, 0)?);
        let (state, expires_at) = match cell(&row, 3)? {
            Value::Integer(at) => (number(&row, 1)?, Some(Timestamp::from_millis(*at))),
            _ if with_job => self.load_replaced(executor, &id).await.and(number(&row, 1)).map(|state| (state, None))?,
            _ => {
                let row = id.row().map_or(Cell::Null, |row| Cell::Integer(row.cast_signed()));
                let holder = one(executor, statement!("state"), &[row, Cell::Text(id.as_str()), ns]).await?;
                (number(&holder, 0)?, Some(Timestamp::from_millis(i64::MAX)))
            }
        };
        let state = State::from_code(state).ok_or_else(|| unreadable(id.as_str(), "has no valid state"))?;
        self.contents.keys.insert(key.clone(), KeyRecord { id, state, digest: number(&row, 2)?, expires_at });
        Ok(())
    }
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

/// The ledger's format. Rejects a ledger that is read-only.
async fn open_format(executor: &mut impl SqlExecutor, path: &Path) -> Result<Format> {
    let row = one(executor, statement!("openness"), &[]).await?;
    let openness: Openness = serde_json::from_str(text(&row, 0)?).map_err(|error| unreadable("acta_ledger", error))?;
    openness.check(path.display())?;
    let format = |column| u32::try_from(number(&row, column)?).map_err(|error| unreadable("acta_ledger", error));
    Ok(Format::of(format(1)?, format(2)?))
}

/// The settings that apply to a queue, as `Rules::policy` gives them.
async fn effective_policy(executor: &mut impl SqlExecutor, queue: &Queue) -> Result<QueueConfig> {
    let (stored, mut owners) = (stored_policy(executor, &queue.namespace).await?, BTreeMap::new());
    for owner in sharing::owners(&stored) {
        owners.insert(owner.clone(), stored_policy(executor, owner).await?);
    }
    let policy = sharing::resolve(&queue.namespace, stored, |owner| Ok(owners[owner].clone()))?;
    let Some(source) = failure_queue::source(&queue.namespace) else { return Ok(policy) };
    let row = first(executor, statement!("namespace"), &[Cell::Text(&source.to_string())]).await?;
    let settings = row.as_ref().map_or(Ok("{}"), |row| text(row, 2))?;
    let settings = serde_json::from_str(settings).map_err(|error| unreadable("acta_namespaces", error))?;
    let source = join_config(&settings, stored_policy(executor, &source).await?);
    Ok(failure_queue::inherit(join_config(&queue.settings, policy), &source))
}

async fn stored_policy(executor: &mut impl SqlExecutor, queue: &Namespace) -> Result<QueueConfig> {
    let row = first(executor, statement!("policy"), &[Cell::Text(&queue.to_string())]).await?;
    let stored = row.as_ref().map_or(Ok("{}"), |row| text(row, 0))?;
    serde_json::from_str(stored).map_err(|error| unreadable("policy", error))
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

pub(super) async fn lane(executor: &mut impl SqlExecutor, ns: i64, name: &Label) -> Result<Option<Lane>> {
    let found = first(executor, statement!("lane"), &[Cell::Integer(ns), Cell::Text(name.as_str())]).await?;
    let Some(row) = found else { return Ok(None) };
    let (number_of, live) = (LaneNumber(whole(&row, 0)?), whole(&row, 1)?);
    Ok(Some(Lane { number: number_of, name: name.clone(), live, paused: number(&row, 2)? != 0 }))
}

fn distinct<'j, T: Ord>(jobs: &'j [JobSpec], of: impl Fn(&'j JobSpec) -> Option<&'j T>) -> BTreeSet<&'j T> {
    jobs.iter().filter_map(of).collect()
}
