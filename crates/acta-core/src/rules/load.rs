//! The use of a queue's limits: reading it, and charging starts and holds to it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use super::claim::Candidate;
use super::limits::Slot;
use super::{Rows, Rules};
use crate::model::{
    HOLD, Identity, LimitUsage, MAX_PERIOD_MS, Meter, NEED, QueueConfig, Throttle, current_slice, tagged, untagged,
};
use crate::value::{Error, Format, JobId, Name, Result, Timestamp};

/// What one queue contributes to the use of its limits.
#[derive(Debug, Default)]
pub struct LimitState {
    pub(crate) config: Arc<QueueConfig>,
    pub(crate) slots: Vec<(JobId, Option<String>)>,
    pub(crate) throttles: BTreeMap<String, Throttle>,
}

impl LimitState {
    /// Reads the state of the queue that has these settings.
    pub fn read(rows: &mut impl Rows, config: Arc<QueueConfig>, now_us: i64) -> Result<Self> {
        Ok(Self { slots: rows.slots(&config)?, throttles: rows.throttles(now_us)?, config })
    }
}

/// The slots and throttles in use, by limit key, in all the queues that share the limit.
pub(super) struct Load {
    pub(super) policy: Arc<QueueConfig>,
    holders: BTreeMap<String, Vec<JobId>>,
    throttles: BTreeMap<String, Vec<(String, Throttle)>>,
    /// This queue's throttles, as they are stored.
    own: BTreeMap<String, Throttle>,
    now_us: i64,
}

impl Load {
    fn add(&mut self, state: &LimitState, counts: impl Fn(&str) -> bool) {
        for (id, key) in &state.slots {
            for key in state.config.overall_key().into_iter().chain(key.clone()).filter(|key| counts(key)) {
                self.holders.entry(key).or_default().push(id.clone());
            }
        }
        for (stored, throttle) in &state.throttles {
            let (key, tag) = untagged(stored);
            if counts(key) && state.config.limit_of(key).is_some() {
                self.throttles.entry(key.into()).or_default().push((tag.into(), *throttle));
            }
        }
    }

