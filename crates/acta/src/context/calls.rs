//! Gives each call of a step or a spawn the id that it had in earlier runs, or a new one.

use std::collections::{BTreeMap, BTreeSet};

use acta_core::model::steps::CallId;
use acta_core::rules::journal::SavedCall;

use super::polls::Ended;

/// The id of the innermost step around a call, and the id of the first call of its name.
pub(super) type Place = (Option<String>, String);

/// The calls that this run and the earlier ones have made.
#[derive(Debug, Default)]
pub(super) struct Calls {
    known: BTreeMap<Place, Vec<SavedCall>>,
    /// The highest number of each name.
    highest: BTreeMap<String, u32>,
    /// How many calls this run has made at each place.
    counts: BTreeMap<Place, usize>,
    /// The doubts about the calls that this run has made and not taken back, by place and index.
    doubts: BTreeMap<(Place, usize), String>,
    /// The places whose latest call has not returned.
    pub(super) open: BTreeSet<Place>,
    /// The latest call or wait at each place.
    pub(super) ended: BTreeMap<Place, Ended>,
}

impl Calls {
    pub(super) fn new(earlier: Vec<SavedCall>) -> Self {
        let mut calls = Self::default();
        for call in earlier {
            calls.highest.insert(call.name.clone(), call.number);
            calls.known.entry((call.within.clone(), call.name.clone())).or_default().push(call);
        }
        calls
    }

    /// How many calls this run has made at a place.
    pub(super) fn count(&self, place: &Place) -> usize {
        self.counts.get(place).copied().unwrap_or(0)
    }

    /// Counts a call.
    pub(super) fn next(&mut self, place: &Place) -> SavedCall {
        let count = *self.counts.entry(place.clone()).and_modify(|count| *count += 1).or_insert(1);
        let known = self.known.entry(place.clone()).or_default();
        if known.len() < count {
            let (within, name) = place.clone();
            let number = *self.highest.entry(name.clone()).and_modify(|number| *number += 1).or_insert(1);
            let id = CallId { number, ..CallId::parse(&name) }.to_string();
            known.push(SavedCall { id, name, number, within, ..SavedCall::default() });
        }
        self.doubts.extend(known[count - 1].doubt.take().map(|doubt| ((place.clone(), count - 1), doubt)));
        known[count - 1].clone()
    }

    /// The id of this run's latest call at a place.
    #[cfg(any(feature = "rusqlite", feature = "sqlx-sqlite", feature = "sqlx-postgres", feature = "tokio-postgres"))]
    pub(super) fn latest(&self, place: &Place) -> Option<&str> {
        Some(&self.known.get(place)?.get(self.counts.get(place)?.checked_sub(1)?)?.id)
    }

    /// Why this run's calls may have got the results of others: those at a place, or else any.
    pub(super) fn doubt(&self, place: Option<&Place>) -> Option<String> {
        let passed = self.doubts.iter().filter(|(own, _)| place.is_none_or(|place| own.0 == *place));
        passed.map(|(_, doubt)| doubt.clone()).next()
    }

    /// Lets the next call at a place get the id of the latest.
    #[cfg(any(feature = "rusqlite", feature = "sqlx-sqlite", feature = "sqlx-postgres", feature = "tokio-postgres"))]
    pub(super) fn take_back(&mut self, place: &Place) {
        let Some(count) = self.counts.get_mut(place).filter(|count| **count > 0) else { return };
        *count -= 1;
        self.doubts.remove(&(place.clone(), *count));
    }

    /// Lets the calls inside a step begin again from the first, and returns the ids of that step and of those inside it.
    pub(super) fn rewind_inside(&mut self, step: &str) -> Vec<String> {
        let (mut steps, mut done) = (vec![step.to_owned()], 0);
        while let Some(outer) = steps.get(done).cloned() {
            let is_inside = |(within, _): &Place| within.as_ref() == Some(&outer);
            let inside =
                self.known.range((Some(outer.clone()), String::new())..).take_while(|(place, _)| is_inside(place));
            for (place, calls) in inside {
                self.counts.remove(place);
                steps.extend(calls.iter().map(|call| call.id.clone()).filter(|id| id != step));
            }
            done += 1;
        }
        self.ended.retain(|(within, _), _| within.as_ref().is_none_or(|within| !steps.contains(within)));
        steps
    }
}
