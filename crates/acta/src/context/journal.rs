//! The job's saved steps, and what has to be saved before the handler goes on.

use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};

use acta_core::interface::{Failure, JobUpdate, Outcome};
use acta_core::loops::worker::StopReason;
use acta_core::model::Period;
use acta_core::model::steps::StepName;
use acta_core::rules::journal::Replay;
use acta_core::rules::waits::SavedSteps;
use acta_core::{Error, Json};

use super::calls::Calls;
use super::{Context, polls};
use crate::JobError;

/// An entry that is saved only if the handler goes on, such as the failure of a step.
#[derive(Clone, Debug)]
pub(super) struct Unsaved {
    pub(super) name: String,
    pub(super) value: Json,
    /// The steps around it. Once one of them has ended, no run needs it.
    pub(super) within: Vec<String>,
    /// The failure that it records.
    pub(super) failure: Option<Failure>,
}

impl Unsaved {
    pub(super) fn note((name, value): (String, Json)) -> Self {
        Self { name, value, within: Vec::new(), failure: None }
    }
}

impl Context {
    /// All saved steps.
    pub(super) async fn saved(&self) -> Result<MutexGuard<'_, SavedSteps>, Error> {
        let load = || async {
            let jobs = self.queue().ledger.jobs();
            // The first claim has no earlier run.
            let steps =
                if self.fence() == 1 { Ok(Vec::new()) } else { self.with_retries(|| jobs.steps(self.id())).await };
            let steps = self.begin_replay(steps.inspect_err(|error| self.note_if_undecrypted(error))?);
            Box::pin(jobs.warn_of_replays(self.namespace(), self.job(), &steps)).await;
            Ok::<_, Error>(Mutex::new(steps))
        };
        Ok(self.inner.kept.get_or_try_init(load).await?.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Takes in what the earlier runs have saved.
    pub(super) fn begin_replay(&self, journal: Vec<(String, Json)>) -> SavedSteps {
        let (Replay { calls, last, around, children, seen }, mut run) = (Replay::of(&journal), self.run());
        (run.calls, run.silent_until, run.around_last) = (Calls::new(calls), last, around);
        (run.with_failed_child, run.seen_children) = (children, seen);
        journal.into_iter().collect()
    }

    /// Whether the run is still repeating what an earlier one has done.
    pub(super) async fn is_replaying(&self) -> Result<bool, Error> {
        if self.fence() > 1 {
            drop(polls::own(pin!(self.saved())).await?);
        }
        let run = self.run();
        Ok(run.silent_until.as_ref().is_some_and(|last| !run.reached.contains(last)))
    }

    /// Saves a step. If that shows that the job is being cancelled, the run [is halted](Context::halt).
    pub(super) async fn save(&self, name: &str, value: Json, ran: Option<Period>) -> Result<(), Error> {
        self.write_events_first().await?;
        let reported = self.report(JobUpdate::Step { name: name.into(), value: value.clone() }, ran).await?;
        if reported.cancel_requested {
            self.halt_for_cancel();
        }
        self.remember(name, value).await
    }

    pub(super) async fn remember(&self, name: &str, value: Json) -> Result<(), Error> {
        self.saved().await?.entry(name.into()).or_insert(value);
        Ok(())
    }

    /// The entries to save before anything new begins. From now on, their failures count as saved.
    pub(super) fn due_entries(&self) -> Vec<Unsaved> {
        let mut run = self.run();
        let due = run.unsaved.clone();
        run.saved_failures.extend(due.iter().filter_map(|entry| entry.failure.as_ref()?.step.clone()));
        due
    }

    pub(super) async fn save_note(&self, Unsaved { name, value, .. }: Unsaved) -> Result<(), JobError> {
        self.save(&name, value, None).await.map_err(|error| self.halt(error.into()))
    }

    /// Saves what the handler has acted on.
    pub(super) async fn flush(&self) -> Result<(), JobError> {
        self.return_signals().await?;
        for entry in self.due_entries() {
            let name = entry.name.clone();
            self.save_note(entry).await?;
            let mut run = self.run();
            run.unsaved.retain(|entry| entry.name != name);
            if let StepName::Failed(id) = StepName::parse(&name) {
                run.last_saved = Some(id.into());
            }
        }
        Ok(())
    }

    /// Decides the run's outcome, whatever the handler makes of the error. Otherwise a handler that caught it would take
    /// a path that later runs do not.
    pub(super) fn halt(&self, error: JobError) -> JobError {
        JobError::of(self.run().verdict.get_or_insert_with(|| error.into_outcome()).clone())
    }

    pub(super) fn halt_for_cancel(&self) -> JobError {
        if self.stop_reason().is_none() {
            self.stop_signal().tell(StopReason::Cancel);
        }
        self.halt(JobError::of(Outcome::Cancelled))
    }

    pub(super) fn check_not_halted(&self) -> Result<(), JobError> {
        self.run().verdict.clone().map_or(Ok(()), |verdict| Err(JobError::of(verdict)))
    }

    /// Refuses to begin the work of a step or a spawn once the run is over.
    pub(super) fn check_may_begin(&self) -> Result<(), JobError> {
        if self.stop_reason() == Some(StopReason::Cancel) {
            return Err(self.halt_for_cancel());
        }
        self.check_not_halted().and_then(|()| self.check_not_waiting())
    }
}
