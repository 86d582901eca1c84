//! Copying ledgers between stores, and backups.

use crate::common;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::common::child::{add, claim, label, numbered, open_at, queue, settle};
use acta_core::admin::copy;
use acta_core::interface::{
    Action, ClaimOptions, Claimant, Contact, Failure, Heartbeats, Hold, JobBatch, JobUpdate, Mark, Operation, Outcome,
    QueueFilter, Report, Settlement, Wave,
};
use acta_core::model::{Activity, Dedup, FailureKind, Presence, WorkerInfo};
use acta_core::{
    Backoff, Clock, Definition, Error, JobId, Json, ManualClock, Name, Namespace, QueueSettings, Span, Store,
    StoreExt as _, Timestamp,
};
use acta_testkit::block_on;
use acta_testkit::fixture::START;
use acta_testkit::invariants::{all_jobs, violations};
use acta_testkit::spec;

/// A directory of ledgers that share one manual clock.
struct Fixture {
    folder: tempfile::TempDir,
    clock: Arc<ManualClock>,
}

impl Fixture {
    fn new() -> Self {
        let clock = Arc::new(ManualClock::new(Timestamp::from_millis(START)));
        Self { folder: tempfile::tempdir().unwrap(), clock }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn open(&self, name: &str) -> Arc<dyn Store> {
        open_at(&self.path(name), Arc::clone(&self.clock) as Arc<dyn Clock>)
    }

    fn copy(&self, from: &str, to: &str) -> Result<(usize, usize), Error> {
        block_on(copy(&*self.open(from), &*self.open(to), (from, to), self.clock.now()))
    }

    /// The contents of the queue files, by relative path.
    fn files(&self, name: &str) -> BTreeMap<PathBuf, String> {
        // Hidden files hold ledger-wide data and statistics rather than jobs.
        fn is_metadata(path: &Path) -> bool {
            path.file_name().unwrap().to_str().unwrap().starts_with('.')
        }
        fn walk(folder: &Path, root: &Path, files: &mut BTreeMap<PathBuf, String>) {
            for entry in std::fs::read_dir(folder).unwrap() {
                let path = entry.unwrap().path();
                let below = path.strip_prefix(root).unwrap().to_owned();
                if path.is_dir() {
                    walk(&path, root, files);
                } else if below.extension().is_some_and(|ending| ending == "json") && !is_metadata(&below) {
                    files.insert(below, std::fs::read_to_string(&path).unwrap());
                }
            }
        }
        let mut files = BTreeMap::new();
        walk(&self.path(name), &self.path(name), &mut files);
        files
    }
}

fn json(text: &str) -> Json {
    Json::new(text).unwrap()
}

/// Fills a ledger with every kind of data except an active lease.
async fn populate(store: &dyn Store, clock: &ManualClock) -> Vec<JobId> {
    let name = Name::new("name", "report").unwrap();
    let definition = Definition { retention: Some(Span::from_millis(7_000)), ..Definition::new(name.clone()) };
    store.define(definition).await.unwrap();
    store.define(Definition::new(Name::new("name", "Never.used").unwrap())).await.unwrap();
    let settings = QueueSettings { lease: Some(Span::from_millis(30_000)), retention: None };
    acta_testkit::fixture::set_defaults(store, queue(), settings).await.unwrap();
    let keyed = |key: &str, while_live| Some(Dedup { key: label(key), while_live });
    let jobs = vec![
        spec! { lane: Some(label("north")), key: Some(label("INV-1")), dedup: keyed("a", false), ..numbered(0) },
        spec! {
            lane: Some(label("north")),
            dedup: keyed("b", true),
            lease: Some(Span::from_millis(9_000)),
            ..numbered(1)
        },
        spec! { name: Some(name), dedup: keyed("c", false), ..numbered(2) },
        spec! { payload: json("{ \"z\" :\t1e400 ,\n \"a\":[ ] }"), backoff: Some(Backoff::None), ..numbered(3) },
        spec! { run_at: Some(Timestamp::from_millis(START + 999_000)), max_attempts: Some(9), ..numbered(4) },
        spec! { expires_at: Some(Timestamp::from_millis(START + 99_000)), retryable: Some(false), ..numbered(5) },
        numbered(6),
        numbered(7),
    ];
    let ids = add(store, jobs).await.unwrap();
    let plain = Namespace::plain("plain").unwrap();
    let urgent = spec! { priority: Some(99), ..numbered(1) };
    store.add(JobBatch::new(plain, vec![numbered(1), urgent])).await.unwrap();
    let empty = Namespace::job_queue("empty").unwrap();
    acta_testkit::fixture::set_defaults(store, empty, QueueSettings::default()).await.unwrap();
    clock.advance_ms(1_000);
    let signal = Name::new("signal", "go").unwrap();
    let act = async |id: &JobId, action: Action| {
        let operation = Operation {
            namespace: queue(),
            ids: vec![id.clone()],
            action,
            actor: Some(label("o'brien")),
            reason: Some("because".into()),
        };
        store.operate(operation).await.unwrap().remove(0).unwrap();
    };
    act(&ids[1], Action::Signal { name: signal.clone(), payload: json("[1,  2]") }).await;
    act(&ids[7], Action::Pause).await;
    let outcomes = [
        Outcome::Failed(Failure {
            code: Some("E1".into()),
            details: Some(json("{}")),
            ..Failure::new(FailureKind::Business, "no")
        }),
        Outcome::Succeeded(Some(json("{\"n\" : 1}"))),
        Outcome::Failed(Failure::new(FailureKind::System, "again")),
        Outcome::Wait { until: None, signal: Some(signal) },
        Outcome::Succeeded(None),
    ];
    for (job, outcome) in claim(store, "robot", 5).await.unwrap().iter().zip(outcomes) {
        let report = |news| Report {
            namespace: queue(),
            id: job.identity.id.clone(),
            claimant: Claimant::fence(job.standing.fence),
            news,
        };
        store.report(report(JobUpdate::Started), None).await.unwrap();
        store.report(report(JobUpdate::Progress("half".into())), None).await.unwrap();
        store.report(report(JobUpdate::Step { name: "s".into(), value: json("null") }), None).await.unwrap();
        settle(store, job, outcome).await.unwrap();
    }
    act(&ids[0], Action::Restart).await;
    act(&ids[4], Action::Cancel { force: false }).await;
    let pause = |lane, paused| Hold { namespace: queue(), lane, paused, actor: None, reason: None };
    store.hold(pause(Some(label("south")), true)).await.unwrap();
    store.hold(pause(Some(label("north")), true)).await.unwrap();
    store.hold(pause(None, true)).await.unwrap();
    ids
}

#[test]
fn file_to_sqlite_round_trip_is_byte_identical() {
    let fixture = Fixture::new();
    block_on(populate(&*fixture.open("first"), &fixture.clock));
    let path = fixture.path("first/transactions/q.json");
    let text = std::fs::read_to_string(&path).unwrap();
    let text = text.replacen("\"attempts\"", "\"note\": [1,  2],\n      \"attempts\"", 1);
    std::fs::write(&path, text.replacen("  \"items\"", "  \"$comment\": \"mine\",\n  \"items\"", 1)).unwrap();
    // A write moves manually added fields after the known ones, so normalise the file first.
    let resume = Hold { namespace: queue(), lane: Some(label("north")), paused: false, actor: None, reason: None };
    block_on(fixture.open("first").hold(resume)).unwrap();
    let before = fixture.files("first");
    assert!(before.values().any(|text| text.contains("\"note\": [1,  2]") && text.contains("\"$comment\": \"mine\"")));

    assert_eq!(fixture.copy("first", "second.db"), Ok((3, 10)));
    assert_eq!(block_on(violations(&*fixture.open("second.db"))).unwrap(), Vec::<String>::new());
    assert_eq!(fixture.copy("second.db", "third"), Ok((3, 10)));
    assert_eq!(fixture.copy("third", "fourth"), Ok((3, 10)));
    for name in ["third", "fourth"] {
        let after = fixture.files(name);
        assert_eq!(after.keys().collect::<Vec<_>>(), before.keys().collect::<Vec<_>>());
        for (path, text) in &after {
            assert_eq!(*text, before[path], "{}", path.display());
        }
        assert_eq!(block_on(violations(&*fixture.open(name))).unwrap(), Vec::<String>::new());
    }
    // The row counter and the definitions are copied too.
    let (old, new) =
        (block_on(fixture.open("first").common()).unwrap(), block_on(fixture.open("fourth").common()).unwrap());
    assert_eq!(old.last_number, new.last_number);
    assert_eq!(old.definitions().collect::<Vec<_>>(), new.definitions().collect::<Vec<_>>());
    assert_eq!(old.names().collect::<Vec<_>>(), new.names().collect::<Vec<_>>());
}

#[test]
#[ignore = "needs PostgreSQL"]
fn attributes_are_copied() {
    let providers = [common::files, common::sqlite, common::postgres];
    for (from, to) in [(0, 1), (1, 2), (2, 0)] {
        let (source, target) =
            (acta_testkit::Fixture::open(providers[from]), acta_testkit::Fixture::open(providers[to]));
        block_on(async {
            let mut job = acta_core::model::JobSpec::new(json("1"));
            job.attributes.scheduled_at = Some(Timestamp::from_millis(START - 1));
            let added =
                source.store.add(acta_core::interface::JobBatch::new(queue(), vec![job.clone()])).await.unwrap();
            copy(&*source.store, &*target.store, ("from", "to"), source.clock.now()).await.unwrap();
            assert_eq!(*target.found(&added[0].id).await.job.identity.attributes, job.attributes, "{from} to {to}");
        });
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn workers_and_throughput_are_not_copied() {
    let providers = [common::files, common::sqlite, common::postgres];
    for (from, to) in [(0, 1), (1, 2), (2, 0)] {
        let (source, target) =
            (acta_testkit::Fixture::open(providers[from]), acta_testkit::Fixture::open(providers[to]));
        block_on(async {
            add(&*source.store, vec![numbered(1), numbered(2)]).await.unwrap();
            let worker = WorkerInfo {
                id: label("w"),
                robot: label("r"),
                host: label("h"),
                pid: 1,
                version: label("1"),
                concurrency: 1,
                running: 0,
            };
            let worker = Some(Presence::Here(worker));
            let beats = Heartbeats { namespace: queue(), beats: Vec::new(), lease: None, worker };
            source.store.heartbeat(beats).await.unwrap();
            copy(&*source.store, &*target.store, ("one", "other"), Fixture::new().clock.now()).await.unwrap();
            // Trigger counter aggregation in stores that defer it.
            target.store.recover(queue(), Contact::unbroken()).await.unwrap();
            for (fixture, count) in [(&source, 1), (&target, 0)] {
                let Activity { workers, minutes, .. } = fixture.activity(&queue().to_string(), 1_440).await;
                assert_eq!((workers.len(), minutes.len()), (count, count), "from {from} to {to}");
            }
            let overview = target.store.queues(QueueFilter::default()).await.unwrap();
            assert_eq!(overview.queues[0].1.values().sum::<u64>(), 2);
        });
    }
}

#[test]
fn copy_preserves_order_fences_and_keys() {
    for (from, to) in [("a", "b.db"), ("c.db", "d"), ("e.db", "f.db")] {
        let fixture = Fixture::new();
        let ids = block_on(populate(&*fixture.open(from), &fixture.clock));
        fixture.copy(from, to).unwrap();
        let store = fixture.open(to);
        block_on(async {
            for lane in [Some(label("north")), None] {
                let resume = Hold { namespace: queue(), lane, paused: false, actor: None, reason: None };
                store.hold(resume).await.unwrap();
            }
            fixture.clock.advance_ms(50_000);
            let added = add(&*store, vec![numbered(8)]).await.unwrap();
            let claimed = claim(&*store, "r", 10).await.unwrap();
            let order: Vec<&JobId> = claimed.iter().map(|job| &job.identity.id).collect();
            assert_eq!(order, [&ids[1], &ids[3], &added[0]], "{from} to {to}");
            assert_eq!(claimed[1].standing.fence, 2, "fencing tokens should be copied");
            let duplicate = spec! { dedup: Some(Dedup { key: label("c"), while_live: false }), ..numbered(2) };
            let enqueued = store.add(JobBatch::new(queue(), vec![duplicate])).await.unwrap().remove(0);
            assert!(!enqueued.created && enqueued.id == ids[2], "keys should be copied");
            assert_eq!(violations(&*store).await.unwrap(), Vec::<String>::new());
        });
    }
}

#[test]
fn copy_is_refused_with_active_leases_or_a_nonempty_target() {
    for (from, to) in [("a", "b.db"), ("c.db", "d")] {
        let fixture = Fixture::new();
        block_on(add(&*fixture.open(from), vec![numbered(1)])).unwrap();
        let job = block_on(claim(&*fixture.open(from), "r", 1)).unwrap().remove(0);
        let error = fixture.copy(from, to).unwrap_err();
        assert!(error.is_closed(), "{error}");
        for part in ["while a job is claimed", job.identity.id.as_str(), "settle or cancel it, or wait"] {
            assert!(error.to_string().contains(part), "{error}");
        }
        assert!(block_on(add(&*fixture.open(to), vec![numbered(1)])).is_ok(), "the target should stay writable");
        block_on(settle(&*fixture.open(from), &job, Outcome::Release)).unwrap();
        let error = fixture.copy(from, to).unwrap_err();
        assert!(error.is_closed() && error.to_string().contains("is not empty"), "{error}");
        assert!(block_on(add(&*fixture.open(from), vec![numbered(2)])).is_ok(), "the source should stay writable");
    }
}

#[test]
fn copied_source_rejects_writes_and_names_the_target() {
    for (from, to) in [("a", "b.db"), ("c.db", "d")] {
        let fixture = Fixture::new();
        let store = fixture.open(from);
        let id = block_on(add(&*store, vec![numbered(1)])).unwrap().remove(0);
        fixture.copy(from, to).unwrap();
        block_on(async {
            let claimant = Claimant::fence(1);
            let settlement = Settlement { id: id.clone(), claimant: claimant.clone(), outcome: Outcome::Release };
            let wave = Wave { namespace: queue(), settlements: vec![settlement] };
            let one = acta_core::interface::Claim::one(queue(), label("r"));
            let beats = Heartbeats {
                namespace: queue(),
                beats: vec![(id.clone(), claimant.clone())],
                lease: None,
                worker: None,
            };
            let report = Report { namespace: queue(), id: id.clone(), claimant, news: JobUpdate::Started };
            let ids = vec![id.clone()];
            let operation = Operation { namespace: queue(), ids, action: Action::Pause, actor: None, reason: None };
            let hold = Hold { namespace: queue(), lane: None, paused: true, actor: None, reason: None };
            let refusals = [
                add(&*store, vec![numbered(1)]).await.map(|_| ()),
                store.claim(one.clone()).await.map(|_| ()),
                store.settle(wave.clone()).await.map(|_| ()),
                store.exchange(Some(wave), one, ClaimOptions::default()).await.map(|_| ()),
                store.heartbeat(beats).await.map(|_| ()),
                store.report(report, None).await.map(drop),
                store.operate(operation).await.map(|_| ()),
                store.hold(hold).await,
                store.recover(queue(), Contact::unbroken()).await.map(|_| ()),
                store.prune(queue(), 10).await.map(|_| ()),
                acta_testkit::fixture::set_defaults(&*store, queue(), QueueSettings::default()).await,
                store.define(Definition::new(Name::new("name", "x").unwrap())).await,
            ];
            for (index, refusal) in refusals.into_iter().enumerate() {
                let error = refusal.unwrap_err();
                assert!(error.is_closed() && error.to_string().contains(&format!("moved to {to}")), "{index}: {error}");
            }
            assert_eq!(all_jobs(&*store).await.unwrap().len(), 1, "the source should stay readable");
        });
        // A newly opened store rejects writes too.
        assert!(block_on(add(&*fixture.open(from), vec![numbered(1)])).unwrap_err().is_closed());
        assert!(fixture.copy(from, "elsewhere").unwrap_err().is_closed());
    }
}

/// Repeating a copy completes it from any point of interruption. Until then the target rejects writes.
#[test]
fn interrupted_copy_can_be_resumed() {
    for (from, to) in [("a", "b.db"), ("c.db", "d")] {
        for steps in 0..5_usize {
            let fixture = Fixture::new();
            block_on(populate(&*fixture.open(from), &fixture.clock));
            let (source, target) = (fixture.open(from), fixture.open(to));
            block_on(async {
                let overview = source.queues(QueueFilter::default()).await.unwrap();
                target.mark(Mark::Arriving { from: from.into() }).await.unwrap();
                if steps > 0 {
                    source.mark(Mark::Leaving { to: to.into() }).await.unwrap();
                }
                if steps > 1 {
                    target.import(source.common().await.unwrap(), None).await.unwrap();
                }
                for (queue, _) in overview.queues.iter().take(steps.saturating_sub(2)) {
                    acta_core::interface::parts::transfer(&*source, &*target, &queue.namespace, |_| {}).await.unwrap();
                }
                let error = add(&*target, vec![numbered(1)]).await.unwrap_err();
                assert!(error.is_closed() && error.to_string().contains("run the same `copy` command"), "{error}");
            });
            let other = fixture.copy("nobody", to).unwrap_err();
            assert!(other.is_closed(), "a copy from another source should be refused: {other}");
            assert_eq!(fixture.copy(from, to), Ok((3, 10)), "after {steps} steps");
            let whole = block_on(all_jobs(&*fixture.open(to))).unwrap();
            assert_eq!(whole.len(), 10);
            assert!(block_on(add(&*fixture.open(to), vec![numbered(1)])).is_ok());
        }
    }
}

#[test]
fn backup_is_consistent_under_concurrent_writes() {
    for (name, backup) in [("a", "backup"), ("b.db", "backup.db")] {
        let fixture = Fixture::new();
        let store = fixture.open(name);
        block_on(add(&*store, (0..500).map(numbered).collect())).unwrap();
        let worker = fixture.open(name);
        let stop = Arc::new(std::sync::atomic::AtomicBool::new(false));
        let is_stopped = Arc::clone(&stop);
        let working = std::thread::spawn(move || {
            let mut done = 0;
            while !is_stopped.load(std::sync::atomic::Ordering::Relaxed) {
                let jobs = block_on(claim(&*worker, "r", 1)).unwrap();
                for job in jobs {
                    block_on(settle(&*worker, &job, Outcome::Succeeded(None))).unwrap();
                    done += 1;
                }
            }
            done
        });
        block_on(store.backup(fixture.path(backup))).unwrap();
        stop.store(true, std::sync::atomic::Ordering::Relaxed);
        working.join().unwrap();
        let copy = fixture.open(backup);
        assert_eq!(block_on(violations(&*copy)).unwrap(), Vec::<String>::new());
        assert_eq!(block_on(all_jobs(&*copy)).unwrap().len(), 500);
        assert!(block_on(add(&*copy, vec![numbered(1)])).is_ok(), "the backup should be writable");
        let error = block_on(store.backup(fixture.path(backup))).unwrap_err();
        assert!(error.is_invalid() && error.to_string().contains("already exists"), "{error}");
        let nowhere = block_on(store.backup(fixture.path("no/such/folder/x")))
            .map(|()| fixture.path("no/such/folder/x").exists());
        assert_eq!(nowhere, Ok(true), "parent directories should be created");
    }
}

/// Inconsistencies are reported before the source is closed.
#[test]
fn inconsistent_ledger_is_not_copied() {
    let cases = [
        ("{\"items\": [{\"id\": \"x\", \"payload\": 1}]}", "queues/Q.json", "differs from"),
        ("{\"items\": [{\"id\": \"q-item-abc-00001\", \"payload\": 1}]}", "queues/r.json", "row number 1 with a job"),
        ("{\"items\": [{\"id\": \"x\", \"payload\": 1, \"lane\": \"l\", \"status\": \"claimed\", \"leaseExpiresAt\": \"2000-01-01T00:00:00Z\"},
            {\"id\": \"y\", \"payload\": 1, \"lane\": \"l\", \"status\": \"claimed\", \"leaseExpiresAt\": \"2000-01-01T00:00:00Z\"}]}",
            "queues/l.json", "has 2 heads"),
    ];
    for (text, path, expected) in cases {
        let fixture = Fixture::new();
        let source = fixture.open("a");
        let first = Namespace::job_queue("q").unwrap();
        block_on(source.add(JobBatch::new(first, vec![numbered(1)]))).unwrap();
        let text = if path == "queues/r.json" { text.replace("q-item", "r-item") } else { text.to_owned() };
        std::fs::write(fixture.path("a").join(path), text).unwrap();
        let error = fixture.copy("a", "b.db").unwrap_err();
        assert!(error.is_closed() && error.to_string().contains(expected), "{error}");
        assert!(block_on(add(&*source, vec![numbered(2)])).is_ok(), "the source should stay writable");
        assert!(block_on(add(&*fixture.open("b.db"), vec![numbered(2)])).is_ok(), "the target should stay writable");
    }
}

/// Abandoning a copy reopens the source. A finished copy cannot be abandoned.
#[test]
fn unfinished_copy_can_be_abandoned() {
    use acta_core::admin::abandon_copy;
    for (from, to) in [("a", "b.db"), ("c.db", "d")] {
        let fixture = Fixture::new();
        let (source, target) = (fixture.open(from), fixture.open(to));
        block_on(add(&*source, vec![numbered(1)])).unwrap();
        block_on(async {
            target.mark(Mark::Arriving { from: from.into() }).await.unwrap();
            source.mark(Mark::Leaving { to: to.into() }).await.unwrap();
            target.import(source.common().await.unwrap(), None).await.unwrap();
            acta_core::interface::parts::transfer(&*source, &*target, &queue(), |_| {}).await.unwrap();
            // Withdrawing the mark must not open a partial copy for writes.
            target.mark(Mark::Withdrawn).await.unwrap();
            assert!(add(&*target, vec![numbered(2)]).await.unwrap_err().is_closed());
            abandon_copy(&*source, Some(&*target), (from, to)).await.unwrap();
            add(&*source, vec![numbered(2)]).await.unwrap();
            assert!(add(&*target, vec![numbered(2)]).await.unwrap_err().is_closed());
        });
        let error = block_on(abandon_copy(&*source, None, (from, to))).unwrap_err();
        assert!(error.is_closed() && error.to_string().contains("no copy to abort"), "{error}");
        fixture.copy(from, "whole").unwrap();
        // A finished copy cannot be abandoned, even after its target has been copied elsewhere.
        for _ in 0..2 {
            let error = block_on(abandon_copy(&*source, Some(&*fixture.open("whole")), (from, "whole"))).unwrap_err();
            assert!(error.is_closed() && error.to_string().contains("is not an unfinished copy"), "{error}");
            fixture.copy("whole", "further.db").unwrap();
        }
        assert!(block_on(add(&*source, vec![numbered(3)])).unwrap_err().is_closed());
    }
}

/// Field combinations that only manual edits can produce must survive a copy.
#[test]
fn manually_written_items_survive_a_copy() {
    let fixture = Fixture::new();
    let items = r#"{"items": [
        {"id": "a", "payload": 1, "status": "pending", "claimedBy": "r", "claimedAt": "2026-01-01T00:00:00Z", "lostLeases": 2},
        {"id": "b", "payload": 1, "status": "pending", "state": "waiting",
            "wait": {"signal": "go", "until": "2027-01-01T00:00:00Z"}},
        {"id": "c", "payload": 1, "status": "successful", "paused": true, "note": "mine"}]}"#;
    std::fs::create_dir_all(fixture.path("a/transactions")).unwrap();
    std::fs::write(fixture.path("a/transactions/q.json"), items).unwrap();
    let seen = |name: &str| {
        let item = |found: acta_core::interface::Found| acta_core::Item::new(&found.namespace, &found.job);
        let jobs = block_on(all_jobs(&*fixture.open(name))).unwrap();
        jobs.into_iter().map(item).map(|item| serde_json::to_string(&item).unwrap()).collect::<Vec<_>>()
    };
    let before = seen("a");
    fixture.copy("a", "b.db").unwrap();
    assert_eq!(seen("b.db"), before);
}

/// One backup succeeds and is complete. The other may fail only because the path exists.
#[test]
fn concurrent_backups_to_one_path_leave_a_complete_backup() {
    for (name, backup) in [("a", "backup"), ("b.db", "backup.db")] {
        let fixture = Fixture::new();
        block_on(add(&*fixture.open(name), (0..2_000).map(numbered).collect())).unwrap();
        let path = fixture.path(backup);
        let back_up = |store: Arc<dyn Store>| {
            let path = path.clone();
            std::thread::spawn(move || block_on(store.backup(path)))
        };
        let done = [fixture.open(name), fixture.open(name)].map(back_up).map(|thread| thread.join().unwrap());
        assert!(done.iter().any(Result::is_ok), "{done:?}");
        assert!(done.iter().all(|done| done.as_ref().err().is_none_or(Error::is_invalid)), "{done:?}");
        assert_eq!(block_on(all_jobs(&*fixture.open(backup))).unwrap().len(), 2_000);
    }
}
