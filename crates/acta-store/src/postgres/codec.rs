//! Converts between database rows and core types.

use std::cmp::Reverse;

use acta_core::interface::TimedStep;
use acta_core::model::{Entry, EntryTimes, KeyHold, KeyRecord, Lane, LaneNumber, Settled, StepTimes, Tally};
use acta_core::{
    Detail, Error, Identity, Job, JobId, JobState, Json, Label, Name, Result, Span, State, Timestamp, Traceparent,
};
use tokio_postgres::Row;
use tokio_postgres::types::FromSql;

/// The number of leading columns in `acta.whole` for the row number and the mutable state.
pub(super) const STATE_WIDTH: usize = 21;
/// The number of immutable columns that follow.
const IDENTITY_WIDTH: usize = 11;
/// The index of the namespace id in `acta.whole`.
pub(super) const NAMESPACE: usize = STATE_WIDTH + IDENTITY_WIDTH + 5;

/// The indexes of `claimed_at` and `id` in the result of a claim.
pub(super) const CLAIMED_AT: usize = 12;
pub(super) const CLAIMED_ID: usize = 14;
pub(super) const CLAIMED_LEASE: usize = 22;

fn unfit(column: usize, why: impl std::fmt::Display) -> Error {
    Error::Unreadable { place: format!("column {column} of a PostgreSQL result"), why: why.to_string() }
}

/// Reads one column.
pub(crate) fn get<'r, T: FromSql<'r>>(row: &'r Row, column: usize) -> Result<T> {
    row.try_get(column).map_err(|error| unfit(column, error))
}

pub(super) fn number(row: &Row, column: usize) -> Result<u64> {
    Ok(get::<i64>(row, column)?.cast_unsigned())
}

pub(super) fn instant(row: &Row, column: usize) -> Result<Option<Timestamp>> {
    Ok(get::<Option<i64>>(row, column)?.map(Timestamp::from_millis))
}

fn small(row: &Row, column: usize) -> Result<u32> {
    Ok(get::<i32>(row, column)?.unsigned_abs())
}

fn span(row: &Row, column: usize) -> Result<Option<Span>> {
    Ok(get::<Option<i64>>(row, column)?.map(Span::from_millis))
}

pub(super) fn label(row: &Row, column: usize) -> Result<Option<Label>> {
    Ok(get::<Option<&str>>(row, column)?.map(Label::trusted))
}

pub(super) fn json(row: &Row, column: usize) -> Result<Json> {
    Ok(Json::trusted(get::<&str>(row, column)?))
}

pub(super) fn state_of(code: i16) -> Result<State> {
    State::from_code(i64::from(code)).ok_or_else(|| unfit(0, format!("{code} is not a valid state code")))
}

/// The bits of the `flags` column. Only the SQL functions use 256 (ready since enqueue).
mod flag {
    pub(super) const PAUSED: i16 = 1;
    pub(super) const LANE_PAUSED: i16 = 2;
    pub(super) const CANCEL_REQUESTED: i16 = 4;
    pub(super) const NOT_RETRYABLE: i16 = 8;
    pub(super) const BUSINESS: i16 = 16;
    pub(super) const HAS_DETAIL: i16 = 32;
    pub(super) const KEY_KEPT: i16 = 64;
    pub(super) const KEY_WHILE_LIVE: i16 = 128;
}

/// Encodes the `flags` column.
pub(super) fn flags_of(job_state: &JobState) -> i16 {
    let bit = |is: bool, bit: i16| if is { bit } else { 0 };
    bit(job_state.paused, flag::PAUSED)
        | bit(job_state.lane_paused, flag::LANE_PAUSED)
        | bit(job_state.cancel_requested, flag::CANCEL_REQUESTED)
        | bit(!job_state.retryable, flag::NOT_RETRYABLE)
        | bit(job_state.business, flag::BUSINESS)
        | bit(job_state.has_detail, flag::HAS_DETAIL)
        | bit(job_state.key_hold == KeyHold::Kept, flag::KEY_KEPT)
        | bit(job_state.key_hold == KeyHold::WhileLive, flag::KEY_WHILE_LIVE)
}

