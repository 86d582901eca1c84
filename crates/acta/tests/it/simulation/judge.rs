//! The guarantees, with the numbers that the manual states. It knows the handlers' journal and what an operator can read.

use std::collections::{BTreeMap, BTreeSet};

use acta::ops::{AlertKind, JobView};
use acta::{Job as _, JobId, State};
use acta_core::Job;
use acta_core::interface::JobQuery;
use acta_core::model::{CauseCode, Diagnosis, EndReason};

use super::handlers::{Act, BATCH_SIZE, Batched, Elsewhere, Journal, Run, Single};
use super::process::Fault;
use super::world::{CONCURRENCY, Feature, GRACE_S, OTHER_QUEUE, PER_MINUTE, QUEUE, World};

const LOST_LEASES: usize = 5;
const BREAKER_FAILURES: usize = 10;
const FREE_RUNS: [(EndReason, usize); 4] =
    [(EndReason::ShutDown, 20), (EndReason::Outage, 20), (EndReason::BatchFailed, 10), (EndReason::Interrupted, 5)];
const STOPPING_S: i64 = 9;
/// How long the jobs may take once the faults have stopped.
const PATIENCE_S: i64 = 16 * 3_600;

/// Why each claim of a job has ended, by its fence.
type Endings = BTreeMap<u64, EndReason>;

/// Fails with the story so far, unless a guarantee holds.
macro_rules! guarantee {
    ($world:expr, $journal:expr, $holds:expr, $($text:tt)+) => {
        assert!($holds, "{}\n{}\nbroken at {}: {}", $journal.story.join("\n"), $world.title, $world.now(), format!($($text)+))
    };
}

impl World {
    pub(super) fn jobs(&self) -> Vec<Job> {
        let queues = [QUEUE].into_iter().chain(self.has(Feature::SecondQueue).then_some(OTHER_QUEUE));
        queues.flat_map(|queue| self.io.block_on(self.fixture.all(queue))).map(|found| found.job).collect()
    }

    fn endings(&self, job: &Job) -> Endings {
        let history = self.io.block_on(self.ledger.jobs().history(&job.identity.id)).unwrap();
        history.iter().filter_map(|entry| entry.fence.zip(entry.ended())).collect()
    }

    /// Whether a failure's on-failure job has met too many faults, and so need not have run.
    fn has_lost_its_report(&self, journal: &Journal, failed: &Job) -> bool {
        let query = JobQuery::new().state(State::Failed).limit(1_000);
        let all = self.io.block_on(self.ledger.jobs().list(query)).unwrap().jobs;
        let is_own = |job: &&JobView| job.attributes().failure.is_some_and(|failure| failure.id == failed.identity.id);
        all.iter().filter(is_own).any(|report| self.is_excused(journal, &report.job))
    }

