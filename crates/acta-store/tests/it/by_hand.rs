//! The file store's format, manual edits, and errors for malformed files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::common::child::{add, claim, label, numbered, queue, settle};
use acta_core::interface::{
    Action, Contact, Delivered, Hold, JobBatch, JobFilter, JobQuery, Operation, Outcome, QueueFilter, Settlement, Wave,
};
use acta_core::loops::relay::delivery_key;
use acta_core::model::{Dedup, JobSpec};
use acta_core::{Error, Item, JobId, Json, ManualClock, Namespace, Seeded, State, Store, StoreExt as _, Timestamp};
use acta_store::FileStore;
use acta_store::file::Options;
use acta_testkit::block_on;
use acta_testkit::fixture::START;
use acta_testkit::invariants::violations;
use acta_testkit::spec;

/// A file ledger with a manual clock, and access to the test queue's file.
struct Ledger {
    folder: tempfile::TempDir,
    clock: Arc<ManualClock>,
    store: FileStore,
}

impl Ledger {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let clock = Arc::new(ManualClock::new(Timestamp::from_millis(START)));
        let options = Options { clock: Arc::clone(&clock) as _, random: Some(Box::new(Seeded::new(1))) };
        let store = FileStore::open(folder.path(), options).unwrap();
        Self { folder, clock, store }
    }

    fn path(&self) -> PathBuf {
        self.folder.path().join("transactions/q.json")
    }

    fn text(&self) -> String {
        std::fs::read_to_string(self.path()).unwrap()
    }

    /// Rewrites the queue file in place, as an editor would.
    fn edit(&self, change: impl FnOnce(String) -> String) {
        let text = self.text();
        let changed = change(text.clone());
        assert_ne!(text, changed, "the edit did nothing");
        std::fs::write(self.path(), changed).unwrap();
    }

    fn put(&self, path: &str, text: &str) {
        let path = self.folder.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    fn add(&self, jobs: Vec<JobSpec>) -> Vec<JobId> {
        block_on(add(&self.store, jobs)).unwrap()
    }

    fn claim(&self, count: usize) -> Vec<acta_core::Job> {
        block_on(claim(&self.store, "robot-01", count)).unwrap()
    }

    fn item(&self, id: &JobId) -> String {
        let found = block_on(self.store.job(id.clone())).unwrap();
        serde_json::to_string(&Item::new(&found.namespace, &found.job)).unwrap()
    }

    fn assert_consistent(&self) {
        assert_eq!(block_on(violations(&self.store)).unwrap(), Vec::<String>::new());
    }
}

fn json(text: &str) -> Json {
    Json::new(text).unwrap()
}

