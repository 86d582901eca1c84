//! Every reason why a job is not running.

use acta::Ledger;
use acta_core::explain::{Explanation, Reason};
use acta_core::store::{Found, LaneFilter, QueueFilter};
use acta_core::{JobId, Result, State, Timestamp, worker_names};
use serde::Serialize;
use utoipa::ToSchema;

use crate::queues::{self, QueueSummary};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum CauseCode {
    Expired,
    Paused,
    LanePaused,
    QueuePaused,
    BehindHead,
    WaitingForSignal,
    Deferred,
    Limited,
    NoWorker,
    NoName,
    UnknownName,
    BehindOthers,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Cause {
    pub code: CauseCode,
    pub message: String,
    /// The jobs that are in the way.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub blockers: Vec<JobId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
}

impl Cause {
    fn new(code: CauseCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), blockers: Vec::new(), until: None }
    }
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Diagnosis {
    #[serde(flatten)]
    pub explanation: Explanation,
    /// Everything that keeps the job from starting.
    pub causes: Vec<Cause>,
}

pub async fn diagnose(ledger: &Ledger, found: &Found) -> Result<Diagnosis> {
    let (store, now, job) = (&**ledger.store(), ledger.clock().now(), &found.job);
    let mut explanation = store.explain(job.identity.id.clone()).await?;
    if explanation.state.is_final() || explanation.state.is_held() {
        return Ok(Diagnosis { explanation, causes: Vec::new() });
    }
    let queue = queues::summary(store, QueueFilter::closely(found.namespace.clone())).await?;
    let lane = match &job.identity.lane {
        Some(name) => store
            .lanes(LaneFilter { name: Some(name.clone()), ..LaneFilter::all(found.namespace.clone()) })
            .await?
            .pop(),
        None => None,
    };
    let unserved = unserved(ledger, found, &queue).await?;
    let limited = limited(ledger, found).await?;
    if let Some(cause) = limited.as_ref().or(unserved.as_ref())
        && matches!(explanation.reason, Reason::Next | Reason::BehindOthers)
    {
        explanation.advice.clone_from(&cause.message);
    }
    let behind = |code, message| Cause {
        blockers: explanation.blocker.iter().map(|blocker| blocker.id.clone()).collect(),
        ..Cause::new(code, message)
    };
    let state = &job.standing;
    let delay = if job.detail.exception.is_some() {
        "it is backing off before its next attempt"
    } else {
        "its start time has not come"
    };
    let causes = [
        state.is_expired(now).then(|| Cause::new(CauseCode::Expired, "it was not claimed before it expired")),
        state.paused.then(|| Cause::new(CauseCode::Paused, "the job is paused")),
        lane.is_some_and(|lane| lane.paused).then(|| Cause::new(CauseCode::LanePaused, "its lane is paused")),
        queue.paused.then(|| Cause::new(CauseCode::QueuePaused, "its queue is paused")),
        (state.state == State::Blocked)
            .then(|| behind(CauseCode::BehindHead, "the head of its lane must finish first")),
        job.detail.wait.as_ref().filter(|_| state.state == State::Waiting).map(|signal| Cause {
            until: state.wait_until,
            ..Cause::new(CauseCode::WaitingForSignal, format!("it is waiting for the signal {signal}"))
        }),
        (state.run_at > Some(now)).then(|| Cause { until: state.run_at, ..Cause::new(CauseCode::Deferred, delay) }),
        limited,
        unserved,
        (explanation.reason == Reason::BehindOthers)
            .then(|| behind(CauseCode::BehindOthers, "other eligible jobs are ahead of it")),
    ];
    Ok(Diagnosis { causes: causes.into_iter().flatten().collect(), explanation })
}

/// Why no live worker would claim the job.
async fn unserved(ledger: &Ledger, found: &Found, queue: &QueueSummary) -> Result<Option<Cause>> {
    let mut served = std::collections::BTreeSet::new();
    for view in queue.workers().filter(|view| !view.lost) {
        match worker_names::of(&**ledger.store(), &view.worker.card.id).await? {
            Some(names) if found.job.identity.name.as_ref().is_none_or(|name| !names.contains(name)) => {
                served.extend(names);
            }
            _ => return Ok(None),
        }
    }
    if crate::drains::list(ledger).await?.iter().any(|drain| drain.is_running() && drain.queue == found.namespace) {
        return Ok(None);
    }
    let served = served.iter().map(acta_core::Name::as_str).collect::<Vec<_>>().join(", ");
    Ok(Some(match &found.job.identity.name {
        None => Cause::new(
            CauseCode::NoName,
            "it has no job name, so workers skip it; start a drain, or a robot that claims any name",
        ),
        Some(name) if served.is_empty() => Cause::new(
            CauseCode::NoWorker,
            format!("no live worker is registered on this queue; start one that runs {name}"),
        ),
        Some(name) => Cause::new(CauseCode::UnknownName, format!("no live worker runs {name}; they run {served}")),
    }))
}

async fn limited(ledger: &Ledger, found: &Found) -> Result<Option<Cause>> {
    let limits = ledger.store().policy(found.namespace.clone()).await?.limits;
    let partitions: Vec<_> =
        limits.iter().filter_map(|limit| Some((&limit.name, limit.partition_of(&found.job.identity)?))).collect();
    let mut usage = ledger.store().limit_usage(found.namespace.clone()).await?;
    usage.retain(|usage| usage.is_blocking() && partitions.contains(&(&usage.limit, usage.partition.clone())));
    Ok((!usage.is_empty()).then(|| Cause {
        code: CauseCode::Limited,
        message: usage.iter().map(crate::limits::describe).collect::<Vec<_>>().join("; "),
        blockers: usage
            .iter()
            .filter(|usage| usage.full)
            .flat_map(|usage| &usage.holders)
            .take(crate::limits::MAX_NAMED)
            .cloned()
            .collect(),
        until: usage.iter().filter_map(|usage| usage.next_start_at).max(),
    }))
}
