//! A job's immutable fields, mutable state and optional details.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::model::{Attributes, Backoff, Effect, QueueSettings, RETENTION, Span, Step};
use crate::value::{JobId, Json, Label, Name, State, Timestamp, Traceparent};

/// A complete job record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    /// The row number in the ledger.
    pub row: u64,
    /// The immutable fields.
    pub identity: Identity,
    /// The mutable state.
    pub standing: JobState,
    /// Optional fields that most jobs lack.
    pub detail: Detail,
}

/// The immutable fields of a job, written once at enqueue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The public id.
    pub id: JobId,
    /// The name of the job definition.
    pub name: Option<Name>,
    /// The lane.
    pub lane: Option<Label>,
    /// The business key.
    pub key: Option<Label>,
    /// The deduplication key.
    pub dedup_key: Option<Label>,
    /// The job's input.
    pub payload: Json,
    /// When the job was enqueued.
    pub created_at: Timestamp,
    /// Overrides the default back-off.
    pub backoff: Option<Backoff>,
    /// Overrides the default lease duration.
    pub lease: Option<Span>,
    /// The job's W3C trace context.
    pub traceparent: Option<Traceparent>,
    /// The options that few jobs have.
    pub attributes: Arc<Attributes>,
}

/// The numeric id of a lane within a ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LaneNumber(pub u64);

/// A counter key: the state, and whether the job failed with a business exception.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tally(pub State, pub bool);

/// How long a job reserves its deduplication key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum KeyHold {
    /// The job has no deduplication key.
    #[default]
    None,
    /// As long as the job or its tombstone exists.
    Kept,
    /// Until the job finishes.
    WhileLive,
}

/// The mutable state of a job: the narrow row that every transition reads and writes.
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobState {
    /// The lifecycle state.
    pub state: State,
    /// The position in the namespace's queue order.
    pub place: u64,
    /// 0 to 100, higher first.
    pub priority: u8,
    /// The lane, until the job finishes.
    pub lane: Option<LaneNumber>,
    /// A copy of the lane's pause flag, maintained only on the lane's head.
    pub lane_paused: bool,
    /// Whether an operator paused the job.
    pub paused: bool,
    /// Whether the worker has been asked to stop.
    pub cancel_requested: bool,
    /// Number of claims counted towards the attempt limit.
    pub attempts: u32,
    /// The attempt limit.
    pub max_attempts: u32,
    /// Whether a failed attempt may be retried.
    pub retryable: bool,
    /// The fencing token: the total number of claims.
    pub fence: u64,
    /// Number of consecutive lost leases.
    pub lost_leases: u32,
    /// The earliest time at which the job can be claimed.
    pub run_at: Option<Timestamp>,
    /// The deadline for the first claim, after which the job expires.
    pub expires_at: Option<Timestamp>,
    /// The deadline of the wait for a signal. The field is reused for [`JobState::timeout_at`] while the job is
    /// claimed, and for [`JobState::ready_since`] while it is ready.
    pub wait_until: Option<Timestamp>,
    /// When the current lease expires.
    pub lease_expires_at: Option<Timestamp>,
    /// The worker that last claimed the job.
    pub claimed_by: Option<Label>,
    /// When the job was last claimed.
    pub claimed_at: Option<Timestamp>,
    /// When the job finished.
    pub finished_at: Option<Timestamp>,
    /// How long the finished job is kept, if its definition sets a retention.
    pub retention: Option<Span>,
    /// The earliest time at which the job may be pruned.
    pub prune_at: Option<Timestamp>,
    /// Whether the job's failure was a business exception.
    pub business: bool,
    /// The result of the last settle. Cleared by the next claim, during which it describes the holder.
    pub settled: Option<Settled>,
    /// How long the deduplication key stays reserved.
    pub key_hold: KeyHold,
    /// Whether the job has a [`Detail`].
    pub has_detail: bool,
}

/// The result of a settle, stored so that repeating the settle returns the same result. After a later claim, the
/// history answers instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settled {
    /// A 60-bit digest of the outcome.
    pub mark: i64,
    /// The resulting state.
    pub state: State,
    /// When the job becomes claimable again, if the settle delayed it.
    pub run_at: Option<Timestamp>,
}

/// Optional fields, stored in a separate row because most jobs lack them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Detail {
    /// The signal that the job waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<Name>,
    /// The worker's latest progress message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<String>,
    /// When the worker reported that it started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    /// The job's result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<Json>,
    /// The most recent failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exception: Option<Exception>,
}