    fn meter(&self, key: &str) -> Meter<'_> {
        let throttles = self.throttles.get(key).map(Vec::as_slice).unwrap_or_default();
        Meter { quota: self.policy.quota(key), throttles, now_us: self.now_us }
    }

    /// The keys that a job counts against, the more specific one first.
    fn keys_of(&self, (_, key): &Slot) -> impl Iterator<Item = String> + use<> {
        key.clone().into_iter().chain(self.policy.overall_key())
    }

    /// The throttles that change when jobs of one partition start.
    fn charged(&self, key: &str, units: i64) -> Vec<(String, Throttle)> {
        let (meter, mut changed) = (self.meter(key), Vec::new());
        if let Some(Throttle { until_us, interval_us }) = meter.pace() {
            changed.push((key.to_owned(), Throttle::new(until_us + units * interval_us, interval_us)));
        }
        for window in meter.quota.windows.rates() {
            let (slice, until_us) = current_slice(window, self.now_us);
            let stored = tagged(key, &slice);
            let before = self.own.get(&stored).map_or(0, |slice| slice.interval_us);
            changed.push((stored, Throttle::new(until_us, before + units)));
        }
        changed
    }

    fn usage(&self, key: &str) -> LimitUsage {
        let ((limit, partition), meter) = (key.split_once(':').unwrap_or_default(), self.meter(key));
        let time = |at_us: i64| Timestamp::from_millis((at_us + 999) / 1_000);
        let mut holders = self.holders.get(key).cloned().unwrap_or_default();
        holders.sort();
        LimitUsage {
            limit: Name::trusted(limit),
            partition: partition.into(),
            quota: meter.quota,
            holders,
            full: self.free_slots(key) == 0,
            next_start_at: meter.next_start_us().map(time),
            held_until: meter.held_until_us().map(time),
            used: meter.quota.windows.rates().map(|window| meter.used(window).unsigned_abs()).collect(),
        }
    }

    /// Counts one job with this limit key as no longer running.
    pub(super) fn free_slot(&mut self, key: Option<String>) {
        for key in key.into_iter().chain(self.policy.overall_key()) {
            self.holders.entry(key).or_default().pop();
        }
    }

    fn free_slots(&self, key: &str) -> usize {
        self.policy
            .quota(key)
            .concurrency
            .map_or(usize::MAX, |slots| (slots as usize).saturating_sub(self.holders.get(key).map_or(0, Vec::len)))
    }

    /// How many jobs may start now, if each costs one unit.
    pub(super) fn room(&self, key: &str) -> usize {
        usize::try_from(self.meter(key).units()).unwrap_or(usize::MAX).min(self.free_slots(key))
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

pub(super) fn cost_of(job: &Identity) -> i64 {
    job.attributes().cost.unwrap_or(1).into()
}

impl<R: Rows> Rules<'_, R> {
    /// The slots and throttles in use, if the queue has limits.
    pub(super) fn limit_load(&mut self) -> Result<Option<Load>> {
        let (policy, now_us) = (self.policy()?, self.now.as_millis() * 1_000);
        if policy.limits.is_empty() {
            return Ok(None);
        }
        let (holders, throttles, own) = Default::default();
        let mut load = Load { policy: Arc::clone(&policy), holders, throttles, own, now_us };
        let state = LimitState::read(self.rows, Arc::clone(&policy), now_us)?;
        load.add(&state, |_| true);
        load.own = state.throttles;
        for queue in policy.sharers() {
            let state = self.rows.limit_state_of(queue, now_us)?;
            let is_shared = |key: &str| policy.limit_of(key).is_some_and(|limit| limit.shared_with.contains(queue));
            load.add(&state, |key| is_shared(key) && state.config.limit_of(key).is_some());
        }
        Ok(Some(load))
    }

    /// Lifts the needs that are due, of the jobs that a claim for `names` could take.
    pub(super) fn lift_needs(&mut self, load: &mut Load, names: Option<&[Name]>) -> Result<()> {
        let is_asked = |name: &str| names.is_none_or(|names| names.iter().any(|asked| asked.as_str() == name));
        let mut lifted = BTreeMap::new();
        for (stored, need) in &load.own {
            let (key, tag) = untagged(stored);
            if tag.strip_prefix(NEED).is_some_and(is_asked) && load.meter(key).may_lift(*need) {
                lifted.insert(stored.clone(), Throttle::new(0, 0));
                if let Some(throttles) = load.throttles.get_mut(key) {
                    throttles.extract_if(.., |(other, throttle)| other == tag && throttle == need).next();
                }
            }
        }
        if lifted.is_empty() { Ok(()) } else { self.rows.save_throttles(lifted, load.now_us) }
    }

    /// How many of the chosen jobs their limits have the units for. They were chosen as if each cost one.
    ///
    /// If that is none, the partition that is short saves up for the first, and the claim can choose among the others.
    pub(super) fn affordable(&mut self, load: &mut Load, chosen: &[Candidate], slots: &[Slot]) -> Result<usize> {
        if chosen.iter().all(|(_, _, job)| cost_of(job) == 1) {
            return Ok(chosen.len());
        }
        let mut left = HashMap::new();
        for (index, ((_, _, job), slot)) in chosen.iter().zip(slots).enumerate() {
            for key in load.keys_of(slot) {
                let (meter, cost) = (load.meter(&key), cost_of(job));
                let units = left.entry(key.clone()).or_insert_with(|| meter.units());
                if *units >= meter.required(cost) {
                    *units -= cost;
                } else if index > 0 {
                    // The short claim does not mean that the queue is empty.
                    self.rows.wake();
                    return Ok(index);
                } else {
                    let need = meter.need(cost);
                    let tag = format!("{NEED}{}", job.name.as_ref().map_or("", Name::as_str));
                    self.rows.save_throttles([(tagged(&key, &tag), need)].into(), load.now_us)?;
                    load.throttles.entry(key).or_default().push((tag, need));
                    return Ok(0);
                }
            }
        }
        Ok(chosen.len())
    }

    /// How many of these jobs their rates and windows have the units for. A job that must wait holds up its partition.
    pub(super) fn count_affordable(&mut self, load: &Load, mut jobs: Vec<Slot>) -> Result<usize> {
        if jobs.iter().all(|(_, key)| key.is_none()) {
            jobs.truncate(load.overall_room());
        }
        let total = jobs.len();
        jobs.retain(|job| load.keys_of(job).any(|key| load.policy.quota(&key).capacity().is_some()));
        let costs = self.rows.costs(&jobs.iter().map(|(row, _)| *row).collect::<Vec<_>>())?;
        let (mut spent, mut waiting) = (HashMap::<String, i64>::new(), 0);
        for (job, cost) in jobs.iter().zip(costs) {
            let is_short = |key: &String| {
                let meter = load.meter(key);
                meter.units() - spent.get(key).unwrap_or(&0) < meter.required(cost)
            };
            if let Some(key) = load.keys_of(job).find(is_short) {
                spent.insert(key, i64::MAX);
                waiting += 1;
            } else {
                load.keys_of(job).for_each(|key| *spent.entry(key).or_default() += cost);
            }
        }
        Ok(total - waiting)
    }

    /// Charges the starts of jobs to their rates and windows.
    pub(super) fn charge(&mut self, load: &Load, started: &[Candidate], slots: &[Slot]) -> Result<()> {
        let mut units: BTreeMap<String, i64> = BTreeMap::new();
        for ((_, _, job), slot) in started.iter().zip(slots) {
            for key in load.keys_of(slot) {
                *units.entry(key).or_default() += cost_of(job);
            }
        }
        let charged: BTreeMap<_, _> = units.iter().flat_map(|(key, units)| load.charged(key, *units)).collect();
        if charged.is_empty() { Ok(()) } else { self.rows.save_throttles(charged, load.now_us) }
    }

    /// See [`Store::hold_limit`](crate::Store::hold_limit).
    pub fn hold_limit(&mut self, key: &str, until: Option<Timestamp>) -> Result<()> {
        self.rows.format()?.require("holding a limit", Format::QUOTAS)?;
        let (stored, now_us) = (tagged(key, HOLD), self.now.as_millis() * 1_000);
        let until_us = match until {
            Some(until) if until.since_ms(self.now) > MAX_PERIOD_MS => {
                return Err(Error::invalid(
                    "until",
                    &until.to_string(),
                    "is more than the 31 days that a hold may last",
                ));
            }
            Some(until) => {
                let current_us = self.rows.throttles(now_us)?.get(&stored).map_or(0, |hold| hold.until_us);
                current_us.max(until.as_millis() * 1_000)
            }
            None => 0,
        };
        self.rows.save_throttles([(stored, Throttle::new(until_us, 0))].into(), now_us)
    }

    /// The partitions that have running jobs, recent starts or a hold.
    pub fn limit_usage(&mut self) -> Result<Vec<LimitUsage>> {
        let Some(load) = self.limit_load()? else { return Ok(Vec::new()) };
        let throttled = load.throttles.keys().filter(|key| load.meter(key).is_in_use());
        let keys: BTreeSet<_> = load.holders.keys().chain(throttled).collect();
        Ok(keys.into_iter().map(|key| load.usage(key)).collect())
    }
}
