//! Model-based testing: runs random operations on the reference model and on stores, and compares results and contents.

mod controls;
mod generators;
mod holders;
mod quotas;
mod workflows;

use std::fmt::Write;

use acta_core::interface::{
    Action, Claim, ClaimAnswer, ClaimOptions, ClaimOutcome, Claimant, Failure, Heartbeats, Hold, Interruption,
    JobBatch, JobUpdate, LaneFilter, LifeParts, NextOutlook, Operation, Outcome, QueueFilter, RecordKind, Report,
    Settlement, Wave,
};
use acta_core::model::failure_queue::{Notice, Withdrawal};
use acta_core::model::gate::Gate;
use acta_core::model::{Dedup, EndReason, FailureKind, JobSpec, Presence, WorkerInfo};
use acta_core::{Backoff, Definition, Error, Item, JobId, Name, QueueSettings, Span, Store, StoreExt as _, Timestamp};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestCaseError, TestRunner};

use crate::fixture::{Fixture, Provider, block_on, json, label, namespace, reference};
use crate::invariants::{all_jobs, violations};
use crate::spec;
pub use generators::{ClaimShape, ClaimantShape, JobShape, OutcomeShape, Step, steps};
use generators::{NAMES, PATHS, Pick, backlog_steps, breaker_steps, control_steps, quota_steps, workflow_steps};
use holders::{contact, options};
pub use workflows::LinkedShape;

/// Runs `cases` random sequences of up to `most` steps on the reference model and every provider.
///
/// A difference panics with the shortest sequence that shows it and the seed that it came from.
pub fn compare(providers: &[Provider], cases: u32, most: usize) {
    compare_sequences(providers, cases, &steps(most));
}

/// Like [`compare`], with claims and settlements of `size` jobs at a time under changing limits.
///
/// # Panics
/// If a provider differs from the model.
pub fn compare_waves(providers: &[Provider], cases: u32, size: usize) {
    compare_sequences(providers, cases, &backlog_steps(size));
}

/// Like [`compare`], with timeouts, debouncing, amendments, held lanes and turns.
pub fn compare_controls(providers: &[Provider], cases: u32, most: usize) {
    compare_sequences(providers, cases, &control_steps(most));
    let in_turns = (backlog_steps(6), any::<u8>()).prop_map(|(mut steps, bits)| {
        steps.splice(1..1, (0..PATHS.len()).map(|path| Step::Controls(path, bits | 1)));
        steps
    });
    compare_sequences(providers, cases.div_ceil(20), &in_turns);
}

/// Like [`compare`], with the breaker and with jobs that run apart.
pub fn compare_breakers(providers: &[Provider], cases: u32, most: usize) {
    compare_sequences(providers, cases, &breaker_steps(most));
}

/// Like [`compare`], with shared limits, windows, costs and holds.
pub fn compare_quotas(providers: &[Provider], cases: u32, most: usize) {
    compare_sequences(providers, cases, &quota_steps(most));
}

/// Like [`compare`], with dependencies and children across queues. Every graph must come to an end.
pub fn compare_workflows(providers: &[Provider], cases: u32, most: usize) {
    compare_sequences(providers, cases, &workflow_steps(most));
}

fn compare_sequences(providers: &[Provider], cases: u32, sequences: &impl Strategy<Value = Vec<Step>>) {
    let seed = crate::seed();
    let config = Config {
        cases: crate::share_of(cases),
        max_shrink_iters: 4_000,
        max_shrink_time: 20_000,
        failure_persistence: None,
        ..Config::default()
    };
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_le_bytes());
    let random = proptest::test_runner::TestRng::from_seed(proptest::test_runner::RngAlgorithm::ChaCha, &bytes);
    let mut runner = TestRunner::new_with_rng(config, random);
    let outcome = runner.run(sequences, |steps| block_on(run(providers, &steps)).map_err(TestCaseError::fail));
    if let Err(error) = outcome {
        panic!("seed {seed}: {error}");
    }
}

const NO_DEMAND: &str = "demand Ok([0, 0, 0])";

