//! The random operations of the model tests and their proptest strategies.

use proptest::prelude::*;

use super::LinkedShape;

/// One namespace of each kind.
pub(super) const PATHS: [&str; 3] = ["queues/a", "transactions/a", "plain"];
pub(super) const NAMES: [&str; 3] = ["report", "import", "export"];

/// A number that selects an existing job.
pub(super) type Pick = u16;

/// One operation. Its numbers are mapped to existing jobs and namespaces when it runs.
#[derive(Clone, Debug)]
pub enum Step {
    /// Replaces a queue's policy, limits included.
    Policy(usize, u8),
    /// Sets a queue's timeout, lane holds, turns and breaker.
    Controls(usize, u8),
    /// Adds jobs with a timeout or as replacements.
    Add(usize, Vec<(JobShape, u8)>),
    /// Restarts, marks or signals a job.
    Amend(usize, Pick, u8),
    /// Replaces the limits that two queues share.
    Quotas(u8),
    /// Adds jobs that have costs.
    AddCostly(usize, Vec<(JobShape, u32)>),
    /// Holds the partition with this limit key, or ends its hold.
    HoldLimit(usize, &'static str, Option<i8>),
    /// Adds jobs that have dependencies.
    Link(usize, Vec<LinkedShape>),
    /// A job of the first queue spawns children in the second.
    Spawn(usize, usize, Vec<LinkedShape>, u8),
    /// Deletes a queue.
    Delete(usize),
    /// Runs all that can run.
    Finish,
    /// Claims up to 200 jobs and settles them in one wave, with some repeats.
    Wave(usize, Vec<(ClaimantShape, OutcomeShape)>),
    /// A robot claims, and settles as many of its jobs as there are outcomes.
    Work(usize, ClaimShape, Vec<OutcomeShape>),
    /// Adds jobs.
    Enqueue(usize, Vec<JobShape>),
    /// Accepts or closes outbox deliveries.
    Deliver(usize, u8, Vec<(u8, JobShape)>),
    /// Claims; some by name, some expecting a job, some with reason and trace.
    Claim(usize, ClaimShape),
    /// Settles a batch and optionally claims.
    Settle(usize, Vec<(Pick, ClaimantShape, OutcomeShape)>, Option<ClaimShape>),
    /// Extends leases, and registers or deregisters a worker.
    Heartbeat(usize, Vec<(Pick, ClaimantShape)>, Option<u8>, Option<(u8, u8)>),
    /// Reports a start, progress or a step result.
    Report(usize, Pick, ClaimantShape, u8),
    /// An operator action.
    Operate(usize, Vec<Pick>, u8, i8),
    /// Pauses or resumes a namespace or lane.
    Hold(usize, Option<u8>, bool),
    /// Processes due jobs.
    Recover(usize),
    /// Prunes.
    Prune(usize, u8),
    /// Gives all finished jobs the current retention.
    ApplyRetention(usize),
    /// Claims under an idempotency key, twice.
    ClaimOnce(usize, ClaimShape, u64),
    /// Registers a definition or settings.
    Define(u8, u8),
    /// Time passes, in milliseconds.
    Pass(u32),
}

/// A job to add: small numbers for each field.
#[derive(Clone, Debug)]
pub struct JobShape {
    pub(super) name: Option<u8>,
    pub(super) lane: Option<u8>,
    pub(super) priority: Option<u8>,
    pub(super) run_in: Option<i8>,
    pub(super) expires_in: Option<i8>,
    pub(super) key: Option<(u8, bool)>,
    pub(super) max_attempts: Option<u8>,
    pub(super) retryable: Option<bool>,
    pub(super) at_once: bool,
    pub(super) lease: Option<u8>,
    pub(super) payload: u8,
}

/// A claim.
#[derive(Clone, Debug)]
pub struct ClaimShape {
    pub(super) count: usize,
    pub(super) names: Option<Vec<u8>>,
    pub(super) expect: Option<Pick>,
    pub(super) lease: Option<u8>,
    pub(super) robot: u8,
    pub(super) explained: bool,
}

/// How a claimant identifies itself.
#[derive(Clone, Copy, Debug)]
pub enum ClaimantShape {
    /// By the current fence minus this number.
    Fence(u8),
    /// By name.
    Robot(u8),
    /// By both.
    Both(u8, u8),
}

/// How a claim ended.
#[derive(Clone, Copy, Debug)]
pub struct OutcomeShape {
    pub(super) kind: u8,
    pub(super) number: u8,
}

fn job_shape() -> impl Strategy<Value = JobShape> {
    let first = (
        prop::option::weighted(0.3, 0..3_u8),
        prop::option::weighted(0.6, 0..3_u8),
        prop::option::weighted(0.2, any::<u8>()),
        prop::option::weighted(0.3, any::<i8>()),
        prop::option::weighted(0.2, any::<i8>()),
        prop::option::weighted(0.3, (0..4_u8, any::<bool>())),
    );
    let second = (
        prop::option::weighted(0.3, 0..4_u8),
        prop::option::weighted(0.2, any::<bool>()),
        any::<bool>(),
        prop::option::weighted(0.3, 0..20_u8),
        0..3_u8,
    );
    (first, second).prop_map(|((name, lane, priority, run_in, expires_in, key), rest)| {
        let (max_attempts, retryable, at_once, lease, payload) = rest;
        JobShape { name, lane, priority, run_in, expires_in, key, max_attempts, retryable, at_once, lease, payload }
    })
}

fn claim_shape() -> impl Strategy<Value = ClaimShape> {
    (
        prop_oneof![4 => 1..4_usize, 1 => 0..12_usize],
        prop::option::weighted(0.3, prop::collection::vec(0..4_u8, 0..3)),
        prop::option::weighted(0.2, any::<Pick>()),
        prop::option::weighted(0.5, 0..20_u8),
        0..3_u8,
        any::<bool>(),
    )
        .prop_map(|(count, names, expect, lease, robot, explained)| ClaimShape {
            count,
            names,
            expect,
            lease,
            robot,
            explained,
        })
}

fn claimant_shape() -> impl Strategy<Value = ClaimantShape> {
    prop_oneof![
        6 => Just(ClaimantShape::Fence(0)),
        1 => (0..3_u8).prop_map(ClaimantShape::Fence),
        1 => (0..3_u8).prop_map(ClaimantShape::Robot),
        1 => (0..2_u8, 0..3_u8).prop_map(|(less, robot)| ClaimantShape::Both(less, robot)),
    ]
}

fn outcome_shape() -> impl Strategy<Value = OutcomeShape> {
    (0..10_u8, any::<u8>()).prop_map(|(kind, number)| OutcomeShape { kind, number })
}

/// Sequences of operations.
pub fn steps(most: usize) -> impl Strategy<Value = Vec<Step>> {
    prop::collection::vec(step(0..PATHS.len()), 1..most)
}

/// Sequences on one queue that uses timeouts, debouncing, held lanes and turns.
pub(super) fn control_steps(most: usize) -> impl Strategy<Value = Vec<Step>> {
    (0..PATHS.len(), any::<u8>()).prop_flat_map(move |(path, bits)| {
        let step = prop_oneof![
            20 => step(path..path + 1),
            6 => prop::collection::vec((job_shape(), any::<u8>()), 1..5).prop_map(move |jobs| Step::Add(path, jobs)),
            5 => (any::<Pick>(), any::<u8>()).prop_map(move |(pick, number)| Step::Amend(path, pick, number)),
            3 => wave_shape(3).prop_map(move |wave| Step::Wave(path, wave)),
            1 => any::<u8>().prop_map(move |bits| Step::Controls(path, bits)),
        ];
        prop::collection::vec(step, 1..most).prop_map(move |steps| [vec![Step::Controls(path, bits)], steps].concat())
    })
}

/// Sequences on one queue with a breaker, whose robots mostly fail or lose their leases.
pub(super) fn breaker_steps(most: usize) -> impl Strategy<Value = Vec<Step>> {
    let valid = job_shape().prop_map(|job| JobShape {
        priority: None,
        expires_in: None,
        key: None,
        max_attempts: job.max_attempts.map(|count| count.max(1)),
        lease: Some(3),
        ..job
    });
    (0..PATHS.len(), any::<u8>(), prop::collection::vec(valid, 12)).prop_flat_map(move |(path, bits, jobs)| {
        let failure = any::<u8>().prop_map(|number| OutcomeShape { kind: 3, number });
        let outcomes = prop::collection::vec(prop_oneof![3 => failure, 1 => outcome_shape()], 0..4);
        let step = prop_oneof![
            12 => (claim_shape(), outcomes).prop_map(move |(claim, outcomes)| Step::Work(path, claim, outcomes)),
            4 => (0..6_000_u32).prop_map(Step::Pass),
            2 => step(path..path + 1),
        ];
        let start = vec![Step::Controls(path, bits | 6), Step::Enqueue(path, jobs)];
        prop::collection::vec(step, most / 2..most).prop_map(move |steps| [start.clone(), steps].concat())
    })
}

/// Sequences on two queues that share limits, whose jobs have costs.
pub(super) fn quota_steps(most: usize) -> impl Strategy<Value = Vec<Step>> {
    let path = || 1..PATHS.len();
    let valid = job_shape().prop_map(|job| JobShape {
        priority: job.priority.map(|priority| priority % 100),
        lane: job.lane.filter(|lane| *lane == 0),
        max_attempts: None,
        lease: Some(3),
        ..job
    });
    let jobs = prop::collection::vec((valid, 0..5_u32), 1..5);
    // PostgreSQL undoes a claim that expected another job, and with it the saving up for a costly one.
    let claim = claim_shape().prop_map(|claim| ClaimShape { expect: None, ..claim });
    let (outcomes, keys) = (prop::collection::vec(outcome_shape(), 0..4), &["all:", "each:0", "each:1"][..]);
    let step = prop_oneof![
        8 => (path(), jobs).prop_map(|(path, jobs)| Step::AddCostly(path, jobs)),
        20 => (path(), claim, outcomes).prop_map(|(path, claim, outcomes)| Step::Work(path, claim, outcomes)),
        8 => (0..4_000_u32).prop_map(Step::Pass),
        2 => (path(), prop::sample::select(keys), prop::option::weighted(0.7, -2..12_i8))
            .prop_map(|(path, key, until)| Step::HoldLimit(path, key, until)),
        2 => (path(), any::<Pick>(), 0..9_u8).prop_map(|(path, pick, action)| Step::Operate(path, vec![pick], action, 0)),
        1 => any::<u8>().prop_map(Step::Quotas),
        1 => (path(), any::<bool>()).prop_map(|(path, paused)| Step::Hold(path, None, paused)),
    ];
    (any::<u8>(), prop::collection::vec(step, most / 2..most))
        .prop_map(|(bits, steps)| [vec![Step::Quotas(bits)], steps].concat())
}

pub(super) fn workflow_steps(most: usize) -> impl Strategy<Value = Vec<Step>> {
    let path = || 1..PATHS.len();
    let shape = || (job_shape(), prop::collection::vec(any::<Pick>(), 0..3), prop::bool::weighted(0.4));
    let shapes = || prop::collection::vec(shape(), 1..4);
    let step = prop_oneof![
        30 => step(path()),
        16 => (path(), shapes()).prop_map(|(path, shapes)| Step::Link(path, shapes)),
        12 => (path(), path(), shapes(), any::<u8>()).prop_map(|(from, to, shapes, bits)| Step::Spawn(from, to, shapes, bits)),
        16 => (path(), wave_shape(2)).prop_map(|(path, wave)| Step::Wave(path, wave)),
        // Cancels and restarts.
        16 => (path(), prop::collection::vec(any::<Pick>(), 1..5), prop::sample::select(&[0, 1, 8, 8, 8][..]))
            .prop_map(|(path, picks, action)| Step::Operate(path, picks, action, 0)),
        5 => (path(), any::<Pick>(), any::<u8>()).prop_map(|(path, pick, number)| Step::Amend(path, pick, number)),
        2 => (path(), prop::collection::vec((job_shape(), any::<u8>()), 1..3)).prop_map(|(path, jobs)| Step::Add(path, jobs)),
        2 => (path(), any::<u8>()).prop_map(|(path, bits)| Step::Controls(path, bits)),
        1 => path().prop_map(Step::Delete),
    ];
    prop::collection::vec(step, 1..most).prop_map(|steps| [steps, vec![Step::Finish]].concat())
}

fn step(paths: std::ops::Range<usize>) -> impl Strategy<Value = Step> {
    let path = || paths.clone();
    let wave = prop::collection::vec((any::<Pick>(), claimant_shape(), outcome_shape()), 0..4);
    prop_oneof![
        6 => (path(), prop::collection::vec(job_shape(), 0..4)).prop_map(|(path, jobs)| Step::Enqueue(path, jobs)),
        3 => (path(), 0..6_u8, prop::collection::vec((0..5_u8, job_shape()), 0..4))
            .prop_map(|(path, what, jobs)| Step::Deliver(path, what, jobs)),
        8 => (path(), claim_shape()).prop_map(|(path, claim)| Step::Claim(path, claim)),
        8 => (path(), wave, prop::option::weighted(0.3, claim_shape()))
            .prop_map(|(path, wave, claim)| Step::Settle(path, wave, claim)),
        2 => (path(), prop::collection::vec((any::<Pick>(), claimant_shape()), 0..3), prop::option::of(0..20_u8),
              prop::option::of((0..3_u8, 0..4_u8)))
            .prop_map(|(path, beats, lease, worker)| Step::Heartbeat(path, beats, lease, worker)),
        2 => (path(), any::<Pick>(), claimant_shape(), any::<u8>())
            .prop_map(|(path, pick, claimant, news)| Step::Report(path, pick, claimant, news)),
        6 => (path(), prop::collection::vec(any::<Pick>(), 1..3), 0..10_u8, any::<i8>())
            .prop_map(|(path, picks, action, number)| Step::Operate(path, picks, action, number)),
        2 => (path(), prop::option::weighted(0.7, 0..3_u8), any::<bool>())
            .prop_map(|(path, lane, paused)| Step::Hold(path, lane, paused)),
        1 => path().prop_map(Step::Recover),
        1 => path().prop_map(Step::ApplyRetention),
        2 => (path(), claim_shape(), any::<u64>().no_shrink())
            .prop_map(|(path, claim, key)| Step::ClaimOnce(path, claim, key)),
        2 => (path(), any::<u8>()).prop_map(|(path, bits)| Step::Policy(path, bits)),
        2 => (path(), wave_shape(5)).prop_map(|(path, wave)| Step::Wave(path, wave)),
        1 => (path(), 0..4_u8).prop_map(|(path, limit)| Step::Prune(path, limit)),
        1 => (any::<u8>(), any::<u8>()).prop_map(|(what, number)| Step::Define(what, number)),
        5 => prop_oneof![8 => 0..15_000_u32, 1 => any::<u32>()].prop_map(Step::Pass),
    ]
}

fn wave_shape(size: usize) -> impl Strategy<Value = Vec<(ClaimantShape, OutcomeShape)>> {
    prop::collection::vec((claimant_shape(), outcome_shape()), size)
}

/// Sequences that start with a backlog and settle it in mixed waves of up to `size`, under changing policies.
pub(super) fn backlog_steps(size: usize) -> impl Strategy<Value = Vec<Step>> {
    let rounds =
        prop::collection::vec((wave_shape(size + size / 9), 0..8_000_u32, any::<u8>()), if size < 200 { 8 } else { 1 });
    (0..PATHS.len(), prop::collection::vec(job_shape(), size + 30), rounds).prop_map(|(path, mut jobs, rounds)| {
        for (index, job) in jobs.iter_mut().enumerate() {
            // One invalid job would refuse them all, and most must be claimable.
            (job.priority, job.lease, job.max_attempts, job.name) =
                (None, None, job.max_attempts.map(|count| count.max(1)), job.name.map(|name| name % 2));
            if index % 8 > 0 {
                (job.lane, job.key, job.run_in, job.expires_in) = (None, None, None, None);
            }
        }
        let round = |(wave, ms, bits): (Vec<_>, _, _)| {
            [Step::Wave(path, wave.clone()), Step::Pass(ms), Step::Policy(path, bits), Step::Wave(path, wave)]
        };
        std::iter::once(Step::Enqueue(path, jobs)).chain(rounds.into_iter().flat_map(round)).collect()
    })
}
