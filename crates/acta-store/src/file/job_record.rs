//! Converts between a job and its stored form, a public item plus metadata.

use acta_core::model::{DEFAULT_PRIORITY, Exception, FailureKind, KeyHold, MAX_PRIORITY, Queue, Settled};
use acta_core::{Detail, Family, Identity, Job, JobId, JobState, Json, Name, Span, State, Timestamp};
use serde::Deserialize;

use super::metadata::JobMetadata;
use super::text::{self, Fields, ParseError};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Wait {
    signal: Name,
    until: Option<Timestamp>,
}

/// A status name that covers several states resolves to the first match in this list.
const STATE_PRECEDENCE: [State; 9] = [
    State::Ready,
    State::Claimed,
    State::Running,
    State::Succeeded,
    State::Failed,
    State::Cancelled,
    State::Scheduled,
    State::Waiting,
    State::Blocked,
];

/// Parses an item. The row number, position and lane number depend on the other items and are assigned later.
pub(super) fn read(
    queue: &Queue,
    text: &str,
    id: &JobId,
    fields: &mut Fields<'_>,
    aside: &JobMetadata,
    now: Timestamp,
    repairs: &mut Vec<String>,
) -> Result<Job, ParseError> {
    let family = queue.namespace.family();
    // The file's path determines the namespace, so these fields are ignored.
    let _: Option<Json> = fields.read(text, "queue")?;
    let _: Option<Json> = fields.read(text, "namespace")?;
    let identity = Identity {
        id: id.clone(),
        payload: match fields.take(text, "payload")? {
            None => return Err(fields.flaw(text, format!("the item {id} has no \"payload\""))),
            Some(part) => Json::new(part).map_err(|error| ParseError::at(text, part, error))?,
        },
        created_at: fields.read(text, "createdAt")?.unwrap_or_else(|| {
            repairs.push(format!("{id}: added the missing createdAt"));
            now
        }),
        name: fields.read(text, "name")?,
        lane: fields.read(text, "lane")?,
        key: fields.read(text, "key")?,
        dedup_key: fields.read(text, "dedupKey")?,
        lease: lease(text, fields)?,
        traceparent: fields.read(text, "traceparent")?,
        backoff: aside.backoff,
        attributes: acta_core::model::share_attributes(&aside.attributes),
    };
    let (state, is_business) = state(family, text, fields)?;
    let wait: Option<Wait> = fields.read(text, "wait")?;
    let (signal, wait_until) = wait.map_or((aside.wait.clone(), None), |wait| (Some(wait.signal), wait.until));
    let detail = Detail {
        wait: signal,
        progress: fields.read(text, "progress")?,
        started_at: fields.read(text, "startedAt")?,
        output: fields.take(text, "output")?.map(|part| checked(text, part)).transpose()?,
        exception: fields.read::<Exception>(text, "exception")?,
    };
    let failed_for_business =
        detail.exception.as_ref().is_some_and(|exception| exception.kind == FailureKind::Business);
    let attempts = fields.read(text, "attempts")?.unwrap_or_default();
    let job_state = JobState {
        state,
        place: 0,
        priority: priority(family, text, fields)?,
        lane: None,
        lane_paused: false,
        paused: fields.read(text, "paused")?.unwrap_or_default(),
        cancel_requested: fields.read(text, "cancelRequested")?.unwrap_or_default(),
        attempts,
        max_attempts: max_attempts(family, text, fields)?,
        retryable: fields.read(text, "retryable")?.unwrap_or(true),
        fence: number(text, fields, "fence")?,
        lost_leases: fields.read(text, "lostLeases")?.unwrap_or_default(),
        run_at: fields.read(text, "runAt")?,
        expires_at: fields.read(text, "expiresAt")?,
        wait_until: if state.is_held() { aside.timeout_at } else { wait_until },
        lease_expires_at: fields.read(text, "leaseExpiresAt")?,
        claimed_by: fields.read(text, "claimedBy")?,
        claimed_at: fields.read(text, "claimedAt")?,
        finished_at: fields.read(text, "finishedAt")?,
        retention: aside.retention,
        prune_at: aside.prune_at,
        business: state == State::Failed && (is_business || failed_for_business),
        settled: aside.settled.map(Into::into).or_else(|| settled(state)),
        key_hold: KeyHold::None,
        has_detail: detail != Detail::default(),
    };
    let mut job = Job { row: 0, identity, standing: job_state, detail };
    job.standing.key_hold = aside.key_hold.map_or_else(|| key_hold(&job.identity), Into::into);
    let mut before = job.standing.clone();
    reconcile(queue, &mut job, now);
    if aside.holds_lane && state == State::Failed && job.identity.lane.is_some() {
        job.standing.prune_at = None;
    }
    // `prune_at` is usually derived rather than stored, so filling it in is not a repair.
    before.prune_at = job.standing.prune_at;
    if job.standing != before {
        repairs.push(format!("{id}: filled in the fields that its status requires"));
    }
    if job.standing.state == State::Ready {
        job.standing.wait_until = aside.ready_since;
    }
    Ok(job)
}

