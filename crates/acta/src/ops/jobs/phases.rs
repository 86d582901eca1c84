//! A job's life as stretches of time: its claims, and what it waited for between them.
//!
//! The ledger records when every claim ended, but only when the latest one began. Steps have an order, but no time.

use std::collections::HashMap;

use acta_core::history::{EndReason, Entry, EventKind};
use acta_core::internal::steps::StepName;
use acta_core::internal::waits;
use acta_core::job::Detail;
use acta_core::{Job, Json, Label, State, Timestamp};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Phase {
    pub title: String,
    pub tone: &'static str,
    pub from: Timestamp,
    pub to: Timestamp,
    /// If false, the phase lies somewhere between these times.
    pub is_exact: bool,
    /// The worker of a claim, or who sent a signal.
    pub actor: Option<Label>,
    /// The steps that were saved by the end of this claim, and are not listed for an earlier one.
    pub steps: Vec<String>,
}

impl Phase {
    fn new(title: impl Into<String>, tone: &'static str, from: Timestamp, to: Timestamp) -> Self {
        Self { title: title.into(), tone, from, to: to.max(from), is_exact: true, actor: None, steps: Vec::new() }
    }
}

/// What keeps a job from being claimed.
struct Delay {
    title: String,
    /// Unknown for a wait that has no recorded end.
    until: Option<Timestamp>,
    /// The signal that is known to end it.
    signal: Option<String>,
}

struct Builder<'j> {
    job: &'j Job,
    phases: Vec<Phase>,
    /// The end of the time that the phases cover. `None` once the job has ended.
    since: Option<Timestamp>,
    delay: Option<Delay>,
    steps: &'j [(String, Json)],
    /// How many of the steps the phases cover.
    listed_steps: usize,
    /// The index of the latest claim among the phases.
    last_claim: Option<usize>,
    last_fence: u64,
}

/// The phases in the order in which they began. `steps` are in the order in which they were saved.
pub fn phases(job: &Job, history: &[Entry], steps: &[(String, Json)], now: Timestamp) -> Vec<Phase> {
    let (standing, since) = (&job.standing, Some(job.identity.created_at));
    let mut builder = Builder {
        job,
        phases: Vec::new(),
        since,
        delay: None,
        steps,
        listed_steps: 0,
        last_claim: None,
        last_fence: 0,
    };
    // The history's delays replace the start time that the job was added with.
    if let Some(run_at) = standing.run_at.filter(|_| history.is_empty()) {
        builder.delay_until("Scheduled", Some(run_at));
    }
    let marks = marks_of_waits(history, steps);
    for (index, entry) in history.iter().enumerate() {
        builder.take(entry, marks.get(&index).copied());
    }
    let end = standing.finished_at.unwrap_or(now);
    match standing.state {
        State::Succeeded => builder.claim(standing.fence, "succeeded", "good", None, end),
        state if state.is_held() => builder.claim(standing.fence, "running", "info", None, end),
        _ => {
            if let Some((delay, title)) = builder.delay.as_mut().zip(current_wait(&job.detail)) {
                delay.title = title;
            }
            builder.wait_until(end);
        }
    }
    builder.list_steps(steps.len());
    builder.phases.sort_by_key(|phase| phase.from);
    builder.phases
}

/// For each history entry that begins a sleep or a wait, the index of the step that the handler saved for it.
fn marks_of_waits(history: &[Entry], steps: &[(String, Json)]) -> HashMap<usize, usize> {
    let (mut sleeps, mut waits) = (HashMap::new(), Vec::new());
    for (index, (name, value)) in steps.iter().enumerate() {
        match StepName::parse(name) {
            StepName::Sleep(_) | StepName::UnnamedSleep(_) => {
                sleeps.extend(serde_json::from_str::<Timestamp>(value.as_str()).ok().map(|until| (until, index)));
            }
            StepName::Begun(_) | StepName::Children(_) | StepName::UnnamedChildren(_) => waits.push(index),
            _ => {}
        }
    }
    let of_kind = |kind| history.iter().enumerate().filter(move |(_, entry)| entry.event == kind);
    let mut marks: HashMap<_, _> =
        of_kind(EventKind::Snoozed).filter_map(|(index, entry)| Some((index, *sleeps.get(&entry.run_at?)?))).collect();
    // History entries do not name their waits, so they are matched to steps by order. If waits ran in parallel, or one
    // was over at once, none is matched.
    let has_ended_before = |&[wait, next]: &[usize; 2]| match StepName::parse(&steps[wait].0) {
        StepName::Begun(id) => steps[wait..next].iter().any(|(name, _)| StepName::parse(name) == StepName::Ended(id)),
        _ => false,
    };
    if of_kind(EventKind::Waited).count() == waits.len() && waits.array_windows().all(has_ended_before) {
        marks.extend(of_kind(EventKind::Waited).map(|(index, _)| index).zip(waits));
    }
    marks
}