/// The kind of a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub enum FailureKind {
    /// An expected rejection by a business rule.
    Business,
    /// An infrastructure or program error.
    System,
}

/// The description of a failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Exception {
    /// Business or system.
    pub kind: FailureKind,
    /// A human-readable message.
    pub message: String,
    /// A machine-readable code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Additional data, as JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub details: Option<Json>,
    /// The step that has failed or was interrupted. The second call of `pay` is `pay#2`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
}

/// The inputs to a transition's effects.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts<'a> {
    pub(crate) now: Timestamp,
    pub(crate) robot: Option<&'a Label>,
    pub(crate) lease_expires_at: Option<Timestamp>,
    pub(crate) run_at: Option<Timestamp>,
    pub(crate) wait_until: Option<Timestamp>,
    pub(crate) priority: u8,
    pub(crate) place: u64,
    pub(crate) holder: Option<super::Holder>,
    pub(crate) reports_timeouts: bool,
    /// An interrupted run does not show that the job is harmless to its workers.
    pub(crate) keeps_losses: bool,
}

impl Facts<'_> {
    pub(crate) fn at(now: Timestamp) -> Self {
        Self {
            now,
            robot: None,
            lease_expires_at: None,
            run_at: None,
            wait_until: None,
            priority: crate::model::DEFAULT_PRIORITY,
            place: 0,
            holder: None,
            reports_timeouts: false,
            keeps_losses: false,
        }
    }
}

impl JobState {
    /// A value with nothing set but its state, to build on.
    #[doc(hidden)]
    pub fn blank(state: State) -> Self {
        Self {
            state,
            place: 0,
            priority: 0,
            lane: None,
            lane_paused: false,
            paused: false,
            cancel_requested: false,
            attempts: 0,
            max_attempts: 0,
            retryable: false,
            fence: 0,
            lost_leases: 0,
            run_at: None,
            expires_at: None,
            wait_until: None,
            lease_expires_at: None,
            claimed_by: None,
            claimed_at: None,
            finished_at: None,
            retention: None,
            prune_at: None,
            business: false,
            settled: None,
            key_hold: KeyHold::None,
            has_detail: false,
        }
    }

    /// The time of the next timed transition: lease expiry, `runAt`, wait deadline or job expiry.
    pub fn due_at(&self) -> Option<Timestamp> {
        match (self.moves_at().or(self.lease_expires_at), self.expires_by()) {
            (Some(one), Some(other)) => Some(one.min(other)),
            (one, other) => one.or(other),
        }
    }

    /// When a scheduled or waiting job becomes ready: its `runAt` or its wait deadline.
    pub fn moves_at(&self) -> Option<Timestamp> {
        match self.state {
            State::Scheduled => self.run_at,
            State::Waiting => self.wait_until,
            State::Blocked
            | State::Ready
            | State::Claimed
            | State::Running
            | State::Succeeded
            | State::Failed
            | State::Cancelled => None,
        }
    }

    /// When the current attempt times out, if the job is claimed and has a timeout.
    pub fn timeout_at(&self) -> Option<Timestamp> {
        self.wait_until.filter(|_| self.state.is_held())
    }

    /// When a ready job became claimable, or `None` if it has been claimable since its enqueue.
    pub fn ready_since(&self) -> Option<Timestamp> {
        self.wait_until.filter(|_| self.state == State::Ready)
    }

    /// The timeout of the current attempt.
    pub fn timeout(&self) -> Option<Span> {
        Some(Span::from_millis(self.timeout_at()?.since_ms(self.claimed_at?)))
    }

    /// Whether a duplicate with the same name can [replace](crate::OnDuplicate::Replace) the job: the job is unfinished
    /// and has never been claimed.
    pub fn is_replaceable(&self) -> bool {
        self.fence == 0 && !self.state.is_final()
    }

    /// Whether the job still reserves its deduplication key. A while-live key is released when the job finishes.
    pub fn reserves_key(&self) -> bool {
        self.key_hold == KeyHold::Kept || (self.key_hold == KeyHold::WhileLive && !self.state.is_final())
    }

    /// Whether the job has failed and holds up its lane. No other failed job lacks a `prune_at`.
    pub fn holds_lane(&self) -> bool {
        self.state == State::Failed && self.prune_at.is_none()
    }

