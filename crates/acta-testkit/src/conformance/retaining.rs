//! Changes of retention.

use acta_core::interface::{Action, Amendment, Amendments, Delivered, Outcome};
use acta_core::model::{JobSpec, request_key};
use acta_core::value::sha256;
use acta_core::{Definition, JobId, Name, QueueSettings, Span, State};

use crate::fixture::{Fixture, json, namespace, new_job, set_defaults, with_key};
use crate::spec;
use crate::workflows::{after, plain, rejected};

const DAY: i64 = 86_400;

/// Sets the retention of the queue `q`, or of a definition.
async fn retain(fixture: &Fixture, name: Option<&Name>, seconds: i64) {
    let retention = Some(Span::from_millis(seconds * 1_000));
    let set = match name {
        Some(name) => fixture.store.define(Definition { retention, ..Definition::new(name.clone()) }).await,
        None => set_defaults(&*fixture.store, namespace("q"), QueueSettings { lease: None, retention }).await,
    };
    set.unwrap();
}

async fn finish(fixture: &Fixture, name: Option<&Name>) -> JobId {
    let id = fixture.add_one("q", spec! { name: name.cloned(), ..new_job() }).await;
    fixture.done("q", &fixture.claim_one("q", "r").await).await;
    id
}

async fn pruned_after(fixture: &Fixture, seconds: i64) -> usize {
    fixture.pass(seconds);
    fixture.store.prune(namespace("q"), 10).await.unwrap().0
}

/// A longer retention, of a queue or of a definition, keeps the jobs that have already finished, and their logs.
pub async fn a_longer_retention_applies_to_finished_jobs(fixture: Fixture) {
    for name in [None, Some(&Name::trusted("report"))] {
        retain(&fixture, name, 5).await;
        let id = finish(&fixture, name).await;
        fixture.store.append_log(id.clone(), "kept".into(), None).await.unwrap();
        retain(&fixture, name, 100).await;
        assert_eq!(pruned_after(&fixture, 99).await, 0);
        assert_eq!(fixture.store.read_log(id, 0).await.unwrap(), "kept");
        assert_eq!(pruned_after(&fixture, 1).await, 1);
        retain(&fixture, None, 1).await;
    }
}

/// A shorter retention deletes finished jobs early only on request.
pub async fn a_shorter_retention_applies_on_request(fixture: Fixture) {
    retain(&fixture, None, 100).await;
    let ids = vec![finish(&fixture, None).await, fixture.add_one("q", new_job()).await];
    retain(&fixture, None, 5).await;
    assert_eq!(pruned_after(&fixture, 50).await, 0);
    fixture.store.apply_retention(namespace("q"), ids).await.unwrap();
    assert_eq!((pruned_after(&fixture, 0).await, fixture.all("q").await.len()), (1, 1));
}