    /// Checks what must hold at any time. Returns whether nothing is left to wait for.
    pub(super) fn inspect(&self, calm_s: i64) -> bool {
        let (journal, jobs, now) = (self.journal.lock().unwrap(), self.jobs(), self.now());
        for link in self.processes.iter().map(|process| &process.link).filter(|link| !link.name.starts_with("server")) {
            let since = link.condition().stopped_at.unwrap_or(now);
            let is_in_time = now.since_ms(since) <= (GRACE_S + STOPPING_S + 1) * 1_000;
            guarantee!(
                self,
                journal,
                is_in_time || link.had(Some(Fault::Freeze), since, now),
                "{} stops in time",
                link.name
            );
        }
        let unfinished: Vec<_> = jobs.iter().filter(|job| !job.standing.state.is_final()).collect();
        if !unfinished.is_empty() {
            self.check_missing_key(&journal, &unfinished);
            let neglected = self.neglected_job(&journal, &unfinished);
            let why =
                neglected.map(|(name, job)| (name, self.io.block_on(self.ledger.jobs().explain(&job.identity.id))));
            guarantee!(self, journal, why.is_none(), "a worker uses its slots: {why:?}");
        }
        for job in unfinished.iter().filter(|job| job.standing.fence > 20) {
            let endings = self.endings(job);
            guarantee!(
                self,
                journal,
                self.is_bounded(job, &endings),
                "a job runs a bounded number of times: {endings:?}"
            );
        }
        guarantee!(self, journal, calm_s < PATIENCE_S, "every job ends, and is reported if it fails: {unfinished:#?}");
        let awaits_operator = |job: &&Job| {
            let explained = self.io.block_on(self.ledger.jobs().explain(&job.identity.id));
            guarantee!(self, journal, explained.is_ok(), "a job says what it waits for: {explained:?}");
            let Diagnosis { reason, causes, .. } = explained.unwrap();
            // A cancel ends a dead worker's claim even during a pause.
            if job.standing.cancel_requested {
                return false;
            }
            reason == CauseCode::LaneHeld
                || causes.iter().any(|cause| cause.code == CauseCode::QueuePaused)
                || (reason == CauseCode::LeaseLapsed && is_elsewhere(job) && self.has(Feature::PausedQueue))
        };
        let is_reported = |job: &Job| {
            job.standing.state != State::Failed
                || is_batched(job)
                || is_elsewhere(job)
                || journal.reported.contains(&job.identity.id)
                || self.has_lost_its_report(&journal, job)
        };
        // The first job is explained at any time.
        unfinished.iter().all(awaits_operator) && (!self.has(Feature::OnFailure) || jobs.iter().all(is_reported))
    }

    fn check_missing_key(&self, journal: &Journal, unfinished: &[&Job]) {
        if !self.has(Feature::Encrypted) || unfinished.iter().all(|job| job.standing.fence < 7) {
            return;
        }
        let is_raised =
            self.io.block_on(self.ledger.alerts()).unwrap().iter().any(|alert| alert.kind == AlertKind::MissingKey);
        let lacks_key =
            |job: &&Job| self.endings(job).values().rev().take_while(|end| **end == EndReason::MissingKey).count();
        let longest = unfinished.iter().map(lacks_key).max().unwrap_or(0);
        guarantee!(self, journal, !is_raised || (self.has(Feature::LateKey) && longest > 0), "no key is missing");
        let has_lost_some = unfinished.iter().any(|job| job.standing.lost_leases > 0);
        // The alert names one job. After a cancel of that, it returns when the next is given back.
        let given_back_at =
            |job: &&Job| Some(self.io.block_on(self.ledger.jobs().history(&job.identity.id)).unwrap().last()?.at);
        let latest = unfinished.iter().filter(|job| lacks_key(job) >= 7).filter_map(given_back_at).max();
        let is_interrupted = self.cancels.values().any(|cancel| Some(cancel.at) >= latest);
        guarantee!(
            self,
            journal,
            is_raised || longest < 7 || self.has_key_arrived || has_lost_some || is_interrupted,
            "a missing key raises its alert"
        );
    }

    pub(super) fn judge(&self) {
        let (journal, jobs) = (self.journal.lock().unwrap(), self.jobs());
        let endings: BTreeMap<_, _> = jobs.iter().map(|job| (job.identity.id.clone(), self.endings(job))).collect();
        let (mut numbers, mut ticks) = (self.replaced.clone(), BTreeSet::new());
        for job in &jobs {
            let decrypted = self.io.block_on(self.ledger.jobs().get(&job.identity.id)).unwrap();
            let task: Single = serde_json::from_str(decrypted.payload().as_str()).unwrap();
            match job.identity.scheduled_at() {
                Some(tick) => guarantee!(self, journal, ticks.insert(tick), "the tick {tick} has one job"),
                None if job.identity.parent().is_some() => {}
                None => numbers.push(task.number),
            }
            self.judge_family(&journal, job, task, &jobs);
            self.judge_job(&journal, job, task, &endings[&job.identity.id]);
        }
        self.judge_pace(&journal, &endings);
        numbers.sort_unstable();
        guarantee!(self, journal, numbers.iter().copied().eq(1..=self.added), "each job exists once: {numbers:?}");
        for unexpected in self.links.iter().map(|link| link.condition().claimed_without_demand.clone()) {
            guarantee!(self, journal, unexpected.is_none(), "a claim has demand: {unexpected:?}");
        }
        self.judge_runs(&journal, &endings);
        assert_eq!(self.io.block_on(acta_testkit::invariants::violations(&*self.fixture.store)).unwrap(), [""; 0]);
    }

