//! Data that a later release has written survives this one's writes.

use std::path::Path;
use std::sync::Arc;

use acta_core::interface::{Action, Failure, Hold, Operation, Outcome, QueueFilter, Record};
use acta_core::model::{Dedup, FailureKind, Limit, Quota};
use acta_core::{
    Definition, JobId, ManualClock, Name, QueueConfig, Span, Store, StoreExt as _, SystemClock, Timestamp,
};
use acta_testkit::block_on;
use acta_testkit::postgres::sql;
use acta_testkit::spec;
use serde_json::{Value, json};

use crate::common::child::{add, claim, label, numbered, open, open_at, queue, settle};

fn read(path: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}

fn edit(path: &Path, change: impl FnOnce(&mut Value)) {
    let mut document = read(path);
    change(&mut document);
    std::fs::write(path, serde_json::to_vec_pretty(&document).unwrap()).unwrap();
}

/// The JSON pointers of the members named `later`.
fn later(value: &Value) -> Vec<String> {
    let inside = |step: String, value| later(value).into_iter().map(move |rest| format!("/{step}{rest}"));
    match value {
        Value::Object(members) => {
            let own = members.contains_key("later").then(String::new);
            own.into_iter().chain(members.iter().flat_map(|(name, value)| inside(name.clone(), value))).collect()
        }
        Value::Array(all) => {
            all.iter().enumerate().flat_map(|(index, value)| inside(index.to_string(), value)).collect()
        }
        _ => Vec::new(),
    }
}

async fn configure(store: &dyn Store, change: impl FnOnce(&mut QueueConfig)) {
    let before = store.config(queue()).await.unwrap();
    let mut after = before.clone();
    change(&mut after);
    assert!(store.swap_config(queue(), before, after).await.unwrap());
}

async fn act(store: &dyn Store, id: &JobId, action: Action) {
    let operation = Operation { namespace: queue(), ids: vec![id.clone()], action, actor: None, reason: None };
    store.operate(operation).await.unwrap().remove(0).unwrap();
}

fn define(store: &dyn Store, max_attempts: u32) {
    let definition = Definition { max_attempts: Some(max_attempts), ..Definition::new(Name::trusted("mail")) };
    block_on(store.define(definition)).unwrap();
}

#[test]
fn a_queue_file_keeps_unknown_data_at_every_level_for_as_long_as_its_job() {
    let (folder, clock) = (tempfile::tempdir().unwrap(), Arc::new(ManualClock::new(Timestamp::from_millis(1_000))));
    let (store, path) = (open_at(folder.path(), Arc::clone(&clock) as _), folder.path().join("transactions/q.json"));
    let keyed = spec! { dedup: Some(Dedup { key: label("k"), while_live: false }), ..numbered(2) };
    let ids = block_on(async {
        let ids = add(&*store, vec![numbered(1), keyed]).await.unwrap();
        let job = claim(&*store, "robot", 1).await.unwrap().remove(0);
        settle(&*store, &job, Outcome::Failed(Failure::new(FailureKind::Business, "no"))).await.unwrap();
        act(&*store, &ids[1], Action::Pause).await;
        ids
    });
    let (failed, paused) = (ids[0].as_str(), ids[1].as_str());
    edit(&path, |file| {
        file["later"] = json!(1);
        file["settings"] = json!({"later": 2});
        file["items"][0]["exception"]["later"] = json!(3);
        file["items"][1]["later"] = json!(4);
        file["ledger"][failed]["later"] = json!(5);
        file["ledger"][paused] = json!({"later": 6, "attributes": {"later": 7}});
        file["keys"]["k"]["later"] = json!(8);
        file["events"][1]["later"] = json!(9);
        let event = |item| json!({"item": item, "at": "1970-01-01T00:00:01.000Z", "event": "edited"});
        file["events"].as_array_mut().unwrap().extend([event(failed), event(paused)]);
    });
    let before = later(&read(&path));
    assert_eq!(before.len(), 9);
    let events = |id: &str| -> Vec<Value> {
        let all = read(&path)["events"].take();
        all.as_array().unwrap().iter().filter(|event| event["item"] == id).map(|event| event["event"].clone()).collect()
    };

    block_on(act(&*store, &ids[1], Action::Resume));
    block_on(add(&*store, vec![numbered(3)])).unwrap();
    assert_eq!(later(&read(&path)), before);
    assert_eq!(events(paused), ["paused", "edited", "resumed"]);
    assert_eq!(events(failed), ["failed", "edited"]);
    assert_eq!(block_on(store.history(ids[1].clone())).unwrap().len(), 2);
    assert_eq!(block_on(store.examine()).unwrap(), []);
    let text = std::fs::read_to_string(&path).unwrap();
    assert!(
        text.starts_with("{\n  \"items\": [\n    {\n      \"id\"") && text.contains("\n        \"later\": 3\n"),
        "{text}"
    );

    clock.advance_ms(400 * 86_400_000);
    let settings = acta_core::QueueSettings { lease: None, retention: Some("30d".parse().unwrap()) };
    block_on(acta_testkit::fixture::set_defaults(&*store, queue(), settings)).unwrap();
    assert_eq!(block_on(store.prune(queue(), 10)).unwrap().0, 1);
    assert!(!std::fs::read_to_string(&path).unwrap().contains(failed));
    assert_eq!(later(&read(&path)).len(), 7);
}

