//! Whether a busy worker fills its other slots. A suspect may keep them empty only for the times that the manual states.

use acta::Timestamp;
use acta_core::Job;
use acta_core::interface::JobQuery;
use acta_core::model::EndReason;

use super::handlers::{Journal, Run};
use super::judge::is_elsewhere;
use super::process::Connection;
use super::world::{CONCURRENCY, Feature, World};

/// How long nothing must have been claimed. It outlasts the wait before a probation, and the period of the rate limit.
const STANDSTILL_MS: i64 = 90_000;
/// The probations after two, three and four lost leases.
const PROBATIONS_MS: [i64; 3] = [5_000, 30_000, 180_000];

/// When the probation of a claimed job ends. `None` if it has none, or runs alone until it ends.
pub(super) fn probation_end(job: &Job) -> Option<Timestamp> {
    let length = PROBATIONS_MS.get(job.standing.lost_leases.checked_sub(2)? as usize)?;
    Some(job.standing.claimed_at?.plus_ms(*length))
}

impl World {
    /// The name of a worker that has long had room for a ready job, and that job.
    pub(super) fn neglected_job<'a>(&'a self, journal: &Journal, unfinished: &[&'a Job]) -> Option<(&'a str, &'a Job)> {
        let since = self.now().plus_ms(-STANDSTILL_MS);
        let has_claimed = |link: &Connection| link.condition().claims.values().any(|(_, at)| *at >= since);
        if self.links.iter().any(|link| has_claimed(link)) {
            return None;
        }
        let waiting = || unfinished.iter().filter(|job| job.standing.ready_since().is_some_and(|at| at < since));
        let neglected = self.processes.iter().find_map(|process| {
            let link = &*process.link;
            let is_recent = |run: &&Run| run.process.number == link.number && run.ended_at.is_none_or(|at| at >= since);
            let runs: Vec<_> = journal.runs.iter().filter(is_recent).collect();
            let is_last_run = |run: &&Run| run.job.standing.lost_leases as usize >= self.lost_leases();
            let has_room = runs.len() < self.slots && !runs.iter().any(is_last_run) && self.could_claim(link, since);
            let is_served = |job: &Job| runs.iter().any(|run| is_elsewhere(&run.job) == is_elsewhere(job));
            let job = waiting().find(|job| has_room && is_served(job) && !self.is_paused_for(link, job, since))?;
            Some((link.name.as_str(), *job))
        });
        neglected.filter(|_| !self.may_have_held_back(since))
    }

    /// Whether a process has been well and out of probation since that time.
    fn could_claim(&self, process: &Connection, since: Timestamp) -> bool {
        let is_stopping = process.condition().stopped_at.is_some();
        let is_apart = process.condition().probation_ends_at >= Some(since);
        process.has_key && !is_stopping && !is_apart && !process.had(None, since, self.now())
    }

    fn is_paused_for(&self, process: &Connection, job: &Job, since: Timestamp) -> bool {
        if is_elsewhere(job) {
            self.has(Feature::PausedQueue)
        } else {
            process.name.starts_with("desk") && self.pause.is_some_and(|(_, end)| end >= since)
        }
    }

    /// Whether the breaker, the concurrency limit or a suspect's last run may have stopped claims since that time.
    fn may_have_held_back(&self, since: Timestamp) -> bool {
        let all = self.io.block_on(self.ledger.jobs().list(JobQuery::new().limit(1_000))).unwrap().jobs;
        let (mut has_failures, mut has_last_run, mut held) = (false, false, 0);
        for job in all.iter().map(|view| &view.job) {
            let history = self.io.block_on(self.ledger.jobs().history(&job.identity.id)).unwrap();
            let endings = || history.iter().filter_map(|entry| Some((entry.ended()?, entry.at)));
            let is_recent = job.standing.finished_at.is_none_or(|at| at >= since);
            let was_held = job.standing.state.is_held()
                || job.standing.finished_at >= Some(since)
                || endings().any(|(_, at)| at >= since);
            has_failures |= endings().any(|(end, _)| matches!(end, EndReason::Failed | EndReason::TimedOut));
            has_last_run |= is_recent && job.standing.lost_leases as usize >= self.lost_leases();
            held += usize::from(was_held);
        }
        has_last_run
            || (self.has(Feature::Breaker) && has_failures)
            || (self.has(Feature::Concurrency) && held >= CONCURRENCY)
    }
}