/// Packs the last settle's digest and state into one number.
pub(super) fn packed(settled: Settled) -> i64 {
    settled.mark << 4 | i64::from(settled.state.code())
}

/// The start and the end of each period, and the patience, as `acta._seconds_left` takes them.
pub(super) fn contact(contact: &acta_core::interface::Contact) -> Vec<Option<i64>> {
    let periods = [&contact.direct, &contact.served].into_iter().map(Option::as_ref);
    let ends = periods.flat_map(|period| [period.map(|period| period.start), period.map(|period| period.end)]);
    ends.map(|end| end.map(acta_core::Timestamp::as_millis)).chain([Some(contact.patience_ms())]).collect()
}

/// Decodes the row number and mutable state from the leading columns of `acta.whole`.
pub(super) fn row_and_state(row: &Row, from: usize) -> Result<(u64, JobState)> {
    let at = |offset: usize| from + offset;
    let settled = match get::<Option<i64>>(row, at(19))? {
        Some(packed) => Some(Settled {
            mark: packed >> 4,
            state: State::from_code(packed & 15).ok_or_else(|| unfit(at(19), "has no valid state"))?,
            run_at: instant(row, at(20))?,
        }),
        None => None,
    };
    let job_state = JobState {
        place: number(row, at(2))?,
        priority: priority(row, at(3))?,
        lane: lane_number(row, at(4))?,
        attempts: small(row, at(6))?,
        max_attempts: small(row, at(7))?,
        fence: number(row, at(8))?,
        lost_leases: small(row, at(9))?,
        run_at: instant(row, at(10))?,
        expires_at: instant(row, at(11))?,
        wait_until: instant(row, at(12))?,
        lease_expires_at: instant(row, at(13))?,
        claimed_by: label(row, at(14))?,
        claimed_at: instant(row, at(15))?,
        finished_at: instant(row, at(16))?,
        retention: span(row, at(17))?,
        prune_at: instant(row, at(18))?,
        settled,
        ..flagged(state_of(get(row, at(1))?)?, get(row, at(5))?)
    };
    Ok((number(row, at(0))?, job_state))
}

/// A `JobState` with only its state and flags set.
fn flagged(state: State, flags: i16) -> JobState {
    let is = |bit: i16| flags & bit != 0;
    JobState {
        lane_paused: is(flag::LANE_PAUSED),
        paused: is(flag::PAUSED),
        cancel_requested: is(flag::CANCEL_REQUESTED),
        retryable: !is(flag::NOT_RETRYABLE),
        business: is(flag::BUSINESS),
        key_hold: match (is(flag::KEY_KEPT), is(flag::KEY_WHILE_LIVE)) {
            (true, _) => KeyHold::Kept,
            (false, true) => KeyHold::WhileLive,
            (false, false) => KeyHold::None,
        },
        has_detail: is(flag::HAS_DETAIL),
        ..JobState::blank(state)
    }
}

fn priority(row: &Row, column: usize) -> Result<u8> {
    u8::try_from(get::<i16>(row, column)?).map_err(|error| unfit(column, error))
}

fn lane_number(row: &Row, column: usize) -> Result<Option<LaneNumber>> {
    Ok(get::<Option<i64>>(row, column)?.map(|number| LaneNumber(number.cast_unsigned())))
}