    /// Checks a job's cancel, and its children.
    fn judge_family(&self, journal: &Journal, job: &Job, task: Single, all: &[Job]) {
        let (id, state) = (&job.identity.id, &job.standing);
        if let Some(cancel) = self.cancels.get(id) {
            let is_obeyed = state.fence == cancel.fence && matches!(state.state, State::Cancelled | State::Succeeded);
            guarantee!(self, journal, is_obeyed, "a cancel ends {id} without another claim: {state:?}");
        } else if state.state == State::Cancelled {
            let has_ended_early = |parent: &Job| {
                parent.standing.state != State::Succeeded || self.restarts.contains_key(&parent.identity.id)
            };
            let parent = all.iter().find(|other| Some(&other.identity.id) == job.identity.parent());
            guarantee!(self, journal, parent.is_some_and(has_ended_early), "nothing else cancels {id}");
        }
        if task.act == Act::Spawn && state.state == State::Succeeded && !self.restarts.contains_key(id) {
            let children = all.iter().filter(|child| child.identity.parent() == Some(id));
            let ends: Vec<_> = children.map(|child| child.standing.finished_at).collect();
            let has_waited = ends.len() == 2 && ends.iter().all(|end| end.is_some() && *end <= state.finished_at);
            guarantee!(self, journal, has_waited, "{id} has two children, and waits for them: {ends:?}");
        }
    }

    /// Whether a cancel may have taken the job from this run before it had stopped.
    fn was_taken(&self, run: &Run, end: Option<&EndReason>) -> bool {
        let is_forced = self
            .cancels
            .get(&run.job.identity.id)
            .is_some_and(|cancel| cancel.is_forced && cancel.fence == run.job.standing.fence);
        is_forced || (end == Some(&EndReason::Cancelled) && had(run, None))
    }

    fn is_bounded(&self, job: &Job, endings: &Endings) -> bool {
        let count = |reason| endings.values().filter(|end| **end == reason).count();
        let failures = self.attempts() + if self.has(Feature::Breaker) { BREAKER_FAILURES } else { 0 };
        let rounds = 1 + count(EndReason::Waited) + usize::from(self.restarts.contains_key(&job.identity.id));
        count(EndReason::Failed) + count(EndReason::TimedOut) <= failures * rounds
            && FREE_RUNS.iter().all(|(reason, free)| count(*reason) <= free * rounds)
    }

