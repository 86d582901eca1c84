//! Concurrent access and crashes, with several processes on one ledger.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Child;
use std::sync::Arc;
use std::time::Duration;

use crate::common::child::{
    acknowledge, acknowledgements, add, claim, label, numbered, open, open_at, queue, role, settle, spawn,
};
use acta_core::interface::{Action, Operation, Outcome};
use acta_core::model::Dedup;
use acta_core::{Clock, JobId, ManualClock, Random, Seeded, Span, State, Store, StoreExt as _, SystemClock};
use acta_testkit::block_on;
use acta_testkit::invariants::{all_jobs, violations};
use acta_testkit::spec;

/// The entry point of child processes. Does nothing in a normal test run.
#[test]
fn child() {
    let Some((role, ledger)) = role() else { return };
    if role == "everything" {
        return block_on(everything(Path::new(&ledger)));
    }
    if role == "claim" {
        // The clock stands still, because on a slow machine the first leases would expire before the last claim.
        let store = open_at(Path::new(&ledger), Arc::new(ManualClock::new(SystemClock.now())));
        return block_on(claim_repeatedly(store.as_ref()));
    }
    let store = open(Path::new(&ledger));
    block_on(async {
        match role.as_str() {
            "mix" => mix(store.as_ref()).await,
            "toil" => work_forever(store).await,
            other => panic!("no role {other}"),
        }
    });
}

fn child_as(role: &str, ledger: &Path) -> Child {
    spawn("processes::child", role, ledger, None)
}

async fn claim_repeatedly(store: &dyn Store) {
    let robot = format!("robot-{}", std::process::id());
    for _ in 0..claims_per_process() {
        let jobs = claim(store, &robot, 1).await.unwrap();
        acknowledge(jobs[0].identity.id.as_str());
    }
}

async fn mix(store: &dyn Store) {
    for number in 0..60 {
        add(store, vec![numbered(number), numbered(number)]).await.unwrap();
        for job in claim(store, "mixer", 2).await.unwrap() {
            settle(store, &job, Outcome::Succeeded(None)).await.unwrap();
        }
    }
    acknowledge("mixed");
}

/// Runs random operations from several tasks until killed, reporting each acknowledgement.
async fn work_forever(store: Arc<dyn Store>) {
    let work = |task: u64| {
        let store = Arc::clone(&store);
        async move {
            let mut random = Seeded::new(task + 100 * u64::from(std::process::id()));
            loop {
                work_once(store.as_ref(), &mut random).await;
            }
        }
    };
    let ((), (), (), ()) = tokio::join!(work(0), work(1), work(2), work(3));
}

async fn work_once(store: &dyn Store, random: &mut Seeded) {
    let number = random.next_u64();
    let lane = (!number.is_multiple_of(3)).then(|| label(&format!("lane {}", number % 7)));
    let job = |lane| spec! { lane, ..numbered(usize::try_from(number % 256).unwrap_or_default()) };
    for id in add(store, vec![job(lane.clone()), job(lane)]).await.unwrap() {
        acknowledge(&format!("added {id}"));
    }
    for (index, job) in claim(store, "toiler", 3).await.unwrap().into_iter().enumerate() {
        let outcome = match (number >> 8) % 4 + index as u64 {
            0 => Outcome::Release,
            1 => Outcome::Snooze(job.identity.created_at),
            2 => Outcome::Cancelled,
            _ => Outcome::Succeeded(None),
        };
        let state = settle(store, &job, outcome).await.unwrap();
        acknowledge(&format!("settled {} {state}", job.identity.id));
    }
}

