//! Claiming under limits: walk the candidates in order and take those whose partitions have room.
//!
//! A slot is simply a claimed or running job, so no transition has to free one. Candidates that the walk skips are
//! parked under their partition, which keeps them out of later walks and changes no result. One transaction parks a
//! limited number; a claim that has found nothing by then is cut short and repeated.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use super::claim::{Candidate, within_budget};
use super::{Rows, Rules};
use crate::interface::MAX_PARKED;
use crate::model::{Identity, JobState, LimitUsage, MAX_BYTES_PER_CALL, QueueConfig, Throttle};
use crate::value::{JobId, Name, Result, Timestamp};

/// A job's row and its limit key.
pub(super) type Slot = (u64, Option<String>);

/// Sorts in claim order.
pub(super) type Rank = (Reverse<u8>, u64);

pub(super) fn rank(job: &JobState) -> Rank {
    (Reverse(job.priority), job.place)
}

/// A candidate whose partition may have room. A parked one is loaded only if it is taken.
struct Fitting {
    row: u64,
    state: JobState,
    key: Option<String>,
    identity: Option<Identity>,
}

/// The slots and rates in use, by limit key.
pub(super) struct Load {
    pub(super) policy: Arc<QueueConfig>,
    holders: BTreeMap<String, Vec<JobId>>,
    throttles: BTreeMap<String, Throttle>,
    now_us: i64,
}

impl Load {
    /// The throttle of a key that has a rate, and the burst.
    fn throttle(&self, key: &str) -> Option<(Throttle, i64)> {
        let quota = self.policy.quota(key);
        let interval_us = quota.rate?.interval_us();
        let stored = self.throttles.get(key).filter(|throttle| throttle.interval_us == interval_us);
        Some((
            Throttle { until_us: stored.map_or(self.now_us, |throttle| throttle.until_us), interval_us },
            quota.burst.unwrap_or(1).into(),
        ))
    }

    fn free_slots(&self, key: &str) -> usize {
        self.policy
            .quota(key)
            .concurrency
            .map_or(usize::MAX, |slots| (slots as usize).saturating_sub(self.holders.get(key).map_or(0, Vec::len)))
    }

    /// How many jobs may start now.
    fn room(&self, key: &str) -> usize {
        let starts = self.throttle(key).map_or(usize::MAX, |(throttle, burst)| {
            usize::try_from(burst + (self.now_us - throttle.until_us).div_euclid(throttle.interval_us)).unwrap_or(0)
        });
        starts.min(self.free_slots(key))
    }

    pub(super) fn overall_room(&self) -> usize {
        self.policy.overall_key().map_or(usize::MAX, |key| self.room(&key))
    }

    /// Whether a job with this limit key may start now.
    pub(super) fn has_room(&self, key: Option<&str>) -> bool {
        self.policy.overall_key().as_deref().into_iter().chain(key).all(|key| self.room(key) > 0)
    }

    /// Counts a job against its partition if the partition has room. Returns whether it had.
    pub(super) fn admits(&self, taken: &mut HashMap<String, usize>, key: Option<&String>) -> bool {
        let Some(key) = key else { return true };
        let count = taken.entry(key.clone()).or_default();
        let fits = *count < self.room(key);
        *count += usize::from(fits);
        fits
    }
}