/// Decodes the immutable fields, starting at column `from`.
pub(super) fn identity(row: &Row, from: usize) -> Result<Identity> {
    let at = |offset: usize| from + offset;
    let backoff: Option<&str> = get(row, at(7))?;
    Ok(Identity {
        id: JobId::trusted(get::<&str>(row, at(0))?),
        name: get::<Option<&str>>(row, at(1))?.map(Name::trusted),
        lane: label(row, at(2))?,
        key: label(row, at(3))?,
        dedup_key: label(row, at(4))?,
        payload: json(row, at(5))?,
        created_at: Timestamp::from_millis(get(row, at(6))?),
        // Ignore a corrupt value, so that it cannot block claims.
        backoff: backoff.and_then(|text| serde_json::from_str(text).ok()),
        lease: span(row, at(8))?,
        traceparent: get::<Option<&str>>(row, at(9))?.map(Traceparent::trusted),
        attributes: acta_core::model::decode_attributes(get(row, at(10))?),
    })
}

/// Decodes the detail columns.
pub(super) fn detail(row: &Row, from: usize) -> Result<Detail> {
    let at = |offset: usize| from + offset;
    let exception: Option<&str> = get(row, at(4))?;
    Ok(Detail {
        wait: get::<Option<&str>>(row, at(0))?.map(Name::trusted),
        progress: get(row, at(1))?,
        started_at: instant(row, at(2))?,
        output: get::<Option<&str>>(row, at(3))?.map(Json::trusted),
        exception: exception.map(serde_json::from_str).transpose().map_err(|error| unfit(at(4), error))?,
    })
}

/// Decodes a job from the `acta.whole` columns starting at `from`.
pub(super) fn job(row: &Row, from: usize) -> Result<Job> {
    let (number, job_state) = row_and_state(row, from)?;
    let identity = identity(row, from + STATE_WIDTH)?;
    let detail =
        if job_state.has_detail { detail(row, from + STATE_WIDTH + IDENTITY_WIDTH)? } else { Detail::default() };
    Ok(Job { row: number, identity, standing: job_state, detail })
}

/// Decodes newly claimed jobs. The rows omit the fields that every claim sets.
pub(super) fn claimed(rows: &[Row], robot: &Label) -> Result<Vec<Job>> {
    rows.iter().map(|row| claimed_one(row, robot)).collect()
}

/// Sorts jobs into claim order.
pub(super) fn in_claim_order(mut jobs: Vec<Job>) -> Vec<Job> {
    jobs.sort_unstable_by_key(|job| (Reverse(job.standing.priority), job.standing.place));
    jobs
}

/// Decodes details sent as JSON: wait, progress, started, output, exception. Nested JSON is encoded as text.
fn decode_detail(encoded: &str) -> serde_json::Result<Detail> {
    type DetailColumns = (Option<String>, Option<String>, Option<i64>, Option<String>, Option<String>);
    let (wait, progress, started_at, output, exception): DetailColumns = serde_json::from_str(encoded)?;
    Ok(Detail {
        wait: wait.map(Name::trusted),
        progress,
        started_at: started_at.map(Timestamp::from_millis),
        output: output.map(Json::trusted),
        exception: exception.as_deref().map(serde_json::from_str).transpose()?,
    })
}

/// Decodes a history entry: job, `at`, kind, lane, fence, actor, reason, `run_at`, exception.
pub(super) fn entry(row: &Row) -> Result<Entry> {
    let kind: &str = get(row, 2)?;
    let event =
        serde_json::from_value(kind.into()).map_err(|_| unfit(2, format!("{kind:?} is not a valid event kind")))?;
    Ok(Entry {
        row: get::<Option<i64>>(row, 0)?.map(i64::cast_unsigned),
        at: Timestamp::from_millis(get(row, 1)?),
        event,
        lane: label(row, 3)?,
        fence: get::<Option<i64>>(row, 4)?.map(i64::cast_unsigned),
        actor: label(row, 5)?,
        reason: get(row, 6)?,
        run_at: instant(row, 7)?,
        exception: get::<Option<&str>>(row, 8)?.map(Json::trusted),
    })
}

