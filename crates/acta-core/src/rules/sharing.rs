//! What a [shared limit](crate::model::sharing) adds to the rules: its usage follows its owner, and its queues take turns.
//!
//! A queue whose claim the limit refuses gets in line for that partition, and leaves the line when it starts a job
//! there. A claim gives way to the queues ahead of its own, unless its worker serves those too and so has an order of
//! its own. When the partition has room, the waiting queues are woken and have a few seconds to come.

use std::collections::{BTreeMap, BTreeSet};

use super::load::Load;
use super::{Rows, Rules};
use crate::model::sharing::Regrouping;
use crate::model::{HOLD, MAX_WORKERS, NEED, TURN, Throttle, tagged, untagged};
use crate::value::{Label, Name, Namespace, Result, Timestamp};

/// How long a queue stays in line while the partition has no room.
const WAITING_US: i64 = 86_400_000_000;
/// How long the others wait for a queue whose turn has come.
const OFFER_US: i64 = 5_000_000;

impl Load {
    /// The places in line of the other queues, with their limit keys.
    fn rivals(&self) -> impl Iterator<Item = (&Namespace, &str, Throttle)> {
        let others = self.stored.iter().filter(|(queue, _)| **queue != self.queue);
        others.flat_map(move |(queue, throttles)| {
            throttles.iter().filter_map(move |(stored, place)| {
                let (key, tag) = untagged(stored);
                (tag == TURN && self.counts(key, queue)).then_some((queue, key, *place))
            })
        })
    }

    fn place_in_line(&self, key: &str) -> Option<i64> {
        self.stored[&self.queue].get(&tagged(key, TURN)).map(|place| place.interval_us)
    }

    /// When the first turn that was offered to another queue ends.
    pub(super) fn end_of_offer(&self) -> Option<Timestamp> {
        let ends = self.rivals().map(|(_, _, place)| place.until_us).filter(|end| *end <= self.now_us + OFFER_US);
        ends.min().map(|end| Timestamp::from_millis(end / 1_000))
    }

    /// The throttles that take this queue out of the lines for these partitions.
    pub(super) fn leave_lines<'k>(&self, keys: impl Iterator<Item = &'k String>) -> BTreeMap<String, Throttle> {
        let waiting = keys.filter(|key| self.place_in_line(key).is_some());
        waiting.map(|key| (tagged(key, TURN), Throttle::ENDED)).collect()
    }
}

