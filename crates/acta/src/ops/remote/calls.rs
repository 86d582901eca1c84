//! The messages. Each is one JSON value, followed by a file's chunk if it carries one.

use std::collections::BTreeMap;
use std::time::Duration;

use acta_core::internal::wire::{Wire, malformed};
use acta_core::store::{
    Claimant, EmptyClaim, Heartbeats, JobQuery, JobSpec, LaneFilter, QueueFilter, Report, Settlement, Wave,
};
use acta_core::workflow::{LinkQuery, Spawn};
use acta_core::{
    AttachmentId, Definition, FileName, JobId, Label, Name, Namespace, QueueConfig, Result, wire_by_serde, wire_enums,
    wire_structs,
};
use serde_json::value::RawValue;

use crate::ScheduleStatus;
use crate::ops::workers::Troubles;
use crate::ops::{
    AddOutcome, AddPreview, Added, Author, BulkOutcome, ClaimRequest, EmptyDetails, Exported, ImportMapping, JobAction,
    SkippedRow,
};

/// How long a server holds a [`Call::Changed`].
pub(super) const WATCH: Duration = Duration::from_secs(20);
/// The most lanes in one answer.
pub(super) const MAX_LANES: usize = 10_000;

macro_rules! calls {
    ($($name:ident { $($field:ident: $type:ty),* })+) => {
        #[derive(Debug)]
        pub(crate) enum Call {
            $($name { $($field: $type),* }),+
        }

        wire_enums!(Call { $($name { $($field),* }),+ });
    };
}

calls! {
    // A robot's.
    Claim { queue: Namespace, settlements: Vec<Settlement>, request: ClaimRequest }
    ClaimDetails { queue: Namespace, empty: Option<EmptyClaim>, request: Option<ClaimRequest> }
    Settle { wave: Wave }
    Heartbeat { beats: Heartbeats }
    Report { report: Report }
    Changed { queue: Namespace, seen: BTreeMap<String, u64> }
    AppendLog { id: JobId, text: String, fence: Option<u64> }
    Spawn { spawn: Box<Spawn> }
    KeepWorkerNames { queue: Namespace, worker: Label, names: Vec<Name>, is_gone: bool }
    Register { definition: Definition, queue: Option<Namespace> }

    // A producer's.
    Add { queue: Namespace, jobs: Vec<JobSpec>, origins: Option<Vec<Option<Exported>>>, key: (String, String) }
    Preview { queue: Namespace, jobs: Vec<JobSpec>, origins: Option<Vec<Option<Exported>>> }
    Mapping { queue: Namespace }
    RememberMapping { queue: Namespace, mapping: ImportMapping }
    WriteFile { queue: Namespace, file: AttachmentId, step: UploadStep, claim: Option<(JobId, Claimant)> }

    // An operator's.
    Operate { queue: Namespace, ids: Vec<JobId>, action: JobAction }
    Retry { id: JobId }
    Hold { queue: Namespace, lane: Option<Label>, paused: bool }
    HoldRobot { queue: Namespace, robot: Label, paused: bool }
    Configure { queue: Namespace, before: Box<QueueConfig>, after: Box<QueueConfig> }
    ApplyRetention { queue: Namespace }
    Delete { queue: Namespace, force: bool }
    ChangeSchedule { name: String, change: ScheduleChange }

    // Reads of one job.
    Job { id: JobId }
    Outline { id: JobId }
    History { id: JobId }
    Steps { id: JobId }
    Log { id: JobId, offset: u64 }
    Explain { id: JobId }
    Links { query: LinkQuery }
    ChildCounts { id: JobId, first: Option<u64> }
    Attachments { id: JobId }
    Chunk { id: JobId, file: AttachmentId, nth: u32 }

    // Reads of queues.
    KeyHolder { queue: Namespace, key: Label }
    Search { query: Box<JobQuery> }
    Failures { queues: Vec<Namespace>, after: Option<u64> }
    OldestReady { queues: Vec<Namespace>, limit: usize }
    Leftovers { queue: Namespace, names: Option<Vec<Name>> }
    Lanes { filter: LaneFilter }
    Queues { filter: QueueFilter }
    Config { queue: Namespace }
    Policies { queues: Vec<Namespace> }
    HandledCounts { queues: Vec<Namespace> }
    LimitUsage { queue: Namespace }
    Trends { only: Option<Namespace>, minutes: usize }
    WorkerNames { only: Option<Namespace> }
    Troubles { only: Option<Namespace> }
    Schedules {}
}