async fn run(providers: &[Provider], steps: &[Step]) -> Result<(), String> {
    let model = Fixture::open(reference);
    let tested: Vec<Fixture> = providers.iter().map(|provider| Fixture::open(*provider)).collect();
    let mut before = seen(&model).await;
    for (index, step) in steps.iter().enumerate() {
        let has_demand = !before.contains(NO_DEMAND) || model.store.notified_queues().await != Ok(Vec::new());
        let answer = without_lane_numbers(&apply(&model, step).await);
        if !has_demand && matches!(step, Step::Claim(..) | Step::Work(..)) && answer.contains("Claimed([") {
            return Err(format!("step {index} {step:?} has claimed a job without any demand"));
        }
        let whole = seen(&model).await;
        for (number, tested) in tested.iter().enumerate() {
            let other = without_lane_numbers(&apply(tested, step).await);
            if answer != other {
                return Err(format!(
                    "step {index} {step:?}\n  specification: {answer}\n  provider {number}:    {other}"
                ));
            }
            let other = seen(tested).await;
            if whole != other {
                return Err(format!("after step {index} {step:?}, provider {number}\n{}", difference(&whole, &other)));
            }
            let wrong = violations(tested.store.as_ref()).await.map_err(|error| error.to_string())?;
            if !wrong.is_empty() {
                return Err(format!("after step {index} {step:?}, provider {number}: {wrong:?}"));
            }
        }
        if answer == workflows::STRANDED {
            return Err(format!("jobs are left that can never run:\n{whole}"));
        }
        if is_refusal(&answer) && !matches!(step, Step::Pass(_)) && whole != before {
            return Err(format!("step {index} {step:?} was refused with {answer}, and yet changed something"));
        }
        before = whole;
    }
    Ok(())
}

async fn seen(fixture: &Fixture) -> String {
    without_lane_numbers(&ledger(fixture.store.as_ref()).await)
}

/// Removes lane numbers, which may differ between stores.
fn without_lane_numbers(text: &str) -> String {
    let mut parts = text.split("LaneNumber(");
    let mut cut = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        cut.push_str("LaneNumber(");
        cut.push_str(part.trim_start_matches(|letter: char| letter.is_ascii_digit()));
    }
    cut
}

/// Whether the whole operation was refused.
fn is_refusal(answer: &str) -> bool {
    answer.starts_with("Err(")
}