impl<R: Rows> Rules<'_, R> {
    /// The queues in which [`Rules::recover_leases`] must run before a claim, so that a dead worker's slots come back.
    #[doc(hidden)]
    pub fn sharers(&mut self) -> Result<Vec<Namespace>> {
        Ok(self.policy()?.sharers().into_iter().cloned().collect())
    }

    /// Processes the due jobs, for the claim of another queue.
    #[doc(hidden)]
    pub fn recover_leases(&mut self) -> Result<()> {
        self.move_due().map(drop)
    }

    /// Runs `act` on the rows of this queue or another one, unless that does not exist.
    pub(super) fn in_queue(
        &mut self,
        queue: &Namespace,
        mut act: impl FnMut(&mut dyn Rows) -> Result<()>,
    ) -> Result<()> {
        if *queue == self.rows.queue().namespace { act(self.rows) } else { self.rows.in_other(queue, &mut act) }
    }

    /// The use of the limits, without the room that `robot` must leave to other queues.
    pub(super) fn load_for(&mut self, robot: &Label) -> Result<Option<Load>> {
        let Some(mut load) = self.limit_load()? else { return Ok(None) };
        let mut ahead = BTreeMap::<_, Vec<_>>::new();
        for (queue, key, place) in load.rivals() {
            if load.place_in_line(key).is_none_or(|own| place.interval_us < own) {
                ahead.entry(queue.clone()).or_default().push(key.to_owned());
            }
        }
        for (queue, keys) in ahead {
            self.in_queue(&queue, |rows| {
                if rows.workers(MAX_WORKERS)?.iter().all(|worker| worker.card.robot != *robot) {
                    load.yielded.extend(keys.iter().cloned());
                }
                Ok(())
            })?;
        }
        Ok(Some(load))
    }

    /// Ends a claim for `names` that has found nothing.
    pub(super) fn take_turns(&mut self, load: &Load, names: Option<&[Name]>) -> Result<()> {
        if load.stored.len() > 1 {
            self.get_in_line(load, names)?;
            self.offer_turns(load)?;
        }
        Ok(())
    }

    /// Puts this queue in line for the shared partitions that have refused its jobs.
    fn get_in_line(&mut self, load: &Load, names: Option<&[Name]>) -> Result<()> {
        let (mut refused, mut changed) = (load.refused.take(), BTreeMap::new());
        if load.overall_room() == 0 {
            refused = BTreeSet::from_iter(self.has_candidates(names)?.then(|| load.policy.overall_key()).flatten());
        } else if !refused.is_empty() {
            // Two queues must not each keep a turn that the other one needs.
            changed = load.leave_lines(load.policy.overall_key().iter());
        }
        let mut last_places = BTreeMap::new();
        for (_, key, place) in load.rivals() {
            let last = last_places.entry(key).or_insert(0);
            *last = place.interval_us.max(*last);
        }
        for key in refused.iter().filter(|key| load.is_shared(key)) {
            let stored = tagged(key, TURN);
            let place = load.stored[&load.queue].get(&stored);
            if place.is_none_or(|place| place.until_us <= load.now_us + WAITING_US / 2) {
                let number = place.map_or(last_places.get(key.as_str()).unwrap_or(&0) + 1, |place| place.interval_us);
                changed.insert(stored, Throttle::new(load.now_us + WAITING_US, number));
            }
        }
        if changed.is_empty() { Ok(()) } else { self.rows.save_throttles(changed, load.now_us) }
    }

    /// Wakes the other queues that wait for a partition with room. Those that do not come lose their places.
    fn offer_turns(&mut self, load: &Load) -> Result<()> {
        let (until_us, mut offers) = (load.now_us + OFFER_US, BTreeMap::<_, BTreeMap<_, _>>::new());
        for (queue, key, place) in load.rivals() {
            if place.until_us > until_us && load.free_room(key) > 0 {
                offers.entry(queue).or_default().insert(tagged(key, TURN), Throttle { until_us, ..place });
            }
        }
        for (queue, offers) in offers {
            self.in_queue(queue, |rows| {
                rows.wake();
                rows.save_throttles(offers.clone(), load.now_us)
            })?;
        }
        Ok(())
    }

    /// Moves the usage of limits that queues have joined or left to their owners, so that none of it is lost.
    #[doc(hidden)]
    pub fn gather_usage(&mut self, regroupings: &[Regrouping]) -> Result<()> {
        let now_us = self.now.as_millis() * 1_000;
        for Regrouping { limit, owner, former } in regroupings {
            let (prefix, mut gathered) = (format!("{limit}:"), BTreeMap::<String, Throttle>::new());
            for queue in former {
                self.in_queue(queue, |rows| {
                    let mut throttles = rows.throttles(now_us)?;
                    throttles.retain(|stored, _| untagged(stored).0.starts_with(&prefix));
                    for (stored, throttle) in &mut throttles {
                        let (tag, throttle) = (untagged(stored).1, std::mem::replace(throttle, Throttle::ENDED));
                        if tag != TURN && !tag.starts_with(NEED) {
                            let sum = gathered.entry(stored.clone()).or_insert(Throttle::ENDED);
                            *sum = combined(tag, *sum, throttle);
                        }
                    }
                    rows.save_throttles(throttles, now_us)
                })?;
            }
            self.in_queue(owner, |rows| rows.save_throttles(gathered.clone(), now_us))?;
        }
        Ok(())
    }
}

/// One throttle for two of the same partition and tag. The units of a window add up.
fn combined(tag: &str, one: Throttle, other: Throttle) -> Throttle {
    let later = if other.until_us > one.until_us { other } else { one };
    if tag.is_empty() || tag == HOLD {
        later
    } else {
        Throttle::new(later.until_us, one.interval_us + other.interval_us)
    }
}
