//! Reading what has happened to a job, and the claims that follow from it.

use std::collections::BTreeMap;

use acta_core::interface::{Life, LifeParts, Signal, TimedStep};
use acta_core::model::steps::{CallId, StepName};
use acta_core::model::{Entry, EntryTimes, EventKind};
use acta_core::rules::waits::unread_in_log;
use acta_core::{Job, JobId, Label, Result, StoreExt as _, Timestamp};

use crate::ops::{HistoryEntry, Jobs};

impl Jobs {
    /// The signals that a job's handler has not taken. Those of one name are in the order of their arrival.
    ///
    /// A signal can arrive after the handler's last look, so ask once the job has finished.
    pub async fn unread_signals(&self, id: &JobId) -> Result<Vec<Signal>> {
        let mut unread = self.unread_as_stored(id).await?;
        for signal in &mut unread {
            signal.payload = self.ledger.encryption().decrypt(&signal.payload)?;
        }
        Ok(unread)
    }

    async fn unread_as_stored(&self, id: &JobId) -> Result<Vec<Signal>> {
        let store = self.ledger.store();
        let mut unread = unread_in_log(&store.steps(id.clone()).await?.into_iter().collect())?;
        unread.extend(store.life(id.clone(), LifeParts::Signals).await?.signals);
        Ok(unread)
    }
}

#[doc(hidden)]
impl Jobs {
    /// The unread signals of a job that has finished with this history. Most jobs got none, and need no read. A payload
    /// that cannot be decrypted stays as it is.
    pub async fn signals_left<'h>(
        &self,
        job: &Job,
        mut history: impl Iterator<Item = &'h Entry>,
    ) -> Result<Vec<Signal>> {
        let may_have_any = job.standing.state.is_final() && history.any(|entry| entry.event == EventKind::Signalled);
        let mut unread = if may_have_any { self.unread_as_stored(&job.identity.id).await? } else { Vec::new() };
        for Signal { payload, .. } in &mut unread {
            if let Ok(plain) = self.ledger.encryption().decrypt(payload) {
                *payload = plain;
            }
        }
        Ok(unread)
    }

    /// A job's history and steps, with their times.
    pub async fn life(&self, id: &JobId, parts: LifeParts) -> Result<Life> {
        let mut life = self.ledger.store().life(id.clone(), parts).await?;
        if parts != LifeParts::Outline {
            for TimedStep { name, value, .. } in &mut life.steps {
                *value = self.ledger.encryption().decrypt_step(name, value)?;
            }
        }
        Ok(life)
    }

    /// Like [`Jobs::history`], with the start of each claim.
    pub async fn history_entries(&self, id: &JobId) -> Result<Vec<HistoryEntry>> {
        let history = self.life(id, LifeParts::History).await?.history;
        let has_losses = history.iter().any(|(entry, _)| entry.event == EventKind::LeaseLost);
        let steps = if has_losses { self.life(id, LifeParts::Outline).await?.steps } else { Vec::new() };
        let complete = |(entry, times): (Entry, EntryTimes)| HistoryEntry {
            claimed_at: times.claimed_at,
            after_step: step_before_loss(&entry, &steps),
            ..entry.into()
        };
        Ok(history.into_iter().map(complete).collect())
    }
}

/// The last step that was saved before a worker was lost. Nothing records the start of a step, so the interrupted one is
/// known only as the one after this.
pub(super) fn step_before_loss(entry: &Entry, steps: &[TimedStep]) -> Option<String> {
    let fence = entry.fence.filter(|_| entry.event == EventKind::LeaseLost)?;
    let mut earlier = steps.iter().rev().filter(|step| step.times.fence <= Some(fence));
    earlier.find_map(|step| StepName::parse(&step.name).outcome_of()).map(CallId::title)
}

/// The start and end of each claim that has left no history entry, because it ended in a wait whose signal had arrived.
pub(super) fn claims_without_entry(steps: &[TimedStep]) -> BTreeMap<u64, (Timestamp, Timestamp)> {
    let signals = steps.iter().filter(|step| matches!(StepName::parse(&step.name), StepName::Entry(_)));
    signals.filter_map(|TimedStep { times, .. }| times.fence.zip(times.started_at.zip(times.ended_at))).collect()
}

/// The worker of the claim that an entry ends. The actor of a forced cancellation is the operator.
pub(super) fn holder_in(entry: &Entry) -> Option<Label> {
    entry.actor.clone().filter(|_| entry.event != EventKind::Cancelled)
}

/// A handler's step or spawn whose time is known.
pub(super) struct StepRun {
    pub(super) title: String,
    pub(super) tone: &'static str,
    pub(super) fence: u64,
    /// Unknown for a spawn, and for a worker of an earlier release.
    pub(super) started_at: Option<Timestamp>,
    pub(super) ended_at: Timestamp,
}

pub(super) fn step_runs(steps: &[TimedStep]) -> impl Iterator<Item = StepRun> {
    steps.iter().filter_map(|TimedStep { name, times, .. }| {
        let step = StepName::parse(name);
        let named = |call: CallId<'_>| format!("{} “{}”", if call.is_spawn { "Spawn" } else { "Step" }, call.title());
        let (title, tone) = match (step, step.try_of()) {
            (_, Some((call, tries))) => (format!("{} failed on try {tries}", named(call)), "bad"),
            (StepName::Failed(_), _) => (format!("{} failed", named(step.outcome_of()?)), "bad"),
            _ => (named(step.outcome_of()?), "good"),
        };
        Some(StepRun { title, tone, fence: times.fence?, started_at: times.started_at, ended_at: times.ended_at? })
    })
}