/// Runs a step and returns its result as text.
async fn apply(fixture: &Fixture, step: &Step) -> String {
    let store = fixture.store.as_ref();
    match step {
        Step::Enqueue(path, jobs) => {
            let jobs = jobs.iter().map(|shape| new_job(shape, *path, now(fixture))).collect();
            format!("{:?}", store.add(JobBatch::new(namespace(PATHS[*path]), jobs)).await)
        }
        Step::Deliver(path, what, shapes) => {
            let key = |number: u8| label(&format!("delivery {number}"));
            let job = |shape| new_job(shape, *path, now(fixture));
            let answers = if *what == 0 {
                store.close_deliveries(namespace(PATHS[*path]), shapes.iter().map(|(nth, _)| key(*nth)).collect())
            } else {
                let jobs = shapes.iter().map(|(number, shape)| (key(*number), job(shape))).collect();
                store.add_once(namespace(PATHS[*path]), jobs)
            };
            format!("{:?}", answers.await)
        }
        Step::Policy(path, bits) => {
            let queue = namespace(PATHS[*path]);
            let (before, mut after) = (store.config(queue.clone()).await.unwrap_or_default(), policy(*bits));
            (after.lease, after.retention) = (before.lease, before.retention);
            format!("{:?}", store.swap_config(queue, before, after).await)
        }
        Step::Controls(path, bits) => controls::configure(store, *path, *bits).await,
        Step::Add(path, jobs) => controls::add(fixture, *path, jobs).await,
        Step::Amend(path, pick, number) => controls::amend(store, *path, *pick, *number).await,
        Step::Quotas(bits) => quotas::configure(fixture, *bits).await,
        Step::AddCostly(path, jobs) => quotas::add(fixture, *path, jobs).await,
        Step::HoldLimit(path, key, until) => quotas::hold(fixture, *path, key, *until).await,
        Step::Link(path, shapes) => workflows::add(fixture, *path, shapes).await,
        Step::Spawn(from, to, shapes, bits) => workflows::spawn(fixture, (*from, *to), shapes, *bits).await,
        Step::Delete(path) => format!("{:?}", store.delete_queue(namespace(PATHS[*path]), true).await),
        Step::Finish => workflows::finish(fixture).await,
        Step::Wave(path, shapes) => claim_and_settle(fixture, *path, shapes).await,
        Step::Work(path, shape, outcomes) => work(fixture, claim(fixture, *path, shape).await, outcomes).await,
        Step::Claim(path, shape) => format!("{:?}", claim_as_foreseen(store, claim(fixture, *path, shape).await).await),
        Step::Settle(path, wave, then) => {
            let ids = jobs_of(store).await;
            let mut settlements = Vec::new();
            for (pick, who, how) in wave {
                let id = picked(&ids, *pick);
                let claimant = claimant(store, &id, *who).await;
                settlements.push(Settlement { id, claimant, outcome: outcome(*how, now(fixture)) });
            }
            let wave = Wave { namespace: namespace(PATHS[*path]), settlements };
            match then {
                Some(shape) => format!(
                    "{:?}",
                    store.exchange(Some(wave), claim(fixture, *path, shape).await, ClaimOptions::default()).await
                ),
                None => format!("{:?}", store.settle(wave).await),
            }
        }
        Step::Heartbeat(path, beats, lease, worker) => {
            let ids = jobs_of(store).await;
            let mut renewals = Vec::new();
            for (pick, who) in beats {
                let id = picked(&ids, *pick);
                let claimant = claimant(store, &id, *who).await;
                renewals.push((id, claimant));
            }
            let beats = Heartbeats {
                namespace: namespace(PATHS[*path]),
                beats: renewals,
                lease: lease.map(seconds),
                worker: worker.map(|(number, running)| presence(number, running)),
            };
            format!("{:?}", store.heartbeat(beats).await)
        }
        Step::Report(path, pick, who, news) => report(store, *path, *pick, *who, *news).await,
        Step::Operate(path, picks, action, number) => operate(fixture, *path, picks, *action, *number).await,
        Step::Hold(path, lane, paused) => {
            let hold = Hold {
                namespace: namespace(PATHS[*path]),
                lane: lane.map(|lane| label(&format!("lane {lane}"))),
                paused: *paused,
                actor: None,
                reason: None,
            };
            format!("{:?}", store.hold(hold).await)
        }
        Step::Recover(path) => format!("{:?}", store.recover(namespace(PATHS[*path]), contact(fixture)).await),
        Step::Prune(path, limit) => format!("{:?}", store.prune(namespace(PATHS[*path]), usize::from(*limit)).await),
        Step::ApplyRetention(path) => {
            format!("{:?}", store.apply_retention(namespace(PATHS[*path]), jobs_of(store).await).await)
        }
        Step::ClaimOnce(path, shape, key) => {
            claim_twice(store, claim(fixture, *path, shape).await, options(fixture, *key)).await
        }
        Step::Define(what, number) => format!("{:?}", define(&*fixture.store, *what, *number).await),
        Step::Pass(millis) => {
            fixture.clock.advance_ms(i64::from(*millis));
            String::new()
        }
    }
}

async fn report(store: &dyn Store, path: usize, pick: Pick, who: ClaimantShape, news: u8) -> String {
    let id = picked(&jobs_of(store).await, pick);
    let claimant = claimant(store, &id, who).await;
    let news = match news % 4 {
        0 | 1 => JobUpdate::Started,
        2 => JobUpdate::Progress(format!("{news} %")),
        _ => JobUpdate::Step { name: format!("step-{}", news % 8), value: json(&news.to_string()) },
    };
    format!("{:?}", store.report(Report { namespace: namespace(PATHS[path]), id, claimant, news }, None).await)
}

async fn operate(fixture: &Fixture, path: usize, picks: &[Pick], action: u8, number: i8) -> String {
    let ids = jobs_of(fixture.store.as_ref()).await;
    let operation = Operation {
        namespace: namespace(PATHS[path]),
        ids: picks.iter().map(|pick| picked(&ids, *pick)).collect(),
        action: act(action, number, now(fixture)),
        actor: (number > 0).then(|| label("operator")),
        reason: (number > 50).then(|| "because".into()),
    };
    format!("{:?}", fixture.store.operate(operation).await)
}