/// Performs every kind of write, so that every failpoint is reached.
async fn everything(ledger: &Path) {
    use acta_core::interface::{Amendment, Amendments, Hold, JobUpdate, Report, Restart};
    let clock = Arc::new(ManualClock::new(SystemClock.now()));
    let store = open_at(ledger, Arc::clone(&clock) as Arc<dyn Clock>);
    let store = store.as_ref();
    let keyed = |key: &str, while_live| Dedup { key: label(key), while_live };
    let name = acta_core::Name::new("name", "report").unwrap();
    let definition = acta_core::Definition {
        retention: Some(acta_core::Span::from_millis(0)),
        ..acta_core::Definition::new(name.clone())
    };
    store.define(definition).await.unwrap();
    acta_testkit::fixture::set_defaults(store, queue(), acta_core::QueueSettings::default()).await.unwrap();
    let jobs = vec![
        spec! { lane: Some(label("L")), dedup: Some(keyed("a", false)), ..numbered(0) },
        spec! { lane: Some(label("L")), dedup: Some(keyed("b", true)), ..numbered(1) },
        spec! { name: Some(name), dedup: Some(keyed("c", false)), ..numbered(2) },
        numbered(3),
    ];
    let ids = add(store, jobs).await.unwrap();
    for id in &ids {
        acknowledge(&format!("added {id}"));
    }
    let act = async |id: &JobId, action: Action| {
        let operation = Operation { namespace: queue(), ids: vec![id.clone()], action, actor: None, reason: None };
        store.operate(operation).await.unwrap().remove(0).unwrap();
    };
    let signal = acta_core::Name::new("signal", "go").unwrap();
    act(&ids[3], Action::Signal { name: signal.clone(), payload: acta_core::Json::null() }).await;
    for job in claim(store, "r", 3).await.unwrap() {
        let claimant = acta_core::interface::Claimant::fence(job.standing.fence);
        let report =
            |news| Report { namespace: queue(), id: job.identity.id.clone(), claimant: claimant.clone(), news };
        store.report(report(JobUpdate::Started), None).await.unwrap();
        store.report(report(JobUpdate::Step { name: "s".into(), value: acta_core::Json::null() }), None).await.unwrap();
        let outcome = if job.identity.id == ids[3] {
            Outcome::Wait { until: None, signal: Some(signal.clone()) }
        } else {
            Outcome::Succeeded(Some(acta_core::Json::null()))
        };
        let state = settle(store, &job, outcome).await.unwrap();
        acknowledge(&format!("settled {} {state}", job.identity.id));
    }
    act(&ids[1], Action::Cancel { force: false }).await;
    let start_over = Amendment::Restart(Restart::default().keeping_steps(false));
    store.amend(Amendments::new(queue(), vec![(ids[1].clone(), start_over)])).await.unwrap().remove(0).unwrap();
    for paused in [true, false] {
        for lane in [None, Some(label("L"))] {
            let hold = Hold { namespace: queue(), lane, paused, actor: None, reason: None };
            store.hold(hold).await.unwrap();
        }
    }
    act(&ids[1], Action::Cancel { force: false }).await;
    // Report before pruning, because the job may be missing from this point on.
    acknowledge(&format!("pruned {}", ids[2]));
    assert_eq!(store.prune(queue(), 10).await.unwrap().0, 1);
    clock.advance_ms(91 * 86_400_000);
    for id in [&ids[0], &ids[1]] {
        acknowledge(&format!("pruned {id}"));
    }
    assert_eq!(store.prune(queue(), 10).await.unwrap(), (2, 2));
}

/// Asserts that the ledger is consistent and contains all acknowledged writes.
fn check(ledger: &Path, acknowledged: &[String]) {
    let store = &*open(ledger);
    block_on(async {
        assert_eq!(violations(store).await.unwrap(), Vec::<String>::new());
        let gone: BTreeSet<&str> = acknowledged.iter().filter_map(|line| line.strip_prefix("pruned ")).collect();
        for line in acknowledged {
            let words: Vec<&str> = line.split(' ').collect();
            if gone.contains(words[1]) {
                continue;
            }
            let id = JobId::new(words[1]).unwrap();
            let found = store.job(id).await.unwrap_or_else(|error| panic!("{line}: {error}"));
            let state = found.job.standing.state;
            if words[0] == "settled" && ["succeeded", "cancelled"].contains(&words[2]) {
                assert_eq!(state.word(), words[2], "{line}");
            }
        }
    });
}