fn lease(text: &str, fields: &mut Fields<'_>) -> Result<Option<Span>, ParseError> {
    let Some(part) = fields.take(text, "lease")? else { return Ok(None) };
    let lease: Option<Span> = text::read(text, part)?;
    match lease {
        Some(lease) if lease.as_millis() == 0 => Err(ParseError::at(text, part, "lease must be greater than zero")),
        lease => Ok(lease),
    }
}

fn max_attempts(family: Family, text: &str, fields: &mut Fields<'_>) -> Result<u32, ParseError> {
    let Some(part) = fields.take(text, "maxAttempts")? else { return Ok(family.max_attempts()) };
    match text::read(text, part)? {
        0 => Err(ParseError::at(text, part, "maxAttempts must be at least 1")),
        limit => Ok(limit),
    }
}

/// Reads a counter, rejecting values that could overflow when incremented.
fn number(text: &str, fields: &mut Fields<'_>, name: &str) -> Result<u64, ParseError> {
    let Some(part) = fields.take(text, name)? else { return Ok(0) };
    let number = text::read(text, part)?;
    if number > super::metadata::MAX_NUMBER {
        return Err(ParseError::at(
            text,
            part,
            format!("{name} {number} is more than {}", super::metadata::MAX_NUMBER),
        ));
    }
    Ok(number)
}

fn checked(text: &str, part: &str) -> Result<Json, ParseError> {
    Json::new(part).map_err(|error| ParseError::at(text, part, error))
}

/// Returns the item's state and whether its status denotes a business failure.
///
/// Users edit `status`, so `state` applies only if it is consistent with `status`.
fn state(family: Family, text: &str, fields: &mut Fields<'_>) -> Result<(State, bool), ParseError> {
    let explicit: Option<State> = fields.read(text, "state")?;
    let Some(part) = fields.take(text, "status")? else { return Ok((explicit.unwrap_or(State::Ready), false)) };
    let word: String = text::read(text, part)?;
    let means = |state: State| family.word(state, false) == word || family.word(state, true) == word;
    let state =
        explicit.filter(|&state| means(state)).or_else(|| STATE_PRECEDENCE.into_iter().find(|&state| means(state)));
    let Some(state) = state else {
        let mut statuses: Vec<&str> =
            STATE_PRECEDENCE.iter().flat_map(|&state| [false, true].map(|is| family.word(state, is))).collect();
        statuses.sort_unstable();
        statuses.dedup();
        return Err(ParseError::at(text, part, format!("status {word:?} must be one of {}", statuses.join(", "))));
    };
    Ok((state, family.word(state, false) != word))
}

fn priority(family: Family, text: &str, fields: &mut Fields<'_>) -> Result<u8, ParseError> {
    let Some(part) = fields.take(text, "priority")? else { return Ok(DEFAULT_PRIORITY) };
    let priority: u8 = text::read(text, part)?;
    if priority > MAX_PRIORITY {
        return Err(ParseError::at(text, part, format!("priority {priority} is more than {MAX_PRIORITY}")));
    }
    if !family.has_priority() && priority != DEFAULT_PRIORITY {
        return Err(ParseError::at(text, part, "this queue runs in insertion order and does not support priority"));
    }
    Ok(priority)
}

