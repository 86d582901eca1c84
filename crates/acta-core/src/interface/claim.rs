//! Claiming jobs.

use std::sync::{Arc, Mutex, PoisonError};

use serde::Serialize;

use super::Wave;
use crate::model::{Job, Span};
use crate::value::{JobId, Label, Name, Namespace, State, Timestamp};

/// A request to claim jobs.
#[derive(Clone, Debug)]
pub struct Claim {
    /// The namespace.
    pub namespace: Namespace,
    /// The claimant's name.
    pub robot: Label,
    /// The maximum number of jobs, 1 to 10,000. Fewer are claimed once their payloads reach 16 MiB.
    pub count: usize,
    /// The lease duration, overriding the defaults.
    pub lease: Option<Span>,
    /// Only jobs of these definitions. The empty name stands for the jobs that have none.
    pub names: Option<Vec<Name>>,
    /// Claim only if this job is next in order.
    pub expect: Option<JobId>,
    /// Whether to compute the reason when no job is claimable.
    pub why: bool,
    /// Whether to return a [`Trace`].
    pub trace: bool,
}

impl Claim {
    /// A claim for one job of any name, with the default lease.
    pub fn one(namespace: Namespace, robot: Label) -> Self {
        Self { namespace, robot, count: 1, lease: None, names: None, expect: None, why: false, trace: false }
    }

    /// A wave of the same queue that settles nothing.
    pub fn empty_wave(&self) -> Wave {
        Wave { namespace: self.namespace.clone(), settlements: Vec::new() }
    }
}

/// Further options of a [`Claim`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ClaimOptions {
    /// The key under which the same commit records the claimed jobs. While that record exists, a repeat settles but
    /// claims nothing.
    pub receipt: Option<String>,
    /// The claimer settles the attempts that time out. An expired lease is then always a lost one.
    pub reports_timeouts: bool,
    /// The worker that claims, if it is one of Acta's.
    pub holder: Option<crate::model::Holder>,
    /// Decides whether other workers' expired leases are taken.
    pub contact: super::Contact,
    /// Asks for `receipt::NOT_REPEATED` in place of no reason, if the store knows that the claim has no receipt.
    pub denies_repeat: bool,
    /// For an [`Outlook`]: the caller looks again within this time, so it need not be told of anything later. Jobs
    /// that a limit or a suspension holds back for that long then leave the claim idle.
    pub horizon: Option<Span>,
    /// Asks the claim for the [`Outlook`] of the next one.
    pub next_outlook: Option<NextOutlook>,
}

impl ClaimOptions {
    /// Options with both values.
    pub fn new(receipt: Option<String>, reports_timeouts: bool) -> Self {
        Self { receipt, reports_timeouts, ..Self::default() }
    }
}

/// What can be told about a claim without making it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Outlook {
    /// The claim would take nothing, and has no due job to process and no error to report.
    pub is_idle: bool,
    /// For an idle claim, the time until a job of its queue is due.
    pub next_in: Option<Span>,
    /// An earlier claim with the same [`ClaimOptions::receipt`] has taken jobs.
    pub has_receipt: bool,
    /// The queue is known not to exist.
    pub is_missing: bool,
    /// A pause or a suspension is known to bind this robot, and another robot's claim may not be idle.
    pub is_suspended: bool,
}

/// Receives the outlook of the next claim, if a claim has left no job behind. A store may leave it empty.
#[derive(Clone, Debug)]
pub struct NextOutlook {
    /// As in [`ClaimOptions::horizon`].
    pub horizon: Span,
    idle_for: Arc<Mutex<Option<Span>>>,
}

impl NextOutlook {
    /// An empty one.
    pub fn new(horizon: Span) -> Self {
        Self { horizon, idle_for: Arc::default() }
    }

    /// Records how long the same claim would now be idle, if that is known.
    pub fn set(&self, idle_for: Option<Span>) {
        *self.idle_for.lock().unwrap_or_else(PoisonError::into_inner) = idle_for;
    }