impl Builder<'_> {
    fn take(&mut self, entry: &Entry, mark: Option<usize>) {
        if let Some((reason, fence)) = entry.ended().zip(entry.fence) {
            let (words, tone) = ending(reason);
            // The actor of a forced cancellation is the operator.
            self.claim(fence, words, tone, entry.actor.clone().filter(|_| reason != EndReason::Cancelled), entry.at);
            mark.inspect(|mark| self.list_steps(*mark));
        }
        let mark = mark.map(|index| StepName::parse(&self.steps[index].0));
        match entry.event {
            EventKind::Retried => self.delay_until("Back-off", entry.run_at),
            EventKind::Snoozed | EventKind::Released => self.delay_until(&title_of(mark, "Postponed"), entry.run_at),
            EventKind::Waited => {
                let signal = if let Some(StepName::Begun(id)) = mark { Some(signal_of(id).to_owned()) } else { None };
                self.delay = Some(Delay { title: title_of(mark, "Wait"), until: None, signal });
            }
            EventKind::WaitTimedOut => self.end_delay(entry.at),
            EventKind::Signalled => {
                let signal = Phase::new("Signal received", "accent", entry.at, entry.at);
                self.phases.push(Phase { actor: entry.actor.clone(), ..signal });
                // The entry has the signal's name, unless its sender gave a reason.
                if self.delay.as_ref().is_some_and(|delay| delay.signal.is_some() && delay.signal == entry.reason) {
                    self.end_delay(entry.at);
                }
            }
            EventKind::Postponed if entry.previous_payload().is_none() => {
                self.wait_until(entry.at);
                self.delay_until("Rescheduled", entry.run_at);
            }
            EventKind::Failed | EventKind::Cancelled | EventKind::Expired => {
                self.wait_until(entry.at);
                self.since = None;
            }
            EventKind::Restarted => {
                self.phases.push(Phase {
                    actor: entry.actor.clone(),
                    ..Phase::new("Restarted", "accent", entry.at, entry.at)
                });
                self.since = Some(entry.at);
                self.delay_until("Scheduled", entry.run_at);
            }
            _ => {}
        }
    }

    fn delay_until(&mut self, title: &str, until: Option<Timestamp>) {
        self.delay = (until > self.since).then(|| Delay { title: title.into(), until, signal: None });
    }

    fn end_delay(&mut self, at: Timestamp) {
        if let Some(delay) = &mut self.delay {
            delay.until = delay.until.or(Some(at));
        }
    }

    /// Adds the delay as a phase. Without a recorded end, it ended at `limit` if `is_exact`, and otherwise by then.
    fn finish_delay(&mut self, limit: Timestamp, is_exact: bool) {
        let Some((Delay { title, until, .. }, since)) = self.delay.take().zip(self.since) else { return };
        let phase = Phase::new(title, "warn", since, until.unwrap_or(limit).min(limit));
        let is_exact = is_exact || until.is_some();
        self.since = Some(if is_exact { phase.to } else { since });
        self.phases.push(Phase { is_exact, ..phase });
    }

    /// Covers the time until `at`, in which no worker held the job.
    fn wait_until(&mut self, at: Timestamp) {
        self.finish_delay(at, true);
        if let Some(since) = self.since.filter(|since| *since < at) {
            self.phases.push(Phase::new("Waiting to start", "neutral", since, at));
            self.since = Some(at);
        }
    }

    fn claim(&mut self, fence: u64, ending: &str, tone: &'static str, mut actor: Option<Label>, end: Timestamp) {
        let standing = &self.job.standing;
        let start = standing.claimed_at.filter(|_| fence == standing.fence);
        // A claim leaves no entry if it ends with a wait whose signal has already arrived.
        if let Some(since) = self.since.filter(|_| fence > self.last_fence + 1) {
            let (first, last) = (self.last_fence + 1, fence - 1);
            let title = if first == last { format!("Claim {first}") } else { format!("Claims {first} to {last}") };
            self.phases.push(Phase { is_exact: false, ..Phase::new(title, "info", since, start.unwrap_or(end)) });
        }
        self.last_fence = fence;
        if let Some(start) = start {
            self.wait_until(start);
            actor.clone_from(&standing.claimed_by);
        }
        self.finish_delay(end, false);
        let phase = Phase::new(format!("Claim {fence}: {ending}"), tone, start.or(self.since).unwrap_or(end), end);
        (self.since, self.last_claim) = (Some(end), Some(self.phases.len()));
        self.phases.push(Phase { is_exact: start.is_some(), actor, ..phase });
    }

    /// Assigns to the latest claim the handler's steps before the index `end`, except those of earlier claims.
    fn list_steps(&mut self, end: usize) {
        let Some((claim, steps)) = self.last_claim.zip(self.steps.get(self.listed_steps..end)) else { return };
        let own = steps.iter().filter_map(|(name, _)| match StepName::parse(name) {
            StepName::Handler(name) | StepName::Awaited(name) | StepName::Spawn(name) => Some(name.to_owned()),
            _ => None,
        });
        self.phases[claim].steps.extend(own);
        self.listed_steps = end;
    }
}

fn current_wait(detail: &Detail) -> Option<String> {
    match detail.wait.as_ref()?.as_str() {
        _ if detail.awaits_children() => Some("Wait for children".into()),
        signal => (!waits::is_reserved(signal)).then(|| format!("Wait for the signal “{signal}”")),
    }
}

fn signal_of(wait: &str) -> &str {
    wait.split(':').nth(1).unwrap_or_default()
}

fn title_of(mark: Option<StepName<'_>>, otherwise: &str) -> String {
    match mark {
        Some(StepName::Sleep(id)) => format!("Sleep “{}”", id.split_once(':').map_or(id, |(_, name)| name)),
        Some(StepName::UnnamedSleep(_)) => "Sleep".into(),
        Some(StepName::Begun(id)) => format!("Wait for the signal “{}”", signal_of(id)),
        Some(StepName::Children(_) | StepName::UnnamedChildren(_)) => "Wait for children".into(),
        _ => otherwise.into(),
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