/// Claims, and fails if the store's outlook would have kept a waiting worker from jobs or from an error.
async fn claim_as_foreseen(store: &dyn Store, claim: Claim) -> acta_core::Result<ClaimAnswer> {
    let mut options = ClaimOptions::default();
    options.horizon = Some(acta_core::Span::from_millis(0));
    let outlooks = store.outlooks(vec![(claim.clone(), options)]).await?;
    match if store.is_parallel() { claim_and_look_ahead(store, claim).await } else { store.claim(claim).await } {
        Ok(ClaimAnswer { outcome: ClaimOutcome::Claimed(_), .. }) | Err(Error::CaseDiffers { .. })
            if outlooks[0].is_idle =>
        {
            Err(Error::conflict("the outlook has taken this claim for idle"))
        }
        answer => answer,
    }
}

/// Claims, and fails if the claim promises another rest than the outlook after it does. A rest may end early only when
/// one of the claimed jobs would have expired.
async fn claim_and_look_ahead(store: &dyn Store, claim: Claim) -> acta_core::Result<ClaimAnswer> {
    let (next, mut options) = (NextOutlook::new(Span::from_millis(60_000)), ClaimOptions::default());
    (options.horizon, options.next_outlook) = (Some(next.horizon), Some(next.clone()));
    let (_, answer) = store.exchange(None, claim.clone(), options.clone()).await?;
    if let Some(promised) = next.get() {
        let found = store.outlooks(vec![(claim, options)]).await?[0];
        let rest = found.next_in.or(Some(next.horizon));
        let would_expire = |job: &acta_core::Job| {
            let times = job.standing.expires_at.zip(job.standing.claimed_at);
            times.map(|(expiry, now)| expiry.since_ms(now)) == promised.next_in.map(Span::as_millis)
        };
        let ends_at_expiry = matches!(&answer.outcome, ClaimOutcome::Claimed(jobs) if jobs.iter().any(would_expire));
        if !found.is_idle || !(promised.next_in == rest || (promised.next_in < rest && ends_at_expiry)) {
            return Err(Error::conflict(format!("the claim has promised {promised:?}, but the outlook is {found:?}")));
        }
    }
    Ok(answer)
}

async fn claim_twice(store: &dyn Store, claim: Claim, options: ClaimOptions) -> String {
    use acta_core::interface::receipt::{KIND, Receipt};
    let wave = Wave { namespace: claim.namespace.clone(), settlements: Vec::new() };
    let key = options.receipt.clone().unwrap_or_default();
    let first = store.exchange(None, claim.clone(), options).await;
    if first.is_err() {
        return format!("{first:?}");
    }
    let second = store
        .exchange(Some(wave), Claim::one(claim.namespace, claim.robot), ClaimOptions::new(Some(key.clone()), false))
        .await;
    let record = store.records(KIND.into(), Some(key)).await.unwrap_or_else(|error| panic!("{error}")).pop();
    format!("{first:?} {second:?} {:?}", record.map(|record| (record.decode::<Receipt>(), record.expires_at)))
}

async fn claim_and_settle(fixture: &Fixture, path: usize, shapes: &[(ClaimantShape, OutcomeShape)]) -> String {
    let store = fixture.store.as_ref();
    let jobs = fixture.claim(PATHS[path], "wave", shapes.len().min(200)).await;
    let mut settlements = Vec::new();
    for (job, (who, how)) in jobs.iter().chain(jobs.iter().step_by(9)).zip(shapes) {
        let claimant = claimant(store, &job.identity.id, *who).await;
        settlements.push(Settlement { id: job.identity.id.clone(), claimant, outcome: outcome(*how, now(fixture)) });
    }
    format!("{jobs:?} {:?}", store.settle(Wave { namespace: namespace(PATHS[path]), settlements }).await)
}

