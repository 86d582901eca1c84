//! Workflows for programs, through files: a program needs no access to the ledger to have children or dependencies.
//!
//! A run that spawns awaited children ends a *phase*. The program runs again, in the next phase, when they have finished.

use std::collections::{BTreeMap, HashMap};
use std::io::{BufRead as _, BufReader, BufWriter, Read as _, Write as _};
use std::path::Path;

use acta::Ledger;
use acta::ops::{JobResults, JobSpec, Spawn};
use acta_core::job::FailureKind;
use acta_core::store::{Claimant, Failure, JobBatch, JobUpdate, Outcome};
use acta_core::workflow::{MAX_SPAWNED, WAIT_PREFIX, wait_for_children};
use acta_core::{Job, JobId, Json, Namespace, Timestamp};
use acta_ops::items::NewItem;
use anyhow::{Context as _, Result, bail};
use serde_json::value::RawValue;
use tempfile::{NamedTempFile, TempPath};

/// The spawn file is checked as a whole before anything is added, so it must fit in memory.
const MAX_SPAWN_FILE_BYTES: u64 = 256 << 20;

/// One run of a program within its workflow.
pub(super) struct Phase {
    /// From 1.
    number: usize,
    spawn_file: TempPath,
    /// The variables that name them, and the files that the program can read.
    inputs: Vec<(&'static str, TempPath)>,
    counts: Option<String>,
}

impl Phase {
    /// `None` if the job must go on waiting, as when a child was restarted.
    pub(super) async fn begin(ledger: &Ledger, job: &Job) -> Result<Option<Self>> {
        let (jobs, id) = (ledger.jobs(), &job.identity.id);
        let steps = if job.standing.fence > 1 { jobs.steps(id).await? } else { Vec::new() };
        let waits: Vec<u64> = steps
            .iter()
            .filter(|(name, _)| name.starts_with(WAIT_PREFIX))
            .filter_map(|(_, count)| count.as_str().parse().ok())
            .collect();
        let spawn_file = NamedTempFile::new().context("cannot create a spawn file")?.into_temp_path();
        let mut phase = Self { number: waits.len() + 1, spawn_file, inputs: Vec::new(), counts: None };
        if let Some(covered) = waits.into_iter().max() {
            let counts = jobs.child_counts(id, Some(covered)).await?;
            if counts.unfinished > 0 {
                return Ok(None);
            }
            phase.counts = Some(serde_json::to_string(&counts)?);
            let query = acta::ops::LinkQuery::new(id.clone(), acta::ops::Relation::Children).first(Some(covered));
            phase.inputs.push(("ACTA_CHILDREN_FILE", write_lines(jobs.related(query)).await?));
        }
        if !job.identity.attributes().after.is_empty() {
            phase.inputs.push(("ACTA_DEPENDENCIES_FILE", write_lines(jobs.dependencies(id)).await?));
        }
        Ok(Some(phase))
    }

    pub(super) fn variables(&self) -> impl Iterator<Item = (&'static str, String)> {
        let files = self.inputs.iter().map(|(name, path)| (*name, path)).chain([("ACTA_SPAWN_FILE", &self.spawn_file)]);
        let values = [("ACTA_PHASE", self.number.to_string())]
            .into_iter()
            .chain(self.counts.clone().map(|counts| ("ACTA_CHILDREN", counts)));
        files.map(|(name, path)| (name, path.display().to_string())).chain(values)
    }

    /// The job's outcome after its program has succeeded.
    pub(super) async fn end(&self, ledger: &Ledger, queue: &Namespace, job: &Job, success: Outcome) -> Outcome {
        let spawned = match read_groups(&self.spawn_file, queue, ledger.clock().now()) {
            Ok(groups) => self.spawn(ledger, queue, job, groups).await,
            Err(error) => Err(error),
        };
        match spawned {
            Ok(true) => wait_for_children(),
            Ok(false) => success,
            Err(error) => {
                let message = format!("cannot spawn the jobs in ACTA_SPAWN_FILE: {error:#}");
                Outcome::Failed(Failure {
                    code: Some("bad-spawn".into()),
                    ..Failure::new(FailureKind::System, message)
                })
            }
        }
    }

