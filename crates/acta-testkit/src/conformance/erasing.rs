//! Deleting finished jobs before their retention ends.

use acta_core::interface::{Action, Amendment, Amendments, JobUpdate};
use acta_core::{JobId, State, StoreExt as _};

use super::amending::amend;
use crate::fixture::{Fixture, in_lane, json, namespace, with_key};
use crate::invariants::violations;
use crate::workflows::{after, rejected};

async fn refusal(fixture: &Fixture, id: &JobId) -> String {
    amend(fixture, id, Amendment::Erase).await.unwrap_err().to_string()
}

/// Its key keeps the work from being done again.
pub async fn an_erased_job_leaves_only_its_key(fixture: Fixture) {
    let id = fixture.add_one("q", with_key("k")).await;
    let job = fixture.claim_one("q", "r").await;
    fixture.report("q", &job, JobUpdate::Step { name: "s".into(), value: json("1") }).await.unwrap();
    fixture.store.append_log(id.clone(), "line".into(), None).await.unwrap();
    assert!(refusal(&fixture, &id).await.contains("cancel it first"));
    assert_eq!(fixture.store.read_log(id.clone(), 0).await.unwrap(), "line");
    fixture.done("q", &job).await;
    assert!(amend(&fixture, &id, Amendment::Erase).await.unwrap().changed);
    assert!(fixture.store.job(id.clone()).await.unwrap_err().is_not_found());
    assert_eq!(fixture.store.logged_jobs(namespace("q")).await.unwrap(), []);
    let again = fixture.try_add("q", vec![with_key("k")]).await.unwrap().remove(0);
    assert_eq!((again.id, again.created, again.state), (id, false, State::Succeeded));
    assert_eq!(violations(fixture.store.as_ref()).await, Ok(Vec::new()));
}

/// A dependent may be in another queue.
pub async fn a_job_that_others_wait_for_is_not_erased(fixture: Fixture) {
    fixture.configure("q", r#"{"onLaneFailure": "hold"}"#).await;
    let [needed, holder] = fixture.link("q", [with_key("k"), in_lane("a")]).await;
    let [waiter] = fixture.link("other", [after(&[&needed])]).await;
    fixture.done("q", &fixture.claim_one("q", "r").await).await;
    fixture.run("q", &holder, rejected()).await;
    assert!(refusal(&fixture, &needed).await.contains("workflow"));
    assert!(refusal(&fixture, &holder).await.contains("holds its lane"));
    fixture.act("other", &waiter, Action::Cancel { force: false }).await.unwrap();
    assert!(refusal(&fixture, &needed).await.contains("workflow"), "a retry would miss its output");
    fixture.store.amend(Amendments::new(namespace("other"), vec![(waiter, Amendment::Erase)])).await.unwrap();
    amend(&fixture, &holder, Amendment::Handle).await.unwrap();
    for id in [needed, holder] {
        amend(&fixture, &id, Amendment::Erase).await.unwrap();
    }
    assert_eq!(fixture.store.handled_counts(vec![namespace("q")]).await.unwrap(), [0]);
    assert_eq!(violations(fixture.store.as_ref()).await, Ok(Vec::new()));
}
