//! Jobs that run after others.

use acta_core::State::{Blocked, Cancelled, Failed, Ready, Scheduled, Succeeded, Waiting};
use acta_core::interface::{Action, LinkQuery, Outcome, Relation};
use acta_core::model::{CauseCode, LinkStatus, MAX_DEPENDENCIES};
use acta_core::{JobId, Json, Name, OnDuplicate, StoreExt as _};

use crate::fixture::{Fixture, json, label, namespace};
use crate::invariants::violations;
use crate::workflows::{Options as _, after, plain, rejected};

const DONE: Outcome = Outcome::Succeeded(None);

async fn cause(fixture: &Fixture, id: &JobId) -> (String, String) {
    let exception = fixture.item(id).await.exception.unwrap();
    (exception.code.unwrap(), exception.message)
}

/// Dependencies may be in other queues, and their outputs can be read.
pub async fn a_job_keeps_its_lane_position_until_its_dependencies_succeed(fixture: Fixture) {
    let [other] = fixture.link("other", [plain()]).await;
    let [first, waiter, behind] =
        fixture.link("q", [plain().named("a"), after(&[other.as_str(), "a"]).lane("l"), plain().lane("l")]).await;
    assert_eq!(fixture.found(&waiter).await.job.identity.attributes.after, [other.clone(), first.clone()]);
    fixture.run("q", &first, Outcome::Succeeded(Some(json("1.50")))).await;
    assert!(fixture.claim("q", "r", 9).await.is_empty());
    assert_eq!(fixture.settled([&waiter, &behind]).await, [Waiting, Blocked]);
    let diagnosis = fixture.store.diagnose(waiter.clone()).await.unwrap();
    assert_eq!(
        (diagnosis.reason, &diagnosis.causes[0].blockers),
        (CauseCode::WaitingForDependencies, &vec![other.clone()])
    );

    fixture.run("other", &other, DONE).await;
    let links = fixture.store.links(LinkQuery::new(waiter.clone(), Relation::Dependencies)).await.unwrap().links;
    let outputs: Vec<_> = links.into_iter().map(|link| link.found.unwrap().job.detail.output).collect();
    assert_eq!(outputs, [None, Some(json("1.50"))]);
    assert_eq!(fixture.related(&other, Relation::Dependents).await, [(waiter.clone(), LinkStatus::Unfinished)]);
    fixture.run("q", &waiter, DONE).await;
    fixture.run("q", &behind, DONE).await;

    // One whose dependency has already succeeded, and one that is released while it is blocked.
    let [head, late] = fixture.link("q", [plain().lane("l"), after(&[&first]).lane("l")]).await;
    fixture.run("q", &head, DONE).await;
    assert_eq!(fixture.state(&late).await, Ready);
    assert!(violations(fixture.store.as_ref()).await.unwrap().is_empty());
}

/// The cause is passed along the chain, and a restart waits again.
pub async fn a_failure_cancels_what_follows_unless_it_runs_always(fixture: Fixture) {
    let [slow, bad, next] =
        fixture.link("q", [plain().named("s").lane("x"), plain().named("a"), after(&["s", "a"]).lane("x")]).await;
    let [last, always] = fixture.link("other", [after(&[&next]), after(&[&slow, &bad]).always()]).await;
    let held = fixture.claim_one("q", "r").await;
    fixture.run("q", &bad, rejected()).await;
    assert_eq!(fixture.settled([&next, &last, &always]).await, [Cancelled, Cancelled, Waiting]);
    assert_eq!(
        cause(&fixture, &next).await,
        ("dependency-failed".into(), format!("cancelled: its dependency {bad} failed"))
    );
    assert_eq!(cause(&fixture, &last).await.1, format!("cancelled: its dependency {next} was cancelled"));
    fixture.done("q", &held).await;
    fixture.run("other", &always, DONE).await;

    let refusal = fixture.act("q", &next, Action::Restart).await.unwrap_err();
    assert!(refusal.is_refused() && refusal.to_string().contains(bad.as_str()), "{refusal}");
    for id in [&bad, &next] {
        fixture.act("q", id, Action::Restart).await.unwrap();
    }
    assert_eq!(fixture.settled([&bad, &next]).await, [Ready, Waiting]);
    fixture.run("q", &bad, DONE).await;
    fixture.run("q", &next, DONE).await;
}

/// It takes several transactions.
pub async fn a_long_chain_is_cancelled_to_its_end(fixture: Fixture) {
    let link = |index: usize| if index == 0 { plain() } else { after(&[index - 1]) }.named(&index.to_string());
    let added = fixture.try_link("q", (0..250).map(link).collect()).await.unwrap();
    fixture.run("q", &added[0].id, rejected()).await;
    assert_eq!(fixture.settled([&added[249].id]).await, [Cancelled]);
}

