//! Conversion between database rows and core types.

use acta_core::interface::TimedStep;
use acta_core::model::steps::{StepCounts, StepName};
use acta_core::model::{EntryTimes, KeyHold, KeyRecord, Settled, StepTimes, Tally};
use acta_core::{Detail, Identity, JobId, JobState, Json, Label, Name, Span, State, Timestamp, Traceparent};
use rusqlite::types::{FromSql, ToSqlOutput, Type, ValueRef};
use rusqlite::{Error, Result, Row, ToSql, params_from_iter};

use acta_core::model::LaneNumber;

/// The number of a namespace in its ledger.
pub(super) type NamespaceNumber = i64;

/// The number of result columns for a job's mutable state.
pub(super) const STATE_WIDTH: usize = 20;
/// The number of result columns for a job's immutable fields.
pub(super) const IDENTITY_WIDTH: usize = 11;

/// A row of a result, from the store's connection or a caller's.
pub(super) trait Columns {
    fn get_ref(&self, column: usize) -> Result<ValueRef<'_>>;

    fn get<T: FromSql>(&self, column: usize) -> Result<T> {
        let value = self.get_ref(column)?;
        T::column_result(value)
            .map_err(|error| Error::FromSqlConversionFailure(column, value.data_type(), error.into()))
    }
}

impl Columns for Row<'_> {
    fn get_ref(&self, column: usize) -> Result<ValueRef<'_>> {
        Row::get_ref(self, column)
    }
}

fn unfit(column: usize, why: &str) -> Error {
    Error::FromSqlConversionFailure(column, Type::Text, why.into())
}

pub(super) fn instant(row: &impl Columns, column: usize) -> Result<Option<Timestamp>> {
    Ok(row.get::<Option<i64>>(column)?.map(Timestamp::from_millis))
}

pub(super) fn state(row: &impl Columns, column: usize) -> Result<State> {
    State::from_code(row.get(column)?).ok_or_else(|| unfit(column, "is not a valid state code"))
}

fn label(row: &impl Columns, column: usize) -> Result<Option<Label>> {
    let text = row.get_ref(column)?.as_str_or_null().map_err(|_| unfit(column, "is not text"))?;
    Ok(text.map(Label::trusted))
}

pub(super) fn json(row: &impl Columns, column: usize) -> Result<Json> {
    let text = row.get_ref(column)?.as_str().map_err(|_| unfit(column, "is not text"))?;
    Ok(Json::trusted(text))
}

pub(super) fn id(row: &impl Columns, column: usize) -> Result<JobId> {
    let text = row.get_ref(column)?.as_str().map_err(|_| unfit(column, "is not text"))?;
    Ok(JobId::trusted(text))
}

fn span(row: &impl Columns, column: usize) -> Result<Option<Span>> {
    Ok(row.get::<Option<i64>>(column)?.map(Span::from_millis))
}

pub(super) fn number(row: &impl Columns, column: usize) -> Result<u64> {
    row.get::<i64>(column).map(i64::cast_unsigned)
}

/// The bits of the column `flags`.
mod flag {
    pub(super) const PAUSED: i64 = 1;
    pub(super) const LANE_PAUSED: i64 = 2;
    pub(super) const CANCEL_REQUESTED: i64 = 4;
    pub(super) const NOT_RETRYABLE: i64 = 8;
    pub(super) const BUSINESS: i64 = 16;
    pub(super) const HAS_DETAIL: i64 = 32;
    pub(super) const KEY_KEPT: i64 = 64;
    pub(super) const KEY_WHILE_LIVE: i64 = 128;
}

fn flags_of(job_state: &JobState) -> i64 {
    let bit = |is: bool, bit: i64| if is { bit } else { 0 };
    bit(job_state.paused, flag::PAUSED)
        | bit(job_state.lane_paused, flag::LANE_PAUSED)
        | bit(job_state.cancel_requested, flag::CANCEL_REQUESTED)
        | bit(!job_state.retryable, flag::NOT_RETRYABLE)
        | bit(job_state.business, flag::BUSINESS)
        | bit(job_state.has_detail, flag::HAS_DETAIL)
        | bit(job_state.key_hold == KeyHold::Kept, flag::KEY_KEPT)
        | bit(job_state.key_hold == KeyHold::WhileLive, flag::KEY_WHILE_LIVE)
}