/// The path names that select each store.
const SQLITE: &str = "acta.db";
const FILES: &str = "ledger";

/// Eight processes claim concurrently, and every job is claimed exactly once.
fn eight_processes_claim_each_job_once(kind: &str) {
    let folder = tempfile::tempdir().unwrap();
    let ledger = folder.path().join(kind);
    let store = &*open(&ledger);
    // On a slow machine, the long form outlasts the usual lease.
    let job = |number| spec! { lease: Some(Span::from_millis(86_400_000)), ..numbered(number) };
    block_on(add(store, (0..8 * claims_per_process()).map(job).collect())).unwrap();
    let mut children: Vec<Child> = (0..8).map(|_| child_as("claim", &ledger)).collect();
    let mut claimed = Vec::new();
    for child in &mut children {
        claimed.extend(acknowledgements(child));
        assert!(child.wait().unwrap().success());
    }
    assert_eq!(claimed.len(), 8 * claims_per_process());
    assert_eq!(claimed.iter().collect::<BTreeSet<_>>().len(), 8 * claims_per_process(), "duplicate claims");
    let jobs = block_on(all_jobs(store)).unwrap();
    assert!(jobs.iter().all(|found| found.job.standing.state == State::Claimed && found.job.standing.fence == 1));
}

#[test]
fn concurrent_processes_claim_each_job_once_on_sqlite() {
    eight_processes_claim_each_job_once(SQLITE);
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn concurrent_processes_claim_each_job_once_on_files() {
    eight_processes_claim_each_job_once(FILES);
}

/// Eight processes enqueue, claim and settle concurrently.
fn concurrent_processes_get_no_lock_errors(kind: &str) {
    let folder = tempfile::tempdir().unwrap();
    let ledger = folder.path().join(kind);
    // The children also race to create the ledger.
    let mut children: Vec<Child> = (0..8).map(|_| child_as("mix", &ledger)).collect();
    for child in &mut children {
        assert_eq!(acknowledgements(child).collect::<Vec<_>>(), ["mixed"]);
        assert!(child.wait().unwrap().success());
    }
    let store = &*open(&ledger);
    block_on(async {
        assert_eq!(all_jobs(store).await.unwrap().len(), 8 * 120);
        assert_eq!(violations(store).await.unwrap(), Vec::<String>::new());
    });
}

#[test]
fn concurrent_processes_get_no_lock_errors_on_sqlite() {
    concurrent_processes_get_no_lock_errors(SQLITE);
}

#[test]
#[ignore = "runs in ./test long"]
fn concurrent_processes_get_no_lock_errors_on_files() {
    concurrent_processes_get_no_lock_errors(FILES);
}

/// Kills processes at random points with operations in flight. No acknowledged write may be lost or duplicated.
fn kills_lose_nothing(kind: &str, rounds: usize) {
    let mut random = Seeded::new(u64::from(std::process::id()));
    for round in 0..rounds {
        let folder = tempfile::tempdir().unwrap();
        let ledger = folder.path().join(kind);
        let mut all = Vec::new();
        for kill in 0..20 {
            let mut child = child_as("toil", &ledger);
            let mut acks = acknowledgements(&mut child);
            let limit = usize::try_from(random.next_u64() % 60).unwrap();
            all.extend(acks.by_ref().take(limit));
            child.kill().unwrap();
            // Include the acknowledgements still in the pipe.
            all.extend(acks);
            child.wait().unwrap();
            assert!(ledger.exists() || kill == 0, "round {round}");
        }
        check(&ledger, &all);
    }
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn kills_lose_no_acknowledged_write_on_sqlite() {
    kills_lose_nothing(SQLITE, 10);
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn kills_lose_no_acknowledged_write_on_files() {
    kills_lose_nothing(FILES, acta_testkit::scaled(1, 10));
}

/// A killed process releases its locks, and a stalled holder of the turnstile delays a writer only once.
#[test]
fn stale_lock_does_not_block_sqlite() {
    let folder = tempfile::tempdir().unwrap();
    let ledger = folder.path().join("acta.db");
    let mut child = child_as("toil", &ledger);
    let mut acks = acknowledgements(&mut child);
    acks.next();
    child.kill().unwrap();
    child.wait().unwrap();
    let store = &*open(&ledger);
    let turn = std::fs::File::open(folder.path().join("acta.db-turn")).unwrap();
    turn.lock().unwrap();
    // A wait for the turnstile takes a second. A stall of the machine, however long, looks like one more.
    let mut waits = 0;
    for number in 0..20 {
        let start = std::time::Instant::now();
        block_on(add(store, vec![numbered(number)])).unwrap();
        waits += u32::from(start.elapsed() >= std::time::Duration::from_secs(1));
    }
    assert!(waits < 5, "only the first commit should wait, but {waits} did");
}

/// A killed process releases its lock immediately.
#[test]
fn stale_lock_does_not_block_files() {
    let folder = tempfile::tempdir().unwrap();
    let ledger = folder.path().join(FILES);
    let mut child = child_as("toil", &ledger);
    let mut acks = acknowledgements(&mut child);
    acks.next();
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(ledger.join(".lock").exists(), "the lock file should remain");
    let lock = std::fs::File::open(ledger.join(".lock")).unwrap();
    lock.try_lock().expect("the lock should be free");
    lock.unlock().unwrap();
    block_on(add(&*open(&ledger), vec![numbered(1)])).unwrap();
}

/// After a crash at any failpoint, the store opens and contains all acknowledged writes.
fn writes_are_atomic_at_failpoints(kind: &str, points: &[&str], limit: usize) {
    for point in points {
        for count in 1..=limit {
            let folder = tempfile::tempdir().unwrap();
            let ledger = folder.path().join(kind);
            let mut child = spawn("processes::child", "everything", &ledger, Some(&format!("{point}:{count}")));
            let acknowledged: Vec<String> = acknowledgements(&mut child).collect();
            let survived = child.wait().unwrap().success();
            assert!(!survived || count > 1, "{point} was never reached");
            check(&ledger, &acknowledged);
            if survived {
                break;
            }
        }
    }
}

#[test]
fn crash_during_a_write_is_atomic_on_files() {
    let points = ["write", "fsync", "rename", "folder"];
    writes_are_atomic_at_failpoints(FILES, &points, 60);
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn crash_during_a_write_is_atomic_on_sqlite() {
    let points = [
        "migrate",
        "begin",
        "commit",
        "committed",
        "save",
        "insert_job",
        "insert_standing",
        "add_namespace",
        "add_name",
        "save_definition",
        "save_settings",
        "save_key",
        "remove_key",
        "add_lane",
        "save_lane",
        "remove_lane",
        "add_count",
        "take_count",
        "save_last_number",
        "save_detail",
        "delete_detail",
        "record",
        "push_signal",
        "save_step",
        "save_namespace_paused",
        "delete_signals",
        "delete_steps",
        "prune_standing",
        "prune_jobs",
        "prune_events",
        "pop_signal",
        "remove_expired_keys",
    ];
    writes_are_atomic_at_failpoints(SQLITE, &points, 9);
}

/// The two stores share no memory, like two processes.
#[test]
fn change_by_another_store_wakes_watchers() {
    let folder = tempfile::tempdir().unwrap();
    for ledger in ["acta.db", "files"] {
        let path = folder.path().join(ledger);
        let (one, other) = (open(&path), open(&path));
        block_on(add(other.as_ref(), vec![numbered(0)])).unwrap();
        let seen = block_on(one.changed(queue(), None)).unwrap();
        let (sender, receiver) = std::sync::mpsc::channel();
        std::thread::spawn(move || sender.send(block_on(one.changed(queue(), Some(seen)))));
        block_on(add(other.as_ref(), vec![numbered(1)])).unwrap();
        let number = receiver.recv_timeout(Duration::from_secs(20)).expect(ledger);
        assert_ne!(number.unwrap(), seen, "{ledger}");
    }
}

fn claims_per_process() -> usize {
    acta_testkit::scaled(25, 500)
}
