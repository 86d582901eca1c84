//! The model's steps for timeouts, debouncing, amendments, held lanes, turns and the breaker.

use acta_core::interface::{Amendment, Amendments, JobBatch, Restart};
use acta_core::{OnDuplicate, OnLaneFailure, Store};

use super::generators::{JobShape, PATHS, Pick};
use super::{jobs_of, name, new_job, now, picked, seconds};
use crate::fixture::{Fixture, json, label, namespace};

pub(super) async fn configure(store: &dyn Store, path: usize, bits: u8) -> String {
    let (queue, is_set) = (namespace(PATHS[path]), |mask: u8| bits & mask != 0);
    let before = store.config(queue.clone()).await.unwrap_or_default();
    let mut after = before.clone();
    after.fair_by = is_set(1).then(|| "/tenant".into());
    after.fair_weights = (is_set(1) && is_set(2)).then(|| ("1".into(), 3)).into_iter().collect();
    after.on_lane_failure = is_set(12).then_some(OnLaneFailure::Hold);
    after.timeout = is_set(16).then(|| seconds(1 + (bits >> 5)));
    after.breaker = (is_set(2) && is_set(4)).then_some(2);
    format!("{:?}", store.swap_config(queue, before, after).await)
}

pub(super) async fn add(fixture: &Fixture, path: usize, shapes: &[(JobShape, u8)]) -> String {
    let job = |(shape, bits): &(JobShape, u8)| {
        let replaces = bits % 2 == 0;
        let key = shape.key.or(replaces.then_some((bits >> 7, false)));
        let mut job = new_job(&JobShape { key, ..shape.clone() }, path, now(fixture));
        job.attributes.on_duplicate = replaces.then_some(OnDuplicate::Replace);
        job.attributes.max_delay = (bits % 4 == 0).then(|| seconds(bits % 20));
        job.attributes.timeout = (bits % 3 == 0).then(|| seconds(1 + bits % 7));
        job
    };
    format!("{:?}", fixture.store.add(JobBatch::new(namespace(PATHS[path]), shapes.iter().map(job).collect())).await)
}

pub(super) async fn amend(store: &dyn Store, path: usize, pick: Pick, number: u8) -> String {
    let payload = json(&format!(r#"{{"tenant": {}}}"#, number >> 6));
    let key = || label(&format!("key {}", number / 20));
    let amendment = match number % 10 {
        0 => {
            let mut restart =
                Restart::with_payload(payload).keeping_steps([None, Some(true), Some(false)][usize::from(number % 3)]);
            restart.key = number.is_multiple_of(20).then(key);
            Amendment::Restart(restart)
        }
        1 => Amendment::Restart(Restart::default().keeping_steps(number < 128)),
        2 => Amendment::Restart(Restart::default().from_step(if number < 128 { "step-3" } else { "step-7" })),
        3 => Amendment::Handle,
        4 if number < 64 => Amendment::Reinstate,
        4 if number < 96 => Amendment::Adopt,
        4 => Amendment::Reopen,
        5 if number % 20 == 5 => Amendment::EditWithKey { payload, fence: None, key: key() },
        6 if number < 48 => Amendment::Revert { payload, key: number.is_multiple_of(4).then(key) },
        5 | 6 => Amendment::Edit { payload, fence: None },
        7 if number < 128 => Amendment::Withdraw,
        7 if number < 160 => Amendment::FinishWithdrawal,
        7 => Amendment::CancelUnclaimed,
        8 if number < 64 => Amendment::ForgetPartition,
        8 => Amendment::Erase,
        _ if number < 128 => Amendment::HolderDied { holder: super::holders::id(u64::from(number / 10)) },
        _ => Amendment::SignalOnce { name: name(0), payload, key: label("signal") },
    };
    let jobs = vec![(picked(&jobs_of(store).await, pick), amendment)];
    format!("{:?}", store.amend(Amendments::new(namespace(PATHS[path]), jobs)).await)
}