/// Decodes a job's mutable state, starting at column `from`. Every statement uses the same column order.
pub(super) fn job_state(row: &impl Columns, from: usize) -> Result<JobState> {
    let at = |offset: usize| from + offset;
    let flags: i64 = row.get(at(4))?;
    let is = |bit: i64| flags & bit != 0;
    // Skip the claim columns of a job that was never claimed, which is the common case.
    let fence = number(row, at(7))?;
    let was_claimed = fence > 0;
    let instant_of_claim = |column| if was_claimed { instant(row, column) } else { Ok(None) };
    let settled = match if was_claimed { row.get::<Option<i64>>(at(18))? } else { None } {
        Some(packed) => Some(Settled {
            mark: packed >> 4,
            state: State::from_code(packed & 15).ok_or_else(|| unfit(at(18), "has no valid state"))?,
            run_at: instant(row, at(19))?,
        }),
        None => None,
    };
    Ok(JobState {
        state: state(row, at(0))?,
        place: number(row, at(1))?,
        priority: row.get(at(2))?,
        lane: row.get::<Option<i64>>(at(3))?.map(|number| LaneNumber(number.cast_unsigned())),
        lane_paused: is(flag::LANE_PAUSED),
        paused: is(flag::PAUSED),
        cancel_requested: is(flag::CANCEL_REQUESTED),
        attempts: if was_claimed { row.get(at(5))? } else { 0 },
        max_attempts: row.get(at(6))?,
        retryable: !is(flag::NOT_RETRYABLE),
        fence,
        lost_leases: if was_claimed { row.get(at(8))? } else { 0 },
        run_at: instant(row, at(9))?,
        expires_at: instant(row, at(10))?,
        wait_until: instant(row, at(11))?,
        lease_expires_at: instant_of_claim(at(12))?,
        claimed_by: if was_claimed { label(row, at(13))? } else { None },
        claimed_at: instant_of_claim(at(14))?,
        finished_at: instant(row, at(15))?,
        retention: span(row, at(16))?,
        prune_at: instant(row, at(17))?,
        business: is(flag::BUSINESS),
        settled,
        key_hold: match (is(flag::KEY_KEPT), is(flag::KEY_WHILE_LIVE)) {
            (true, _) => KeyHold::Kept,
            (false, true) => KeyHold::WhileLive,
            (false, false) => KeyHold::None,
        },
        has_detail: is(flag::HAS_DETAIL),
    })
}

pub(super) fn key_record(row: &Row<'_>) -> rusqlite::Result<KeyRecord> {
    Ok(KeyRecord { id: id(row, 0)?, state: state(row, 1)?, digest: row.get(2)?, expires_at: instant(row, 3)? })
}

/// The parameters of `save_key`.
pub(super) fn key_cells<'k>(ns: i64, key: &'k Label, record: &'k KeyRecord) -> [Cell<'k>; 6] {
    [
        Cell::Integer(ns),
        Cell::Text(key.as_str()),
        Cell::Text(record.id.as_str()),
        Cell::Integer(record.state.code().into()),
        Cell::Integer(record.digest),
        record.expires_at.map_or(Cell::Null, |instant| Cell::Integer(instant.as_millis())),
    ]
}

/// Decodes a claim candidate: row number, state and immutable fields.
pub(super) fn candidate(row: &Row<'_>) -> Result<(u64, JobState, Identity)> {
    candidate_in(row)
}

/// Like [`candidate`], for a row from any driver.
pub(super) fn candidate_in(row: &impl Columns) -> Result<(u64, JobState, Identity)> {
    Ok((number(row, 0)?, job_state(row, 1)?, identity(row, 1 + STATE_WIDTH)?))
}

/// Decodes a row number and job state.
pub(super) fn row_and_state(row: &Row<'_>) -> Result<(u64, JobState)> {
    Ok((number(row, 0)?, job_state(row, 1)?))
}

/// Decodes a job's immutable fields, starting at column `from`.
pub(super) fn identity(row: &impl Columns, from: usize) -> Result<Identity> {
    let at = |offset: usize| from + offset;
    let backoff: Option<String> = row.get(at(7))?;
    let attributes = row.get_ref(at(10))?.as_str_or_null().map_err(|_| unfit(at(10), "is not text"))?;
    Ok(Identity {
        id: id(row, at(0))?,
        name: row.get_ref(at(1))?.as_str_or_null().map_err(|_| unfit(at(1), "is not text"))?.map(Name::trusted),
        lane: label(row, at(2))?,
        key: label(row, at(3))?,
        dedup_key: label(row, at(4))?,
        payload: json(row, at(5))?,
        created_at: Timestamp::from_millis(row.get(at(6))?),
        // Ignore an unreadable back-off, so that it does not block claims.
        backoff: backoff.and_then(|text| serde_json::from_str(&text).ok()),
        lease: span(row, at(8))?,
        traceparent: row
            .get_ref(at(9))?
            .as_str_or_null()
            .map_err(|_| unfit(at(9), "is not text"))?
            .map(Traceparent::trusted),
        attributes: acta_core::model::decode_attributes(attributes),
    })
}