async fn work(fixture: &Fixture, claim: Claim, outcomes: &[OutcomeShape]) -> String {
    let namespace = claim.namespace.clone();
    let answer = claim_as_foreseen(fixture.store.as_ref(), claim).await;
    let Ok(ClaimAnswer { outcome: ClaimOutcome::Claimed(jobs), .. }) = &answer else { return format!("{answer:?}") };
    let settlements = jobs.iter().zip(outcomes).map(|(job, how)| Settlement {
        id: job.identity.id.clone(),
        claimant: Claimant::fence(job.standing.fence),
        outcome: outcome(*how, now(fixture)),
    });
    format!("{answer:?} {:?}", fixture.store.settle(Wave { namespace, settlements: settlements.collect() }).await)
}

fn now(fixture: &Fixture) -> Timestamp {
    acta_core::Clock::now(fixture.clock.as_ref())
}

fn seconds(count: u8) -> Span {
    Span::from_millis(i64::from(count) * 1_000)
}

/// A time some seconds from now.
fn in_seconds(now: Timestamp, count: i8) -> Timestamp {
    now.plus_ms(i64::from(count) * 500)
}

fn name(number: u8) -> Name {
    // One of them differs from another only by case.
    let text = NAMES.get(usize::from(number)).copied().unwrap_or("Report");
    Name::new("name", text).unwrap_or_else(|error| panic!("{error}"))
}

/// A worker with `running` jobs. Zero means that it has exited.
fn presence(number: u8, running: u8) -> Presence {
    let id = label(&format!("worker {number}"));
    if running == 0 {
        return Presence::Gone(id);
    }
    let said = || label(&format!("of {number} \"{running}\""));
    let (pid, running) = (u32::from(number), u32::from(running));
    Presence::Here(WorkerInfo { id, robot: said(), host: said(), pid, version: said(), concurrency: 4, running })
}

fn new_job(shape: &JobShape, path: usize, now: Timestamp) -> JobSpec {
    let is_plain = path == 2;
    spec! {
        name: shape.name.map(name),
        lane: shape.lane.map(|lane| label(&format!("lane {lane}"))),
        // Only plain namespaces accept a priority, so rarely set one elsewhere.
        priority: shape.priority.filter(|priority| is_plain || *priority > 250).map(|priority| priority % 104),
        run_at: shape.run_in.map(|count| in_seconds(now, count)),
        expires_at: shape.expires_in.map(|count| in_seconds(now, count)),
        lease: shape.lease.map(seconds),
        key: shape.key.map(|(key, _)| label(&format!("INV-{key}"))),
        dedup: shape.key.map(|(key, while_live)| Dedup { key: label(&format!("key {key}")), while_live }),
        max_attempts: shape.max_attempts.map(u32::from),
        retryable: shape.retryable,
        backoff: shape.at_once.then_some(Backoff::None),
        ..JobSpec::new(json(&format!("{{\"n\": {}, \"tenant\": {}}}", shape.payload, shape.payload % 3)))
    }
}

async fn claim(fixture: &Fixture, path: usize, shape: &ClaimShape) -> Claim {
    let ids = jobs_of(fixture.store.as_ref()).await;
    Claim {
        namespace: namespace(PATHS[path]),
        robot: label(&format!("robot {}", shape.robot)),
        count: shape.count,
        lease: shape.lease.map(seconds),
        names: shape.names.as_ref().map(|names| names.iter().map(|number| name(*number)).collect()),
        expect: shape.expect.map(|pick| picked(&ids, pick)),
        why: shape.explained,
        trace: shape.explained,
    }
}

async fn claimant(store: &dyn Store, id: &JobId, shape: ClaimantShape) -> Claimant {
    let fence = store.job(id.clone()).await.map_or(1, |found| found.job.standing.fence);
    let robot = |number: u8| Some(label(&format!("robot {number}")));
    match shape {
        ClaimantShape::Fence(less) => Claimant::fence(fence.saturating_sub(u64::from(less))),
        ClaimantShape::Robot(number) => Claimant { fence: None, robot: robot(number) },
        ClaimantShape::Both(less, number) => {
            Claimant { fence: Some(fence.saturating_sub(u64::from(less))), robot: robot(number) }
        }
    }
}

