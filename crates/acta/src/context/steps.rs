//! Saved steps, and patches.

use std::sync::{Mutex, MutexGuard, PoisonError};

use acta_core::internal::UNSTORABLE;
use acta_core::internal::steps::StepName;
use acta_core::internal::{SavedSteps, WaitQuestion};
use acta_core::job::FailureKind;
use acta_core::store::{Failure, JobUpdate, Outcome};
use acta_core::{Error, Json};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Context;
use super::progress::{ErrorPath, WITHIN, within};
use crate::JobError;
use crate::encryption::misfit;

/// # Steps
impl Context {
    /// Runs `work` and saves its result in the ledger. Later runs of the handler get the saved result.
    ///
    /// The name must be unique in the job, 1 to 200 bytes long, and not start with `wait:`, `sleep:` or `acta.`. A
    /// repeated name is logged as a warning. If the process dies before the result is saved, `work` runs again.
    pub async fn step<T, W>(&self, name: &str, work: W) -> Result<T, JobError>
    where
        T: Serialize + DeserializeOwned,
        W: AsyncFnOnce() -> Result<T, JobError>,
    {
        let (prefix, _) = StepName::parse(name).parts();
        if !prefix.is_empty() {
            return Err(Error::invalid("step", name, format!("starts with the reserved prefix {prefix:?}")).into());
        }
        JobUpdate::Step { name: name.into(), value: Json::trusted("null") }.check()?;
        let _busy = self.operation();
        let awaited = self.reach(&StepName::Awaited(name).to_string()).await?;
        let result = if let Some(saved) = self.reach(name).await?.or(awaited) {
            decode(&format!("the step {name:?}"), &saved, self.encryption().has_keys())?
        } else {
            Box::pin(self.begin(name)).await?;
            let result = WITHIN.scope([within(), vec![name.into()]].concat(), work()).await;
            if let Err(error) = &result {
                self.note_failure(name, error);
            }
            let result = result?;
            let value = serde_json::to_string(&result).map_err(|error| unsavable(name, &error))?;
            let saved = self.save(name, Json::new(value).map_err(|error| unsavable(name, &error))?).await;
            saved.map_err(|error| if error.is_invalid() { unsavable(name, &error) } else { error.into() })?;
            result
        };
        self.pass(name)?;
        Ok(result)
    }

    /// Tells new jobs from old ones after a change to the handler, and remembers the answer.
    ///
    /// Returns false for a job whose earlier runs passed this point before the call was added. Keep the old code for
    /// such jobs until [`Jobs::count_patch`](crate::ops::Jobs::count_patch) finds none.
    pub async fn patched(&self, name: &str) -> Result<bool, JobError> {
        let _busy = self.operation();
        if let Some(answer) = self.ask_patch(name, false).await? {
            return Ok(answer);
        }
        self.let_branches_run(1).await;
        Ok(self.ask_patch(name, true).await? == Some(true))
    }

    async fn ask_patch(&self, name: &str, last: bool) -> Result<Option<bool>, JobError> {
        let ahead = {
            let (saved, run) = (self.saved().await?, self.run());
            saved.keys().filter(|step| !run.reached.contains(*step)).cloned().collect()
        };
        Ok(Box::pin(self.ask(WaitQuestion::Patch { name: name.into(), ahead, last })).await?.patched)
    }

    /// Records that the work of a step or a spawn starts.
    pub(super) async fn begin(&self, name: &str) -> Result<(), JobError> {
        self.check_not_waiting()?;
        let notes = std::mem::take(&mut self.run().next_notes);
        let has_branches = self.run().has_branches;
        for note in notes.into_iter().filter(|_| !has_branches) {
            self.save(&note, Json::new(serde_json::to_string(name)?)?).await?;
        }
        if within().is_empty() {
            self.run().error_paths.iter_mut().for_each(|path| path.steps.push(name.into()));
        } else {
            self.ask(WaitQuestion::Inside { steps: vec![name.into()], within: within() }).await?;
        }
        Ok(())
    }

    /// Records that a step or a spawn has ended.
    pub(super) fn pass(&self, name: &str) -> Result<(), JobError> {
        let mut run = self.run();
        if within().is_empty() {
            run.anchor = Some(name.into());
        }
        run.error_paths.retain(|path| path.failed != name);
        if !run.passed.insert(name.into()) {
            let message = format!("the step name {name:?} was used twice, so the first result stands for both");
            if self.queue().ledger.is_strict {
                return Err(JobError::business("step-reused", message));
            }
            tracing::warn!(job = %self.id(), "{message}; give each step its own");
        }
        Ok(())
    }

    fn note_failure(&self, step: &str, error: &JobError) {
        let mut run = self.run();
        if !error.is_wait() && !run.has_branches {
            run.error_paths.push(ErrorPath {
                failed: step.into(),
                outcome: error.outcome().clone(),
                steps: Vec::new(),
            });
        }
    }

    /// If a step's error has ended the run, records the later steps, which a run without that error will not reach.
    pub(crate) async fn note_error_path(&self, outcome: &Outcome) {
        let paths = std::mem::take(&mut self.run().error_paths);
        let Some(ErrorPath { failed, steps, .. }) = paths.into_iter().rfind(|path| path.outcome == *outcome) else {
            return;
        };
        if let Err(error) = self.ask(WaitQuestion::Inside { steps, within: vec![failed] }).await {
            tracing::warn!(job = %self.id(), ?error, "could not record the steps that handled a failure");
        }
    }

    pub(super) async fn save(&self, name: &str, value: Json) -> Result<(), Error> {
        self.report(JobUpdate::Step { name: name.into(), value: value.clone() }).await?;
        self.remember(name, value).await
    }

    pub(super) async fn remember(&self, name: &str, value: Json) -> Result<(), Error> {
        self.saved().await?.entry(name.into()).or_insert(value);
        Ok(())
    }

    /// Marks the step `name` as reached, and returns its result if this run or an earlier one has saved it.
    pub(super) async fn reach(&self, name: &str) -> Result<Option<Json>, JobError> {
        self.run().reached.insert(name.into());
        Ok(self.saved().await?.get(name).cloned())
    }

    /// All saved steps.
    pub(super) async fn saved(&self) -> Result<MutexGuard<'_, SavedSteps>, Error> {
        let load = || async {
            let jobs = self.queue().ledger.jobs();
            // The first claim has no earlier run.
            let steps =
                if self.fence() == 1 { Ok(Vec::new()) } else { self.with_retries(|| jobs.steps(self.id())).await };
            let steps = steps.inspect_err(|error| self.note_if_undecrypted(error))?;
            Ok::<_, Error>(Mutex::new(steps.into_iter().collect()))
        };
        Ok(self.inner.kept.get_or_try_init(load).await?.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// A business failure, because a retry would repeat the step's work and its result would be refused again.
fn unsavable(step: &str, error: &impl std::fmt::Display) -> JobError {
    JobError::business(UNSTORABLE, format!("the result of the step {step:?} cannot be stored: {error}"))
}

/// Decodes a saved value. An error names the field and the type, and does not quote a value that `is_secret`.
pub(super) fn decode<T: DeserializeOwned>(what: &str, json: &Json, is_secret: bool) -> Result<T, JobError> {
    let mut text = serde_json::Deserializer::from_str(json.as_str());
    serde_path_to_error::deserialize(&mut text).map_err(|error| {
        let message = format!("{what} does not decode: at {}: {}", error.path(), misfit(error.inner(), is_secret));
        JobError::failed(Failure { code: Some("undecodable".into()), ..Failure::new(FailureKind::System, message) })
    })
}
