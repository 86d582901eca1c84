//! Children, and the parents that wait for them.

use acta_core::State::{Blocked, Cancelled, Claimed, Ready, Waiting};
use acta_core::interface::{Action, Contact, JobUpdate, LinkQuery, Outcome, Relation, Restart, wait_for_children};
use acta_core::model::{CauseCode, LinkStatus, MAX_DEPTH, MAX_SPAWNED};
use acta_core::{Definition, JobId, Name, StoreExt as _};

use crate::fixture::{Fixture, json, label, namespace};
use crate::invariants::violations;
use crate::workflows::{Options as _, after, plain, rejected};

const DONE: Outcome = Outcome::Succeeded(None);

async fn counts(fixture: &Fixture, id: &JobId, first: Option<u64>) -> [u64; 4] {
    let counts = fixture.store.child_counts(id.clone(), first).await.unwrap();
    [counts.unfinished, counts.succeeded, counts.failed, counts.cancelled]
}

/// Children are listed in order, across spawns and queues.
pub async fn a_spawn_is_fenced_and_a_replay_gets_the_same_ids(fixture: Fixture) {
    fixture.link("q", [plain()]).await;
    let old = fixture.claim_for("q", "r", 1).await;
    let first = fixture.spawn(&old, "a", "rows", vec![plain(), plain()]).await.unwrap();
    fixture.pass(2);
    let parent = fixture.claim_one("q", "r").await;
    assert!(fixture.spawn(&old, "b", "rows", vec![plain()]).await.unwrap_err().is_lease_lost());
    assert_eq!(fixture.spawn(&parent, "a", "rows", vec![plain()]).await.unwrap(), first);

    // A refused spawn saves neither children nor its step.
    assert!(fixture.spawn(&parent, "b", "rows", vec![plain(), plain().always()]).await.unwrap_err().is_invalid());
    assert!(fixture.spawn(&parent, "b", "rows", vec![plain(); MAX_SPAWNED + 1]).await.unwrap_err().is_invalid());
    let forged = JobUpdate::Step { name: "acta.spawn:b".into(), value: json("1") };
    assert!(fixture.report("q", &parent, forged).await.unwrap_err().is_invalid());
    assert_eq!(fixture.spawn(&parent, "none", "rows", Vec::new()).await.unwrap().children, 2);
    let second = fixture.spawn(&parent, "b", "q", vec![after(&[&first.ids[1]])]).await.unwrap();
    assert_eq!((first.children, second.children, fixture.all("rows").await.len()), (2, 3, 2));
    assert_eq!(fixture.found(&second.ids[0]).await.job.identity.awaiting_parent(), Some(&parent.identity.id));

    let (query, mut listed) = (LinkQuery::new(parent.identity.id.clone(), Relation::Children).limit(2), Vec::new());
    let mut next = Some(0);
    while let Some(position) = next {
        let page = fixture.store.links(query.clone().after(position)).await.unwrap();
        listed.extend(page.links.into_iter().map(|link| (link.id, link.leads_on)));
        next = page.next;
    }
    assert_eq!(listed, [(first.ids[0].clone(), false), (first.ids[1].clone(), true), (second.ids[0].clone(), false)]);
}