/// A [`FileStep`](acta_core::store::FileStep) that a client may take, without its bytes.
#[derive(Debug)]
pub(crate) enum UploadStep {
    Begin(FileName),
    Chunk(u32),
    Finish(u64, String),
    Discard,
    Attach(JobId, Claimant),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScheduleChange {
    Trigger,
    Pause,
    Resume,
    Remove,
}

impl Call {
    /// Whether it may be sent again when its answer is lost: it then changes nothing twice, and the answer is still true.
    pub(super) fn is_repeatable(&self) -> bool {
        !matches!(
            self,
            Self::AppendLog { .. }
                | Self::Operate { .. }
                | Self::Retry { .. }
                | Self::Configure { .. }
                | Self::Delete { .. }
                | Self::ChangeSchedule { change: ScheduleChange::Trigger | ScheduleChange::Remove, .. }
        )
    }

    /// Whether the worker loop sends it. The loop repeats its own calls, and must learn of a failure at once.
    pub(super) fn is_of_worker_loop(&self) -> bool {
        matches!(
            self,
            Self::Claim { .. }
                | Self::Settle { .. }
                | Self::Heartbeat { .. }
                | Self::Changed { .. }
                | Self::KeepWorkerNames { .. }
        )
    }

    /// How long a silent server is waited for. A heartbeat must leave time for another before the lease ends.
    pub(super) fn timeout(&self) -> Duration {
        match self {
            Self::Heartbeat { .. } => Duration::from_secs(10),
            Self::Changed { .. }
            | Self::Claim { .. }
            | Self::Settle { .. }
            | Self::Report { .. }
            | Self::AppendLog { .. }
            | Self::KeepWorkerNames { .. }
            | Self::Register { .. }
            | Self::Outline { .. }
            | Self::Steps { .. }
            | Self::Attachments { .. }
            | Self::Chunk { .. } => WATCH + Duration::from_secs(5),
            _ => Duration::from_secs(130),
        }
    }
}

/// A call, with the author of its actions.
#[derive(Debug)]
pub struct Request {
    pub(super) call: Call,
    pub(super) author: Option<Author>,
    pub(super) chunk: Vec<u8>,
}

impl Request {
    pub(super) fn encode(self) -> Vec<u8> {
        frame(&(self.call, self.author), &self.chunk)
    }

    /// Reads the body of a request.
    pub fn decode(message: &[u8]) -> Result<Self> {
        let ((call, author), chunk) = unframe(message)?;
        Ok(Self { call, author, chunk: chunk.to_vec() })
    }

    /// Whether it takes one write or none, and so may be dropped at any point. A claim has its idempotency key.
    pub fn is_atomic(&self) -> bool {
        self.call.is_of_worker_loop() || matches!(self.call, Call::Report { .. } | Call::AppendLog { .. })
    }

    /// Whether it is a long poll.
    pub fn waits(&self) -> bool {
        matches!(self.call, Call::Changed { .. })
    }
}

pub(super) fn frame(value: &impl Wire, chunk: &[u8]) -> Vec<u8> {
    let mut text = String::new();
    value.encode(&mut text);
    let mut message = text.into_bytes();
    message.extend_from_slice(chunk);
    message
}

pub(super) fn unframe<T: Wire>(message: &[u8]) -> Result<(T, &[u8])> {
    let mut values = serde_json::Deserializer::from_slice(message).into_iter::<&RawValue>();
    let value = values.next().ok_or_else(|| malformed("it is empty"))?.map_err(malformed)?;
    Ok((T::decode(value.get())?, &message[values.byte_offset()..]))
}

wire_by_serde!(ImportMapping, ScheduleStatus);

wire_structs! {
    Author { actor, reason }
    ClaimRequest { robot, count, lease, names, expect, explain, idempotency_key }
    EmptyDetails { limits, namesakes, suspensions }
    Troubles { gates, stuck }
    Exported { id, finished_at }
    AddOutcome { items, warnings }
    Added { id, created, state, payload_differs, replaced, skipped }
    AddPreview { new, replaced, skipped, skip_reasons, warnings }
    SkippedRow { reason, count, index, key }
    BulkOutcome { changed, refused, refusals }
}

wire_enums! {
    JobAction { Operate(action), Amend(amendment) }
    UploadStep { Begin(name), Chunk(nth), Finish(size, sha256), Discard, Attach(job, claimant) }
    ScheduleChange { Trigger, Pause, Resume, Remove }
}