/// Nothing is added.
pub async fn bad_dependencies_are_refused_with_their_place(fixture: Fixture) {
    let [known] = fixture.link("q", [plain()]).await;
    let replacing = after(&[&known]).unique("k").with(|job| job.attributes.on_duplicate = Some(OnDuplicate::Replace));
    let cases = [
        (after(&["q-item-0-00009"]), "is neither the id of an existing job"),
        (after(&["later"]), "nor the ref of an earlier item"),
        (after(&["own"]).named("own"), "nor the ref of an earlier item"),
        (plain().named("first"), "is used by an earlier item"),
        (plain().always(), "requires after"),
        (after(&vec![&known; MAX_DEPENDENCIES + 1]), "more than the 1000 allowed"),
        (replacing, "cannot be used with after"),
        (after(&[&known]).lane("child:x:l"), "belongs to the children of a job"),
    ];
    for (job, words) in cases {
        let error = fixture.try_link("q", vec![plain().named("first"), job, plain().named("later")]).await.unwrap_err();
        assert!(
            error.is_invalid() && error.to_string().starts_with("element 1: ") && error.to_string().contains(words),
            "{error}"
        );
    }
    let too_many = fixture.try_link("q", vec![after(&vec![&known; MAX_DEPENDENCIES]); 101]).await.unwrap_err();
    assert!(too_many.to_string().contains("more than the 100000 allowed"), "{too_many}");
    assert_eq!(fixture.all("q").await.len(), 1);

    // Names that look like settings are only names, and only the ledger ends the wait.
    let [_, waiter] =
        fixture.link("q", [plain().named("replace").unique("k"), after(&["replace"]).named("timeout")]).await;
    let signal = Action::Signal { name: Name::trusted("acta.dependencies"), payload: Json::null() };
    assert!(fixture.act("q", &waiter, signal).await.unwrap_err().is_invalid());
}

/// This holds for a repeatable add too.
pub async fn a_reference_to_a_duplicate_stands_for_the_existing_job(fixture: Fixture) {
    let [existing] = fixture.link("q", [plain().unique("k")]).await;
    let jobs = || vec![plain().unique("k").named("a"), after(&["a"]).unique("w")];
    let keyed = || (0..).map(|index| label(&format!("request:{index}"))).zip(jobs()).collect();
    fixture.store.add_once(namespace("q"), keyed()).await.unwrap();
    let again = fixture.try_link("q", jobs()).await.unwrap();
    assert_eq!((again[1].created, again[1].state), (false, Waiting));
    assert_eq!(fixture.related(&again[1].id, Relation::Dependencies).await, [(existing, LinkStatus::Unfinished)]);
}

/// None of these ends its wait for its dependencies early.
pub async fn a_waiter_can_expire_be_postponed_and_get_a_successor(fixture: Fixture) {
    let [first] = fixture.link("other", [plain()]).await;
    let expiring = after(&[&first]).lane("l").with(|job| job.expires_at = Some(Fixture::at(5)));
    let [expires, postponed, replaced] =
        fixture.link("q", [expiring, after(&[&first]).lane("l"), after(&[&first]).unique("k")]).await;
    fixture.pass(5);
    assert!(fixture.claim("q", "r", 9).await.is_empty());
    assert_eq!((cause(&fixture, &expires).await.0.as_str(), fixture.state(&postponed).await), ("expired", Waiting));
    assert!(fixture.store.steps(expires).await.unwrap().is_empty());
    fixture.act("q", &postponed, Action::Postpone(Fixture::at(20))).await.unwrap();
    let newer = plain()
        .unique("k")
        .with(|job| (job.payload, job.attributes.on_duplicate) = (json("2"), Some(OnDuplicate::Replace)));
    assert_eq!(fixture.try_link("q", vec![newer]).await.unwrap()[0].state, acta_core::State::Blocked);
    fixture.run("other", &first, DONE).await;
    assert_eq!(fixture.settled([&postponed, &replaced]).await, [Scheduled, Ready]);
    fixture.run("q", &replaced, DONE).await;
    assert_eq!(fixture.claim_one("q", "r").await.identity.payload, json("2"));
    fixture.pass(15);
    fixture.run("q", &postponed, DONE).await;
}

