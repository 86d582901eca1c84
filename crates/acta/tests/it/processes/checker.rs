//! Checks the execution log and the ledger's final state against the queue's guarantees.

use std::collections::{BTreeMap, BTreeSet};

use super::record::Line;

#[derive(Clone, Debug)]
pub(crate) struct FinalState {
    pub(crate) job: u32,
    pub(crate) succeeded: bool,
    pub(crate) attempts: u32,
    pub(crate) fence: u64,
    /// Number of lost-lease entries in the job's history.
    pub(crate) losses: u64,
    pub(crate) other_entries: u64,
}

/// Returns all violations. `jobs` is the number of jobs enqueued, numbered from 0.
pub(crate) fn check(jobs: u32, lines: &[Line], stored: &[FinalState]) -> Vec<String> {
    let mut violations = overlaps_and_order(lines);
    let mut fences: BTreeMap<u32, BTreeSet<u64>> = BTreeMap::new();
    let mut ends: BTreeMap<u32, BTreeSet<u64>> = BTreeMap::new();
    for line in lines {
        match line {
            Line::Begun { job, fence, .. } => {
                if !fences.entry(*job).or_default().insert(*fence) {
                    violations.push(format!("job {job} began twice under fence {fence}"));
                }
            }
            Line::Ended { job, fence, .. } => {
                ends.entry(*job).or_default().insert(*fence);
            }
            Line::Gone { .. } => {}
        }
    }
    let by_job: BTreeMap<u32, &FinalState> = stored.iter().map(|stored| (stored.job, stored)).collect();
    if by_job.len() != stored.len() || by_job.len() != jobs as usize {
        violations.push(format!(
            "{jobs} jobs were enqueued, the ledger has {} of {} numbers",
            stored.len(),
            by_job.len()
        ));
    }
    for job in 0..jobs {
        let Some(stored) = by_job.get(&job) else {
            violations.push(format!("job {job} is lost"));
            continue;
        };
        if !stored.succeeded {
            violations.push(format!("job {job} did not succeed"));
        }
        if !ends.get(&job).is_some_and(|ends| ends.contains(&stored.fence)) {
            violations
                .push(format!("job {job} succeeded under fence {}, but no handler returned under it", stored.fence));
        }
        let last = fences.get(&job).and_then(|fences| fences.last().copied()).unwrap_or(0);
        if last > stored.fence {
            violations.push(format!("job {job} was run under fence {last}, which the ledger never gave"));
        }
        // Every claim except the last ended in a lost lease or a release. A release refunds its attempt.
        let released = stored.fence - u64::from(stored.attempts);
        if stored.losses + released + 1 != stored.fence || stored.other_entries != released {
            violations.push(format!(
                "job {job}: {} claims, {} attempts, {} losses, {} other entries",
                stored.fence, stored.attempts, stored.losses, stored.other_entries
            ));
        }
    }
    violations
}

/// Checks that runs in a lane never overlap and that first attempts start in lane order.
fn overlaps_and_order(lines: &[Line]) -> Vec<String> {
    let mut violations = Vec::new();
    let mut running: BTreeMap<u32, (u32, u32, u64)> = BTreeMap::new();
    let mut next: BTreeMap<u32, u32> = BTreeMap::new();
    let mut seen = BTreeSet::new();
    for line in lines {
        match *line {
            Line::Begun { pid, job, lane, nth, fence, .. } => {
                if let Some((other, before, _)) = running.insert(lane, (pid, job, fence)) {
                    violations.push(format!("lane {lane}: job {job} began while {before} ran in process {other}"));
                }
                if seen.insert(job) {
                    let expected = next.entry(lane).or_default();
                    if nth != *expected {
                        violations.push(format!("lane {lane}: number {nth} began, {expected} was next"));
                    }
                    *expected = nth + 1;
                }
            }
            Line::Ended { job, fence, .. } => running.retain(|_, (_, other, under)| (*other, *under) != (job, fence)),
            Line::Gone { pid } => running.retain(|_, (owner, _, _)| *owner != pid),
        }
    }
    violations
}

fn begun(job: u32, lane: u32, nth: u32, fence: u64) -> Line {
    Line::Begun { pid: 7, job, lane, nth, attempt: 1, fence }
}

fn ended(job: u32, fence: u64) -> Line {
    Line::Ended { pid: 7, job, fence }
}

fn done(job: u32) -> FinalState {
    FinalState { job, succeeded: true, attempts: 1, fence: 1, losses: 0, other_entries: 0 }
}

#[test]
fn checker_detects_injected_violations() {
    let good = [begun(0, 0, 0, 1), ended(0, 1), begun(1, 0, 1, 1), ended(1, 1)];
    let stored = [done(0), done(1)];
    assert_eq!(check(2, &good, &stored), Vec::<String>::new());
    let caught = |lines: &[Line], stored: &[FinalState], what: &str| {
        let violations = check(2, lines, stored);
        assert!(violations.iter().any(|violations| violations.contains(what)), "{what}: {violations:?}");
    };
    let overlap = [begun(0, 0, 0, 1), begun(1, 0, 1, 1), ended(0, 1), ended(1, 1)];
    caught(&overlap, &stored, "began while");
    let swapped = [begun(1, 0, 1, 1), ended(1, 1), begun(0, 0, 0, 1), ended(0, 1)];
    caught(&swapped, &stored, "was next");
    caught(&good, &stored[..1], "is lost");
    caught(&good, &[done(0), done(0)], "numbers");
    caught(&good[..3], &stored, "no handler returned");
    let twice = [&good[..], &[begun(1, 0, 1, 1), ended(1, 1)]].concat();
    caught(&twice, &stored, "began twice");
    let again = [&good[..], &[begun(1, 0, 1, 2), ended(1, 2)]].concat();
    caught(&again, &stored, "never gave");
    caught(&good, &[done(0), FinalState { fence: 2, ..done(1) }], "claims");
    caught(&good, &[done(0), FinalState { losses: 1, ..done(1) }], "claims");
    caught(&good, &[done(0), FinalState { succeeded: false, ..done(1) }], "did not succeed");
    let killed =
        [begun(0, 0, 0, 1), Line::Gone { pid: 7 }, begun(0, 0, 0, 2), ended(0, 2), begun(1, 0, 1, 1), ended(1, 1)];
    let lost = FinalState { fence: 2, attempts: 2, losses: 1, ..done(0) };
    assert_eq!(check(2, &killed, &[lost, done(1)]), Vec::<String>::new());
}