/// The parameters of `save_identity`. `texts` is the result of [`identity_texts`].
pub(super) fn identity_cells<'i>(row: u64, job: &'i Identity, texts: &'i [Option<String>; 2]) -> [Cell<'i>; 7] {
    let text = |text: Option<&'i str>| text.map_or(Cell::Null, Cell::Text);
    [
        Cell::Integer(row.cast_signed()),
        Cell::Text(job.payload.as_str()),
        text(job.key.as_ref().map(Label::as_str)),
        job.lease.map_or(Cell::Null, |lease| Cell::Integer(lease.as_millis())),
        text(job.traceparent.as_ref().map(Traceparent::as_str)),
        text(texts[0].as_deref()),
        text(texts[1].as_deref()),
    ]
}

/// A job's back-off and attributes as they are stored.
pub(super) fn identity_texts(job: &Identity) -> [Option<String>; 2] {
    let backoff = job.backoff.and_then(|backoff| serde_json::to_string(&backoff).ok());
    [backoff, acta_core::model::encode_attributes(&job.attributes)]
}

/// A borrowed database value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cell<'a> {
    Null,
    Integer(i64),
    Text(&'a str),
}

impl ToSql for Cell<'_> {
    fn to_sql(&self) -> Result<ToSqlOutput<'_>> {
        Ok(ToSqlOutput::Borrowed(match self {
            Self::Null => ValueRef::Null,
            Self::Integer(number) => ValueRef::Integer(*number),
            Self::Text(text) => ValueRef::Text(text.as_bytes()),
        }))
    }
}

/// The number of state columns written: those that are read, without the lane, plus the derived index columns.
pub(super) const CELLS: usize = STATE_WIDTH - 1 + 7;

/// The updatable state columns, in the order of [`state_cells`].
pub(super) const COLUMNS: [&str; CELLS] = [
    "state",
    "place",
    "priority",
    "flags",
    "attempts",
    "max_attempts",
    "fence",
    "lost_leases",
    "run_at",
    "expires_at",
    "wait_until",
    "lease_expires_at",
    "claimed_by",
    "claimed_at",
    "finished_at",
    "retention_ms",
    "prune_at",
    "settled",
    "settled_run_at",
    "ready_place",
    "due_at",
    "expires_by",
    "aside",
    "head_of",
    "blocked_in",
    "unsuccessful",
];

/// Which of [`COLUMNS`] a new job has; the others are at their defaults.
pub(super) const NEW: [usize; 14] = [0, 1, 2, 3, 5, 8, 9, 15, 19, 20, 21, 22, 23, 24];

/// The values of [`COLUMNS`] for a job's state.
pub(super) fn state_cells(job_state: &JobState) -> [Cell<'_>; CELLS] {
    let whole = |number: u64| Cell::Integer(number.cast_signed());
    let at = |instant: Option<Timestamp>| instant.map_or(Cell::Null, |at| Cell::Integer(at.as_millis()));
    let only = |is: bool, cell| if is { cell } else { Cell::Null };
    let state = Cell::Integer(i64::from(job_state.state.code()));
    let lane = job_state.lane.map_or(Cell::Null, |lane| whole(lane.0));
    let packed = |settled: Settled| Cell::Integer(settled.mark << 4 | i64::from(settled.state.code()));
    [
        state,
        whole(job_state.place),
        Cell::Integer(i64::from(job_state.priority)),
        Cell::Integer(flags_of(job_state)),
        Cell::Integer(i64::from(job_state.attempts)),
        Cell::Integer(i64::from(job_state.max_attempts)),
        whole(job_state.fence),
        Cell::Integer(i64::from(job_state.lost_leases)),
        at(job_state.run_at),
        at(job_state.expires_at),
        at(job_state.wait_until),
        at(job_state.lease_expires_at),
        job_state.claimed_by.as_ref().map_or(Cell::Null, |robot| Cell::Text(robot.as_str())),
        at(job_state.claimed_at),
        at(job_state.finished_at),
        job_state.retention.map_or(Cell::Null, |span| Cell::Integer(span.as_millis())),
        at(job_state.prune_at),
        job_state.settled.map_or(Cell::Null, packed),
        at(job_state.settled.and_then(|settled| settled.run_at)),
        only(job_state.is_candidate(), whole(job_state.place)),
        // Lease expiry, due time and job expiry have separate indexes, so that each takes one lookup.
        at(job_state.moves_at()),
        at(job_state.expires_by()),
        only(job_state.is_aside(), Cell::Integer(1)),
        only(job_state.state.is_head(), lane),
        only(job_state.state == State::Blocked, lane),
        only(matches!(job_state.state, State::Failed | State::Cancelled), state),
    ]
}

/// Binds values in order.
pub(super) fn bind<T: ToSql>(values: impl IntoIterator<Item = T>) -> impl rusqlite::Params {
    params_from_iter(values)
}

