//! A holder takes the signals that have arrived.

use acta_core::interface::{Action, Amendment, Claimant, LifeParts, Take};
use acta_core::{JobId, Name, Result, StoreExt as _};

use super::amending::amend;
use crate::fixture::{Fixture, json, new_job};

async fn send(fixture: &Fixture, id: &JobId, name: &str, payload: &str) {
    fixture.act("q", id, Action::Signal { name: Name::trusted(name), payload: json(payload) }).await.unwrap();
}

/// Makes the `count`th take of the signal `say`, and returns whether that has changed anything.
async fn take(fixture: &Fixture, id: &JobId, fence: u64, count: u32) -> Result<bool> {
    let take =
        Take { id: format!("{count}:say:inbox"), signal: Name::trusted("say"), logged: Vec::new(), left: Vec::new() };
    Ok(amend(fixture, id, Amendment::TakeSignals { claimant: Claimant::fence(fence), take }).await?.changed)
}

/// A repeat takes nothing more, and a take without signals is saved too.
pub async fn a_holder_takes_its_signals_once(fixture: Fixture) {
    let id = fixture.add("q", vec![new_job()]).await.remove(0);
    fixture.claim_one("q", "r").await;
    assert_eq!(take(&fixture, &id, 1, 1).await, Ok(true));
    for (name, payload) in [("say", "1"), ("b", "2"), ("say", "3"), ("a", "4")] {
        send(&fixture, &id, name, payload).await;
    }
    assert!(take(&fixture, &id, 2, 2).await.unwrap_err().is_lease_lost());
    assert_eq!([take(&fixture, &id, 1, 1).await, take(&fixture, &id, 1, 2).await], [Ok(false), Ok(true)]);
    let steps = fixture.store.life(id.clone(), LifeParts::Steps).await.unwrap().steps;
    assert_eq!(
        Vec::from_iter(steps.iter().map(|step| (step.name.as_str(), step.value.as_str()))),
        [
            ("acta.wait:inbox:1:say:inbox", "[]"),
            ("acta.wait:inbox:2:say:inbox", r#"["wait:1","wait:2"]"#),
            ("wait:1", r#"{"signal":"say","payload":1}"#),
            ("wait:2", r#"{"signal":"say","payload":3}"#),
            ("acta.wait:end:2.1:say:inbox", r#"{"step":"wait:1"}"#),
            ("acta.wait:end:2.2:say:inbox", r#"{"step":"wait:2"}"#),
        ]
    );
    let left = fixture.store.life(id, LifeParts::Signals).await.unwrap().signals;
    let left = Vec::from_iter(left.iter().map(|signal| (signal.name.as_str(), signal.payload.as_str())));
    assert_eq!(left, [("b", "2"), ("a", "4")]);
}

/// Returned signals keep their order, ahead of those that have arrived since.
pub async fn a_holder_returns_the_signals_of_its_dropped_calls_once(fixture: Fixture) {
    let id = fixture.add("q", vec![new_job()]).await.remove(0);
    fixture.claim_one("q", "r").await;
    for (count, payloads) in [(1, ["1", "null"]), (2, ["3", "4"])] {
        for payload in payloads {
            send(&fixture, &id, "say", payload).await;
        }
        take(&fixture, &id, 1, count).await.unwrap();
    }
    send(&fixture, &id, "say", "5").await;
    let give_back = async |fence| {
        let keys = ["inbox:2:say:inbox", "signal:1:say:unbound", "inbox:1:say:inbox"].map(String::from).into();
        let amendment = Amendment::ReturnSignals { claimant: Claimant::fence(fence), keys, after_ms: 7 };
        amend(&fixture, &id, amendment).await.map(|done| done.changed)
    };
    assert!(give_back(2).await.unwrap_err().is_lease_lost());
    assert_eq!([give_back(1).await, give_back(1).await], [Ok(true), Ok(false)]);
    let steps = fixture.store.steps(id.clone()).await.unwrap();
    assert_eq!(steps.iter().filter(|(name, _)| name.starts_with("acta.wait:returned:")).count(), 3);
    let kept = fixture.store.life(id.clone(), LifeParts::Signals).await.unwrap().signals;
    assert_eq!(Vec::from_iter(kept.iter().map(|signal| signal.payload.as_str())), ["1", "null", "3", "4", "5"]);
}

/// The signals beyond the size of one take stay for the next.
pub async fn a_take_ends_at_its_size(fixture: Fixture) {
    let id = fixture.add("q", vec![new_job()]).await.remove(0);
    fixture.claim_one("q", "r").await;
    let mebibyte = format!("\"{}\"", "x".repeat((1 << 20) - 2));
    for _ in 0..17 {
        send(&fixture, &id, "say", &mebibyte).await;
    }
    for (count, left) in [(1, 1), (2, 0)] {
        take(&fixture, &id, 1, count).await.unwrap();
        assert_eq!(fixture.store.life(id.clone(), LifeParts::SignalNames).await.unwrap().signals.len(), left);
    }
}
