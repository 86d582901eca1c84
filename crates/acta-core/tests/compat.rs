//! Programs and stores that were written for the earlier forms of calls work with those that use the current ones.
#![allow(deprecated)]

use std::sync::Arc;

use acta_core::explain::{CauseCode, Explanation, LaneView, Reason};
use acta_core::history::Entry;
use acta_core::relay::{Batch, RelayLease, Row, Staged, ValidatedRows};
use acta_core::rows::KeyRecord;
use acta_core::snapshot::{Memory, MemoryStore, SnapshotStore};
#[allow(clippy::wildcard_imports)]
use acta_core::store::*;
use acta_core::{
    Definition, JobId, Json, Label, ManualClock, Name, Namespace, QueueConfig, Result, Seeded, Span, State, Timestamp,
};
use futures_util::FutureExt as _;

/// Implements the required methods and the listed ones by forwarding.
macro_rules! wrapper {
    ($wrapper:ident { $($more:tt)* }) => {
        wrapper! { @all $wrapper
            $($more)*
            claim(claim: Claim) -> ClaimAnswer;
            settle(wave: Wave) -> Vec<Result<SettleAnswer>>;
            exchange(wave: Wave, claim: Claim) -> (Vec<Result<SettleAnswer>>, ClaimAnswer);
            heartbeat(beats: Heartbeats) -> Vec<Result<Beat>>;
            report(report: Report, ran: Option<(Timestamp, Timestamp)>) -> acta_core::store::Reported;
            changed(queue: Namespace, seen: Option<u64>) -> u64;
            job(id: JobId) -> Found;
            history(id: JobId) -> Vec<Entry>;
            steps(id: JobId) -> Vec<(String, Json)>;
            key_holder(queue: Namespace, key: Label) -> Option<JobId>;
            lanes(filter: LaneFilter) -> Vec<LaneView>;
            queues(filter: QueueFilter) -> Overview;
        }
    };
    (@all $wrapper:ident $($name:ident($($argument:ident: $type:ty),*) -> $answer:ty;)*) => {
        struct $wrapper(Box<dyn Store>);

        #[async_trait::async_trait]
        impl Store for $wrapper {
            $(async fn $name(&self, $($argument: $type),*) -> Result<$answer> {
                self.0.$name($($argument),*).await
            })*

            fn is_parallel(&self) -> bool {
                false
            }
        }
    };
}

wrapper!(Earlier {
    enqueue(batch: Enqueue) -> Vec<Enqueued>;
    deliver(deliver: Deliver) -> Vec<Delivered>;
    jobs(filter: JobFilter) -> Page;
    explain(id: JobId) -> Explanation;
    policy(queue: Namespace) -> QueueConfig;
    swap_policy(queue: Namespace, expected: QueueConfig, policy: QueueConfig) -> bool;
    define(define: Define) -> ();
});
wrapper!(OnlyPolicy { policy(queue: Namespace) -> QueueConfig; });
wrapper!(Neither {});
wrapper!(Exporting {
    search(query: JobQuery) -> Page;
    export(queue: Option<Namespace>) -> ExportChunk;
});

fn current() -> Box<dyn Store> {
    Box::new(MemoryStore::new(Arc::new(ManualClock::new(Timestamp::from_millis(0))), Box::new(Seeded::new(1))))
}

/// The in-memory store never waits.
fn run<T>(call: impl Future<Output = T>) -> T {
    call.now_or_never().unwrap()
}

fn queue() -> Namespace {
    "q".parse().unwrap()
}

fn config(text: &str) -> QueueConfig {
    serde_json::from_str(text).unwrap()
}

