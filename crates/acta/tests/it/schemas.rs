//! A queue's schema, from a Rust application.

use std::sync::{Arc, Mutex};

use acta::ops::JobSpec;
use acta::{Job, Ledger, Worker};
use acta_core::interface::JobBatch;
use acta_core::{Json, Name, State};
use serde_json::{Value, json};

use crate::common::{Order, drain, memory};

async fn set_schema(ledger: &Ledger, schema: Value) -> acta::Result<()> {
    let patch = [("schema".into(), schema)].into_iter().collect();
    ledger.queue(Order::QUEUE)?.configure(|config| config.patch(&patch)).await.map(drop)
}

fn up_to(maximum: u32) -> Value {
    json!({ "properties": { "number": { "maximum": maximum } } })
}

#[test]
fn another_process_follows_a_schema_as_soon_as_it_is_set() {
    memory(|bench| async move {
        let application = Ledger::over(Arc::clone(bench.direct.store()));
        let id = application.enqueue(&Order::new(1)).await.unwrap().id;
        set_schema(&bench.direct, up_to(9)).await.unwrap();
        let orders = [Order::new(9), Order::new(10)];
        let (good, bad) = tokio::join!(application.enqueue(&orders[0]), application.enqueue(&orders[1]));
        assert!(good.is_ok() && bad.unwrap_err().to_string().contains(r#""number" breaks the rule maximum"#));
        assert!(application.enqueue_many(&orders).await.unwrap_err().to_string().starts_with("element 1"));
        let payload = Json::new(r#"{"number": 10}"#).unwrap();
        assert!(application.jobs().edit(&id, payload.clone()).await.unwrap_err().is_invalid());
        application.cancel(&id).await.unwrap();
        assert!(application.jobs().correct(&id, payload).await.unwrap_err().is_invalid());
        set_schema(&bench.direct, Value::Null).await.unwrap();
        application.enqueue(&orders[1]).await.unwrap();
    });
}

#[test]
fn a_job_that_was_not_checked_fails_before_its_handler_runs() {
    memory(|bench| async move {
        set_schema(&bench.direct, up_to(9)).await.unwrap();
        let jobs = [10, 11, 1, 12, 2].map(|number| {
            let mut job = JobSpec::new(Json::new(json!(Order::new(number)).to_string()).unwrap());
            job.name = Some(Name::trusted(Order::NAME));
            job
        });
        let added = bench.direct.store().add(JobBatch::new(Order::QUEUE.parse().unwrap(), jobs.into())).await.unwrap();
        let ran = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&ran);
        let worker = Worker::new(&bench.direct, Order::QUEUE).concurrency(1).handle(move |order: Order, _| {
            log.lock().unwrap().push(order.number);
            async { Ok(()) }
        });
        drain(worker).await;
        assert_eq!(*ran.lock().unwrap(), [1, 2]);
        let failed = bench.direct.jobs().get(&added[3].id).await.unwrap();
        assert_eq!((failed.state(), failed.exception().unwrap().code.as_deref()), (State::Failed, Some("schema")));
    });
}

#[test]
fn a_schema_that_is_invalid_or_would_fail_queued_jobs_is_refused() {
    memory(|bench| async move {
        bench.direct.enqueue(&Order::new(10)).await.unwrap();
        for (schema, expected) in [
            (json!({ "properties": { "a": { "type": "money" } } }), "#/properties/a/type"),
            (json!({ "$ref": "https://schemas.invalid/order.json" }), "only to its own parts"),
            (json!({ "$ref": "file:///order.json" }), "only to its own parts"),
            (json!({ "title": "x".repeat(40_000) }), "at most 32768 bytes"),
            (json!("order.json"), "must be a JSON object"),
            (up_to(9), "pause the queue"),
        ] {
            let error = set_schema(&bench.direct, schema).await.unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
        bench.direct.queue(Order::QUEUE).unwrap().pause().await.unwrap();
        set_schema(&bench.direct, up_to(9)).await.unwrap();
    });
}

#[test]
fn a_refusal_names_only_real_faults_and_leaves_the_next_verdict_alone() {
    memory(|bench| async move {
        let numbers = json!({ "anyOf": [{ "items": { "type": "number" } }, { "type": "null" }] });
        let members =
            json!({ "a": { "maximum": 1 }, "b": numbers, "c": { "type": "array", "contains": { "const": 1 } } });
        let parts = ["a", "b", "c"].map(|name| json!({ "properties": { name: members[name] } }));
        set_schema(&bench.direct, json!({ "allOf": parts, "not": { "required": ["d"] } })).await.unwrap();
        let schema = bench.direct.queue(Order::QUEUE).unwrap().schema().await.unwrap().unwrap();
        let misfit = |payload: Value| schema.misfit(&Json::new(payload.to_string()).unwrap());

        let why = misfit(json!({ "a": 2, "b": vec!["x"; 5_000], "c": [1] })).unwrap();
        assert!(why.contains(r#""a" breaks the rule maximum (2 is"#) && why.contains(r#""b" breaks"#), "{why}");
        assert_eq!(why.split("; ").count(), 2, "{why}");
        assert_eq!(misfit(json!({ "b": vec![1; 5_000], "c": [1] })), None);
        assert!(misfit(json!({ "c": [2] })).unwrap().contains(r#""c" breaks the rule contains"#));
    });
}

#[test]
fn a_refusal_names_the_place_and_the_cause() {
    let address = json!({ "properties": { "zip": { "type": "string" } }, "required": ["zip"] });
    let optional = json!({ "properties": { "a": { "anyOf": [address, { "type": "null" }] } } });
    let pair =
        json!({ "$schema": "http://json-schema.org/draft-07/schema#", "items": [{}, {}], "additionalItems": false });
    for (schema, payload, expected) in [
        (optional.clone(), json!({ "a": { "zip": 1 } }), r#""a.zip" breaks the rule type (1 is"#),
        (optional, json!({ "a": {} }), r#""a" breaks the rule required ("zip""#),
        (pair, json!([1, 2, 3]), "at most 2 items"),
        (json!({ "propertyNames": { "maxLength": 3 } }), json!({ "abcdef": 1 }), r#""abcdef" is longer than 3"#),
        (json!({ "maxLength": 5 }), json!("x".repeat(500)), "is longer than 5"),
    ] {
        let schema = acta::internal::Schema::new(Arc::new(schema)).unwrap();
        let why = schema.misfit(&Json::new(payload.to_string()).unwrap()).unwrap();
        assert!(why.contains(expected), "{why}");
    }
}
