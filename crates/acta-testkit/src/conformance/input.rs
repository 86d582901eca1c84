//! Input is stored verbatim, or rejected with the location of the error.

use acta_core::interface::{JobFilter, QueueFilter};
use acta_core::model::JobSpec;
use acta_core::{Backoff, Definition, Item, Json, Label, Name, Namespace, Span, State, StoreExt as _};

use crate::fixture::{Fixture, json, label, namespace, new_job, with_key};
use crate::spec;

const Q: &str = "queues/q";

/// Large numbers, duplicate keys, escapes and whitespace are preserved.
pub async fn payloads_are_preserved_byte_for_byte(fixture: Fixture) {
    let deep = format!("{}{}", "[".repeat(Json::MAX_DEPTH), "]".repeat(Json::MAX_DEPTH));
    let large = format!("\"{}\"", "x".repeat(Json::MAX_BYTES - 2));
    for text in [
        "9223372036854775808",
        "1e400",
        r#"{"a":1,"a":2}"#,
        r#""\u0000""#,
        r#"{"\u0000":["\u0000"]}"#,
        r#""\ud800""#,
        "{ \"z\" :\t1 ,\r\n \"a\":[ ] }",
        r#"{"id":9007199254740993,"m":-9223372036854775808,"d":0.1,"e":1e2,"z":1.0}"#,
        "\"名前 \u{7f}\u{9b}\u{2028}\"",
        &deep,
        &large,
    ] {
        let id = fixture.add_one(Q, JobSpec::new(json(text))).await;
        let job = fixture.claim_one(Q, "r").await;
        assert_eq!(job.identity.payload.as_str(), text);
        assert_eq!(fixture.found(&id).await.job.identity.payload.as_str(), text);
        let item = serde_json::to_string(&fixture.item(&id).await).unwrap();
        assert!(item.contains(&format!("\"payload\":{text},")));
        let outcome = acta_core::interface::Outcome::Succeeded(Some(json(text)));
        fixture.settle(Q, &job, outcome).await.unwrap();
        assert_eq!(fixture.item(&id).await.output.unwrap().as_str(), text);
    }
}

/// Quotes, SQL comments, wildcards and paths have no special meaning in a label.
pub async fn labels_are_literal(fixture: Fixture) {
    let hostile = [
        "o'brien",
        "x'); DROP TABLE acta_jobs;--",
        "\"",
        "\\",
        "$1",
        "%",
        "_",
        "?1",
        ";",
        "`",
        "../x",
        "1",
        "001",
        "1e8",
        "NULL",
        " lead and trail ",
        "名前",
        "É",
        "E\u{301}",
    ];
    for text in hostile {
        let job = spec! { lane: Some(label(text)), key: Some(label(text)), ..with_key(text) };
        let id = fixture.add_one(Q, job).await;
        let item = fixture.item(&id).await;
        let expected = Some(label(text));
        assert_eq!((&item.lane, &item.key, &item.dedup_key), (&expected, &expected, &expected));
        for filter in [
            JobFilter { lane: expected.clone(), ..JobFilter::default() },
            JobFilter { key: expected.clone(), ..JobFilter::default() },
        ] {
            let page = fixture.store.search(JobFilter { limit: 100, ..filter }.into()).await.unwrap();
            assert_eq!(page.jobs.iter().map(|found| &found.job.identity.id).collect::<Vec<_>>(), [&id], "{text}");
        }
        assert_eq!(fixture.store.key_holder(namespace(Q), label(text)).await, Ok(Some(id.clone())));
        let job = fixture.claim_one(Q, text).await;
        assert_eq!((job.identity.id.clone(), job.standing.claimed_by.clone()), (id, expected));
        fixture.done(Q, &job).await;
    }
    assert_eq!(fixture.all(Q).await.len(), hostile.len());
}