fn outcome(shape: OutcomeShape, now: Timestamp) -> Outcome {
    let number = shape.number;
    let signal = || {
        Some(if number > 224 {
            acta_core::Name::trusted(acta_core::model::waits::ANY_SIGNAL)
        } else {
            name(number % 2)
        })
    };
    let until = || in_seconds(now, number.cast_signed());
    let failure = |kind| {
        let retry_after = (number > 200).then(|| seconds(number % 10));
        Outcome::Failed(Failure { retry_after, ..Failure::new(kind, format!("failure {number}")) })
    };
    match shape.kind {
        0 | 1 => Outcome::Succeeded(None),
        2 => Outcome::Succeeded(Some(json(&number.to_string()))),
        3 | 4 => failure(FailureKind::System),
        5 => failure(FailureKind::Business),
        6 => Outcome::Wait {
            until: (number > 128).then(until),
            signal: (!number.is_multiple_of(8)).then(signal).flatten(),
        },
        7 | 8 if number % 3 == 1 => {
            use EndReason::{BatchFailed, Held, Interrupted, MissingKey, Outage};
            let reason = [BatchFailed, Held, Interrupted, MissingKey, Outage][usize::from(number % 5)];
            Interruption { until: (number > 128).then(until), ..Interruption::new(reason, "cut short") }.into()
        }
        7 => Outcome::Snooze(until()),
        8 => Outcome::Release,
        _ => Outcome::Cancelled,
    }
}

fn act(action: u8, number: i8, now: Timestamp) -> Action {
    match action {
        0 => Action::Cancel { force: false },
        1 => Action::Cancel { force: true },
        2 => Action::Skip,
        3 => Action::Pause,
        4 | 5 => Action::Resume,
        6 => Action::Reprioritise(number.unsigned_abs()),
        7 => Action::Postpone(in_seconds(now, number)),
        8 => Action::Restart,
        _ => Action::Signal { name: name(number.unsigned_abs() % 2), payload: json(&number.to_string()) },
    }
}

async fn define(store: &dyn Store, what: u8, number: u8) -> acta_core::Result<()> {
    let retention = (number > 128).then(|| seconds(number % 60));
    if what < 64 {
        let settings = QueueSettings { lease: number.is_multiple_of(2).then(|| seconds(number % 30)), retention };
        return crate::fixture::set_defaults(store, namespace(PATHS[usize::from(what) % PATHS.len()]), settings).await;
    }
    let definition = Definition {
        lane: number.is_multiple_of(5).then(|| label("lane 0")),
        max_attempts: number.is_multiple_of(3).then_some(u32::from(number % 4)),
        backoff: number.is_multiple_of(4).then_some(Backoff::None),
        lease: number.is_multiple_of(7).then(|| seconds(number % 9)),
        retention,
        timeout: (what > 224).then(|| seconds(number % 8)),
        ..Definition::new(name(what % 4))
    };
    store.define(definition).await
}

/// The ids of all jobs, oldest first.
async fn jobs_of(store: &dyn Store) -> Vec<JobId> {
    let jobs = all_jobs(store).await.unwrap_or_else(|error| panic!("{error}"));
    jobs.into_iter().rev().map(|found| found.job.identity.id).collect()
}

fn picked(ids: &[JobId], pick: Pick) -> JobId {
    let unknown = || JobId::new("nobody").unwrap_or_else(|error| panic!("{error}"));
    if ids.is_empty() { unknown() } else { ids[usize::from(pick) % ids.len()].clone() }
}