#[test]
fn a_file_reads_like_the_contract_says() {
    let ledger = Ledger::new();
    let run = JobSpec::new(json(r#"{ "jobId": "job-q-m2x9-3a11" }"#));
    let keyed = spec! {
        key: Some(label("INV-1042")),
        lane: Some(label("north")),
        dedup: Some(Dedup { key: label("d1"), while_live: true }),
        ..numbered(2)
    };
    let second = spec! { lane: Some(label("north")), ..numbered(3) };
    ledger.add(vec![run, keyed, second]);
    ledger.clock.advance_ms(1_000);
    let jobs = ledger.claim(2);
    block_on(settle(&ledger.store, &jobs[1], Outcome::Succeeded(Some(json("[1,  2]"))))).unwrap();
    let pause = Hold { namespace: queue(), lane: Some(label("north")), paused: true, actor: None, reason: None };
    block_on(ledger.store.hold(pause)).unwrap();
    insta::assert_snapshot!(ledger.text());
}

#[test]
fn items_round_trip_unchanged() {
    let ledger = Ledger::new();
    ledger.add(vec![spec! { lane: Some(label("a")), ..numbered(1) }, numbered(2)]);
    let jobs = ledger.claim(2);
    block_on(settle(&ledger.store, &jobs[0], Outcome::Release)).unwrap();
    let text = ledger.text();
    let again = FileStore::open(ledger.folder.path(), Options::default()).unwrap();
    let pause = |paused| Hold { namespace: queue(), lane: None, paused, actor: None, reason: None };
    block_on(again.hold(pause(true))).unwrap();
    block_on(again.hold(pause(false))).unwrap();
    let items = |text: &str| text.split("\"events\"").next().unwrap().to_owned();
    assert_eq!(items(&text), items(&ledger.text()));
}

#[test]
fn reordering_items_changes_claim_order() {
    let ledger = Ledger::new();
    let ids = ledger.add((0..3).map(numbered).collect());
    // Move the last item to the front.
    ledger.edit(|text| {
        let (head, rest) = text.split_once('[').unwrap();
        let (items, tail) = rest.rsplit_once(']').unwrap();
        let mut items: Vec<&str> = items.split("},").map(|item| item.trim().trim_end_matches('}')).collect();
        let last = items.pop().unwrap();
        items.insert(0, last);
        format!("{head}[{}}}]{tail}", items.join("},"))
    });
    let order: Vec<JobId> = ledger.claim(3).into_iter().map(|job| job.identity.id).collect();
    assert_eq!(order, [ids[2].clone(), ids[0].clone(), ids[1].clone()]);
    ledger.assert_consistent();
}

#[test]
fn item_can_be_moved_to_another_queue_file() {
    let ledger = Ledger::new();
    let ids = ledger.add((0..2).map(numbered).collect());
    let second = ids[1].as_str().to_owned();
    let mut moved = String::new();
    ledger.edit(|text| {
        let start = text.find(&format!("{{\n      \"id\": \"{second}\"")).unwrap();
        let end = start + text[start..].find("\n    }").unwrap() + 6;
        moved = text[start..end].to_owned();
        let before = text[..start].trim_end().trim_end_matches(',');
        format!("{before}{}", &text[end..])
    });
    ledger.put("transactions/other.json", &format!("{{\"items\": [{moved}]}}"));
    let found = block_on(ledger.store.job(ids[1].clone())).unwrap();
    assert_eq!(found.namespace.to_string(), "transactions/other");
    assert_eq!(ledger.claim(5).len(), 1);
    let other = acta_core::interface::Claim::one(Namespace::transaction_queue("other").unwrap(), label("r"));
    block_on(ledger.store.claim(other)).unwrap();
    assert!(ledger.item(&ids[1]).contains("\"queue\":\"other\""));
}

#[test]
fn edited_payloads_and_unknown_fields_are_preserved() {
    let ledger = Ledger::new();
    let ids = ledger.add(vec![numbered(7), numbered(8)]);
    ledger.edit(|text| {
        text.replacen(
            "\"payload\": 7,",
            "\"payload\": {\"b\":1e400,  \"b\": 9223372036854775808},\n  \"note\": \"ask\\u0041 Ann\",",
            1,
        )
        .replacen("{\n  \"items\"", "{\n  \"$comment\": [ 1,2 ],\n  \"items\"", 1)
    });
    for job in ledger.claim(1) {
        assert_eq!(job.identity.payload.as_str(), "{\"b\":1e400,  \"b\": 9223372036854775808}");
        block_on(settle(&ledger.store, &job, Outcome::Succeeded(None))).unwrap();
    }
    let text = ledger.text();
    for kept in ["{\"b\":1e400,  \"b\": 9223372036854775808}", "\"note\": \"ask\\u0041 Ann\"", "\"$comment\": [ 1,2 ]"]
    {
        assert!(text.contains(kept), "{kept} is missing:\n{text}");
    }
    assert!(ledger.item(&ids[0]).contains("\"status\":\"successful\""));
    ledger.assert_consistent();
}

#[test]
fn editing_the_status_changes_the_state() {
    let ledger = Ledger::new();
    let ids = ledger
        .add(vec![spec! { lane: Some(label("a")), ..numbered(1) }, spec! { lane: Some(label("a")), ..numbered(2) }]);
    let job = ledger.claim(1).remove(0);
    block_on(settle(&ledger.store, &job, Outcome::Cancelled)).unwrap();
    assert_eq!(ledger.claim(5).len(), 1, "the second job should be claimable");
    // Reset both the cancelled and the claimed job to pending.
    ledger.edit(|text| {
        text.replace("\"system-exception\"", "\"pending\"")
            .replace("\"status\": \"claimed\"", "\"status\": \"pending\"")
    });
    let again = ledger.claim(5);
    assert_eq!(again.iter().map(|job| &job.identity.id).collect::<Vec<_>>(), [&ids[0]], "one lane, in order");
    assert_eq!(again[0].standing.fence, 2, "the fencing token should keep increasing");
    ledger.assert_consistent();
}

#[test]
fn items_can_be_added_and_removed_manually() {
    let ledger = Ledger::new();
    let items = r#"{"items": [{"id": "first", "payload": {"n": 1}},
        {"id": "q-item-m2x9-4f1c", "queue": "elsewhere", "status": "pending", "payload": null, "attempts": 1, "dedupKey": "k"},
        {"id": "later", "payload": 3, "runAt": "2026-10-03T10:00:00.000Z"}]}"#;
    ledger.put("transactions/q.json", items);
    let jobs = ledger.claim(5);
    let seen: Vec<(&str, u32, u32)> =
        jobs.iter().map(|job| (job.identity.id.as_str(), job.standing.attempts, job.standing.max_attempts)).collect();
    assert_eq!(seen, [("first", 1, 3), ("q-item-m2x9-4f1c", 2, 3)]);
    let duplicate = spec! { dedup: Some(Dedup { key: label("k"), while_live: false }), ..numbered(1) };
    let enqueued = block_on(ledger.store.add(JobBatch::new(queue(), vec![duplicate]))).unwrap();
    assert_eq!((enqueued[0].id.as_str(), enqueued[0].created), ("q-item-m2x9-4f1c", false));
    let later = JobId::new("later").unwrap();
    assert!(ledger.item(&later).contains("\"state\":\"scheduled\""));
    ledger.edit(|text| {
        let start = text.find("{\n      \"id\": \"first\"").unwrap();
        let end = start + text[start..].find("\n    },").unwrap() + 7;
        format!("{}{}", &text[..start], text[end..].trim_start())
    });
    ledger.edit(|text| {
        let start = text.find("{\n      \"id\": \"q-item-m2x9-4f1c\"").unwrap();
        let end = start + text[start..].find("\n    },").unwrap() + 7;
        format!("{}{}", &text[..start], text[end..].trim_start())
    });
    let duplicate = spec! { dedup: Some(Dedup { key: label("k"), while_live: false }), ..numbered(1) };
    let enqueued = block_on(ledger.store.add(JobBatch::new(queue(), vec![duplicate]))).unwrap();
    assert!(enqueued[0].created, "removing the item should release its key");
    let first = JobId::new("first").unwrap();
    assert!(block_on(ledger.store.job(first)).unwrap_err().is_not_found());
    ledger.clock.advance_ms(3_600_000);
    let claimed: Vec<JobId> = ledger.claim(5).into_iter().map(|job| job.identity.id).collect();
    assert_eq!(claimed, [later, enqueued[0].id.clone()]);
    ledger.assert_consistent();
}

