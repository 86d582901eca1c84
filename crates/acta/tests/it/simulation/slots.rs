//! Whether a busy worker fills its other slots. A suspect may keep them empty only for the times that the manual states.

use acta::Timestamp;
use acta_core::Job;
use acta_core::history::EndReason;
use acta_core::store::JobQuery;

use super::handlers::{Journal, Run};
use super::judge::is_elsewhere;
use super::process::Connection;
use super::world::{CONCURRENCY, Feature, World};

/// How long nothing must have been claimed. It outlasts the wait before a probation, and the period of the rate limit.
const STANDSTILL_MS: i64 = 90_000;
/// The probation of a job, by the number of leases that it has lost.
const PROBATIONS_MS: [i64; 5] = [0, 0, 5_000, 30_000, 180_000];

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
            let has_room = runs.len() < self.slots && runs.iter().all(|run| self.allows_others(run, since));
            let is_served = |job: &Job| runs.iter().any(|run| is_elsewhere(&run.job) == is_elsewhere(job));
            let job = waiting().find(|job| has_room && is_served(job) && !self.is_paused_for(link, job, since))?;
            Some((link.name.as_str(), *job))
        });
        neglected.filter(|_| !self.may_have_held_back(since))
    }

    /// Whether a run's process is well, and has been free to start other jobs beside it since that time.
    fn allows_others(&self, run: &Run, since: Timestamp) -> bool {
        let (process, losses) = (&run.process, run.job.standing.lost_leases as usize);
        let is_stopping = process.condition().stopped_at.is_some();
        let is_well = process.has_key && !is_stopping && !process.had(None, since, self.now());
        is_well && losses < self.lost_leases() && run.started_at.plus_ms(PROBATIONS_MS[losses]) < since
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