/// A ledger's observable state as text.
async fn ledger(store: &dyn Store) -> String {
    let mut text = String::new();
    let jobs = all_jobs(store).await.unwrap_or_else(|error| panic!("{error}"));
    let has_links = jobs.iter().any(|found| found.job.identity.attributes.reference.is_some());
    for (index, found) in jobs.iter().enumerate() {
        let id = &found.job.identity.id;
        let item = serde_json::to_string(&Item::new(&found.namespace, &found.job)).unwrap_or_default();
        let place = (found.job.standing.place, found.job.standing.lane_paused, found.job.standing.settled);
        let _ = writeln!(
            text,
            "{item} {place:?} {:?}",
            (
                found.job.standing.prune_at,
                found.job.standing.timeout_at(),
                found.job.standing.ready_since(),
                found.job.handled(),
                found.job.identity.interruptions()
            )
        );
        // More calls for each job of a large ledger would take most of the time.
        if jobs.len() > 150 && index % crate::scaled(16, 1) > 0 {
            continue;
        }
        let _ = writeln!(text, "  {:?}", store.life(id.clone(), LifeParts::All).await);
        let _ = writeln!(text, "  {:?}", store.life(id.clone(), LifeParts::Signals).await);
        // Providers that agree on an error would pass the comparison.
        let _ = writeln!(text, "  {:?}", store.diagnose(id.clone()).await.unwrap_or_else(|error| panic!("{error}")));
        if has_links {
            let _ = writeln!(text, "  {:?} {}", found.job.identity.attributes, workflows::describe(store, id).await);
        }
    }
    let _ = writeln!(text, "{:?}", store.queues(QueueFilter { namespace: None, activity: Some(1_440) }).await);
    let _ = writeln!(text, "{:?}", store.cancelled_dependents().await);
    let _ = writeln!(text, "demand {:?}", store.demand(PATHS.map(namespace).into()).await);
    for record in store.records(RecordKind::Gate.name().into(), None).await.unwrap_or_default() {
        let _ = writeln!(text, "{} {:?}", record.key, record.decode::<Gate>());
    }
    for record in store.records(RecordKind::Failure.name().into(), None).await.unwrap_or_default() {
        let job = record.decode::<Notice>().and_then(|notice| notice.into_job(&acta_core::QueueConfig::default()));
        let _ = writeln!(text, "{} {:?} {:?}", record.key, job.ok(), record.decode::<Withdrawal>().ok());
    }
    for path in PATHS {
        let _ = writeln!(text, "{:?}", store.lanes(LaneFilter::all(namespace(path))).await);
        let _ = writeln!(text, "{:?}", store.limit_usage(namespace(path)).await);
        let _ = writeln!(text, "{:?}", store.config(namespace(path)).await.map(|config| config.limits));
        for key in 0..4 {
            let key = label(&format!("key {key}"));
            let _ = writeln!(text, "{:?}", store.key_holder(namespace(path), key).await);
        }
    }
    text
}

/// The first line that differs.
fn difference(one: &str, other: &str) -> String {
    let first = one.lines().zip(other.lines()).find(|(one, other)| one != other);
    match first {
        Some((one, other)) => format!("  specification: {one}\n  provider:      {other}"),
        None => format!("  one has {} lines, the other {}", one.lines().count(), other.lines().count()),
    }
}

fn policy(bits: u8) -> acta_core::QueueConfig {
    let overall = [
        None,
        None,
        Some(r#"{"name": "all", "concurrency": 4}"#),
        Some(r#"{"name": "all", "rate": "3/7s", "burst": 3}"#),
    ];
    let by_name = format!(r#"{{"name": "one", "job": "{}", "concurrency": 1}}"#, name(0));
    let specific = [
        None,
        Some(by_name.as_str()),
        Some(r#"{"name": "each", "by": "/tenant", "concurrency": 1, "partitions": {"1": {"concurrency": 3}}}"#),
        Some(r#"{"name": "each", "by": "/tenant", "concurrency": 3, "rate": "1/5s", "burst": 2}"#),
    ];
    let jobdef = format!(
        r#""jobdefs": {{"{0}": {{"name": "{0}", "maxAttempts": 3, "retryable": true, "backoff": "none", "lease": "7s"}}}},"#,
        name(0)
    );
    let rest = ["", &jobdef, r#""maxLostLeases": 0, "maxAttempts": 2,"#, r#""backoff": "none", "uniqueKeys": true,"#];
    let retention = [
        "",
        "",
        r#""successRetention": "0s", "keyRetention": "20s","#,
        r#""successRetention": "9s", "keyRetention": "0s","#,
    ];
    let part = |shift: u8| usize::from(bits >> shift & 3);
    let limits: Vec<_> = overall[part(0)].into_iter().chain(specific[part(2)]).collect();
    let text = format!(r#"{{{} {} "limits": [{}]}}"#, rest[part(4)], retention[part(6)], limits.join(","));
    serde_json::from_str(&text).expect("a valid policy")
}
