//! The engine's trace of a claim, arranged for display.

use std::cmp::Reverse;

use acta_core::interface::{LeftOut, Trace};
use acta_core::{Job, Result, State};

use super::board::reason;
use super::sandbox::{Sandbox, name_of};

pub(super) struct Scan {
    pub(super) worker: String,
    pub(super) time: String,
    /// Whether the scan belongs to the latest step or move.
    pub(super) is_new: bool,
    /// The eligible jobs in claim order. The first one was claimed.
    pub(super) eligible: Vec<Entry>,
    pub(super) ineligible: Vec<Entry>,
    pub(super) blocked: Vec<Entry>,
}

pub(super) struct Entry {
    pub(super) name: String,
    pub(super) priority: u8,
    pub(super) reason: String,
}

impl Entry {
    fn new(job: &Job, reason: impl Into<String>) -> Self {
        Self { name: name_of(job).into(), priority: job.standing.priority, reason: reason.into() }
    }
}

impl Scan {
    pub(super) async fn new(sandbox: &Sandbox, worker: &str, trace: &Trace) -> Result<Self> {
        let (mut eligible, mut ineligible, mut blocked) = (Vec::new(), Vec::new(), Vec::new());
        let taken = trace.taken.first().map(|id| sandbox.job(id)).transpose()?;
        eligible.extend(taken.map(|job| Entry::new(job, "claimed")));
        for job in &sandbox.jobs {
            let is_tied = taken.is_some_and(|taken| taken.standing.priority == job.standing.priority);
            match trace.left_out.iter().find(|(id, _)| *id == job.identity.id) {
                // The trace does not distinguish a job that a limit holds back from one that is merely later in order.
                Some((_, LeftOut::LaterInOrder)) if sandbox.limit_reason(job).await?.is_none() => {
                    eligible.push(Entry::new(job, if is_tied { "enqueued later" } else { "lower priority" }));
                }
                Some(_) => ineligible.push(Entry::new(job, reason(sandbox, job).await?)),
                // The trace only counts blocked jobs, because the scan never reads them.
                None if job.standing.state == State::Blocked => {
                    blocked.push(Entry::new(job, reason(sandbox, job).await?));
                }
                None => {}
            }
        }
        eligible.sort_by_key(|entry| Reverse(entry.priority));
        Ok(Self { worker: worker.into(), time: sandbox.time(), is_new: true, eligible, ineligible, blocked })
    }

    /// Each list with its heading.
    pub(super) fn sections(&self) -> [(&'static str, &[Entry]); 3] {
        [("Eligible, best first", &self.eligible), ("Not eligible", &self.ineligible), ("Never scanned", &self.blocked)]
    }
}
