//! What a page shows of a sandbox, and which moves it offers.

use acta_core::model::CauseCode;
use acta_core::{Clock, Job, Label, Result, State, StoreExt as _};

use super::limits::Gauge;
use super::sandbox::{Event, Sandbox, name_of};
use super::scan::Scan;
use super::shop::{Row, Shop};
use super::tours::{Group, Topic, Tour};
use super::workers::{HANDLER, Health, Task, Worker};

/// A button's label and the verb of its move.
type Button = (&'static str, &'static str);

pub(super) struct Board {
    pub(super) time: String,
    pub(super) tracks: Vec<Track>,
    pub(super) finished: Vec<JobCard>,
    pub(super) workers: Vec<WorkerCard>,
    pub(super) scan: Option<Scan>,
    pub(super) shop: Option<ShopTables>,
    pub(super) charges: Vec<Charge>,
    pub(super) gauges: Vec<Gauge>,
    /// The events of the latest step or move.
    pub(super) events: Vec<Event>,
    pub(super) earlier: Vec<Event>,
}

/// The unfinished jobs of a group.
pub(super) struct Track {
    pub(super) group: &'static Group,
    pub(super) jobs: Vec<JobCard>,
}

pub(super) struct JobCard {
    pub(super) name: String,
    pub(super) priority: u8,
    pub(super) state: &'static str,
    pub(super) tone: &'static str,
    pub(super) reason: String,
    pub(super) buttons: Vec<Button>,
}

pub(super) struct WorkerCard {
    pub(super) name: String,
    pub(super) status: &'static str,
    pub(super) task: Option<Task>,
    pub(super) lease_seconds: u64,
    pub(super) buttons: Vec<Button>,
}

pub(super) struct ShopTables {
    pub(super) orders: Vec<String>,
    pub(super) uncommitted: Vec<String>,
    pub(super) rows: Vec<Row>,
}

pub(super) struct Charge {
    pub(super) name: String,
    pub(super) calls: u32,
    pub(super) is_saved: bool,
}

impl Board {
    pub(super) async fn new(tour: &Tour, sandbox: Sandbox) -> Result<Self> {
        let mut tracks: Vec<Track> = tour.groups.iter().map(|group| Track { group, jobs: Vec::new() }).collect();
        let (mut finished, mut charges) = (Vec::new(), Vec::new());
        for job in &sandbox.jobs {
            let card = JobCard::new(tour, &sandbox, job).await?;
            if let Some(&calls) = sandbox.charges.get(&card.name) {
                let steps = sandbox.store().steps(job.identity.id.clone()).await?;
                let is_saved = steps.iter().any(|(name, _)| name == "charge");
                charges.push(Charge { name: card.name.clone(), calls, is_saved });
            }
            match tracks.iter_mut().find(|track| card.name.starts_with(track.group.letter)) {
                Some(track) if !job.standing.state.is_final() => track.jobs.push(card),
                _ => finished.push(card),
            }
        }
        let workers = sandbox.workers.iter().map(|worker| WorkerCard::new(tour, &sandbox, worker)).collect();
        let (time, shop) = (sandbox.time(), sandbox.shop.as_ref().map(ShopTables::new).transpose()?);
        let gauges = sandbox.gauges(tour.groups).await?;
        let (events, earlier) = sandbox.events.into_iter().partition(|event| event.is_new);
        Ok(Self { time, tracks, finished, workers, scan: sandbox.scan, shop, charges, gauges, events, earlier })
    }

    /// The concurrency per tenant.
    pub(super) fn slots(&self) -> u32 {
        self.gauges.iter().find_map(|gauge| gauge.quota.concurrency).unwrap_or_default()
    }
}

impl JobCard {
    async fn new(tour: &Tour, sandbox: &Sandbox, job: &Job) -> Result<Self> {
        let status = &job.standing;
        let mut buttons = match status.state {
            _ if status.paused => vec![("Resume", "resume")],
            _ if tour.topic == Topic::Workflows => vec![("+ After", "then"), ("+ Always", "always")],
            State::Ready | State::Scheduled => vec![("Pause", "pause"), ("Delay", "delay")],
            State::Waiting => vec![("Signal", "signal")],
            _ => Vec::new(),
        };
        buttons.push(("Cancel", "cancel"));
        let state = if status.paused { "paused" } else { status.state.word() };
        let tone = match status.state {
            _ if status.is_lapsed(sandbox.clock.now()) => "bad",
            State::Ready if sandbox.limit_reason(job).await?.is_some() => "warn",
            _ => state,
        };
        let reason = reason(sandbox, job).await?;
        Ok(Self { name: name_of(job).into(), priority: status.priority, state, tone, reason, buttons })
    }
}

