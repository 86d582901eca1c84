//! Claiming under limits: walk the candidates in order and take those whose partitions have room.
//!
//! A slot is nothing but a claimed or running job, so no transition has to free one. Candidates that the walk passes
//! over are parked under their partition, which keeps them out of later walks and changes no result.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use super::Rules;
use crate::limit::{LimitUsage, Throttle};
use crate::store::Claim;
use crate::{Identity, JobId, JobState, Name, QueueConfig, Result, Rows, Timestamp};

/// How many candidates are parked in one step.
const MAX_PARKED: usize = 10_000;

type Candidate = (u64, JobState, Identity);

/// What is in use, by limit key.
struct Load {
    policy: Arc<QueueConfig>,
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

    /// Counts a job against its partition, unless that has no room for it.
    fn admits(&self, taken: &mut HashMap<String, usize>, key: Option<&String>) -> bool {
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
        for job in self.rows.holders()? {
            for key in policy.overall_key().into_iter().chain(policy.limit_key(&job)) {
                holders.entry(key).or_default().push(job.id.clone());
            }
        }
        Ok(Load { policy, holders, throttles: self.rows.throttles(now_us)?, now_us })
    }

    /// A test of whether the limits let a job start now.
    pub(super) fn admission(&mut self) -> Result<impl Fn(&Identity) -> bool + use<R>> {
        let load = if self.policy()?.limits.is_empty() { None } else { Some(self.load()?) };
        Ok(move |job: &Identity| {
            load.iter().all(|load| {
                load.policy.overall_key().into_iter().chain(load.policy.limit_key(job)).all(|key| load.room(&key) > 0)
            })
        })
    }

    /// Whether a claim would find a job if there were no limits.
    pub(super) fn has_candidates(&mut self, names: Option<&[Name]>) -> Result<bool> {
        // One job of one partition is enough.
        let wanted = Cell::new(1);
        Ok(!self.rows.candidates(self.now, names, 1)?.is_empty()
            || !self.rows.parked(self.now, names, &|_| wanted.take())?.is_empty())
    }

    /// The candidates that the limits admit, in claim order.
    pub(super) fn admitted(&mut self, claim: &Claim) -> Result<Vec<Candidate>> {
        let (load, names) = (self.load()?, claim.names.as_deref());
        let wanted = load.policy.overall_key().map_or(claim.count, |key| load.room(&key).min(claim.count));
        let mut pool = self.rows.parked(self.now, names, &|key| load.room(key).min(wanted))?;
        let mut window = wanted;
        loop {
            let batch = self.rows.candidates(self.now, names, window)?;
            let is_last = batch.len() < window;
            let (mut taken, mut fitting, mut passed) = (HashMap::new(), Vec::new(), Vec::new());
            for candidate in batch {
                match load.policy.limit_key(&candidate.2) {
                    Some(key) if !load.admits(&mut taken, Some(&key)) => passed.push((candidate.0, key)),
                    _ => fitting.push(candidate),
                }
            }
            let is_parked = self.rows.park(&passed)?;
            if is_last || fitting.len() >= wanted {
                pool.extend(fitting);
                break;
            }
            window = if is_parked { (window * 2).min(wanted + MAX_PARKED) } else { window * 2 };
        }
        pool.sort_by_key(|(_, standing, _)| (Reverse(standing.priority), standing.place));
        let mut taken = HashMap::new();
        Ok(pool
            .into_iter()
            .filter(|(_, _, job)| load.admits(&mut taken, load.policy.limit_key(job).as_ref()))
            .take(wanted)
            .collect())
    }

    /// Charges the starts of these jobs to their rates.
    pub(super) fn charge(&mut self, started: &[Candidate]) -> Result<()> {
        let (policy, now_us) = (self.policy()?, self.now.as_millis() * 1_000);
        let load = Load { throttles: self.rows.throttles(now_us)?, policy, holders: BTreeMap::new(), now_us };
        let mut charged: BTreeMap<String, Throttle> = BTreeMap::new();
        for key in started
            .iter()
            .flat_map(|(_, _, job)| load.policy.overall_key().into_iter().chain(load.policy.limit_key(job)))
        {
            if let Some((throttle, _)) = load.throttle(&key) {
                charged.entry(key).or_insert(throttle).until_us += throttle.interval_us;
            }
        }
        if charged.is_empty() { Ok(()) } else { self.rows.save_throttles(charged, now_us) }
    }

    /// The partitions that have running jobs or recent starts.
    pub fn limit_usage(&mut self) -> Result<Vec<LimitUsage>> {
        if self.policy()?.limits.is_empty() {
            return Ok(Vec::new());
        }
        let load = self.load()?;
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