    /// Returns whether the job must wait.
    async fn spawn(&self, ledger: &Ledger, queue: &Namespace, job: &Job, groups: Vec<Group>) -> Result<bool> {
        let (claims, id, claimant) =
            (ledger.queue_at(queue).claims(), &job.identity.id, Claimant::fence(job.standing.fence));
        let (mut references, mut covered) = (HashMap::<String, JobId>::new(), None);
        for (index, Group { mut batch, detached, lines }) in groups.into_iter().enumerate() {
            for name in batch.jobs.iter_mut().flat_map(|job| &mut job.attributes.after) {
                *name = references.get(name.as_str()).unwrap_or(name).clone();
            }
            let names: Vec<_> = batch.jobs.iter().map(|job| job.attributes.reference.clone()).collect();
            let mut spawn = Spawn::new(
                queue.clone(),
                id.clone(),
                claimant.clone(),
                &format!("{}.{}", self.number, index + 1),
                batch,
            );
            spawn.detached = detached;
            let spawned = match patiently(|| claims.spawn(spawn.clone())).await {
                Err(acta_core::Error::At { index, source }) => bail!("line {}: {source}", lines[index]),
                spawned => spawned?,
            };
            covered = if detached { covered } else { Some(spawned.children) };
            references
                .extend(names.into_iter().zip(spawned.ids).filter_map(|(name, id)| Some((name?.to_string(), id))));
        }
        if let Some(covered) = covered {
            let step = JobUpdate::Step {
                name: format!("{WAIT_PREFIX}{}", self.number),
                value: Json::new(covered.to_string())?,
            };
            patiently(|| claims.report(id, claimant.clone(), step.clone())).await?;
        }
        Ok(covered.is_some())
    }
}

/// Repeats a call for up to a minute while the ledger is unavailable, so that the program's work is not lost.
async fn patiently<T, F: Future<Output = acta_core::Result<T>>>(call: impl Fn() -> F) -> acta_core::Result<T> {
    for _ in 0..60 {
        match call().await {
            Err(error) if error.is_unavailable() => tokio::time::sleep(std::time::Duration::from_secs(1)).await,
            result => return result,
        }
    }
    call().await
}

async fn write_lines(mut results: JobResults) -> Result<TempPath> {
    const FAILED: &str = "cannot write the results of other jobs to a file";
    let (file, path) = NamedTempFile::new().context(FAILED)?.into_parts();
    let mut file = BufWriter::new(file);
    while let Some(result) = results.next().await? {
        // A payload keeps its line breaks, which in JSON can only be white space.
        writeln!(file, "{}", serde_json::to_string(&result)?.replace(['\n', '\r'], " ")).context(FAILED)?;
    }
    file.flush().context(FAILED).map(|()| path)
}

/// Consecutive lines that one spawn can add.
struct Group {
    batch: JobBatch,
    detached: bool,
    lines: Vec<usize>,
}

fn read_groups(path: &Path, own: &Namespace, now: Timestamp) -> Result<Vec<Group>> {
    let mut groups: Vec<Group> = Vec::new();
    match std::fs::metadata(path).map_or(0, |file| file.len()) {
        0 => return Ok(groups),
        bytes if bytes > MAX_SPAWN_FILE_BYTES => bail!("it is larger than 256 MiB; let children spawn a part each"),
        _ => {}
    }
    for (number, line) in (1..).zip(BufReader::new(std::fs::File::open(path)?.take(MAX_SPAWN_FILE_BYTES)).lines()) {
        let line = line.with_context(|| format!("line {number}"))?;
        let line = line.trim_start_matches('\u{feff}').trim();
        if line.is_empty() {
            continue;
        }
        let (queue, detached, job) = read_line(line, own, now).with_context(|| format!("line {number}"))?;
        let fits = |group: &&mut Group| {
            (&group.batch.namespace, group.detached) == (&queue, detached) && group.lines.len() < MAX_SPAWNED
        };
        if let Some(group) = groups.last_mut().filter(fits) {
            group.batch.jobs.push(job);
            group.lines.push(number);
        } else {
            groups.push(Group { batch: JobBatch::new(queue, vec![job]), detached, lines: vec![number] });
        }
    }
    Ok(groups)
}

fn read_line(line: &str, own: &Namespace, now: Timestamp) -> Result<(Namespace, bool, JobSpec)> {
    let mut members: BTreeMap<String, &RawValue> =
        serde_json::from_str(line).context("expected an object with a payload")?;
    let queue = match members.remove("queue") {
        Some(queue) => serde_json::from_str::<String>(queue.get()).context("queue is not a string")?.parse()?,
        None => own.clone(),
    };
    let detached = members.remove("detached").map_or(Ok(false), |flag| serde_json::from_str(flag.get()));
    let job = serde_json::from_str::<NewItem>(&serde_json::to_string(&members)?)?.into_job(now)?;
    job.check(queue.family(), None)?;
    Ok((queue, detached.context("detached is neither true nor false")?, job))
}