    fn judge_job(&self, journal: &Journal, job: &Job, task: Single, endings: &Endings) {
        let (state, about) = (job.standing.state, format!("{task:?}, {endings:?}, {:?}", job.detail.exception));
        let runs: Vec<_> = journal.runs.iter().filter(|run| run.job.identity.id == job.identity.id).collect();
        let last = runs.iter().find(|run| run.job.standing.fence == job.standing.fence);
        let is_healthy = task.act.is_healthy();
        guarantee!(
            self,
            journal,
            state != State::Succeeded || (is_healthy && last.is_some()),
            "a success has run: {about}"
        );
        let last_undone = journal.undone.iter().filter(|(id, _)| *id == job.identity.id).map(|(_, at)| at).max();
        guarantee!(
            self,
            journal,
            state == State::Failed || last_undone <= self.restarts.get(&job.identity.id),
            "an on-failure handler starts only for a failed job: {about}"
        );
        if is_healthy && state == State::Failed {
            guarantee!(self, journal, self.is_excused(journal, job), "only its own behaviour fails a job: {about}");
        }
        let is_bounded = self.is_bounded(job, endings)
            && (task.act != Act::Crash || self.has(Feature::Batches) || runs.len() <= 10 * LOST_LEASES);
        guarantee!(self, journal, is_bounded, "a job runs a bounded number of times: {about}");
        // In a paused queue, the last claim may not have ended.
        let is_last_unrecorded = state == State::Succeeded || state.is_held();
        // A wait whose signal has already arrived leaves only the signal in the history.
        let mut met_waits = if task.act == Act::AwaitSignal {
            1 + usize::from(self.restarts.contains_key(&job.identity.id))
        } else {
            0
        };
        for run in runs.iter().filter(|run| !is_last_unrecorded || run.job.standing.fence < job.standing.fence) {
            let (fence, end) = (run.job.standing.fence, endings.get(&run.job.standing.fence));
            if end.is_none() && met_waits > 0 {
                met_waits -= 1;
                continue;
            }
            guarantee!(
                self,
                journal,
                end.is_some_and(|end| *end != EndReason::Released),
                "the history explains run {fence}: {about}"
            );
            let has_died = run.process.condition().is_killed || run.process.condition().crashed_by.is_some();
            guarantee!(
                self,
                journal,
                end != Some(&EndReason::WorkerLost) || has_died || had(run, None),
                "a deploy loses no lease, in run {fence}: {about}"
            );
            self.judge_silence(journal, run, &about);
        }
    }

    /// Checks the ledger's patience with a worker that was alive.
    fn judge_silence(&self, journal: &Journal, run: &Run, about: &str) {
        let (claim, fence) = (&run.job.standing, run.job.standing.fence);
        let history = self.io.block_on(self.ledger.jobs().history(&run.job.identity.id)).unwrap();
        let Some(ending) = history.iter().find(|entry| entry.fence == Some(fence) && entry.ended().is_some()) else {
            return;
        };
        let died_at = run.process.condition().died_at;
        let stopped_at = run.process.condition().stopped_at;
        let is_lost = ending.ended() == Some(EndReason::WorkerLost);
        if [died_at, stopped_at].into_iter().flatten().any(|at| at <= ending.at) {
            let is_prompt = died_at.is_none_or(|at| ending.at <= at || !self.has(Feature::Proofs));
            guarantee!(self, journal, is_prompt, "a proven death ends run {fence} at once: {about}");
            return;
        }
        let claimed_at = claim.claimed_at.unwrap();
        let is_repeated = is_lost || (ending.ended() == Some(EndReason::Outage) && claim.timeout_at().is_none());
        let had_own_fault = run.process.had_own_fault(claimed_at.plus_ms(-5_000), ending.at);
        guarantee!(
            self,
            journal,
            !is_repeated || had_own_fault,
            "an outage alone repeats no run, like {fence}: {about}"
        );
        // Its last heartbeat before the fault may have been a third of the lease earlier.
        let silence_ms = claim.lease_expires_at.unwrap().since_ms(claimed_at) * 2 / 3 - 2_000;
        let was_silent = run.process.had(None, claimed_at.plus_ms(-5_000), ending.at.plus_ms(-silence_ms));
        let is_overdue = claim.timeout_at().is_some_and(|deadline| deadline.plus_ms(10_000) <= ending.at);
        guarantee!(self, journal, !is_lost || was_silent || is_overdue, "run {fence} keeps its whole lease: {about}");
    }

    /// Starts and steps together keep the rate.
    fn judge_pace(&self, journal: &Journal, endings: &BTreeMap<JobId, Endings>) {
        let mut uses = Vec::new();
        for run in journal.runs.iter().filter(|_| self.has(Feature::Rate)) {
            let (id, claim) = (&run.job.identity.id, &run.job.standing);
            let limit = is_elsewhere(&run.job) && !self.shares_limit();
            // A claim that resumes a job for its step is no start.
            if run.task.act != Act::Pace || !endings[id].range(..claim.fence).any(|(_, end)| *end == EndReason::Waited)
            {
                uses.push((limit, claim.claimed_at.unwrap()));
            }
            // A fault may delay a step that has its units.
            let steps = journal.paced.iter().filter(|(job, fence, _)| job == id && *fence == claim.fence);
            uses.extend(steps.filter(|_| !had(run, None)).map(|(.., at)| (limit, *at)));
        }
        uses.sort_unstable();
        // A burst of one, and the minute's own units. A step may begin a second after its time.
        for most in uses.windows(PER_MINUTE + 1) {
            let ((limit, first), (other_limit, last)) = (most[0], most[PER_MINUTE]);
            let is_kept = limit != other_limit || last.since_ms(first) >= 59_000;
            guarantee!(self, journal, is_kept, "starts and steps keep the rate from {first} to {last}");
        }
    }