/// The error gives the line and column, and the file is left unchanged.
#[test]
fn malformed_file_affects_only_its_queue() {
    let broken: [(&[u8], &str); 15] = [
        (b"", "line 1, column 1"),
        (b"{\"items\": [\n  {\"id\": \"a\", \"payl", "line 2, column 19"),
        (b"{\"items\": [\n  {\"id\": \"a\" \"payload\": 1}]}", "line 2, column 14"),
        (b"{\"items\": [{\"id\": \"a\", \"payload\": 01}]}", "line 1, column 36"),
        (b"[]", "line 1, column"),
        (b"{\"item\": []}", "line 1, column 1: missing field \"items\""),
        (b"{\"items\": {}}", "line 1, column 11"),
        (b"{\"items\": [\n\n  {\"payload\": 1}]}", "line 3, column 3: the item has no \"id\""),
        (b"{\"items\": [{\"id\": \"a\"}]}", "the item a has no \"payload\""),
        (b"{\"items\": [{\"id\": \"../a\", \"payload\": 1}]}", "line 1, column 19"),
        (
            b"{\"items\": [{\"id\": \"a\", \"payload\": 1},\n{\"id\": \"a\", \"payload\": 1}]}",
            "line 2, column 1: duplicate id a",
        ),
        (
            b"{\"items\": [{\"id\": \"a\", \"payload\": 1,\n \"status\": \"done\"}]}",
            "line 2, column 12: status \"done\" must be one of",
        ),
        (
            b"{\"items\": [{\"id\": \"a\", \"payload\": 1, \"status\": \"pending\", \"status\": \"claimed\"}]}",
            "duplicate field \"status\"",
        ),
        (b"{\"items\": [{\"id\": \"a\", \"payload\": 1, \"claimedAt\": \"yesterday\"}]}", "claimedAt: "),
        (b"{\"items\": [\n\"\xff\"]}", "line 2, column 2: this is not UTF-8"),
    ];
    for (bytes, expected) in broken {
        let ledger = Ledger::new();
        ledger.add(vec![numbered(1)]);
        ledger.put("transactions/other.json", "{\"items\": [{\"id\": \"good\", \"payload\": 1}]}");
        std::fs::write(ledger.path(), bytes).unwrap();
        let what = String::from_utf8_lossy(bytes);
        let error = block_on(claim(&ledger.store, "r", 1)).unwrap_err();
        assert!(matches!(error, Error::Unreadable { .. }), "{what}: {error}");
        let message = error.to_string();
        assert!(
            message.starts_with(&format!("{}: line ", ledger.path().display())) && message.contains(expected),
            "{what}: {message}"
        );
        assert!(block_on(add(&ledger.store, vec![numbered(2)])).is_err());
        assert_eq!(std::fs::read(ledger.path()).unwrap(), bytes, "{what}");

        let page = block_on(ledger.store.search(JobQuery::new().limit(10))).unwrap();
        assert_eq!(page.jobs.len(), 1, "the other queue is listed");
        assert_eq!(page.unreadable, [error], "the malformed queue is reported");
        let overview = block_on(ledger.store.queues(QueueFilter::default())).unwrap();
        assert_eq!((overview.queues.len(), overview.unreadable.len()), (1, 1));
        let good = block_on(ledger.store.job(JobId::new("good").unwrap())).unwrap();
        assert_eq!(good.job.standing.state, State::Ready);
    }
}