/// Decodes a history entry. Returns `None` for a kind of event that only a later release knows.
pub(super) fn known_entry(row: &Row) -> Result<Option<Entry>> {
    acta_core::model::is_known_event(get(row, 2)?).then(|| entry(row)).transpose()
}

/// Decodes the two columns that follow those of a history entry.
pub(super) fn entry_times(row: &Row) -> Result<EntryTimes> {
    Ok(EntryTimes::new(instant(row, 9)?, instant(row, 10)?))
}

/// Decodes a step: name, value, fence, `started_at`, `ended_at`.
pub(super) fn step(row: &Row) -> Result<TimedStep> {
    let times = StepTimes::new(get::<Option<i64>>(row, 2)?.map(i64::cast_unsigned), instant(row, 3)?, instant(row, 4)?);
    Ok(TimedStep { name: get(row, 0)?, value: json(row, 1)?, times })
}

pub(super) fn format(row: &Row) -> Result<acta_core::Format> {
    Ok(acta_core::Format::of(get::<i32>(row, 0)?.unsigned_abs(), get::<i32>(row, 1)?.unsigned_abs()))
}

/// The offset from a state's counter to its business failure counter.
const BUSINESS: i16 = 16;
/// The number of counters per namespace.
const COUNTERS: usize = 24;

/// Encodes count deltas for a row of `acta.changes`.
pub(super) fn amounts<'t>(changes: impl Iterator<Item = (&'t Tally, &'t i64)>) -> Vec<i32> {
    let mut amounts = vec![0; COUNTERS];
    for (Tally(state, business), change) in changes {
        let counter = usize::from(state.code()) + if *business { usize::from(BUSINESS.unsigned_abs()) } else { 0 };
        amounts[counter] += i32::try_from(*change).unwrap_or_default();
    }
    amounts
}

/// Maps a counter index to its key.
pub(super) fn tally(counter: i16) -> Result<Tally> {
    Ok(Tally(state_of(counter % BUSINESS)?, counter >= BUSINESS))
}

/// A lane: lane, name, live, paused.
pub(super) fn lane(row: &Row) -> Result<Lane> {
    Ok(Lane {
        number: LaneNumber(number(row, 0)?),
        name: Label::trusted(get::<&str>(row, 1)?),
        live: number(row, 2)?,
        paused: get(row, 3)?,
    })
}

/// The holder of a key: id, state, digest, `expires_at`, from column `from` on.
pub(super) fn key_record(row: &Row, from: usize) -> Result<KeyRecord> {
    Ok(KeyRecord {
        id: JobId::trusted(get::<&str>(row, from)?),
        state: state_of(get(row, from + 1)?)?,
        digest: get(row, from + 2)?,
        expires_at: instant(row, from + 3)?,
    })
}

fn claimed_one(row: &Row, robot: &Label) -> Result<Job> {
    let job_state = JobState {
        place: number(row, 1)?,
        priority: priority(row, 2)?,
        lane: lane_number(row, 3)?,
        attempts: small(row, 5)?,
        max_attempts: small(row, 6)?,
        fence: number(row, 7)?,
        lost_leases: small(row, 8)?,
        run_at: instant(row, 9)?,
        expires_at: instant(row, 10)?,
        lease_expires_at: instant(row, 11)?,
        claimed_by: Some(robot.clone()),
        claimed_at: instant(row, CLAIMED_AT)?,
        retention: span(row, 13)?,
        wait_until: instant(row, 15 + IDENTITY_WIDTH)?,
        ..flagged(State::Claimed, get(row, 4)?)
    };
    let identity = identity(row, 14)?;
    let detail = match get::<Option<&str>>(row, 14 + IDENTITY_WIDTH)? {
        Some(encoded) => decode_detail(encoded).map_err(|error| unfit(14 + IDENTITY_WIDTH, error))?,
        None => Detail::default(),
    };
    Ok(Job { row: number(row, 0)?, identity, standing: job_state, detail })
}
