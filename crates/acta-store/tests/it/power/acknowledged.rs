//! Compares a ledger with the log of its acknowledged writes.

use std::collections::{BTreeMap, BTreeSet};

use acta_core::interface::Found;
use acta_core::{JobId, State};

/// The acknowledged state of one job.
#[derive(Debug, Default)]
struct Promise {
    key: String,
    /// The fencing token of the last claim.
    fence: u64,
    /// The final state after a settle or a cancellation.
    end: Option<State>,
    paused: bool,
}

/// Acknowledged states by job id.
#[derive(Debug, Default)]
pub(super) struct Acknowledged(BTreeMap<String, Promise>);

impl Acknowledged {
    /// Parses the log that [`super::child`] writes.
    pub(super) fn read(lines: &str) -> Self {
        let mut promises = Self::default();
        lines.lines().for_each(|line| promises.note(line));
        promises
    }

    /// Applies one log line.
    pub(super) fn note(&mut self, line: &str) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [verb, id, what] = words[..] else { panic!("{line:?} is not three words") };
        // A fast settle may be logged before its enqueue.
        let promise = self.0.entry(id.to_owned()).or_default();
        match verb {
            "enqueued" => what.clone_into(&mut promise.key),
            "claimed" => promise.fence = promise.fence.max(what.parse().expect("a fence")),
            "ended" => promise.end = State::ALL.into_iter().find(|state| state.word() == what),
            "paused" => promise.paused = true,
            _ => panic!("unknown event in {line:?}"),
        }
    }

    /// Acknowledged writes that are missing from the ledger.
    pub(super) fn lost(&self, jobs: &[Found]) -> Vec<String> {
        let jobs: BTreeMap<&str, &Found> = jobs.iter().map(|found| (found.job.identity.id.as_str(), found)).collect();
        let mut lost = Vec::new();
        for (id, promise) in &self.0 {
            let Some(Found { job, .. }) = jobs.get(id.as_str()) else {
                lost.push(format!("{id} is missing: {promise:?}"));
                continue;
            };
            let (key, job_state) = (job.identity.dedup_key.as_ref(), &job.standing);
            let is_kept = (promise.key.is_empty() || key.is_some_and(|key| key.as_str() == promise.key))
                && job_state.fence >= promise.fence
                && promise.end.is_none_or(|end| job_state.state == end)
                && (job_state.paused || !promise.paused);
            if !is_kept {
                lost.push(format!("{id} is {job_state:?}, but {promise:?} was acknowledged"));
            }
        }
        lost
    }

    /// Jobs that are missing although a later job exists. Only the latest commits may be lost.
    pub(super) fn out_of_order(&self, jobs: &[Found]) -> Vec<String> {
        let there: BTreeSet<&str> = jobs.iter().map(|found| found.job.identity.id.as_str()).collect();
        let last = jobs.iter().map(|found| found.job.row).max().unwrap_or_default();
        let row = |id: &str| JobId::new(id).ok().and_then(|id| id.row()).unwrap_or_default();
        let missing = self.0.keys().filter(|id| !there.contains(id.as_str()) && row(id) < last);
        missing.map(|id| format!("{id} is not there, but a later job is")).collect()
    }

    /// Writes in the ledger that were never acknowledged.
    pub(super) fn surplus(&self, jobs: &[Found]) -> Vec<String> {
        let mut surplus = Vec::new();
        for Found { job, .. } in jobs {
            let (id, job_state) = (&job.identity.id, &job.standing);
            let Some(promise) = self.0.get(id.as_str()) else {
                surplus.push(format!("{id} is there, but its enqueue was refused: {:?}", job.identity.dedup_key));
                continue;
            };
            let is_more = job_state.fence > promise.fence
                || (job_state.state.is_final() && promise.end.is_none())
                || (job_state.paused && !promise.paused);
            if is_more {
                surplus.push(format!("{id} is {job_state:?}, but only {promise:?} was acknowledged"));
            }
        }
        surplus
    }
}