/// A crash can leave a partially written temporary file, which must not be read as a queue.
#[test]
fn temporary_and_unrelated_files_are_ignored() {
    let ledger = Ledger::new();
    ledger.add(vec![numbered(1)]);
    ledger.put("transactions/.q.json.new", "{\"items\": [{\"id\": \"half");
    ledger.put("transactions/notes.txt", "mine");
    ledger.put("queues/UPPER lower.json", "no queue has such a name");
    assert_eq!(ledger.claim(1).len(), 1);
    let overview = block_on(ledger.store.queues(QueueFilter::default())).unwrap();
    assert_eq!((overview.queues.len(), overview.unreadable.len()), (1, 0));
}

/// Without `.ledger.json`, numbering continues after the highest row in use.
#[test]
fn row_numbers_survive_loss_of_the_counter_file() {
    let ledger = Ledger::new();
    let first = ledger.add((0..3).map(numbered).collect());
    std::fs::remove_file(ledger.folder.path().join(".ledger.json")).unwrap();
    let more = ledger.add(vec![numbered(4)]);
    assert!(more[0].row() > first[2].row());
    ledger.assert_consistent();
}

#[test]
fn batch_reads_and_writes_the_file_once() {
    let ledger = Ledger::new();
    ledger.add((0..600).map(numbered).collect());
    let counted = |work: &dyn Fn(&FileStore)| {
        // A new store has nothing cached, like another process.
        let store = FileStore::open(ledger.folder.path(), Options::default()).unwrap();
        work(&store);
        let traffic = block_on(store.traffic()).unwrap();
        (traffic.reads, traffic.writes)
    };
    let claims = |store: &FileStore| assert_eq!(block_on(claim(store, "r", 500)).unwrap().len(), 500);
    assert_eq!(counted(&claims), (1, 1));
    let jobs = block_on(
        ledger.store.search(JobFilter { status: Some("claimed".into()), limit: 500, ..JobFilter::default() }.into()),
    );
    let done = |id: JobId| Settlement {
        id,
        claimant: acta_core::interface::Claimant::fence(1),
        outcome: Outcome::Succeeded(None),
    };
    let settlements: Vec<Settlement> =
        jobs.unwrap().jobs.into_iter().map(|found| done(found.job.identity.id)).collect();
    let settles = |store: &FileStore| {
        let wave = Wave { namespace: queue(), settlements: settlements.clone() };
        assert!(block_on(store.settle(wave)).unwrap().into_iter().all(|answer| answer.is_ok()));
    };
    assert_eq!(counted(&settles), (1, 1));
    let nothing = |store: &FileStore| {
        assert_eq!(block_on(store.recover(queue(), Contact::unbroken())).unwrap(), 0);
    };
    assert_eq!(counted(&nothing), (1, 0), "a no-op should not write");
}

#[test]
fn a_file_keeps_its_permissions() {
    use std::os::unix::fs::PermissionsExt;
    let ledger = Ledger::new();
    ledger.add(vec![numbered(1)]);
    std::fs::set_permissions(ledger.path(), std::fs::Permissions::from_mode(0o640)).unwrap();
    ledger.claim(1);
    assert_eq!(std::fs::metadata(ledger.path()).unwrap().permissions().mode() & 0o777, 0o640);
}