/// They succeed, fail, lose their last lease, are cancelled and expire.
pub async fn a_parent_wakes_once_however_its_children_end(fixture: Fixture) {
    fixture.configure("rows", r#"{"maxLostLeases": 0}"#).await;
    let expiring = plain().with(|job| job.expires_at = Some(Fixture::at(5)));
    let (parent, children) = fixture.family("rows", vec![plain(), plain(), plain(), plain(), expiring]).await;
    fixture.run("rows", &children[0], DONE).await;
    fixture.run("rows", &children[1], rejected()).await;
    fixture.claim_for("rows", "dead", 10).await;
    fixture.act("rows", &children[3], Action::Cancel { force: false }).await.unwrap();
    fixture.pass(5);
    fixture.store.recover(namespace("rows"), Contact::unbroken()).await.unwrap();
    assert_eq!(fixture.settled([&parent]).await, [Waiting]);
    let diagnosis = fixture.store.diagnose(parent.clone()).await.unwrap();
    assert_eq!((diagnosis.reason, &diagnosis.causes[0].blockers[..]), (CauseCode::WaitingForChildren, &children[2..3]));

    fixture.pass(5);
    fixture.store.recover(namespace("rows"), Contact::unbroken()).await.unwrap();
    let woken = fixture.claim_one("parents", "r").await;
    assert_eq!((woken.standing.fence, woken.standing.attempts), (2, 1));
    assert_eq!(
        (counts(&fixture, &parent, None).await, counts(&fixture, &parent, Some(2)).await),
        ([0, 1, 3, 1], [0, 1, 1, 0])
    );
    let failed = LinkQuery::new(parent.clone(), Relation::Children).status(LinkStatus::Failed);
    let links = fixture.store.links(failed).await.unwrap().links.into_iter();
    let codes: Vec<_> = links.map(|link| link.found.unwrap().job.detail.exception.unwrap().code).collect();
    assert_eq!(codes, [None, Some("lease-lost".into()), Some("expired".into())]);
    // The wait leaves no step, so that waits for signals keep their numbers.
    assert_eq!(fixture.store.steps(parent.clone()).await.unwrap().len(), 1);
    fixture.done("parents", &woken).await;
    assert!(fixture.claim("parents", "r", 1).await.is_empty());
}

/// Only its own wait lets it be woken.
pub async fn a_parent_is_not_woken_while_it_is_adding_children(fixture: Fixture) {
    let [id] = fixture.link("q", [plain()]).await;
    let parent = fixture.claim_one("q", "r").await;
    let early = fixture.spawn(&parent, "a", "rows", vec![plain()]).await.unwrap().ids;
    fixture.run("rows", &early[0], DONE).await;
    assert_eq!(fixture.settled([&id]).await, [Claimed]);
    let late = fixture.spawn(&parent, "b", "rows", vec![plain()]).await.unwrap().ids;
    fixture.settle("q", &parent, wait_for_children()).await.unwrap();
    assert_eq!(fixture.settled([&id]).await, [Waiting]);

    // A deadline ends the wait too, and one that begins after the last child's end is not missed.
    fixture.run("rows", &late[0], rejected()).await;
    let parent = fixture.claim_one("q", "r").await;
    fixture.act("rows", &late[0], Action::Restart).await.unwrap();
    let until = Outcome::Wait { until: Some(Fixture::at(5)), signal: Some(Name::trusted("acta.children")) };
    fixture.settle("q", &parent, until).await.unwrap();
    assert_eq!(fixture.settled([&id]).await, [Waiting]);
    fixture.pass(5);
    let parent = fixture.claim_one("q", "r").await;
    fixture.run("rows", &late[0], DONE).await;
    assert_eq!(fixture.settled([&id]).await, [Claimed]);
    fixture.settle("q", &parent, wait_for_children()).await.unwrap();
    fixture.run("q", &id, DONE).await;
    assert_eq!(fixture.store.steps(id).await.unwrap().len(), 2);
}

/// A running child is asked to stop.
pub async fn cancelling_a_parent_cancels_all_but_its_detached_children(fixture: Fixture) {
    let [id] = fixture.link("q", [plain()]).await;
    let parent = fixture.claim_one("q", "r").await;
    let children = fixture.spawn(&parent, "a", "rows", vec![plain(); 1_200]).await.unwrap().ids;
    let mut detached = fixture.spawn_of(&parent, "b", "rows", vec![plain().lane("shared")]).await;
    detached.detached = true;
    let detached = fixture.store.spawn(detached).await.unwrap().ids.remove(0);
    let (middle, running) = (fixture.claim_one("rows", "r").await, fixture.claim_one("rows", "r").await);
    let grandchild = fixture.spawn(&middle, "a", "deep", vec![plain()]).await.unwrap().ids.remove(0);
    fixture.settle("rows", &middle, wait_for_children()).await.unwrap();
    fixture.act("q", &id, Action::Cancel { force: true }).await.unwrap();

    // No claim gets ahead of the cancellation, although it takes more than one transaction.
    let job = fixture.claim_one("rows", "r").await;
    assert_eq!((job.identity.id, job.identity.lane), (detached, Some(label("shared"))));
    assert_eq!(
        fixture.settled([&children[0], &children[1], &children[1_199], &grandchild]).await,
        [Cancelled, Claimed, Cancelled, Cancelled]
    );
    assert_eq!(fixture.item(&grandchild).await.exception.unwrap().code.as_deref(), Some("parent-cancelled"));
    assert_eq!(fixture.heartbeat("rows", &running, 5).await, Ok(true));
    assert!(fixture.act("rows", &children[2], Action::Restart).await.unwrap_err().is_refused());
    assert!(violations(fixture.store.as_ref()).await.unwrap().is_empty());
}

/// Not by `after`, not through a lane, and not through deduplication.
pub async fn a_child_cannot_wait_for_its_parent(fixture: Fixture) {
    let definition = Definition { lane: Some(label("l")), ..Definition::new(Name::trusted("in-lane")) };
    fixture.store.define(definition).await.unwrap();
    let [id, outsider] =
        fixture.link("q", [plain().lane("l").unique("root").named("p"), after(&["p"]).lane("l")]).await;
    let parent = fixture.claim_one("q", "r").await;
    for jobs in [vec![after(&[&id])], vec![after(&[&outsider])], vec![plain().unique("root").named("p"), after(&["p"])]]
    {
        let error = fixture.spawn(&parent, "a", "q", jobs).await.unwrap_err();
        assert!(error.to_string().contains("is not a child of the same parent"), "{error}");
    }
    let named = plain().with(|job| job.name = Some(Name::trusted("in-lane")));
    let spawned =
        fixture.spawn(&parent, "a", "q", vec![plain().lane("l"), plain().unique("root"), named]).await.unwrap();
    assert_eq!((&spawned.ids[1], &spawned.duplicates[..], spawned.children), (&id, &[1][..], 2));
    assert_eq!(fixture.item(&spawned.ids[2]).await.lane, Some(label(&format!("child:{id}:l"))));
    fixture.settle("q", &parent, wait_for_children()).await.unwrap();
    assert_eq!(fixture.settled([&spawned.ids[0], &spawned.ids[2]]).await, [Ready, Blocked]);
    for id in [&spawned.ids[0], &spawned.ids[2], &id, &outsider] {
        fixture.run("q", id, DONE).await;
    }
}

/// Order matters more than progress there, as in any lane of such a queue.
pub async fn a_held_lane_of_children_keeps_the_parent_waiting_until_it_is_resolved(fixture: Fixture) {
    fixture.configure("rows", r#"{"onLaneFailure": "hold"}"#).await;
    let (parent, children) =
        fixture.family("rows", vec![plain().lane("l"), plain().lane("l"), plain().lane("l")]).await;
    fixture.run("rows", &children[0], rejected()).await;
    assert_eq!(fixture.settled([&parent, &children[1]]).await, [Waiting, Blocked]);
    assert_eq!(fixture.store.diagnose(children[1].clone()).await.unwrap().reason, CauseCode::LaneHeld);
    fixture.act("rows", &children[0], Action::Restart).await.unwrap();
    fixture.run("rows", &children[0], DONE).await;
    fixture.run("rows", &children[1], rejected()).await;
    fixture.act("rows", &children[1], Action::Skip).await.unwrap();
    // The last child holds the lane, but has finished.
    fixture.run("rows", &children[2], rejected()).await;
    assert_eq!(fixture.settled([&parent]).await, [Ready]);
}

/// A detached job starts the count again.
pub async fn generations_are_limited(fixture: Fixture) {
    fixture.link("q", [plain()]).await;
    for _ in 0..MAX_DEPTH {
        let parent = fixture.claim_one("q", "r").await;
        fixture.spawn(&parent, "a", "q", vec![plain()]).await.unwrap();
    }
    let last = fixture.claim_one("q", "r").await;
    let mut spawn = fixture.spawn_of(&last, "a", "q", vec![plain()]).await;
    let error = fixture.store.spawn(spawn.clone()).await.unwrap_err();
    assert!(error.is_invalid() && error.to_string().contains("spawn the jobs detached"), "{error}");
    assert!(error.to_string().contains(r#"depth "17" is more than the 16 allowed"#), "{error}");
    spawn.detached = true;
    fixture.store.spawn(spawn).await.unwrap();
    fixture.spawn(&fixture.claim_one("q", "r").await, "a", "q", vec![plain()]).await.unwrap();
}

/// A resumed parent gets the same children, and none runs again.
pub async fn children_stay_while_their_parent_can_run_again(fixture: Fixture) {
    fixture.configure("rows", r#"{"successRetention": "0s"}"#).await;
    let (parent, children) = fixture.family("rows", vec![plain()]).await;
    fixture.run("rows", &children[0], DONE).await;
    fixture.run("parents", &parent, rejected()).await;
    fixture.pass(86_400);
    assert_eq!(fixture.store.prune(namespace("rows"), 9).await.unwrap().0, 0);
    fixture.act("parents", &parent, Action::Restart).await.unwrap();
    let again = fixture.claim_one("parents", "r").await;
    assert_eq!(fixture.spawn(&again, "all", "rows", vec![plain()]).await.unwrap().ids, children);
    assert!(fixture.claim("rows", "r", 1).await.is_empty());

    // Without its steps, it has no children and spawns new ones.
    fixture.settle("parents", &again, rejected()).await.unwrap();
    fixture.restart("parents", &parent, Restart::default().keeping_steps(false)).await.unwrap();
    assert_eq!(counts(&fixture, &parent, None).await, [0; 4]);
    let new = fixture.spawn(&fixture.claim_one("parents", "r").await, "all", "rows", vec![plain()]).await.unwrap();
    assert_eq!(
        (new.children, fixture.related(&parent, Relation::Children).await),
        (1, vec![(new.ids[0].clone(), LinkStatus::Unfinished)])
    );
}

/// A page of children ends at its limit or its byte budget, and can leave out the payloads and the later children.
pub async fn pages_of_children_are_bounded(fixture: Fixture) {
    let large = plain().with(|job| job.payload = json(&format!("\"{}\"", "x".repeat(1_000_000))));
    let (parent, children) = fixture.family("rows", vec![large; 18]).await;
    let query = || LinkQuery::new(parent.clone(), Relation::Children);
    for (query, count, has_more) in [
        (query(), 17, true),
        (query().limit(2), 2, true),
        (query().limit(0), 1, true),
        (query().first(Some(3)), 3, false),
        (query().without_payloads(), 18, false),
    ] {
        let page = fixture.store.links(query.clone()).await.unwrap();
        assert!(page.links.iter().map(|link| &link.id).eq(&children[..count]), "{query:?}: {}", page.links.len());
        assert_eq!(page.next.is_some(), has_more, "{query:?}");
    }
    let advice = fixture.store.diagnose(parent).await.unwrap().causes.remove(0).message;
    assert_eq!(advice, format!("it is waiting for its children, starting with {}", children[0]));
}