/// A claim returns the trace context given at enqueue.
pub async fn traceparent_is_stored_with_the_job(fixture: Fixture) {
    let parent = acta_core::Traceparent::new("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01").unwrap();
    let traced = spec! { traceparent: Some(parent.clone()), ..new_job() };
    let ids = [
        fixture.add_one(Q, traced.clone()).await,
        fixture.add_one(Q, spec! { lane: Some(label("A")), ..traced }).await,
    ];
    let plain = fixture.add_one(Q, new_job()).await;
    for id in ids {
        assert_eq!(fixture.item(&id).await.traceparent.as_ref(), Some(&parent));
        assert_eq!(fixture.claim_one(Q, "r").await.identity.traceparent.as_ref(), Some(&parent));
    }
    assert_eq!(fixture.claim_one(Q, "r").await.identity.traceparent, None);
    assert_eq!(fixture.item(&plain).await.traceparent, None);
}

/// A name that differs from an existing one only by case is rejected, with the existing spelling as a hint.
pub async fn names_that_differ_by_case_are_refused(fixture: Fixture) {
    fixture.add_one("queues/Mail", new_job()).await;
    for path in ["queues/mail", "queues/MAIL"] {
        let refusal = fixture.try_add(path, vec![new_job()]).await.unwrap_err();
        assert!(refusal.is_invalid(), "{refusal}");
        assert_eq!(refusal.hint().as_deref(), Some("write \"jobs/Mail\""));
        let claim = acta_core::interface::Claim::one(namespace(path), label("r"));
        assert!(fixture.store.claim(claim).await.unwrap_err().is_invalid());
        let filter = JobFilter { namespace: Some(namespace(path)), ..JobFilter::default() };
        assert!(fixture.store.search(filter.into()).await.unwrap_err().is_invalid());
    }
    assert!(fixture.try_add("transactions/mail", vec![new_job()]).await.is_ok(), "queue kinds have separate names");
    let named = |name: &str| spec! { name: Some(Name::new("name", name).unwrap()), ..new_job() };
    fixture.add_one("plain", named("Report")).await;
    assert!(fixture.try_add("plain", vec![named("report")]).await.unwrap_err().is_invalid());
    let definition = Definition::new(Name::new("name", "REPORT").unwrap());
    assert!(fixture.store.define(definition).await.unwrap_err().is_invalid());
    for bad in ["../x", "queues/a/b", "a b", "", "queues/", "é", "a\0"] {
        assert!(bad.parse::<Namespace>().is_err(), "{bad}");
    }
    assert!(Label::new("robot", "a\0b").is_err());
}

/// Timestamps round-trip exactly, and a job becomes due at the exact millisecond.
pub async fn timestamps_have_millisecond_precision(fixture: Fixture) {
    for delay in [1, 250, 500, 999, 1_500] {
        let run_at = acta_core::Clock::now(fixture.clock.as_ref()).plus_ms(delay);
        let id = fixture.add_one(Q, spec! { run_at: Some(run_at), ..new_job() }).await;
        assert_eq!(fixture.item(&id).await.run_at, Some(run_at));
        fixture.clock.advance_ms(delay - 1);
        assert!(fixture.claim(Q, "r", 1).await.is_empty(), "{delay}");
        fixture.clock.advance_ms(1);
        assert_eq!(fixture.claim_one(Q, "r").await.identity.id, id);
    }
    let far = acta_core::Timestamp::MAX;
    let id = fixture.add_one(Q, spec! { run_at: Some(far), ..new_job() }).await;
    assert_eq!(fixture.item(&id).await.run_at, Some(far));
    assert_eq!(fixture.state(&id).await, State::Scheduled);
}

/// A batch is atomic, and the error contains the index of the invalid job.
pub async fn invalid_job_fails_the_batch(fixture: Fixture) {
    let bad = [
        spec! { priority: Some(1), ..new_job() },
        spec! { max_attempts: Some(0), ..new_job() },
        spec! { lease: Some(Span::from_millis(0)), ..new_job() },
    ];
    for job in bad {
        let refusal = fixture.try_add(Q, vec![new_job(), with_key("k"), job]).await.unwrap_err();
        assert!(refusal.is_invalid() && refusal.to_string().contains("element 2"), "{refusal}");
    }
    let named = |name: &str| spec! { name: Some(Name::new("name", name).unwrap()), ..new_job() };
    let refusal = fixture.try_add(Q, vec![named("Foo"), named("foo")]).await.unwrap_err();
    assert!(refusal.is_invalid() && refusal.to_string().contains("element 1"), "{refusal}");
    assert!(fixture.store.queues(QueueFilter::default()).await.unwrap().queues.is_empty(), "no queue should exist");
    assert!(fixture.try_add(Q, vec![with_key("k")]).await.unwrap()[0].created);
}

