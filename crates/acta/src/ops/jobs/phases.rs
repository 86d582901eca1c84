//! A job's life as stretches of time: its claims with their steps, and what it waited for between them.

use std::collections::{BTreeMap, HashMap};

use acta_core::interface::Life;
use acta_core::model::{EndReason, Entry, EntryTimes, EventKind};
use acta_core::{Job, Label, State, Timestamp};

use super::life::{StepRun, claims_without_entry, holder_in, step_runs};
use super::pauses::{divide, pauses};
use super::wait_titles::{Waits, current_wait};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Phase {
    pub title: String,
    pub tone: &'static str,
    pub from: Timestamp,
    pub to: Timestamp,
    /// If false, the phase lies somewhere between these times, because an earlier release has not recorded them.
    pub is_exact: bool,
    /// It is a step of the claim before it.
    pub is_step: bool,
    /// The worker of a claim, or who sent a signal or paused the job.
    pub actor: Option<Label>,
}

impl Phase {
    pub(super) fn new(title: impl Into<String>, tone: &'static str, from: Timestamp, to: Timestamp) -> Self {
        Self { title: title.into(), tone, from, to: to.max(from), is_exact: true, is_step: false, actor: None }
    }
}

/// What keeps a job from being claimed.
struct Delay {
    title: String,
    /// Unknown for a wait that has no recorded end.
    until: Option<Timestamp>,
}

struct Builder<'j> {
    job: &'j Job,
    phases: Vec<Phase>,
    /// The end of the time that the phases cover. `None` once the job has ended.
    since: Option<Timestamp>,
    delay: Option<Delay>,
    last_fence: u64,
    waits: Waits<'j>,
    pauses: Vec<Phase>,
    /// Those that the phases do not cover yet.
    claims_without_entry: BTreeMap<u64, (Timestamp, Timestamp)>,
    /// The steps of each claim.
    steps: HashMap<u64, Vec<Phase>>,
}

/// The phases in the order in which they began.
pub fn phases(job: &Job, life: &Life, now: Timestamp) -> Vec<Phase> {
    let (standing, mut steps) = (&job.standing, HashMap::<_, Vec<_>>::new());
    let end = standing.finished_at.unwrap_or(now);
    for StepRun { title, tone, fence, started_at, ended_at } in step_runs(&life.steps) {
        let step = Phase::new(title, tone, started_at.unwrap_or(ended_at), ended_at);
        steps.entry(fence).or_default().push(Phase { is_step: true, ..step });
    }
    let mut builder = Builder {
        job,
        phases: Vec::new(),
        since: Some(job.identity.created_at),
        delay: None,
        last_fence: 0,
        waits: Waits::new(&life.steps),
        pauses: pauses(life, end),
        claims_without_entry: claims_without_entry(&life.steps),
        steps,
    };
    // The first event that may replace the time for which the job was added has kept it.
    let replaces =
        |entry: &Entry| entry.ended().is_some() || is_rescheduling(entry) || entry.event == EventKind::Restarted;
    let first_change = life.history.iter().find(|(entry, _)| replaces(entry));
    builder.delay_until("Scheduled", first_change.map_or(standing.run_at, |(_, times)| times.was_due_at));
    for (entry, times) in &life.history {
        builder.add_claims_without_entry(entry.at);
        builder.take(entry, *times);
    }
    builder.add_claims_without_entry(end);
    match standing.state {
        State::Succeeded => builder.claim(standing.fence, ("succeeded", "good"), None, (None, end)),
        state if state.is_held() => builder.claim(standing.fence, ("running", "info"), None, (None, end)),
        _ => {
            if let Some((delay, title)) = builder.delay.as_mut().zip(current_wait(&job.detail)) {
                delay.title = title;
            }
            builder.wait_until(end);
        }
    }
    builder.phases.sort_by_key(|phase| phase.from);
    builder.phases
}

/// When the job was first claimed. If release 0.5 has run it, which did not record that, this is when it was added.
pub fn first_claim(job: &Job, life: &Life) -> Option<Timestamp> {
    let ended = life.history.iter().filter(|(entry, _)| entry.ended().is_some());
    let recorded = ended.map(|(_, times)| times.claimed_at.unwrap_or(job.identity.created_at));
    let others = claims_without_entry(&life.steps).into_values().map(|(start, _)| start);
    recorded.chain(others).chain(job.standing.claimed_at).min()
}

fn is_rescheduling(entry: &Entry) -> bool {
    entry.event == EventKind::Postponed && entry.previous_payload().is_none()
}