/// Decodes a history entry.
pub(super) fn entry(row: &Row<'_>) -> Result<acta_core::model::Entry> {
    let kind: String = row.get(2)?;
    let event =
        serde_json::from_value(serde_json::Value::String(kind)).map_err(|_| unfit(2, "is not a valid event kind"))?;
    Ok(acta_core::model::Entry {
        row: row.get::<_, Option<i64>>(0)?.map(i64::cast_unsigned),
        at: Timestamp::from_millis(row.get(1)?),
        event,
        lane: label(row, 3)?,
        fence: row.get::<_, Option<i64>>(4)?.map(i64::cast_unsigned),
        actor: label(row, 5)?,
        reason: row.get(6)?,
        run_at: instant(row, 7)?,
        exception: row.get::<_, Option<String>>(8)?.map(Json::trusted),
    })
}

/// Decodes a history entry. Returns `None` for a kind of event that only a later release knows.
pub(super) fn known_entry(row: &Row<'_>) -> Result<Option<acta_core::model::Entry>> {
    acta_core::model::is_known_event(&row.get::<_, String>(2)?).then(|| entry(row)).transpose()
}

/// Decodes the two columns that follow those of a history entry.
pub(super) fn entry_times(row: &Row<'_>) -> Result<EntryTimes> {
    Ok(EntryTimes::new(instant(row, 9)?, instant(row, 10)?))
}

/// Decodes a step: name, value, fence, `started_at`, `ended_at`.
pub(super) fn step(row: &Row<'_>) -> Result<TimedStep> {
    let fence = row.get::<_, Option<i64>>(2)?.map(i64::cast_unsigned);
    let times = StepTimes::new(fence, instant(row, 3)?, instant(row, 4)?);
    Ok(TimedStep { name: row.get(0)?, value: json(row, 1)?, times })
}

/// The parameters of `save_step`.
pub(super) fn step_cells<'s>(row: u64, name: &'s str, value: &'s Json, times: StepTimes) -> [Cell<'s>; 7] {
    let millis = |at: Option<Timestamp>| at.map_or(Cell::Null, |at| Cell::Integer(at.as_millis()));
    [
        Cell::Integer(row.cast_signed()),
        Cell::Text(name),
        Cell::Text(value.as_str()),
        times.fence.map_or(Cell::Null, |fence| Cell::Integer(fence.cast_signed())),
        millis(times.started_at),
        millis(times.ended_at),
        Cell::Integer(StepName::parse(name).kind() as i64),
    ]
}

/// Decodes the row of `step_counts`. It is `None` if the job's steps must be counted by their names.
pub(super) fn step_counts(row: &impl Columns) -> Result<Option<StepCounts>> {
    let (ordinal, mut counts) = (|column| row.get::<Option<u32>>(column), StepCounts::default());
    for (index, count) in counts.0.iter_mut().enumerate() {
        *count = ordinal(index + 1)?.unwrap_or(0) as usize;
    }
    Ok(ordinal(0)?.is_none().then_some(counts))
}

/// The offset of a business failure's counter from its state's counter.
const BUSINESS: i64 = 16;

/// Encodes a counter key as a number.
pub(super) fn counter(Tally(state, business): Tally) -> i64 {
    i64::from(state.code()) + if business { BUSINESS } else { 0 }
}

/// Decodes a counter key.
pub(super) fn tally(row: &Row<'_>, column: usize) -> Result<Tally> {
    let counter: i64 = row.get(column)?;
    let state = State::from_code(counter % BUSINESS).ok_or_else(|| unfit(column, "is not a valid state counter"))?;
    Ok(Tally(state, counter >= BUSINESS))
}

pub(super) fn lane(row: &Row<'_>) -> Result<acta_core::model::Lane> {
    Ok(acta_core::model::Lane {
        number: LaneNumber(number(row, 0)?),
        name: Label::trusted(row.get::<_, String>(1)?),
        live: number(row, 2)?,
        paused: row.get(3)?,
    })
}

/// Decodes a job's details. An error names the value that is not valid.
pub(super) fn detail(row: &impl Columns) -> Result<Detail> {
    let (wait, exception): (Option<String>, Option<String>) = (row.get(0)?, row.get(4)?);
    let invalid = |column, error: &dyn std::fmt::Display| unfit(column, &error.to_string());
    Ok(Detail {
        wait: wait.map(|name| Name::new("signal", &name)).transpose().map_err(|error| invalid(0, &error))?,
        progress: row.get(1)?,
        started_at: instant(row, 2)?,
        output: row.get::<Option<String>>(3)?.map(Json::trusted),
        exception: exception.map(|text| serde_json::from_str(&text)).transpose().map_err(|error| invalid(4, &error))?,
    })
}