/// The waiter is in the same lane, or waits through a job of another queue.
pub async fn a_restarted_job_never_lands_behind_its_waiter(fixture: Fixture) {
    let [slow] = fixture.link("slow", [plain()]).await;
    let [failing, between] = fixture.link("q", [plain().lane("l"), plain().lane("l")]).await;
    let [middle] = fixture.link("other", [after(&[&failing, &slow]).always()]).await;
    let [waiter, last] = fixture.link("q", [after(&[&middle]).lane("l"), plain().lane("l")]).await;
    fixture.run("q", &failing, rejected()).await;

    // Behind a head that is running, it is next.
    let running = fixture.claim_one("q", "r").await;
    assert_eq!(running.identity.id, between);
    assert_eq!(fixture.act("q", &failing, Action::Restart).await.unwrap().state, Blocked);
    fixture.settle("q", &running, Outcome::Release).await.unwrap();
    fixture.run("q", &between, DONE).await;
    fixture.run("q", &failing, rejected()).await;

    // A head that only waits steps back.
    assert_eq!(fixture.settled([&waiter]).await, [Waiting]);
    assert_eq!(fixture.act("q", &failing, Action::Restart).await.unwrap().state, Ready);
    fixture.run("slow", &slow, DONE).await;
    assert_eq!(fixture.settled([&middle, &waiter]).await, [Waiting, Blocked]);
    assert!(violations(fixture.store.as_ref()).await.unwrap().is_empty());
    for (path, id) in [("q", &failing), ("other", &middle), ("q", &waiter), ("q", &last)] {
        fixture.run(path, id, DONE).await;
    }
}

/// Waiting again would deadlock the lane.
pub async fn the_holder_of_a_lane_runs_first_even_if_its_dependency_is_behind_it(fixture: Fixture) {
    fixture.configure("q", r#"{"onLaneFailure": "hold"}"#).await;
    let [first, cleanup] = fixture.link("q", [plain().lane("l").named("a"), after(&["a"]).always().lane("l")]).await;
    fixture.run("q", &first, rejected()).await;
    assert_eq!(fixture.settled([&cleanup]).await, [Blocked]);
    fixture.act("q", &first, Action::Skip).await.unwrap();
    fixture.run("q", &cleanup, rejected()).await;
    assert_eq!(fixture.act("q", &first, Action::Restart).await.unwrap().state, Blocked);
    assert_eq!(fixture.act("q", &cleanup, Action::Restart).await.unwrap().state, Ready);
    for id in [&cleanup, &first] {
        fixture.run("q", id, DONE).await;
    }
}

/// It stays while its waiter can still run.
pub async fn a_dependency_is_pruned_only_when_it_is_no_longer_needed(fixture: Fixture) {
    fixture.configure("q", r#"{"successRetention": "0s"}"#).await;
    fixture.configure("other", r#"{"retention": "1h"}"#).await;
    let [first, unrelated] = fixture.link("q", [plain(), plain()]).await;
    let [waiter] = fixture.link("other", [after(&[&first])]).await;
    let prune = async |seconds| {
        fixture.pass(seconds);
        fixture.store.prune(namespace("q"), 9).await.unwrap().0
    };
    for id in [&first, &unrelated] {
        fixture.run("q", id, DONE).await;
    }
    assert_eq!((prune(0).await, prune(86_400).await, fixture.state(&first).await), (1, 0, Succeeded));
    // A failed waiter can still be restarted.
    fixture.pass(86_399);
    fixture.run("other", &waiter, rejected()).await;
    assert_eq!((prune(3_000).await, fixture.state(&waiter).await), (0, Failed));
    fixture.act("other", &waiter, Action::Restart).await.unwrap();
    fixture.run("other", &waiter, DONE).await;
    assert_eq!(prune(600).await, 1);
    assert_eq!(fixture.related(&waiter, Relation::Dependencies).await, [(first, LinkStatus::Missing)]);
}

/// Its jobs count as missing.
pub async fn a_deleted_queue_strands_no_job_of_another(fixture: Fixture) {
    let (parent, children) = fixture.family("doomed", vec![plain(), plain()]).await;
    let [waiter, always] = fixture.link("q", [after(&[&children[0]]), after(&[&children[0]]).always()]).await;
    let [lost] = fixture.link("doomed", [after(&[&always])]).await;
    fixture.store.delete_queue(namespace("doomed"), true).await.unwrap();
    assert_eq!(fixture.settled([&parent, &waiter, &always]).await, [Ready, Cancelled, Ready]);
    assert_eq!(cause(&fixture, &waiter).await.1, format!("cancelled: its dependency {} no longer exists", children[0]));
    assert_eq!(fixture.store.child_counts(parent, None).await.unwrap().missing, 2);
    assert!(fixture.related(&always, Relation::Dependents).await.is_empty());
    assert!(fixture.try_link("q", vec![after(&[&lost])]).await.unwrap_err().is_invalid());
    while fixture.store.purge().await.unwrap() {}
    fixture.run("q", &always, DONE).await;
    assert!(violations(fixture.store.as_ref()).await.unwrap().is_empty());
}