#[test]
fn a_store_with_the_current_forms_answers_the_earlier_calls() {
    let (store, job) = (current(), NewJob { priority: Some(7), ..NewJob::new(Json::null()) });
    let id = run(store.enqueue(Enqueue { namespace: queue(), jobs: vec![job.clone()] })).unwrap().remove(0).id;
    assert_eq!(run(store.explain(id)).unwrap().reason, Reason::Next);
    let deliver = |deliveries| run(store.deliver(Deliver { namespace: queue(), deliveries })).unwrap();
    assert_eq!(deliver(Deliveries::Close(vec![Label::trusted("a")])), [Delivered::Closed]);
    let arrived = deliver(Deliveries::Arrive(["a", "b"].map(|key| (Label::trusted(key), job.clone())).into()));
    assert!(matches!(arrived[..], [Delivered::Closed, Delivered::Now { created: true, .. }]), "{arrived:?}");
    let page = run(store.jobs(JobFilter { limit: 9, ..JobFilter::default() })).unwrap();
    assert_eq!(page.jobs.iter().map(|found| found.job.standing.priority).collect::<Vec<_>>(), [7, 7]);

    assert_eq!(run(store.swap_config(queue(), config("{}"), config(r#"{"lease": "1m"}"#))), Ok(true));
    let policy = config(r#"{"maxAttempts": 2}"#);
    for is_first in [true, false] {
        assert_eq!(run(store.swap_policy(queue(), config("{}"), policy.clone())), Ok(is_first));
    }
    assert_eq!(run(store.policy(queue())), Ok(policy));
    assert_eq!(run(store.config(queue())), Ok(config(r#"{"lease": "1m", "maxAttempts": 2}"#)));
}

#[test]
fn a_store_that_cannot_list_keys_still_knows_those_of_pruned_jobs() {
    let (store, key) = (current(), Label::trusted("0041"));
    let id = run(store.add(JobBatch::new(queue(), vec![JobSpec::new(Json::null())]))).unwrap().remove(0).id;
    let mut chunk = run(store.export(Some(queue()))).unwrap();
    let pruned = KeyRecord { id, state: State::Succeeded, digest: 7, expires_at: Some(Timestamp::from_millis(9)) };
    chunk.contents.as_mut().unwrap().keys.insert(key.clone(), pruned);
    let store = current();
    run(store.mark(Mark::Arriving { from: "elsewhere".into() })).unwrap();
    run(store.import(chunk)).unwrap();
    let store = Exporting(store);
    // The export and its reader take turns.
    let mut listing = store.keys_after(queue(), String::new(), 9);
    assert_eq!((0..9).find_map(|_| listing.as_mut().now_or_never()), Some(Ok(vec![key])));
    let without_export = Earlier(current());
    run(without_export.add(JobBatch::new(queue(), vec![JobSpec::new(Json::null())]))).unwrap();
    assert_eq!(run(without_export.keys_after(queue(), String::new(), 9)), Ok(vec![]));
}

#[test]
fn stores_with_the_earlier_forms_answer_the_current_calls_and_refuse_what_they_would_lose() {
    let (store, mut job) = (Earlier(Box::new(Earlier(current()))), JobSpec::new(Json::null()));
    let id = run(store.add(JobBatch::new(queue(), vec![job.clone()]))).unwrap().remove(0).id;
    assert_eq!(run(store.diagnose(id)).unwrap().reason, CauseCode::Next);
    assert_eq!(run(store.close_deliveries(queue(), vec![Label::trusted("a")])), Ok(vec![Delivered::Closed]));
    run(store.add_once(queue(), ["a", "b"].map(|key| (Label::trusted(key), job.clone())).into())).unwrap();
    assert_eq!(run(store.search(JobQuery::new())).unwrap().jobs.len(), 2);
    let settings = config(r#"{"lease": "1m", "maxAttempts": 2}"#);
    assert_eq!(run(store.swap_config(queue(), config("{}"), settings.clone())), Ok(true));
    assert_eq!(run(store.config(queue())), Ok(settings));
    assert_eq!(run(store.policies(vec![queue()])), Ok(vec![config(r#"{"maxAttempts": 2}"#)]));

    job.attributes.timeout = Some(Span::from_millis(1));
    assert!(run(store.add(JobBatch::new(queue(), vec![job.clone()]))).unwrap_err().is_unsupported());
    assert!(run(store.add_once(queue(), vec![(Label::trusted("c"), job)])).unwrap_err().is_unsupported());
    assert!(run(store.search(JobQuery::new().oldest_first())).unwrap_err().is_unsupported());
}

#[test]
fn a_store_with_neither_form_refuses_the_call() {
    let store = Neither(current());
    for (error, method) in [
        (run(store.add(JobBatch::new(queue(), Vec::new()))).unwrap_err(), "add"),
        (run(store.enqueue(Enqueue { namespace: queue(), jobs: Vec::new() })).unwrap_err(), "add"),
        (run(store.add_once(queue(), Vec::new())).unwrap_err(), "add_once"),
        (run(store.close_deliveries(queue(), Vec::new())).unwrap_err(), "close_deliveries"),
        (run(store.search(JobQuery::new())).unwrap_err(), "search"),
        (run(store.diagnose(JobId::trusted("a"))).unwrap_err(), "diagnose"),
        (run(store.config(queue())).unwrap_err(), "policies"),
        (run(OnlyPolicy(current()).swap_config(queue(), config("{}"), config("{}"))).unwrap_err(), "swap_config"),
    ] {
        assert!(error.is_unsupported() && error.to_string().ends_with(method), "{error}");
    }
}

#[test]
fn a_snapshot_store_answers_the_earlier_calls() {
    let clock = Arc::new(ManualClock::new(Timestamp::from_millis(0)));
    let mut store = SnapshotStore::new(Memory::default(), clock, Box::new(Seeded::new(1)));
    let job = NewJob { priority: Some(7), ..NewJob::new(Json::null()) };
    let id = store.enqueue(&Enqueue { namespace: queue(), jobs: vec![job.clone()] }).unwrap().remove(0).id;
    assert_eq!(store.explain(&id).unwrap().reason, Reason::Next);
    let mut deliver = |deliveries| store.deliver(&Deliver { namespace: queue(), deliveries }).unwrap();
    assert_eq!(deliver(Deliveries::Close(vec![Label::trusted("a")])), [Delivered::Closed]);
    let arrived = deliver(Deliveries::Arrive(["a", "b"].map(|key| (Label::trusted(key), job.clone())).into()));
    assert!(matches!(arrived[..], [Delivered::Closed, Delivered::Now { created: true, .. }]), "{arrived:?}");
    let page = store.jobs(&JobFilter { limit: 9, ..JobFilter::default() }).unwrap();
    assert_eq!(page.jobs.iter().map(|found| found.job.standing.priority).collect::<Vec<_>>(), [7, 7]);
}

#[test]
fn a_later_cause_is_explained_as_the_nearest_earlier_reason() {
    let store = current();
    let id = run(store.add(JobBatch::new(queue(), vec![JobSpec::new(Json::null()); 2]))).unwrap().remove(1).id;
    let behind = run(store.diagnose(id)).unwrap();
    assert!(behind.blocker.is_some());
    for (cause, has_blocker, expected) in [
        (CauseCode::Paused, false, Reason::Paused),
        (CauseCode::LaneHeld, false, Reason::BehindHead),
        (CauseCode::TakingTurns, false, Reason::BehindOthers),
        (CauseCode::WaitingForDependencies, true, Reason::WaitingForSignal),
        (CauseCode::WaitingForChildren, true, Reason::WaitingForSignal),
        (CauseCode::Limited, true, Reason::BehindOthers),
        (CauseCode::Limited, false, Reason::Deferred),
        (CauseCode::Suspended, false, Reason::Deferred),
    ] {
        let mut diagnosis = behind.clone();
        (diagnosis.reason, diagnosis.blocker) = (cause, behind.blocker.clone().filter(|_| has_blocker));
        assert_eq!(Explanation::from(diagnosis).reason, expected, "{cause:?}");
    }
}

#[test]
fn a_relay_with_the_earlier_forms_gets_whole_jobs_in_batches() {
    let job = NewJob { lane: Some(Label::trusted("l")), max_attempts: Some(2), ..NewJob::new(Json::null()) };
    let Staged { namespace, name, payload, lane, dedup_key, options } = Staged::of(&queue(), &job).unwrap();
    let (options, now) = (options.map(|text| text.replace('{', r#"{"timeout": "1s", "#)), Timestamp::from_millis(0));
    let row = Row {
        id: 0,
        message: "m".into(),
        namespace,
        name,
        payload,
        lane,
        dedup_key,
        options,
        refusals: 0,
        staged_at: now,
        requeued_at: None,
        has_behind: false,
    };
    let held = RelayLease { since: now, now };
    let valid = row.judge("shop", held).unwrap();
    assert_eq!(format!("{:?}", valid.job), format!("{job:?}"));
    assert_eq!(row.job(&valid).attributes.timeout, Some(Span::from_millis(1_000)));

    let rows = [(1, "1"), (2, "1"), (3, "{")].map(|(id, payload)| Row { id, payload: payload.into(), ..row.clone() });
    let ValidatedRows { mut batches, bad, ids } = ValidatedRows::of(rows.into(), "shop", held, false);
    assert_eq!((batches.len(), bad[0].0.id, ids), (1, 3, vec![1, 2, 3]));
    let cut = Batch::of(batches.remove(0).rows, true)[0].cut(0).unwrap();
    assert_eq!((cut.refused.id, cut.behind), (1, vec![2]));
}

#[test]
fn a_timeout_is_part_of_a_definition_and_not_of_its_name() {
    let plain = Definition::new(Name::trusted("n"));
    let timed = plain.clone().with_timeout(Some(Span::from_millis(0)));
    assert_eq!((timed.timeout(), &timed.name), (Some(Span::from_millis(0)), &plain.name));
    assert_ne!(timed, plain);
    assert_eq!(Definition::new(timed.name), plain);
}