/// Successes can go at once while failures stay. A definition's retention comes first, and a raise still applies.
pub async fn successes_have_their_own_retention(fixture: Fixture) {
    let name = Name::trusted("report");
    retain(&fixture, Some(&name), 50).await;
    fixture.configure("q", r#"{"retention": "100s", "successRetention": "0s"}"#).await;
    finish(&fixture, None).await;
    let (named, cancelled) = (finish(&fixture, Some(&name)).await, fixture.add_one("q", new_job()).await);
    fixture.act("q", &cancelled, Action::Cancel { force: false }).await.unwrap();
    assert_eq!(pruned_after(&fixture, 0).await, 1);
    assert_eq!((fixture.state(&named).await, fixture.state(&cancelled).await), (State::Succeeded, State::Cancelled));

    finish(&fixture, None).await;
    fixture.configure("q", r#"{"retention": "100s", "successRetention": "200s"}"#).await;
    for (seconds, pruned) in [(49, 0), (1, 1), (49, 0), (1, 1), (99, 0), (1, 1)] {
        assert_eq!(pruned_after(&fixture, seconds).await, pruned, "at {} s", fixture.clock_at());
    }
}

async fn finish_with_key(fixture: &Fixture, key: &str) {
    fixture.add_one("q", with_key(key)).await;
    fixture.done("q", &fixture.claim_one("q", "r").await).await;
}

async fn is_taken(fixture: &Fixture, key: &str) -> bool {
    fixture.store.key_records(namespace("q"), vec![crate::fixture::label(key)]).await.unwrap()[0].is_some()
}

/// A key is taken while its job is kept, and at least for the key retention after the job ends.
pub async fn keys_have_their_own_retention(fixture: Fixture) {
    for (settings, pruned_at, freed_at) in [
        (r#"{"retention": "10s", "keyRetention": "30s"}"#, 10, 30),
        (r#"{"retention": "10s", "keyRetention": "0s"}"#, 10, 10),
    ] {
        fixture.configure("q", settings).await;
        finish_with_key(&fixture, "key").await;
        for second in 1..=freed_at {
            fixture.pass(1);
            let expected = (usize::from(second == pruned_at), usize::from(second == freed_at));
            assert_eq!(fixture.store.prune(namespace("q"), 10).await.unwrap(), expected, "{settings} at {second} s");
            assert_eq!(is_taken(&fixture, "key").await, second < freed_at);
        }
    }
}

/// A short key retention must not let an outbox row or a schedule's tick be added twice.
pub async fn relays_and_schedulers_keep_their_keys(fixture: Fixture) {
    fixture.configure("q", r#"{"retention": "0s", "keyRetention": "0s"}"#).await;
    for key in ["outbox:shop:1", "schedule:nightly:1"] {
        finish_with_key(&fixture, key).await;
        assert_eq!(pruned_after(&fixture, 90 * 86_400 - 1).await, 1);
        assert!(is_taken(&fixture, key).await, "{key}");
        pruned_after(&fixture, 1).await;
        assert!(!is_taken(&fixture, key).await, "{key}");
    }
}

/// The key of a request expires by itself, whatever becomes of its job. A key retention replaces the day, down to an hour.
pub async fn a_request_leaves_a_key_for_a_day(fixture: Fixture) {
    for (settings, hours) in [("{}", 24), (r#"{"keyRetention": "0s"}"#, 1), (r#"{"keyRetention": "7d"}"#, 7 * 24)] {
        fixture.configure("q", settings).await;
        let key = request_key(&sha256(settings), 0);
        let add = async || {
            fixture
                .store
                .add_once(namespace("q"), vec![(key.clone(), JobSpec::new(json("1")))])
                .await
                .unwrap()
                .remove(0)
        };
        let Delivered::Now { id, .. } = add().await else { panic!("the request is new") };
        assert_eq!(fixture.found(&id).await.job.identity.dedup_key, None);
        pruned_after(&fixture, hours * 3_600 - 1).await;
        assert_eq!(add().await, Delivered::Before(id));
        pruned_after(&fixture, 1).await;
        assert!(!is_taken(&fixture, key.as_str()).await, "{settings}");
    }
}

async fn handle(fixture: &Fixture, queue: &str, id: &JobId) {
    let amendments = Amendments::new(namespace(queue), vec![(id.clone(), Amendment::Handle)]);
    fixture.store.amend(amendments).await.unwrap().pop().unwrap().unwrap();
}

/// It goes within a day once it is handled, or once its queue or its definition has a retention that has passed.
pub async fn an_open_failure_stays_unless_a_retention_is_set(fixture: Fixture) {
    let (name, mut ids) = (Name::trusted("report"), Vec::new());
    for name in [None, Some(name.clone()), None] {
        ids.push(fixture.add_one("q", spec! { name, ..new_job() }).await);
        fixture.run("q", &ids[ids.len() - 1], rejected()).await;
    }
    finish(&fixture, None).await;
    assert_eq!((pruned_after(&fixture, 31 * DAY).await, pruned_after(&fixture, 400 * DAY).await), (1, 0));
    handle(&fixture, "q", &ids[0]).await;
    assert_eq!(pruned_after(&fixture, DAY).await, 1);
    retain(&fixture, Some(&name), DAY).await;
    assert_eq!(pruned_after(&fixture, DAY).await, 1);
    assert_eq!(fixture.state(&ids[2]).await, State::Failed);
    retain(&fixture, None, DAY).await;
    assert_eq!(pruned_after(&fixture, DAY).await, 1);
}

/// A retry needs the jobs that the failure has cancelled, and the dependencies of them all.
pub async fn a_workflow_stays_with_its_open_failure(fixture: Fixture) {
    let [before, beside] = fixture.link("q", [plain(), plain()]).await;
    let [failed] = fixture.link("other", [after(&[&before])]).await;
    let [next] = fixture.link("q", [after(&[&failed, &beside])]).await;
    let [last] = fixture.link("q", [after(&[&next])]).await;
    for id in [&before, &beside] {
        fixture.run("q", id, Outcome::Succeeded(None)).await;
    }
    fixture.run("other", &failed, rejected()).await;
    assert_eq!(fixture.settled([&next, &last]).await, [State::Cancelled; 2]);
    let prune_all = async |days| {
        let here = pruned_after(&fixture, days * DAY).await;
        here + fixture.store.prune(namespace("other"), 10).await.unwrap().0
    };
    assert_eq!([prune_all(31).await, prune_all(1).await, prune_all(400).await], [0; 3]);
    handle(&fixture, "other", &failed).await;
    assert_eq!(prune_all(1).await + prune_all(1).await, 5);
}

/// Its alert must not end by itself. The jobs after it stay too, until it is cancelled for good.
pub async fn a_job_that_stayed_cancelled_at_a_restart_is_kept(fixture: Fixture) {
    let [failed] = fixture.link("q", [plain()]).await;
    let [next] = fixture.link("q", [after(&[&failed])]).await;
    let [last] = fixture.link("q", [after(&[&next])]).await;
    fixture.run("q", &failed, rejected()).await;
    assert_eq!(fixture.settled([&next, &last]).await, [State::Cancelled; 2]);
    fixture.act("q", &failed, Action::Restart).await.unwrap();
    fixture.run("q", &failed, Outcome::Succeeded(None)).await;
    for days in [31, 1, 400] {
        assert_eq!(pruned_after(&fixture, days * DAY).await, 0);
    }
    fixture.act("q", &next, Action::Cancel { force: false }).await.unwrap();
    assert_eq!(pruned_after(&fixture, 31 * DAY).await + pruned_after(&fixture, DAY).await, 3);
}
