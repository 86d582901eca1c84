//! Searches, filters, pointers and the grouping of error messages.

use acta_core::interface::{Failure, JobBatch, JobQuery};
use acta_core::model::grouping::Signature;
use acta_core::model::{FailureKind, JobSpec};
use acta_core::snapshot::MemoryStore;
use acta_core::value::pointer::has_value_at;
use acta_core::{Job, Json, ManualClock, Seeded, State, Store, StoreExt as _, Timestamp};
use acta_ops::filter::{Filter, payload_cell};
use serde_json::{Value, json};

use crate::lines;

const NOW_MS: i64 = 1_791_018_720_000;

thread_local! {
    static JOB: Job = tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
        let store = MemoryStore::new(std::sync::Arc::new(ManualClock::new(Timestamp::from_millis(NOW_MS))), Box::new(Seeded::new(1)));
        let jobs = vec![JobSpec::new(Json::null())];
        let added = store.add(JobBatch::new("q".parse().unwrap(), jobs)).await.unwrap();
        store.job(added[0].id.clone()).await.unwrap().job
    });
}

fn finds(text: &str, payload: &Json) -> bool {
    let mut job = JOB.with(Job::clone);
    job.identity.payload = payload.clone();
    JobQuery::new().search(text).split().1.matches(&job)
}

/// The lines are what a user has typed, and a payload.
pub(crate) fn check(input: &[u8]) {
    let Ok(input) = std::str::from_utf8(input) else { return };
    let [typed, payload] = lines(input);
    check_filter(typed);
    check_grouping(typed);
    check_text_is_found(typed);
    let Ok(payload) = Json::new(payload) else { return };
    finds(typed, &payload);
    has_value_at(&payload, typed);
    payload_cell(&payload, typed);
    if let Ok(Value::Object(members)) = serde_json::from_str(payload.as_str()) {
        for (name, value) in members.iter().filter(|(name, _)| !name.contains('=')) {
            if let Value::String(value) = value {
                assert!(finds(value, &payload), "{value:?} is not found");
                assert!(finds(&format!(r#"{name}="{value}""#), &payload), "{name:?}={value:?} is not found");
            }
        }
    }
}

/// A text is found in any letter case, however its encoder escaped it.
fn check_text_is_found(text: &str) {
    let escaped: String =
        text.encode_utf16().flat_map(|unit| format!("\\u{unit:04x}").into_bytes()).map(char::from).collect();
    for payload in [json!({ "note": text }).to_string(), format!(r#"{{"note":"{escaped}"}}"#)] {
        let payload = Json::new(payload).unwrap();
        for typed in [text.to_owned(), text.to_lowercase(), text.to_uppercase()] {
            assert!(finds(&typed, &payload), "{typed:?} is not found in {payload}");
        }
    }
}

/// Resolving a filter's times does not change what it selects.
fn check_filter(time: &str) {
    let filter = Filter { since: Some(time.into()), timezone: Some("Asia/Tokyo".into()), ..Filter::default() };
    let now = Timestamp::from_millis(NOW_MS);
    if let Ok(query) = filter.query(now, 1) {
        let resolved = filter.resolved(now).and_then(|resolved| resolved.query(now, 1));
        assert_eq!(resolved.map(|resolved| resolved.filter.since), Ok(query.filter.since));
    }
}

/// The incidental values are separate parts of the message, in order.
fn check_grouping(message: &str) {
    let mut end = 0;
    for range in Signature::of(State::Failed, &Failure::new(FailureKind::System, message).exception()).incidentals {
        assert!(end <= range.start && message.get(range.clone()).is_some_and(|value| !value.is_empty()), "{range:?}");
        end = range.end;
    }
}