impl<R: Rows> Rules<'_, R> {
    fn load(&mut self) -> Result<Load> {
        let (policy, now_us) = (self.policy()?, self.now.as_millis() * 1_000);
        let mut holders: BTreeMap<String, Vec<JobId>> = BTreeMap::new();
        for (id, key) in self.rows.slots(&policy)? {
            for key in policy.overall_key().into_iter().chain(key) {
                holders.entry(key).or_default().push(id.clone());
            }
        }
        Ok(Load { policy, holders, throttles: self.rows.throttles(now_us)?, now_us })
    }

    /// The slots and rates in use, if the queue has limits.
    pub(super) fn limit_load(&mut self) -> Result<Option<Load>> {
        if self.policy()?.limits.is_empty() { Ok(None) } else { self.load().map(Some) }
    }

    /// Whether the limits let the job in `row` start now.
    pub(super) fn may_start(&mut self, load: &Load, row: u64) -> Result<bool> {
        Ok(load.has_room(None) && load.has_room(self.rows.limit_key(row, &load.policy)?.as_deref()))
    }

    /// Whether the limits admit the first candidate, or a parked one.
    pub(super) fn has_admitted(&mut self, load: &Load, names: Option<&[Name]>) -> Result<bool> {
        if let Some((row, _)) = self.rows.upcoming(self.now, names, 1)?.pop() {
            return self.may_start(load, row);
        }
        let room = |key: &str| usize::from(load.has_room(Some(key)));
        let parked = self.rows.parked_keys(self.now, names, &load.policy, &room)?;
        Ok(parked.iter().any(|(_, _, key)| load.has_room(key.as_deref())))
    }

    /// Whether a claim would find a job if there were no limits.
    pub(super) fn has_candidates(&mut self, names: Option<&[Name]>) -> Result<bool> {
        // One job of one partition is enough.
        let (wanted, policy) = (Cell::new(1), self.policy()?);
        Ok(!self.rows.upcoming(self.now, names, 1)?.is_empty()
            || !self.rows.parked_keys(self.now, names, &policy, &|_| wanted.take())?.is_empty())
    }

    /// The candidates that the limits admit, in claim order, and their slots.
    pub(super) fn admitted(&mut self, names: Option<&[Name]>, count: usize) -> Result<(Vec<Candidate>, Vec<Slot>)> {
        let load = self.load()?;
        let wanted = load.overall_room().min(count);
        if wanted == 0 {
            return Ok((Vec::new(), Vec::new()));
        }
        let parked = self.rows.parked_keys(self.now, names, &load.policy, &|key| load.room(key).min(wanted))?;
        let (mut pool, stopped_at) = self.walk(&load, names, wanted)?;
        // A parked job must not overtake a candidate that the walk has not reached.
        let parked = parked.into_iter().filter(|(_, state, _)| stopped_at.is_none_or(|end| rank(state) < end));
        pool.extend(parked.map(|(row, state, key)| Fitting { row, state, key, identity: None }));
        pool.sort_by_key(|job| rank(&job.state));
        let (mut taken, mut slots) = (HashMap::new(), Vec::new());
        let admitted = pool.into_iter().filter(|job| load.admits(&mut taken, job.key.as_ref())).take(wanted);
        let candidates = within_budget(admitted.map(|Fitting { row, state, key, identity }| {
            slots.push((row, key));
            Ok((row, state, identity.map_or_else(|| self.rows.identity(row), Ok)?))
        }))?;
        self.is_cut_short = candidates.is_empty() && stopped_at.is_some();
        Ok((candidates, slots))
    }

    /// Parks the candidates that do not fit until it has found `wanted` that do, and returns the ones that fit. If it
    /// gives up sooner, it also returns the rank of the last candidate that it read.
    fn walk(&mut self, load: &Load, names: Option<&[Name]>, wanted: usize) -> Result<(Vec<Fitting>, Option<Rank>)> {
        let in_rounds = self.rows.claims_in_rounds();
        let (mut window, mut parked, mut bytes_read) = (wanted, 0, 0);
        loop {
            let batch = self.rows.candidates(self.now, names, window)?;
            let bytes: usize = batch.iter().map(|(_, _, job)| job.payload.as_str().len()).sum();
            let is_last = batch.len() < window && !(in_rounds && bytes >= MAX_BYTES_PER_CALL);
            let last = batch.last().map(|(_, state, _)| rank(state));
            let (mut taken, mut fitting, mut passed) = (HashMap::new(), Vec::new(), Vec::new());
            for (row, state, identity) in batch {
                match load.policy.limit_key(&identity) {
                    Some(key) if !load.admits(&mut taken, Some(&key)) => passed.push((row, key)),
                    key => fitting.push(Fitting { row, state, key, identity: Some(identity) }),
                }
            }
            let is_parked = self.rows.park(&passed)?;
            (parked, bytes_read) = (parked + passed.len(), bytes_read + bytes);
            if is_last || fitting.len() >= wanted {
                return Ok((fitting, None));
            }
            if in_rounds && (parked >= MAX_PARKED || bytes_read >= MAX_BYTES_PER_CALL) {
                return Ok((fitting, last));
            }
            let allowed = if in_rounds { MAX_PARKED - parked } else { MAX_PARKED };
            window = if is_parked { (window * 2).min(wanted + allowed) } else { window * 2 };
        }
    }

    /// Saves the slots of jobs that were just claimed, and charges their starts to their rates.
    pub(super) fn charge(&mut self, started: &[Slot]) -> Result<()> {
        self.rows.save_slots(started)?;
        let (policy, now_us) = (self.policy()?, self.now.as_millis() * 1_000);
        let load = Load { throttles: self.rows.throttles(now_us)?, policy, holders: BTreeMap::new(), now_us };
        let mut charged: BTreeMap<String, Throttle> = BTreeMap::new();
        for key in started.iter().flat_map(|(_, key)| load.policy.overall_key().into_iter().chain(key.clone())) {
            if let Some((throttle, _)) = load.throttle(&key) {
                charged.entry(key).or_insert(throttle).until_us += throttle.interval_us;
            }
        }
        if charged.is_empty() { Ok(()) } else { self.rows.save_throttles(charged, now_us) }
    }

    /// The partitions that have running jobs or recent starts.
    pub fn limit_usage(&mut self) -> Result<Vec<LimitUsage>> {
        let Some(load) = self.limit_load()? else { return Ok(Vec::new()) };
        let throttled = load
            .throttles
            .keys()
            .filter(|key| load.throttle(key).is_some_and(|(throttle, _)| throttle.until_us > load.now_us));
        let usage = |key: &String| {
            let (limit, partition) = key.split_once(':').unwrap_or_default();
            let next_us =
                load.throttle(key).map(|(throttle, burst)| throttle.until_us - (burst - 1) * throttle.interval_us);
            let mut holders = load.holders.get(key).cloned().unwrap_or_default();
            holders.sort();
            LimitUsage {
                limit: Name::trusted(limit),
                partition: partition.into(),
                quota: load.policy.quota(key),
                holders,
                full: load.free_slots(key) == 0,
                next_start_at: next_us
                    .filter(|at| *at > load.now_us)
                    .map(|at| Timestamp::from_millis((at + 999) / 1_000)),
            }
        };
        Ok(load.holders.keys().chain(throttled).collect::<BTreeSet<_>>().into_iter().map(usage).collect())
    }
}
