//! What an operator should look at.

use std::cmp::Reverse;

use acta::internal::grants::{Right, Scope};
use acta::ops::{JobQuery, QueueSummary};
use acta_core::{Result, State};
use acta_ops::outbox::OutboxStatus;

use super::format::{CountExt, MillisExt, encode};
use super::lanes::{self, optional};
use super::summary::SummaryExt;
use crate::app::{App, SECOND};
use crate::auth::Caller;

const UNCLAIMED_MS: i64 = 60_000;
const OUTBOX_LAG_MS: i64 = 30_000;
/// Only the queues with the most blocked jobs are searched for stuck lanes.
const SEARCHED_QUEUES: usize = 10;
const LANES_PER_QUEUE: usize = 3;

pub(super) struct Alert {
    pub(super) is_urgent: bool,
    pub(super) kind: &'static str,
    pub(super) subject: String,
    pub(super) detail: String,
    /// The page that has the fix, below `/ui/`.
    pub(super) link: String,
}

/// Urgent alerts first.
pub(super) async fn alerts(app: &App, caller: &Caller, queues: &[QueueSummary]) -> Result<Vec<Alert>> {
    let mut alerts = Vec::new();
    for queue in queues {
        alerts.extend(optional(of_queue(app, queue).await)?.flatten());
    }
    let blocked = |queue: &QueueSummary| queue.count(|state| state == State::Blocked);
    let mut searched: Vec<_> = queues.iter().filter(|queue| blocked(queue) > 0).collect();
    searched.sort_by_key(|queue| Reverse(blocked(queue)));
    for queue in searched.into_iter().take(SEARCHED_QUEUES) {
        alerts.extend(of_lanes(app, queue).await?);
    }
    if caller.may(Right::Read, Scope::Ledger) {
        alerts.extend(app.outboxes(SECOND).await?.iter().flat_map(of_outbox).flatten());
    }
    alerts.sort_by_cached_key(|alert| (!alert.is_urgent, alert.kind, alert.subject.clone()));
    Ok(alerts)
}

async fn of_queue(app: &App, queue: &QueueSummary) -> Result<Option<Alert>> {
    let unfinished = queue.count(|state| !state.is_final());
    let (kind, detail) = if queue.paused && unfinished > 0 {
        ("Queue paused", format!("It holds {}.", unfinished.of("unfinished job")))
    } else if let Some(age) = queue.oldest_ready_ms()
        && needs_worker(app, queue).await?
    {
        let ready = queue.count(|state| state == State::Ready);
        ("No worker", format!("{} ready, the oldest for {}.", ready.of("job"), age.duration()))
    } else if let Some(age) = queue.oldest_ready_ms().filter(|age| *age > UNCLAIMED_MS)
        && !queue.has_claims()
        && queue.count(State::is_held) == 0
        && !is_throttled(app, queue).await?
    {
        (
            "Not claimed",
            format!("Its workers are idle, but a job has been ready for {}. The job's page says why.", age.duration()),
        )
    } else {
        return Ok(None);
    };
    let (subject, link) = (queue.namespace.name().to_string(), format!("queues/{}", queue.namespace.path()));
    Ok(Some(Alert { is_urgent: !queue.paused, kind, subject, detail, link }))
}

pub(super) async fn needs_worker(app: &App, queue: &QueueSummary) -> Result<bool> {
    Ok(queue.oldest_ready_ms().is_some() && !has_worker(app, queue).await? && !is_throttled(app, queue).await?)
}

/// Under a slow rate limit, a long time without claims is expected.
async fn is_throttled(app: &App, queue: &QueueSummary) -> Result<bool> {
    let limits = app.ledger.queue_at(&queue.namespace).limits();
    Ok(queue.has_limits && limits.usage().await?.iter().any(|usage| usage.next_start_at.is_some()))
}

/// An unregistered robot shows itself by a recent claim or, during a long job, by its lease.
pub(super) async fn has_worker(app: &App, queue: &QueueSummary) -> Result<bool> {
    if queue.live_workers() > 0 || queue.has_claims() {
        return Ok(true);
    }
    for state in [State::Claimed, State::Running] {
        if queue.states.contains_key(state.word()) {
            let oldest =
                JobQuery::new().queue(&queue.namespace).state(state).oldest_first().without_payloads().limit(5);
            let held = app.ledger.jobs().list(oldest).await?.jobs;
            if held.iter().any(|found| !found.job.standing.is_lapsed(app.now())) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

async fn of_lanes(app: &App, queue: &QueueSummary) -> Result<Vec<Alert>> {
    let (name, link) = (queue.namespace.name(), format!("queues/{}", queue.namespace.path()));
    let mut stuck = optional(lanes::stuck(app, &queue.namespace).await)?.unwrap_or_default();
    stuck.sort_by_key(|(lane, _)| Reverse(lane.live));
    let more = stuck.len().saturating_sub(LANES_PER_QUEUE) as u64;
    let longest = stuck.into_iter().take(LANES_PER_QUEUE).map(|(lane, reason)| Alert {
        is_urgent: false,
        kind: "Stuck lane",
        subject: format!("{name} / {}", lane.name),
        detail: format!("{reason}; {} blocked.", (lane.live - 1).of("job")),
        link: format!("{link}?lane={}#lanes", encode(lane.name.as_str())),
    });
    let rest = (more > 0).then(|| Alert {
        is_urgent: false,
        kind: "Stuck lanes",
        subject: name.to_string(),
        detail: format!("At least {}.", more.of("more lane")),
        link: format!("{link}#lanes"),
    });
    Ok(longest.chain(rest).collect())
}

fn of_outbox(outbox: &OutboxStatus) -> [Option<Alert>; 3] {
    let alert =
        |kind, detail| Alert { is_urgent: true, kind, subject: outbox.source.clone(), detail, link: "outbox".into() };
    [
        outbox.error.clone().map(|error| alert("Outbox down", error)),
        (outbox.lag_ms > OUTBOX_LAG_MS)
            .then(|| alert("Outbox lag", format!("The oldest row has waited {}.", outbox.lag_ms.duration()))),
        (outbox.quarantined > 0)
            .then(|| alert("Quarantine", format!("{} could not be delivered.", outbox.quarantined.of("outbox row")))),
    ]
}
