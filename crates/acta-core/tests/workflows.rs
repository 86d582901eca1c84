//! What workflows and operator actions decide without a ledger.

use acta_core::interface::{Action, Claimant, JobBatch, Spawn, Spawned};
use acta_core::model::{ChildCounts, JobSpec, LinkStatus, MAX_SPAWNED};
use acta_core::{JobId, Json, Name, State, Timestamp};

#[test]
fn children_are_counted_by_status() {
    use LinkStatus::{Cancelled, Failed, Missing, Succeeded, Unfinished};
    let groups = vec![(Unfinished, 2), (Succeeded, 3), (Failed, 5), (Cancelled, 7), (Missing, 11)];
    let counts: ChildCounts = groups.iter().copied().collect();
    assert_eq!((counts.total(), counts.by_status()), (28, groups.clone()));
    for (status, _) in groups {
        assert_eq!(serde_json::json!(status), status.to_string());
    }
}

#[test]
fn a_spawn_is_bounded_and_its_duplicates_are_not_its_children() {
    let check = |count| {
        let children = JobBatch::new("q".parse().unwrap(), vec![JobSpec::new(Json::null()); count]);
        Spawn::new("q".parse().unwrap(), JobId::trusted("parent"), Claimant::fence(1), "step", children).check()
    };
    assert_eq!((check(MAX_SPAWNED).is_ok(), check(MAX_SPAWNED + 1).is_ok()), (true, false));
    let step = Json::new(r#"{"ids": ["a", "b", "c"], "duplicates": [1], "detached": false, "children": 2}"#).unwrap();
    assert!(Spawned::from_step(&step).unwrap().created().map(JobId::as_str).eq(["a", "c"]));
}

#[test]
fn an_action_is_offered_in_the_states_that_accept_it() {
    let signal = Action::Signal { name: Name::trusted("go"), payload: Json::null() };
    for state in State::ALL {
        let is_unclaimed = matches!(state, State::Blocked | State::Ready | State::Scheduled);
        assert_eq!(Action::Cancel { force: false }.applies_to(state), !state.is_final(), "{state}");
        assert_eq!(signal.applies_to(state), !state.is_final(), "{state}");
        assert_eq!(Action::Postpone(Timestamp::MIN).applies_to(state), is_unclaimed, "{state}");
    }
}
