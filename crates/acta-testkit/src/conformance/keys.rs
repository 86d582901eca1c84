//! Deduplication keys.

use acta_core::interface::{Action, Contact, Failure, Outcome};
use acta_core::model::{Dedup, FailureKind, JobSpec};
use acta_core::{Name, State, StoreExt as _};

use crate::fixture::{Fixture, json, label, namespace, new_job, with_key};
use crate::spec;

const Q: &str = "transactions/q";
const DAY: i64 = 86_400;

/// Enqueueing a duplicate returns the existing job's id and state, and whether the payloads differ.
pub async fn duplicate_returns_the_existing_job(fixture: Fixture) {
    let first = fixture.try_add(Q, vec![with_key("k")]).await.unwrap().remove(0);
    assert!(first.created);
    let same = fixture.try_add(Q, vec![with_key("k")]).await.unwrap().remove(0);
    assert_eq!((same.id.clone(), same.created, same.payload_differs), (first.id.clone(), false, false));
    let other = spec! { payload: json("{ }"), ..with_key("k") };
    let other = fixture.try_add(Q, vec![other]).await.unwrap().remove(0);
    assert_eq!((other.id, other.created, other.payload_differs), (first.id.clone(), false, true));
    fixture.claim_one(Q, "r").await;
    let held = fixture.try_add(Q, vec![with_key("k")]).await.unwrap().remove(0);
    assert_eq!((held.id, held.state), (first.id.clone(), State::Claimed));
    assert_eq!(fixture.all(Q).await.len(), 1);
    assert_eq!(fixture.store.key_holder(namespace(Q), label("k")).await, Ok(Some(first.id)));
    assert_eq!(fixture.store.key_holder(namespace(Q), label("other")).await, Ok(None));
}

/// Jobs are deduplicated in order, both within the batch and against existing jobs.
pub async fn batch_deduplicates_like_single_enqueues(fixture: Fixture) {
    let before = fixture.add_one(Q, with_key("b")).await;
    let keys = ["a", "b", "a", "c"];
    let mut jobs: Vec<JobSpec> = keys.iter().map(|key| with_key(key)).collect();
    jobs.push(new_job());
    let added = fixture.try_add(Q, jobs).await.unwrap();
    let created: Vec<bool> = added.iter().map(|added| added.created).collect();
    assert_eq!(created, [true, false, false, true, true]);
    assert_eq!((&added[1].id, &added[2].id), (&before, &added[0].id));
    assert_eq!(fixture.all(Q).await.len(), 4);
}

/// A skipped duplicate does not reserve the spelling of its job name.
pub async fn duplicate_does_not_register_its_name(fixture: Fixture) {
    let named = |name: &str| Some(Name::new("name", name).unwrap());
    fixture.add_one(Q, with_key("k")).await;
    let jobs = vec![spec! { name: named("report"), ..with_key("k") }, spec! { name: named("other"), ..with_key("k") }];
    assert!(fixture.try_add(Q, jobs).await.unwrap().iter().all(|added| !added.created));
    fixture.add_one(Q, spec! { name: named("Report"), ..new_job() }).await;
    let refused = fixture.try_add(Q, vec![spec! { name: named("report"), ..with_key("k") }]).await.unwrap_err();
    assert_eq!(refused.hint().as_deref(), Some("write \"Report\""));
}

/// A key stays reserved for 90 days after its job finishes, in any final state.
pub async fn key_expires_with_the_tombstone(fixture: Fixture) {
    let ends = ["done", "failed", "cancelled", "expired"];
    for key in ends {
        let job = if key == "expired" {
            spec! { expires_at: Some(Fixture::at(1)), ..with_key(key) }
        } else {
            with_key(key)
        };
        let path = format!("transactions/{key}");
        let id = fixture.add_one(&path, job).await;
        match key {
            "done" => {
                let job = fixture.claim_one(&path, "r").await;
                fixture.done(&path, &job).await;
            }
            "failed" => {
                let job = fixture.claim_one(&path, "r").await;
                let failure = Failure::new(FailureKind::Business, "no");
                fixture.settle(&path, &job, Outcome::Failed(failure)).await.unwrap();
            }
            "cancelled" => {
                fixture.act(&path, &id, Action::Cancel { force: false }).await.unwrap();
            }
            _ => {}
        }
    }
    fixture.pass(1);
    fixture.store.recover(namespace("transactions/expired"), Contact::unbroken()).await.unwrap();
    let add = async |key: &str| {
        let path = format!("transactions/{key}");
        fixture.try_add(&path, vec![with_key(key)]).await.unwrap().remove(0)
    };
    let states = [State::Succeeded, State::Failed, State::Cancelled, State::Failed];
    for (key, state) in ends.into_iter().zip(states) {
        let enqueued = add(key).await;
        assert_eq!((enqueued.created, enqueued.state), (false, state), "finished: {key}");
    }
    fixture.pass(31 * DAY);
    for (key, state) in ends.into_iter().zip(states) {
        // Without a retention, an open failure would stay.
        fixture.configure(&format!("transactions/{key}"), r#"{"retention": "30d"}"#).await;
        let path = namespace(&format!("transactions/{key}"));
        assert_eq!(fixture.store.prune(path, 10).await, Ok((1, 0)));
        let enqueued = add(key).await;
        assert_eq!((enqueued.created, enqueued.state), (false, state), "pruned: {key}");
    }
    fixture.pass(60 * DAY);
    for key in ends {
        assert!(add(key).await.created, "the tombstone should have expired: {key}");
    }
    let path = namespace("transactions/other");
    let id = fixture.add_one("transactions/other", with_key("k")).await;
    fixture.act("transactions/other", &id, Action::Cancel { force: false }).await.unwrap();
    fixture.pass(31 * DAY);
    assert_eq!(fixture.store.prune(path.clone(), 10).await, Ok((1, 0)));
    fixture.pass(60 * DAY);
    assert_eq!(fixture.store.prune(path, 10).await, Ok((0, 1)), "expired tombstones are pruned");
}

/// With `while_live`, the key is released when the job finishes.
pub async fn while_live_key_is_released_on_finish(fixture: Fixture) {
    let while_live = || spec! { dedup: Some(Dedup { key: label("k"), while_live: true }), ..new_job() };
    let first = fixture.try_add(Q, vec![while_live()]).await.unwrap().remove(0);
    assert!(!fixture.try_add(Q, vec![while_live()]).await.unwrap()[0].created);
    let job = fixture.claim_one(Q, "r").await;
    assert!(!fixture.try_add(Q, vec![while_live()]).await.unwrap()[0].created);
    fixture.done(Q, &job).await;
    let second = fixture.try_add(Q, vec![while_live()]).await.unwrap().remove(0);
    assert!(second.created && second.id != first.id);
    fixture.act(Q, &second.id, Action::Cancel { force: false }).await.unwrap();
    let third = fixture.try_add(Q, vec![with_key("k")]).await.unwrap().remove(0);
    assert!(third.created);
}

/// The same key can be used in different namespaces.
pub async fn keys_are_scoped_to_a_namespace(fixture: Fixture) {
    for path in [Q, "queues/q", "plain"] {
        assert!(fixture.try_add(path, vec![with_key("k")]).await.unwrap()[0].created, "{path}");
    }
}
