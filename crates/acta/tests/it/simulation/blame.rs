//! Whether the injected faults excuse the failure of a healthy job. It reads nothing that the ledger says about endings.

use std::collections::BTreeMap;

use acta::Timestamp;
use acta_core::Job;

use super::handlers::Journal;
use super::process::Connection;
use super::world::World;

const FREE_SHUTDOWNS: usize = 20;

/// The time for which a process may have held a job. It begins with the request, which a fault can delay until the
/// process is about to end.
struct Tenure<'a> {
    process: &'a Connection,
    from: Timestamp,
    until: Timestamp,
}

impl Tenure<'_> {
    fn has_died(&self) -> bool {
        self.process.condition().died_at.is_some_and(|at| at <= self.until)
    }

    /// Whether the simulation killed, froze or cut off the process.
    fn had_fault(&self) -> bool {
        let is_killed = self.process.condition().is_killed;
        self.process.had(None, self.from, self.until) || (is_killed && self.has_died())
    }

    fn was_stopped(&self) -> bool {
        self.process.condition().stopped_at.is_some_and(|at| at <= self.until)
    }
}

impl World {
    /// Each claim of a job, including those whose reply was lost, and those that never started.
    fn tenures(&self, journal: &Journal, job: &Job) -> Vec<Tenure<'_>> {
        let mut claims = BTreeMap::new();
        for process in &self.links {
            let condition = process.condition();
            let own = condition.claims.iter().filter(|(ticket, _)| ticket.id == job.identity.id);
            claims.extend(own.map(|(ticket, times)| (ticket.fence, (&**process, *times))));
        }
        let tenure = |(fence, &(process, (from, _)))| {
            let is_own = |own: &Job| own.identity.id == job.identity.id && own.standing.fence == fence;
            let returned = journal.runs.iter().find(|run| is_own(&run.job)).and_then(|run| run.ended_at);
            let next = claims.get(&(fence + 1)).map(|(_, (_, granted_at))| *granted_at).or(job.standing.finished_at);
            // A result takes a moment to reach the ledger.
            Tenure { process, from, until: returned.map(|at| at.plus_ms(5_000)).or(next).unwrap() }
        };
        claims.iter().map(|(fence, claim)| (*fence, claim)).map(tenure).collect()
    }

    /// It is if faults have used up its free runs, and one has hit its last run too. A neighbour's crash counts for
    /// the earlier runs only.
    pub(super) fn is_excused(&self, journal: &Journal, job: &Job) -> bool {
        let tenures = self.tenures(journal, job);
        let faulty = tenures.iter().filter(|tenure| tenure.had_fault() || tenure.has_died()).count();
        let stopped = tenures.iter().filter(|tenure| tenure.was_stopped()).count();
        tenures.last().is_some_and(|last| {
            (last.had_fault() && faulty > self.lost_leases()) || (last.was_stopped() && stopped > FREE_SHUTDOWNS)
        })
    }
}
