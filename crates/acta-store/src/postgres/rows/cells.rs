//! A job's mutable state as statement parameters.

use acta_core::{JobState, Label, Span, Timestamp};
use tokio_postgres::types::{ToSql, Type};

use crate::postgres::codec;
use crate::postgres::connection::Param;
use crate::postgres::session::count_of;

/// The state columns, in the order that all writing statements use.
pub(crate) struct Cells<'j> {
    state: i16,
    place: i64,
    priority: i16,
    lane: Option<i64>,
    flags: i16,
    attempts: i32,
    max_attempts: i32,
    fence: i64,
    lost_leases: i32,
    run_at: Option<i64>,
    expires_at: Option<i64>,
    wait_until: Option<i64>,
    lease_expires_at: Option<i64>,
    claimed_by: Option<&'j str>,
    claimed_at: Option<i64>,
    finished_at: Option<i64>,
    retention_ms: Option<i64>,
    prune_at: Option<i64>,
    settled: Option<i64>,
    settled_run_at: Option<i64>,
    due_at: Option<i64>,
}

/// A timestamp as a database value.
pub(crate) fn millis(instant: Option<Timestamp>) -> Option<i64> {
    instant.map(Timestamp::as_millis)
}

impl<'j> Cells<'j> {
    pub(crate) fn of(job_state: &'j JobState) -> Self {
        Self {
            state: i16::from(job_state.state.code()),
            place: job_state.place.cast_signed(),
            priority: i16::from(job_state.priority),
            lane: job_state.lane.map(|lane| lane.0.cast_signed()),
            flags: codec::flags_of(job_state),
            attempts: count_of(job_state.attempts),
            max_attempts: count_of(job_state.max_attempts),
            fence: job_state.fence.cast_signed(),
            lost_leases: count_of(job_state.lost_leases),
            run_at: millis(job_state.run_at),
            expires_at: millis(job_state.expires_at),
            wait_until: millis(job_state.wait_until),
            lease_expires_at: millis(job_state.lease_expires_at),
            claimed_by: job_state.claimed_by.as_ref().map(Label::as_str),
            claimed_at: millis(job_state.claimed_at),
            finished_at: millis(job_state.finished_at),
            retention_ms: job_state.retention.map(Span::as_millis),
            prune_at: millis(job_state.prune_at),
            settled: job_state.settled.map(codec::packed),
            settled_run_at: millis(job_state.settled.and_then(|settled| settled.run_at)),
            due_at: millis(job_state.due_at()),
        }
    }

    /// Appends these values to the leading parameters.
    pub(crate) fn behind<'p>(&'p self, first: &[Param<'p>]) -> Vec<Param<'p>> {
        let mut all = first.to_vec();
        let mut add = |value: &'p (dyn ToSql + Sync), of: Type| all.push((value, of));
        add(&self.state, Type::INT2);
        add(&self.place, Type::INT8);
        add(&self.priority, Type::INT2);
        add(&self.lane, Type::INT8);
        add(&self.flags, Type::INT2);
        add(&self.attempts, Type::INT4);
        add(&self.max_attempts, Type::INT4);
        add(&self.fence, Type::INT8);
        add(&self.lost_leases, Type::INT4);
        add(&self.run_at, Type::INT8);
        add(&self.expires_at, Type::INT8);
        add(&self.wait_until, Type::INT8);
        add(&self.lease_expires_at, Type::INT8);
        add(&self.claimed_by, Type::TEXT);
        add(&self.claimed_at, Type::INT8);
        add(&self.finished_at, Type::INT8);
        add(&self.retention_ms, Type::INT8);
        add(&self.prune_at, Type::INT8);
        add(&self.settled, Type::INT8);
        add(&self.settled_run_at, Type::INT8);
        add(&self.due_at, Type::INT8);
        all
    }
}