#[test]
fn invalid_directory_is_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("file");
    std::fs::write(&file, "").unwrap();
    let open = |path: &Path| FileStore::open(path, Options::default());
    assert!(open(&file).unwrap_err().is_unavailable());
    let below = open(&file.join("ledger")).unwrap();
    let error = block_on(add(&below, vec![numbered(1)])).unwrap_err();
    assert!(error.is_unavailable() && error.to_string().contains("file"), "{error}");
    assert!(block_on(below.queues(QueueFilter::default())).unwrap().queues.is_empty(), "a missing ledger is empty");
}

#[test]
fn reordered_lane_runs_in_the_new_order() {
    let ledger = Ledger::new();
    let in_lane = |number| spec! { lane: Some(label("a")), ..numbered(number) };
    let ids = ledger.add((0..3).map(in_lane).collect());
    let cancel = Operation {
        namespace: queue(),
        ids: vec![ids[0].clone()],
        action: Action::Cancel { force: false },
        actor: None,
        reason: None,
    };
    block_on(ledger.store.operate(cancel)).unwrap();
    ledger.edit(|text| {
        let swap = |text: String, one: &JobId, other: &JobId| {
            text.replace(one.as_str(), "x-x").replace(other.as_str(), one.as_str()).replace("x-x", other.as_str())
        };
        swap(text, &ids[1], &ids[2])
    });
    for expected in [&ids[2], &ids[1]] {
        let job = ledger.claim(5).remove(0);
        assert_eq!(&job.identity.id, expected);
        block_on(settle(&ledger.store, &job, Outcome::Succeeded(None))).unwrap();
    }
    ledger.assert_consistent();
}