#[test]
fn the_shared_file_keeps_unknown_data_for_as_long_as_its_owner() {
    let folder = tempfile::tempdir().unwrap();
    let (store, path) = (open(folder.path()), folder.path().join(".ledger.json"));
    let put = |key: &str| assert!(block_on(store.swap_record(None, Record::new("kind", key, &1).unwrap())).unwrap());
    block_on(configure(&*store, |config| {
        config.limits.push(Limit::new("l", Quota::default().concurrency(1)).unwrap());
    }));
    define(&*store, 1);
    put("b");
    edit(&path, |file| {
        for pointer in [
            "",
            "/format",
            "/definitions/0",
            "/records/0",
            "/policies/transactions~1q",
            "/policies/transactions~1q/limits/0",
        ] {
            file.pointer_mut(pointer).unwrap()["later"] = json!(true);
        }
    });
    define(&*store, 2);
    put("a");
    block_on(configure(&*store, |config| config.limits[0].quota.concurrency = Some(2)));
    let mut kept = vec![
        "",
        "/definitions/0",
        "/format",
        "/policies/transactions/q",
        "/policies/transactions/q/limits/0",
        "/records/1",
    ];
    assert_eq!(later(&read(&path)), kept);

    block_on(configure(&*store, |config| config.limits.clear()));
    kept.remove(4);
    assert_eq!(later(&read(&path)), kept);
    block_on(store.delete_queue(queue(), false)).unwrap();
    block_on(configure(&*store, |config| config.unique_keys = true));
    kept.remove(3);
    assert_eq!(later(&read(&path)), kept);
}

/// `run` executes SQL, in which `@` stands for the prefix of the ledger's tables.
fn a_database_keeps_unknown_settings_and_hides_unknown_events(store: &dyn Store, run: impl Fn(&str) -> String) {
    let id = block_on(add(store, vec![numbered(1)])).unwrap().remove(0);
    block_on(act(store, &id, Action::Pause));
    run(r#"UPDATE @namespaces SET policy = '{"later": 1, "maxAttempts": 2}'"#);
    run("UPDATE @events SET kind = 'edited'");
    block_on(act(store, &id, Action::Resume));
    block_on(configure(store, |config| {
        (config.max_attempts, config.key_retention) = (None, Some(Span::from_millis(1_000)));
    }));
    let policy: Value = serde_json::from_str(&run("SELECT policy FROM @namespaces")).unwrap();
    assert_eq!(policy, json!({"later": 1, "keyRetention": "1s"}));
    assert_eq!(block_on(store.history(id.clone())).unwrap().len(), 1);

    block_on(store.hold(Hold { namespace: queue(), lane: None, paused: true, actor: None, reason: None })).unwrap();
    run("INSERT INTO @events (ns, at, kind) VALUES (1, 1, 'throttled')");
    block_on(store.queues(QueueFilter { namespace: None, activity: Some(1) })).unwrap();
    block_on(store.diagnose(id)).unwrap();
    assert!(
        block_on(acta_core::interface::parts::contents(store, queue())).is_err(),
        "in a ledger of this format, they are damage"
    );
    run("UPDATE @ledger SET format = format + 1");
    assert_eq!(block_on(acta_core::interface::parts::contents(store, queue())).unwrap().history.len(), 2);
}

#[test]
fn sqlite_keeps_unknown_settings() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("acta.db");
    let (store, connection) = (open(&path), rusqlite::Connection::open(&path).unwrap());
    let run = |sql: &str| {
        let mut statement = connection.prepare(&sql.replace('@', "acta_")).unwrap();
        statement.query_map([], |row| row.get::<_, String>(0)).unwrap().map(Result::unwrap).collect::<String>()
    };
    a_database_keeps_unknown_settings_and_hides_unknown_events(&*store, run);
    define(&*store, 1);
    run("UPDATE @names SET definition = json_set(definition, '$.later', 1)");
    define(&*store, 2);
    assert_eq!(later(&serde_json::from_str(&run("SELECT definition FROM @names")).unwrap()), [""]);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn postgres_keeps_unknown_settings() {
    let database = crate::common::session::ledger();
    let address: acta_store::Address = database.url().parse().unwrap();
    let store = block_on(address.open(Arc::new(SystemClock))).unwrap();
    let run = |script: &str| sql(&database.url(), &script.replace('@', "acta.")).unwrap().concat();
    a_database_keeps_unknown_settings_and_hides_unknown_events(&*store, run);
}
