//! Checks delivery by comparing the application's database with the ledger.

use std::collections::{BTreeMap, BTreeSet};

use acta_core::interface::JobFilter;
use acta_testkit::block_on;

use crate::common::Fixture;

/// The delivered order numbers and their lanes, in queue order.
pub(crate) fn arrived(fixture: &Fixture) -> Vec<(usize, String)> {
    let store = fixture.store();
    let mut filter = JobFilter { limit: 1_000, ..JobFilter::default() };
    let mut jobs = Vec::new();
    loop {
        let page = block_on(store.search(filter.clone().into())).unwrap();
        jobs.extend(page.jobs);
        match page.next {
            Some(next) => filter.after_row = Some(next),
            None => break,
        }
    }
    jobs.sort_by_key(|found| found.job.standing.place);
    let number = |payload: &str| serde_json::from_str::<serde_json::Value>(payload).unwrap()["order"].as_u64().unwrap();
    jobs.iter()
        .map(|found| {
            let identity = &found.job.identity;
            (usize::try_from(number(identity.payload.as_str())).unwrap(), identity.lane.clone().unwrap().to_string())
        })
        .collect()
}

/// Reports orders that are lost, uncommitted, duplicated or out of order within a lane.
pub(crate) fn faults(committed: &[usize], arrived: &[(usize, String)]) -> Vec<String> {
    let mut faults = Vec::new();
    let wanted: BTreeSet<usize> = committed.iter().copied().collect();
    let mut counts: BTreeMap<usize, usize> = BTreeMap::new();
    let mut last: BTreeMap<&str, usize> = BTreeMap::new();
    for (number, lane) in arrived {
        *counts.entry(*number).or_default() += 1;
        if let Some(before) = last.insert(lane, *number)
            && before > *number
        {
            faults.push(format!("{lane}: {number} behind {before}"));
        }
    }
    faults
        .extend(wanted.iter().filter(|number| !counts.contains_key(number)).map(|number| format!("{number} is lost")));
    faults.extend(
        counts.iter().filter(|(_, count)| **count > 1).map(|(number, count)| format!("{number} came {count} times")),
    );
    faults.extend(
        counts.keys().filter(|number| !wanted.contains(number)).map(|number| format!("{number} was never committed")),
    );
    faults
}

#[test]
fn checker_detects_lost_duplicate_reordered_and_uncommitted_orders() {
    let job = |number: usize| (number, format!("lane {}", number % 2));
    let sound: Vec<(usize, String)> = (0..6).map(job).collect();
    let committed: Vec<usize> = (0..6).collect();
    assert_eq!(faults(&committed, &sound), Vec::<String>::new());
    let mut lost = sound.clone();
    lost.remove(3);
    assert_eq!(faults(&committed, &lost), ["3 is lost"]);
    let mut double = sound.clone();
    double.push(job(5));
    assert_eq!(faults(&committed, &double), ["5 came 2 times"]);
    let mut swapped = sound.clone();
    swapped.swap(0, 2);
    assert_eq!(faults(&committed, &swapped), ["lane 0: 0 behind 2"]);
    let mut invented = sound;
    invented.push(job(8));
    assert_eq!(faults(&committed, &invented), ["8 was never committed"]);
}