impl Builder<'_> {
    fn take(&mut self, entry: &Entry, times: EntryTimes) {
        if let Some((reason, fence)) = entry.ended().zip(entry.fence) {
            self.claim(fence, ending(reason), holder_in(entry), (times.claimed_at, entry.at));
        }
        let instant = |title| Phase { actor: entry.actor.clone(), ..Phase::new(title, "accent", entry.at, entry.at) };
        match entry.event {
            EventKind::Retried => self.delay_until("Back-off", entry.run_at),
            EventKind::Snoozed => self.delay_until(&self.waits.title_of_sleep(entry.run_at), entry.run_at),
            EventKind::Released => self.delay_until("Postponed", entry.run_at),
            EventKind::Waited => self.delay = Some(Delay { title: self.waits.title_after(entry.fence), until: None }),
            EventKind::WaitTimedOut => self.end_delay(entry.at),
            EventKind::Signalled => {
                self.phases.push(instant("Signal received"));
                if self.waits.woken_at.contains(&entry.at) {
                    self.end_delay(entry.at);
                }
            }
            EventKind::Postponed if is_rescheduling(entry) => {
                self.wait_until(entry.at);
                self.delay_until("Rescheduled", entry.run_at);
            }
            EventKind::Failed | EventKind::Cancelled | EventKind::Expired => {
                self.wait_until(entry.at);
                self.since = None;
            }
            EventKind::Restarted => {
                self.phases.push(instant("Restarted"));
                self.since = Some(entry.at);
                self.delay_until("Scheduled", entry.run_at);
            }
            _ => {}
        }
    }

    fn delay_until(&mut self, title: &str, until: Option<Timestamp>) {
        self.delay = (until > self.since).then(|| Delay { title: title.into(), until });
    }

    fn end_delay(&mut self, at: Timestamp) {
        if let Some(delay) = &mut self.delay {
            delay.until = delay.until.or(Some(at));
        }
    }

    /// Adds the delay as a phase. Without a recorded end, it ended at `limit` if `is_exact`, and otherwise by then.
    fn finish_delay(&mut self, limit: Timestamp, is_exact: bool) {
        let Some((Delay { title, until }, since)) = self.delay.take().zip(self.since) else { return };
        let phase = Phase::new(title, "warn", since, until.unwrap_or(limit).min(limit));
        let is_exact = is_exact || until.is_some();
        self.since = Some(if is_exact { phase.to } else { since });
        self.phases.push(Phase { is_exact, ..phase });
    }

    /// Covers the time until `at`, in which no worker held the job.
    fn wait_until(&mut self, at: Timestamp) {
        self.finish_delay(at, true);
        if let Some(since) = self.since.filter(|since| *since < at) {
            self.phases.extend(divide(&Phase::new("Waiting to start", "neutral", since, at), &self.pauses));
            self.since = Some(at);
        }
    }

    /// Adds those that follow the latest claim and have ended by `at`.
    fn add_claims_without_entry(&mut self, at: Timestamp) {
        while let Some(&(start, end)) = self.claims_without_entry.get(&(self.last_fence + 1))
            && end <= at
        {
            self.claim(self.last_fence + 1, ("took a signal", "info"), None, (Some(start), end));
        }
    }

    fn claim(
        &mut self,
        fence: u64,
        (ending, tone): (&str, &'static str),
        mut actor: Option<Label>,
        (mut start, end): (Option<Timestamp>, Timestamp),
    ) {
        let standing = &self.job.standing;
        if fence == standing.fence && standing.claimed_at.is_some() {
            (start, actor) = (standing.claimed_at, standing.claimed_by.clone());
        }
        // Claims without an entry whose steps have no times, or were discarded by a restart.
        if let Some(since) = self.since.filter(|_| fence > self.last_fence + 1) {
            let (first, last) = (self.last_fence + 1, fence - 1);
            let title = if first == last { format!("Claim {first}") } else { format!("Claims {first} to {last}") };
            self.phases.push(Phase { is_exact: false, ..Phase::new(title, "info", since, start.unwrap_or(end)) });
        }
        self.last_fence = fence;
        if let Some(start) = start {
            // Nothing records when the last child ended a wait.
            if let Some(Delay { title, until: None }) = &mut self.delay {
                title.push_str(", and then for a worker");
            }
            self.wait_until(start);
        }
        self.finish_delay(end, false);
        let phase = Phase::new(format!("Claim {fence}: {ending}"), tone, start.or(self.since).unwrap_or(end), end);
        self.since = Some(end);
        self.phases.push(Phase { is_exact: start.is_some(), actor, ..phase });
        self.phases.extend(self.steps.remove(&fence).into_iter().flatten());
    }
}

/// Why a claim ended, in words, and the tone to show it in.
fn ending(reason: EndReason) -> (&'static str, &'static str) {
    match reason {
        EndReason::Failed => ("failed", "bad"),
        EndReason::TimedOut => ("timed out", "bad"),
        EndReason::WorkerLost => ("lease lost", "bad"),
        EndReason::Waited => ("began to wait", "info"),
        EndReason::Cancelled => ("cancelled", "neutral"),
        EndReason::ShutDown => ("worker shut down", "info"),
        EndReason::Outage => ("ledger unreachable", "info"),
        EndReason::Interrupted => ("interrupted", "info"),
        EndReason::BatchFailed => ("batch failed", "bad"),
        EndReason::Held => ("limit held", "info"),
        EndReason::MissingKey => ("key missing", "info"),
        EndReason::NotStarted => ("not started", "info"),
        _ => ("released", "info"),
    }
}