/// Makes the other fields consistent with the state, which may have been edited manually.
fn reconcile(queue: &Queue, job: &mut Job, now: Timestamp) {
    let Job { identity, standing: job_state, detail, .. } = job;
    // Each attempt was a claim, and each of these fields implies at least one claim.
    let was_claimed = job_state.claimed_by.is_some()
        || job_state.claimed_at.is_some()
        || job_state.lost_leases > 0
        || job_state.state.is_held()
        || ((job_state.state == State::Waiting || detail.wait.is_some()) && !detail.awaits_dependencies())
        || job_state.settled.is_some();
    job_state.fence = job_state.fence.max(u64::from(job_state.attempts)).max(u64::from(was_claimed));
    if job_state.state.is_held() {
        let lease = identity.lease.or(queue.settings.lease);
        let lease = lease.unwrap_or_else(|| Span::from_millis(queue.namespace.family().lease_ms()));
        let since = job_state.claimed_at.unwrap_or(identity.created_at);
        job_state.claimed_at = Some(since);
        job_state.lease_expires_at = job_state.lease_expires_at.or(Some(since.plus_ms(lease.as_millis())));
    } else {
        job_state.lease_expires_at = None;
        job_state.cancel_requested = false;
    }
    if job_state.state != State::Waiting && !job_state.state.is_held() {
        job_state.wait_until = None;
    }
    if job_state.state.is_final() && detail.awaits_dependencies() {
        detail.wait = None;
        job_state.has_detail = *detail != Detail::default();
    }
    match job_state.state {
        State::Ready | State::Scheduled if detail.awaits_dependencies() => job_state.state = State::Waiting,
        State::Scheduled if job_state.run_at.is_none() => job_state.state = State::Ready,
        State::Ready if job_state.run_at.is_some_and(|at| at > now) => job_state.state = State::Scheduled,
        _ => {}
    }
    if job_state.state.is_final() {
        job_state.finished_at = job_state.finished_at.or(Some(now));
        job_state.prune_at = job_state.prune_at.or_else(|| prune_at(queue, job_state));
        job_state.paused = false;
    } else {
        job_state.finished_at = None;
        job_state.prune_at = None;
    }
}

/// The default prune time of a finished job.
fn prune_at(queue: &Queue, job_state: &JobState) -> Option<Timestamp> {
    job_state.finished_at.map(|at| job_state.pruned_from(&queue.settings, at))
}

/// The default settle result: a success without output.
fn settled(state: State) -> Option<Settled> {
    (state == State::Succeeded).then_some(Settled { mark: 0, state, run_at: None })
}

/// The default scope of the deduplication key.
fn key_hold(identity: &Identity) -> KeyHold {
    if identity.dedup_key.is_some() { KeyHold::Kept } else { KeyHold::None }
}

/// Extracts the fields that cannot be derived from the public item.
pub(super) fn aside(queue: &Queue, job: &Job) -> JobMetadata {
    let Job { row, identity, standing: job_state, detail } = job;
    JobMetadata {
        row: (super::reconcile::row_of(&queue.namespace, &identity.id) != Some(*row)).then_some(*row),
        place: Some(job_state.place).filter(|place| place != row),
        backoff: identity.backoff,
        attributes: acta_core::Attributes::clone(&identity.attributes),
        retention: job_state.retention,
        prune_at: job_state.prune_at.filter(|_| job_state.prune_at != prune_at(queue, job_state)),
        timeout_at: job_state.timeout_at(),
        ready_since: job_state.ready_since(),
        holds_lane: job_state.holds_lane(),
        key_hold: Some(job_state.key_hold).filter(|&hold| hold != key_hold(identity)).map(Into::into),
        settled: job_state.settled.filter(|_| job_state.settled != settled(job_state.state)).map(Into::into),
        wait: detail.wait.clone().filter(|_| job_state.state != State::Waiting),
        ..JobMetadata::default()
    }
}