    /// The expiry time, if the job can still expire.
    pub fn expires_by(&self) -> Option<Timestamp> {
        self.expires_at.filter(|_| self.may_expire())
    }

    /// Whether the job has expired and will be ended by the next claim or recover.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expires_by().is_some_and(|at| at <= now)
    }

    /// Whether `expiresAt` still applies: the job is unfinished and was never claimed.
    pub fn may_expire(&self) -> bool {
        self.fence == 0 && !self.state.is_final()
    }

    /// Whether the job is suspended: neither blocked nor claimed, but in need of a resume or a signal.
    pub fn is_aside(&self) -> bool {
        match self.state {
            State::Ready | State::Scheduled => self.paused || self.lane_paused,
            State::Waiting => self.paused || self.lane_paused || self.wait_until.is_none(),
            State::Blocked | State::Claimed | State::Running | State::Succeeded | State::Failed | State::Cancelled => {
                false
            }
        }
    }

    /// When a job that finished at `ended` may be pruned. Uses the job's retention, then the queue's, then the default.
    pub fn pruned_from(&self, settings: &QueueSettings, ended: Timestamp) -> Timestamp {
        let retention = self.retention.or(settings.retention).unwrap_or(RETENTION);
        ended.plus_ms(retention.as_millis())
    }

    /// The key of the counter that includes this job.
    pub fn tally(&self) -> Tally {
        Tally(self.state, self.business && self.state == State::Failed)
    }

    /// Whether the job is claimable now.
    pub fn is_candidate(&self) -> bool {
        self.state == State::Ready && !self.is_aside()
    }

    /// Whether the job is claimable now or will become so through time alone.
    pub fn may_be_claimed(&self) -> bool {
        !self.is_aside() && (self.state == State::Ready || self.moves_at().is_some())
    }

    /// Whether the job is claimed and its lease has expired.
    pub fn is_lapsed(&self, now: Timestamp) -> bool {
        self.state.is_held() && self.lease_expires_at.is_some_and(|until| until <= now)
    }

    /// Applies a step from [`crate::transition`].
    pub(crate) fn apply(&mut self, step: Step, facts: &Facts<'_>) {
        self.state = step.to;
        for effect in step.effects {
            self.apply_effect(*effect, facts);
        }
    }

    fn apply_effect(&mut self, effect: Effect, facts: &Facts<'_>) {
        match effect {
            Effect::CountAttempt => self.attempts = self.attempts.saturating_add(1),
            Effect::ReturnAttempt => self.attempts = self.attempts.saturating_sub(1),
            Effect::RaiseFence => {
                self.fence += 1;
                self.settled = None;
            }
            Effect::StampClaim => {
                self.claimed_by = facts.robot.cloned();
                self.claimed_at = Some(facts.now);
                self.note_claim(facts.holder, facts.reports_timeouts);
            }
            // A renewal never shortens the lease.
            Effect::TakeLease => {
                let until = facts.lease_expires_at.map(|until| until.min(self.lease_limit().unwrap_or(until)));
                self.lease_expires_at = self.lease_expires_at.max(until);
            }
            Effect::EndLease => {
                (self.lease_expires_at, self.wait_until) = (None, None);
                self.settled = self.settlement();
            }
            Effect::CountLoss => self.lost_leases = self.lost_leases.saturating_add(1),
            Effect::ForgetLosses => self.lost_leases = if facts.keeps_losses { self.lost_leases } else { 0 },
            Effect::SetRunAt => self.run_at = facts.run_at,
            Effect::TakeWait => self.wait_until = facts.wait_until,
            Effect::EndWait => self.wait_until = None,
            Effect::Finish => {
                self.finished_at = Some(facts.now);
                self.cancel_requested = false;
                self.paused = false;
            }
            // Handled by the rules, which have access to the lane.
            Effect::PromoteNext => {}
            Effect::RequestCancel => self.cancel_requested = true,
            Effect::Hold => self.paused = true,
            Effect::Unhold => self.paused = false,
            Effect::SetPriority => self.priority = facts.priority,
            Effect::Renew => {
                self.place = facts.place;
                self.attempts = 0;
                self.lost_leases = 0;
                self.run_at = None;
                self.expires_at = None;
                self.finished_at = None;
                self.prune_at = None;
                self.business = false;
            }
        }
    }
}
