//! Enqueues jobs, saves steps and completes jobs in the caller's transaction by calling the SQL functions on the caller's connection.

use acta_core::interface::{Claimant, Enqueued, JobBatch, Outcome, Settlement};
use acta_core::model::JobSpec;
use acta_core::{
    Attributes, Backoff, Error, Family, JobId, Json, Label, Name, Namespace, Result, Span, State, Timestamp,
    Traceparent,
};
use serde::Serialize;

use super::claimants::refusal;
use super::session::statement;
use crate::Opened;
use crate::{CallerStep, StepAction};

/// The enqueue statement. Its text parameters are the namespace and the jobs as JSON. [`read`] decodes its rows.
pub(super) const STATEMENT: &str = statement!("enqueue_many");

/// The largest attempt limit that the SQL function accepts.
const MAX_ATTEMPTS: u32 = 999_999_999;

/// A job in the SQL function's input format.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct EnqueueParams<'j> {
    payload: &'j Json,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'j Name>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lane: Option<&'j Label>,
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    run_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'j Label>,
    #[serde(skip_serializing_if = "Option::is_none")]
    dedup_key: Option<&'j Label>,
    #[serde(skip_serializing_if = "Option::is_none")]
    while_live: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_attempts: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retryable: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    backoff: Option<Backoff>,
    #[serde(skip_serializing_if = "Option::is_none")]
    traceparent: Option<&'j Traceparent>,
    #[serde(flatten)]
    attributes: &'j Attributes,
}

impl<'j> EnqueueParams<'j> {
    fn of(job: &'j JobSpec) -> Self {
        let dedup = job.dedup.as_ref();
        Self {
            payload: &job.payload,
            name: job.name.as_ref(),
            lane: job.lane.as_ref(),
            priority: job.priority,
            run_at: job.run_at,
            expires_at: job.expires_at,
            lease: job.lease,
            key: job.key.as_ref(),
            dedup_key: dedup.map(|dedup| &dedup.key),
            while_live: dedup.map(|dedup| dedup.while_live),
            max_attempts: job.max_attempts.map(|attempts| attempts.min(MAX_ATTEMPTS)),
            retryable: job.retryable,
            backoff: job.backoff,
            traceparent: job.traceparent.as_ref(),
            attributes: &job.attributes,
        }
    }
}

/// Encodes jobs as the statement's JSON parameter.
pub(super) fn written(enqueue: &JobBatch) -> Result<String> {
    let encoded: Vec<EnqueueParams<'_>> = enqueue.jobs.iter().map(EnqueueParams::of).collect();
    serde_json::to_string(&encoded)
        .map_err(|error| Error::invalid("jobs", "", format!("cannot be serialised: {error}")))
}

/// Decodes one result row.
pub(super) fn read((id, created, state, payload_differs): (&str, bool, &str, bool)) -> Result<Enqueued> {
    let unknown = || Error::Unreadable { place: id.to_owned(), why: format!("is in the unknown state {state:?}") };
    Ok(Enqueued {
        id: JobId::trusted(id),
        created,
        state: State::from_name(state).ok_or_else(unknown)?,
        payload_differs,
    })
}

/// The statement that sends a signal. Its text parameters are the queue, the id, the name and the payload.
pub(super) const SIGNAL: &str = statement!("signal");

/// The statement that completes a job. [`Completion`] has its parameters.
pub(super) const COMPLETE: &str = statement!("complete");

/// The queue, the id, the fence, the outcome's digest and the output.
pub(super) type Completion<'s> = (String, &'s str, Option<i64>, i64, Option<&'s str>);

pub(super) fn completion<'s>(
    queue: &Namespace,
    Settlement { id, claimant, outcome }: &'s Settlement,
) -> Completion<'s> {
    let output = if let Outcome::Succeeded(output) = outcome { output.as_ref().map(Json::as_str) } else { None };
    (queue.to_string(), id.as_str(), claimant.fence.map(u64::cast_signed), outcome.mark(), output)
}

pub(super) fn check_claim(
    id: &JobId,
    claimant: &Claimant,
    (fault, state, fence, holder): ClaimColumns<'_>,
) -> Result<()> {
    fault.map_or(Ok(()), |fault| Err(refusal(fault, id, claimant, state, fence, holder)))
}

/// The ledger details needed to explain an error on a caller's connection.
pub(super) struct CallerContext {
    pub(super) place: String,
    pub(super) family: Option<Family>,
}

impl CallerContext {
    /// Fails if the ledger is not on PostgreSQL.
    pub(super) fn new(ledger: &Opened, queue: Option<&Namespace>) -> Result<Self> {
        #[allow(irrefutable_let_patterns, reason = "with other features there are others")]
        let Opened::Postgres(store) = ledger else { return Err(Opened::is_elsewhere("PostgreSQL")) };
        let place = format!("the database of this connection (the ledger is in {})", store.db.place());
        Ok(Self { place, family: queue.map(Namespace::family) })
    }
}

/// The statement that performs a [`StepAction`]. [`StepParams`] has its parameters.
pub(super) const STEP: &str = statement!("caller_step");

/// The queue, the id, the fence, the step's name, the action's argument and the action.
pub(super) type StepParams<'s> = (String, &'s str, i64, &'s str, Option<&'s str>, &'static str);

pub(super) fn step_params(CallerStep { queue, id, fence, name, action }: CallerStep<'_>) -> StepParams<'_> {
    let (action, argument) = match action {
        StepAction::Begin => ("begin", None),
        StepAction::Save(value, _) => ("save", Some(value.as_str())),
        StepAction::Find => ("find", None),
        StepAction::Mark => ("mark", None),
        StepAction::Check(mark) => ("check", Some(mark.as_str())),
        StepAction::ReadAll => ("read-all", None),
    };
    (queue.to_string(), id.as_str(), fence.cast_signed(), name, argument, action)
}

/// The columns in which [`COMPLETE`] and [`STEP`] describe a refused claim: the fault, the state, the fence, the holder.
pub(super) type ClaimColumns<'r> = (Option<&'r str>, Option<i16>, Option<i64>, Option<&'r str>);

/// Decodes the row of [`STEP`].
pub(super) fn stepped(step: CallerStep<'_>, claim: ClaimColumns<'_>, saved: Option<&str>) -> Result<Option<Json>> {
    check_claim(step.id, &Claimant::fence(step.fence), claim).map(|()| saved.map(Json::trusted))
}