impl WorkerCard {
    fn new(tour: &Tour, sandbox: &Sandbox, worker: &Worker) -> Self {
        let (status, mut buttons) = match (worker.health, &worker.task) {
            (Health::Dead, _) => ("dead", vec![("Restart", "revive")]),
            (Health::Frozen, _) => ("frozen", vec![("Unfreeze", "revive")]),
            (Health::Alive, None) => ("idle", vec![("Claim", "claim")]),
            (Health::Alive, Some(task)) if task.is_asked_to_stop => ("stopping", vec![("Stop the job", "stop")]),
            (Health::Alive, Some(_)) => {
                let (finish, fail, freeze) = (("Finish", "finish"), ("Fail", "fail"), ("Freeze", "freeze"));
                let buttons = match tour.topic {
                    Topic::Worker => vec![("Run next line", "run"), fail, ("Reject", "reject"), freeze],
                    Topic::Limits => vec![finish, fail, ("Wait", "wait")],
                    Topic::Workflows => vec![finish, ("Reject", "reject"), ("Spawn", "spawn")],
                    Topic::Peers => vec![finish, fail, freeze],
                    Topic::Claiming | Topic::Outbox => vec![finish, fail, ("Reject", "reject"), ("Wait", "wait")],
                };
                ("busy", buttons)
            }
        };
        if worker.health != Health::Dead {
            buttons.push(("Kill", "kill"));
        }
        let task = worker.task.clone();
        let held =
            task.as_ref().and_then(|task| sandbox.job(&task.id).ok().filter(|job| job.standing.fence == task.fence));
        let lease_seconds = sandbox.seconds_until(held.and_then(|job| job.standing.lease_expires_at));
        Self { name: worker.name.clone(), status, task, lease_seconds, buttons }
    }

    pub(super) fn tone(&self) -> &'static str {
        match self.status {
            "idle" => "neutral",
            "busy" => "info",
            "dead" => "bad",
            _ => "warn",
        }
    }

    pub(super) fn runs_next(&self, line: &str) -> bool {
        self.task.as_ref().is_some_and(|task| HANDLER.get(task.line) == Some(&line))
    }
}

/// The tooltip of a worker's button.
pub(super) fn hint(verb: &str) -> &'static str {
    match verb {
        "claim" => "Take the next eligible job",
        "run" => "Run the highlighted line",
        "finish" => "Report success",
        "fail" => "Report a system error, which is retried",
        "reject" => "Report a business error, which is final",
        "wait" => "Give the job back until it gets a signal",
        "spawn" => "Add two children, and wait for them",
        "stop" => "Report the job as cancelled",
        "freeze" => "Stall the process, with its heartbeats",
        "kill" => "End the process without a report",
        _ => "Let the process run again",
    }
}

impl ShopTables {
    fn new(shop: &Shop) -> Result<Self> {
        let rows = shop.rows()?;
        Ok(Self { orders: shop.orders()?, uncommitted: shop.uncommitted.clone(), rows })
    }
}

/// The engine's explanation of a job, in a few words.
pub(super) async fn reason(sandbox: &Sandbox, job: &Job) -> Result<String> {
    let explanation = sandbox.store().diagnose(job.identity.id.clone()).await?;
    if explanation.reason == CauseCode::Limited
        && let Some(reason) = sandbox.limit_reason(job).await?
    {
        return Ok(reason);
    }
    let seconds = sandbox.seconds_until(explanation.until);
    let holder = job.standing.claimed_by.as_ref().map_or("", Label::as_str);
    let awaited =
        explanation.causes.iter().filter(|cause| cause.code == explanation.reason).flat_map(|cause| &cause.blockers);
    let awaited = awaited.filter_map(|id| sandbox.job(id).ok()).map(name_of).collect::<Vec<_>>().join(", ");
    Ok(match (explanation.reason, explanation.blocker) {
        (CauseCode::WaitingForDependencies, _) => format!("after {awaited}"),
        (CauseCode::WaitingForChildren, _) => format!("awaits {awaited}"),
        (CauseCode::Next, _) => "next to be claimed".into(),
        (CauseCode::BehindOthers, _) => "eligible".into(),
        (CauseCode::BehindHead, Some(head)) => format!("behind {}", name_of(sandbox.job(&head.id)?)),
        (CauseCode::Paused, _) => "paused by you".into(),
        (CauseCode::Deferred, _) if job.standing.attempts > 0 => format!("retry in {seconds} s"),
        (CauseCode::Deferred, _) => format!("due in {seconds} s"),
        (CauseCode::WaitingForSignal, _) => "needs a signal".into(),
        (CauseCode::Held, _) if job.standing.cancel_requested => "asked to stop".into(),
        (CauseCode::Held, _) => format!("held by {holder}"),
        (CauseCode::LeaseLapsed, _) => "lease expired".into(),
        _ => explanation.state.to_string(),
    })
}
