//! Workflows for programs, through files: a program needs no access to the ledger to have children or dependencies.
//!
//! A run that spawns awaited children ends a *phase*. When they have finished, the program runs its next phase.

use std::collections::HashMap;
use std::io::{BufWriter, Write as _};

use acta::Ledger;
use acta::ops::{JobResults, Spawn};
use acta_core::interface::{Claimant, Failure, JobUpdate, Outcome, wait_for_children};
use acta_core::model::{FailureKind, SPAWN_PREFIX, WAIT_PREFIX};
use acta_core::{Error, Job, JobId, Json, Namespace};
use anyhow::{Context as _, Result, bail, ensure};
use tempfile::{NamedTempFile, TempPath};

use super::patiently;
use super::secrets::Secrets;
use super::spawn_file::{self, Group};

/// One run of a program within its workflow.
pub(super) struct Phase {
    /// The phase's number, from 1.
    pub(super) number: usize,
    spawn_file: TempPath,
    /// The files that the program can read, each with the environment variable that names it.
    inputs: Vec<(&'static str, TempPath)>,
    counts: Option<String>,
    /// The steps of the spawns that earlier runs of this phase have made.
    spawned: Vec<String>,
}

impl Phase {
    /// Prepares the next phase. Returns `None` if the job must keep waiting, as when a child was restarted.
    pub(super) async fn begin(ledger: &Ledger, job: &Job) -> Result<Option<Self>> {
        let (jobs, id) = (ledger.jobs(), &job.identity.id);
        let steps = if job.standing.fence > 1 { jobs.steps(id).await? } else { Vec::new() };
        let waits: Vec<u64> = steps
            .iter()
            .filter(|(name, _)| name.starts_with(WAIT_PREFIX))
            .filter_map(|(_, count)| count.as_str().parse().ok())
            .collect();
        let spawn_file = NamedTempFile::new().context("cannot create a spawn file")?.into_temp_path();
        let (number, names) = (waits.len() + 1, steps.iter().filter_map(|(name, _)| name.strip_prefix(SPAWN_PREFIX)));
        let spawned = names.filter(|name| name.starts_with(&format!("{number}."))).map(String::from).collect();
        let mut phase = Self { number, spawn_file, inputs: Vec::new(), counts: None, spawned };
        if let Some(covered) = waits.into_iter().max() {
            let counts = jobs.child_counts(id, Some(covered)).await?;
            if counts.unfinished > 0 {
                return Ok(None);
            }
            phase.counts = Some(serde_json::to_string(&counts)?);
            let query = acta::ops::LinkQuery::new(id.clone(), acta::ops::Relation::Children).first(Some(covered));
            phase.inputs.push(("ACTA_CHILDREN_FILE", write_lines(jobs.related(query)).await?));
        }
        if !job.identity.attributes.after.is_empty() {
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
    pub(super) async fn end(
        &self,
        ledger: &Ledger,
        queue: &Namespace,
        job: &Job,
        secrets: &Secrets,
        success: Outcome,
    ) -> Outcome {
        let spawned = match patiently(|| spawn_file::read(&self.spawn_file, ledger, queue, secrets)).await {
            Ok(groups) => self.spawn(ledger, queue, job, groups).await,
            Err(error) => Err(error),
        };
        match spawned {
            Ok(true) => wait_for_children(),
            Ok(false) => success,
            Err(error) => {
                let message = format!("cannot spawn the jobs in ACTA_SPAWN_FILE: {}", super::refusal(ledger, &error));
                Outcome::Failed(Failure {
                    code: Some("bad-spawn".into()),
                    ..Failure::new(FailureKind::System, message)
                })
            }
        }
    }

    /// Spawns the groups, and returns whether the job must wait for children.
    async fn spawn(&self, ledger: &Ledger, queue: &Namespace, job: &Job, groups: Vec<Group>) -> Result<bool> {
        let (claims, id, claimant) =
            (ledger.queue_at(queue).claims(), &job.identity.id, Claimant::fence(job.standing.fence));
        let (mut references, mut covered) = (HashMap::<String, JobId>::new(), None);
        let step = |(index, group): (u32, &Group)| format!("{}.{index}.{}", self.number, &group.digest[..8]);
        let steps: Vec<_> = (1..).zip(&groups).map(step).collect();
        ensure!(
            self.spawned.iter().all(|step| steps.contains(step)),
            "an earlier run has spawned other lines; write the same ones, or start again with `orchestrator jobs restart {id} --start-over`"
        );
        for (step, Group { mut batch, detached, lines, .. }) in steps.iter().zip(groups) {
            for name in batch.jobs.iter_mut().flat_map(|job| &mut job.attributes.after) {
                *name = references.get(name.as_str()).unwrap_or(name).clone();
            }
            let names: Vec<_> = batch.jobs.iter().map(|job| job.attributes.reference.clone()).collect();
            let mut spawn = Spawn::new(queue.clone(), id.clone(), claimant.clone(), step, batch);
            spawn.detached = detached;
            let spawned = patiently(async || match claims.spawn(spawn.clone()).await {
                Err(Error::At { index, source }) => bail!("line {}: {source}", lines[index]),
                spawned => Ok(spawned?),
            })
            .await?;
            covered = if detached { covered } else { Some(spawned.children) };
            references
                .extend(names.into_iter().zip(spawned.ids).filter_map(|(name, id)| Some((name?.to_string(), id))));
        }
        if let Some(covered) = covered {
            let step = JobUpdate::Step {
                name: format!("{WAIT_PREFIX}{}", self.number),
                value: Json::new(covered.to_string())?,
            };
            patiently(async || Ok(claims.report(id, claimant.clone(), step.clone()).await?)).await?;
        }
        Ok(covered.is_some())
    }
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