/// One store numbers a manually added item while another enqueues.
#[test]
fn unsaved_row_numbers_do_not_collide() {
    let ledger = Ledger::new();
    ledger.add(vec![numbered(1)]);
    ledger.put("transactions/hand.json", r#"{"items": [{"id": "by-hand", "payload": 1}]}"#);
    let by_hand = JobId::new("by-hand").unwrap();
    // The read assigns a row number only in memory. The other store then saves new row numbers.
    assert!(ledger.item(&by_hand).contains("\"id\":\"by-hand\""));
    let other = FileStore::open(ledger.folder.path(), Options::default()).unwrap();
    block_on(add(&other, vec![numbered(2), numbered(3)])).unwrap();
    let hand = Namespace::transaction_queue("hand").unwrap();
    block_on(ledger.store.claim(acta_core::interface::Claim::one(hand, label("r")))).unwrap();
    ledger.assert_consistent();
}

/// Rereading the file must not restart the lease of an item that was manually set to claimed.
#[test]
fn manual_claim_expires() {
    let ledger = Ledger::new();
    ledger.put("transactions/q.json", r#"{"items": [{"id": "h", "payload": 1, "status": "claimed"}]}"#);
    for minute in 0..5 {
        let store = FileStore::open(
            ledger.folder.path(),
            Options { clock: Arc::clone(&ledger.clock) as _, random: Some(Box::new(Seeded::new(2))) },
        );
        assert!(block_on(claim(&store.unwrap(), "r", 1)).unwrap().is_empty(), "minute {minute}");
        ledger.clock.advance_ms(60_000);
    }
    assert_eq!(ledger.claim(1).len(), 1, "after five minutes");
}

#[test]
fn manual_completion_releases_a_while_live_key() {
    let ledger = Ledger::new();
    let keyed = || spec! { dedup: Some(Dedup { key: label("k"), while_live: true }), ..numbered(1) };
    ledger.add(vec![keyed()]);
    ledger.edit(|text| text.replace("\"pending\"", "\"successful\""));
    let enqueued = block_on(ledger.store.add(JobBatch::new(queue(), vec![keyed()]))).unwrap();
    assert!(enqueued[0].created);
    ledger.assert_consistent();
}

/// The outbox may still contain the row and deliver it again.
#[test]
fn manually_removed_delivery_is_still_deduplicated() {
    let ledger = Ledger::new();
    let deliver = || {
        let deliveries = vec![(delivery_key("shop", "m").unwrap(), numbered(1))];
        block_on(ledger.store.add_once(queue(), deliveries)).unwrap().remove(0)
    };
    let Delivered::Now { id, .. } = deliver() else { panic!() };
    ledger.edit(|text| {
        let from = text.find("    {\n").unwrap();
        let to = text.find("    }\n").unwrap() + "    }\n".len();
        format!("{}{}", &text[..from], &text[to..])
    });
    assert_eq!(deliver(), Delivered::Before(id));
}

/// A clock that edits the file during an operation, after the store has read it.
#[derive(Debug)]
struct EditingClock {
    path: PathBuf,
    asked: std::sync::atomic::AtomicUsize,
}

impl acta_core::Clock for EditingClock {
    fn now(&self) -> Timestamp {
        // The first call comes from loading the file, the second from the operation.
        if self.asked.fetch_add(1, std::sync::atomic::Ordering::SeqCst) == 1 {
            let text = std::fs::read_to_string(&self.path).unwrap();
            std::fs::write(&self.path, text.replace("\"payload\": 1", "\"payload\": \"edited\"")).unwrap();
        }
        Timestamp::from_millis(START)
    }
}

#[test]
fn concurrent_manual_edit_is_not_overwritten() {
    let ledger = Ledger::new();
    ledger.add(vec![numbered(1)]);
    let clock = EditingClock { path: ledger.path(), asked: 0.into() };
    let options = Options { clock: Arc::new(clock), random: Some(Box::new(Seeded::new(1))) };
    let store = FileStore::open(ledger.folder.path(), options).unwrap();
    let error = block_on(claim(&store, "r", 1)).unwrap_err();
    assert!(error.is_unavailable() && error.to_string().contains("was modified by another program"), "{error}");
    assert!(ledger.text().contains("\"payload\": \"edited\""));
    let job = block_on(claim(&store, "r", 1)).unwrap().remove(0);
    assert_eq!((job.identity.payload.as_str(), job.standing.fence), ("\"edited\"", 1));
}

#[test]
fn failed_write_leaves_the_file_unchanged() {
    let ledger = Ledger::new();
    ledger.add(vec![numbered(1)]);
    let before = ledger.text();
    let in_the_way = ledger.folder.path().join("transactions/.q.json.new");
    std::fs::create_dir(&in_the_way).unwrap();
    let error = block_on(claim(&ledger.store, "r", 1)).unwrap_err();
    assert!(error.is_unavailable() && error.to_string().contains(".q.json.new"), "{error}");
    assert_eq!(ledger.text(), before);
    std::fs::remove_dir(&in_the_way).unwrap();
    assert_eq!(ledger.claim(1)[0].standing.fence, 1);
}

#[test]
fn symbolic_link_is_preserved() {
    let ledger = Ledger::new();
    ledger.add(vec![numbered(1)]);
    let elsewhere = ledger.folder.path().join("elsewhere.txt");
    std::fs::rename(ledger.path(), &elsewhere).unwrap();
    std::os::unix::fs::symlink(&elsewhere, ledger.path()).unwrap();
    ledger.claim(1);
    assert!(ledger.path().is_symlink());
    assert!(std::fs::read_to_string(elsewhere).unwrap().contains("\"claimed\""));
}

#[test]
fn out_of_range_numbers_are_rejected() {
    let ledger = Ledger::new();
    ledger.add(vec![numbered(1)]);
    ledger.put(".ledger.json", "{\"lastNumber\": 18446744073709551615}");
    let error = block_on(add(&ledger.store, vec![numbered(2)])).unwrap_err();
    assert!(matches!(error, Error::Unreadable { .. }) && error.to_string().contains("lastNumber"), "{error}");
    for (broken, expected) in [
        (r#"{"items": [{"id": "a", "payload": 1, "fence": 18446744073709551615}]}"#, "fence"),
        (
            r#"{"items": [{"id": "a", "payload": 1}], "ledger": {"a": {"place": 18446744073709551615}}}"#,
            "field of a is out of range",
        ),
        (r#"{"items": [{"id": "a", "payload": 1, "lease": "0s"}]}"#, "must be greater than zero"),
        (r#"{"items": [{"id": "a", "payload": 1, "maxAttempts": 0}]}"#, "must be at least 1"),
        (r#"{"items": [{}]}"#, "line 1, column 12: the item has no \"id\""),
    ] {
        let ledger = Ledger::new();
        ledger.put("transactions/q.json", broken);
        let error = block_on(claim(&ledger.store, "r", 1)).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}