/// Job queues and transaction queues reject a priority from either the job or its definition.
pub async fn fifo_queues_reject_priorities(fixture: Fixture) {
    let name = Name::new("name", "urgent").unwrap();
    let definition = Definition { priority: Some(90), ..Definition::new(name.clone()) };
    fixture.store.define(definition).await.unwrap();
    for path in [Q, "transactions/q"] {
        let direct = spec! { priority: Some(50), ..new_job() };
        assert!(fixture.try_add(path, vec![direct]).await.unwrap_err().is_invalid());
        let by_definition = spec! { name: Some(name.clone()), ..new_job() };
        assert!(fixture.try_add(path, vec![by_definition]).await.unwrap_err().is_invalid());
    }
    let plain = fixture.add_one("plain", spec! { name: Some(name), ..new_job() }).await;
    assert_eq!(fixture.item(&plain).await.priority, Some(90));
    let beyond = spec! { priority: Some(101), ..new_job() };
    assert!(fixture.try_add("plain", vec![beyond]).await.unwrap_err().is_invalid());
}

/// The queue contract's fields come first, in the specified order and format.
pub async fn item_lists_contract_fields_first(fixture: Fixture) {
    let payload = r#"{ "jobId": "job-process-invoices-m2x9-3a11" }"#;
    let id = fixture.add_one("queues/process-invoices", JobSpec::new(json(payload))).await;
    let job = fixture.claim_one("queues/process-invoices", "robot-01").await;
    let item = Item::new(&namespace("queues/process-invoices"), &job);
    let expected = format!(
        concat!(
            r#"{{"id":"{}","queue":"process-invoices","status":"claimed","payload":{},"attempts":1,"maxAttempts":1,"#,
            r#""retryable":true,"claimedBy":"robot-01","claimedAt":"2026-10-03T09:12:00.000Z","#,
            r#""createdAt":"2026-10-03T09:12:00.000Z","state":"claimed","leaseExpiresAt":"2026-10-03T09:22:00.000Z","fence":1}}"#
        ),
        id, payload
    );
    assert_eq!(serde_json::to_string(&item).unwrap(), expected);
    let plain = fixture.add_one("plain", new_job()).await;
    let text = serde_json::to_string(&fixture.item(&plain).await).unwrap();
    assert!(text.contains(r#""namespace":"plain","status":"ready""#) && !text.contains("\"state\""), "{text}");
}

/// A definition supplies defaults, which a job can override.
pub async fn definition_supplies_defaults(fixture: Fixture) {
    let name = Name::new("name", "report").unwrap();
    let definition = Definition {
        lane: Some(label("L")),
        priority: Some(70),
        max_attempts: Some(7),
        retryable: Some(false),
        backoff: Some(Backoff::None),
        ..Definition::new(name.clone())
    };
    fixture.store.define(definition).await.unwrap();
    let named = spec! { name: Some(name), ..new_job() };
    let own = spec! {
        lane: Some(label("M")),
        priority: Some(10),
        max_attempts: Some(1),
        retryable: Some(true),
        ..named.clone()
    };
    let jobs = fixture.add("plain", vec![named, own]).await;
    let item = fixture.item(&jobs[0]).await;
    assert_eq!((item.lane, item.priority, item.max_attempts, item.retryable), (Some(label("L")), Some(70), 7, false));
    let item = fixture.item(&jobs[1]).await;
    assert_eq!((item.lane, item.priority, item.max_attempts, item.retryable), (Some(label("M")), Some(10), 1, true));
}