    /// What the latest claim has recorded.
    pub fn get(&self) -> Option<Outlook> {
        let idle_for = (*self.idle_for.lock().unwrap_or_else(PoisonError::into_inner))?;
        Some(Outlook { is_idle: true, next_in: Some(idle_for), ..Outlook::default() })
    }
}

/// The result of a claim.
#[derive(Clone, Debug, PartialEq)]
pub struct ClaimAnswer {
    /// The claimed jobs, or the reason there are none.
    pub outcome: ClaimOutcome,
    /// The jobs considered, if a trace was requested.
    pub trace: Option<Trace>,
}

/// The claimed jobs, or the reason there are none.
#[derive(Clone, Debug, PartialEq)]
pub enum ClaimOutcome {
    /// The claimed jobs, each with its new fence.
    Claimed(Vec<Job>),
    /// No job is claimable. Includes the reason if it was requested.
    Nothing(Option<EmptyClaim>),
    /// The first candidate is not the expected job. Nothing was claimed.
    Mismatch {
        /// The expected job.
        expected: JobId,
        /// The first candidate, if there is one.
        found: Option<JobId>,
    },
}

/// The explanation of an empty claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct EmptyClaim {
    /// The first reason that applies.
    pub why: EmptyReason,
    /// The time of the claim, by the ledger's clock.
    #[serde(skip)]
    pub at: Timestamp,
    /// The earliest time at which the reason may change by itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_at: Option<Timestamp>,
}

/// The reasons for an empty claim, in order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum EmptyReason {
    /// The namespace does not exist.
    NoSuchQueue,
    /// The namespace is paused.
    QueuePaused,
    /// No live job.
    Empty,
    /// All eligible jobs belong to other definitions.
    OtherNames,
    /// Eligible jobs are already claimed. `next_at` is a lease expiry, unless a job is due earlier.
    Leased,
    /// Jobs are scheduled for later.
    Deferred,
    /// Jobs are paused or waiting for a signal, or the robot is paused. With a `next_at`, the breaker has suspended the
    /// robot or the jobs, or the robot must run a job alone.
    Held,
}

/// The jobs that a claim considered.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Trace {
    /// Due jobs and their new states.
    pub brought_in: Vec<(JobId, State)>,
    /// The jobs taken, in order.
    pub taken: Vec<JobId>,
    /// The lane heads and jobs without a lane that were skipped (at most 100), and why.
    pub left_out: Vec<(JobId, LeftOut)>,
    /// The number of jobs blocked behind a lane head, which a claim does not scan.
    pub blocked: u64,
}

/// Why a claim skipped a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum LeftOut {
    /// Claimable, but behind the claimed jobs.
    LaterInOrder,
    /// The job's name is not among the claim's `names`.
    OtherName,
    /// The job, its lane or its namespace is paused.
    Paused,
    /// Held under a lease.
    Leased,
    /// Scheduled for later.
    Deferred,
    /// Waiting for a signal.
    Waiting,
}

impl ClaimAnswer {
    /// The result for a queue that does not exist.
    pub fn no_such_queue(claim: &Claim) -> Self {
        let outcome = match &claim.expect {
            Some(expected) => ClaimOutcome::Mismatch { expected: expected.clone(), found: None },
            None => ClaimOutcome::Nothing(claim.why.then_some(EmptyClaim {
                why: EmptyReason::NoSuchQueue,
                at: Timestamp::MIN,
                next_at: None,
            })),
        };
        Self { outcome, trace: None }
    }
}

/// The maximum number of held-back jobs that one transaction parks or unparks, so that other writers get a turn.
pub const MAX_PARKED: usize = 2_000;

/// The explanation of a claim that was cut short at `now`. It tells the caller to try again immediately.
pub fn cut_short(now: Timestamp) -> EmptyClaim {
    EmptyClaim { why: EmptyReason::Deferred, at: now, next_at: Some(now) }
}