    /// A run whose lease was lost may go on beside anything.
    fn judge_runs(&self, journal: &Journal, endings: &BTreeMap<JobId, Endings>) {
        let has_lease = |run: &&Run| {
            let end = endings[&run.job.identity.id].get(&run.job.standing.fence);
            end != Some(&EndReason::WorkerLost) && !self.was_taken(run, end)
        };
        let claimed_at = |run: &Run| run.job.standing.claimed_at.unwrap();
        let may_shrink =
            endings.values().flatten().any(|(_, end)| matches!(end, EndReason::BatchFailed | EndReason::WorkerLost));
        let mut lanes = BTreeMap::new();
        for run in journal.runs.iter().filter(has_lease) {
            let (task, at) = (run.task, claimed_at(run));
            let shares_limit = |other: &Run| self.shares_limit() || is_elsewhere(&other.job) == is_elsewhere(&run.job);
            let beside: Vec<_> = run.beside.iter().map(|index| &journal.runs[*index]).filter(has_lease).collect();
            let key = run.job.identity.dedup_key.as_ref();
            let is_latest = !self.replaced.contains(&task.number)
                && beside.iter().all(|other| key.is_none() || other.job.identity.dedup_key.as_ref() != key);
            guarantee!(self, journal, is_latest, "the debounced {task:?} is the latest, and runs alone, at {at}");
            if let Some(lane) = &run.job.identity.lane {
                let is_alone = beside.iter().all(|other| other.job.identity.lane.as_ref() != Some(lane));
                guarantee!(
                    self,
                    journal,
                    is_alone && lanes.insert(lane, task.number) <= Some(task.number),
                    "{task:?} keeps its lane's order at {at}"
                );
            }
            guarantee!(
                self,
                journal,
                !self.has(Feature::Concurrency)
                    || beside.iter().filter(|other| shares_limit(other)).count() < CONCURRENCY,
                "{task:?} keeps the concurrency at {at}"
            );
            let is_paused = run.process.name.starts_with("desk")
                && !is_elsewhere(&run.job)
                && self.pause.is_some_and(|(from, to)| from < at && at <= to);
            guarantee!(self, journal, !is_paused, "a paused robot claims nothing at {at}");
            let together =
                beside.iter().filter(|other| is_batched(&other.job) && other.process.name == run.process.name);
            let is_split = together.clone().count() < BATCH_SIZE
                && together.clone().any(|other| other.call != run.call && other.started_at == run.started_at);
            guarantee!(
                self,
                journal,
                !is_batched(&run.job) || !is_split || may_shrink || had(run, None),
                "only a failed call shrinks a batch, at {at}"
            );
        }
    }
}

fn is_batched(job: &Job) -> bool {
    job.identity.name.as_ref().is_some_and(|name| name.as_str() == Batched::NAME)
}

pub(super) fn is_elsewhere(job: &Job) -> bool {
    job.identity.name.as_ref().is_some_and(|name| name.as_str() == Elsewhere::NAME)
}

/// Whether a run's process had this fault, or any, between its claim and the report of its end.
fn had(run: &Run, only: Option<Fault>) -> bool {
    let until = run.ended_at.map_or(acta::Timestamp::MAX, |at| at.plus_ms(5_000));
    run.process.had(only, run.job.standing.claimed_at.unwrap().plus_ms(-5_000), until)
}
