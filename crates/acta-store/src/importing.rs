//! Writes a copied queue into a SQL provider's rows.

use std::collections::BTreeMap;

use acta_core::interface::{Common, Contents};
use acta_core::model::{Lane, LaneNumber, Throttle};
use acta_core::rules::Rows;
use acta_core::{Detail, Job, Namespace, QueueConfig, Result};

/// The numbers that the source's lanes have in this ledger.
pub(crate) type LaneNumbers = BTreeMap<LaneNumber, LaneNumber>;

/// Adds a queue's policy and the usage of its limits to an export.
pub(crate) fn add_limits(
    common: &mut Common,
    queue: Namespace,
    policy: QueueConfig,
    throttles: BTreeMap<String, Throttle>,
) {
    let is_used = !policy.limits.is_empty() && !throttles.is_empty();
    common.throttles.extend(is_used.then(|| (queue.clone(), throttles)));
    common.policies.extend((policy != QueueConfig::default()).then_some((queue, policy)));
}

/// Writes a queue's pause, the usage of its limits, and its lanes.
pub(crate) fn write_queue(rows: &mut impl Rows, common: &Common, contents: &Contents) -> Result<LaneNumbers> {
    if let Some(throttles) = common.throttles.get(&contents.queue.namespace) {
        rows.save_throttles(throttles.clone(), 0)?;
    }
    if contents.queue.paused {
        rows.set_queue_paused(true)?;
    }
    let mut lanes = BTreeMap::new();
    for lane in contents.lanes.values() {
        let made = rows.add_lane(&lane.name)?;
        lanes.insert(lane.number, made.number);
        rows.save_lane(&Lane { number: made.number, ..lane.clone() })?;
    }
    Ok(lanes)
}

/// Writes the jobs of one part, with their keys, history, signals and steps.
pub(crate) fn write_jobs<R: Rows>(
    rows: &mut R,
    contents: &Contents,
    lanes: &LaneNumbers,
    insert: impl Fn(&mut R, Job) -> Result<()>,
) -> Result<()> {
    for job in contents.jobs.values() {
        let mut job = job.clone();
        job.standing.lane = job.standing.lane.and_then(|number| lanes.get(&number).copied());
        if job.detail != Detail::default() {
            rows.save_detail(job.row, &job.detail)?;
        }
        if let Some(lane) = job.identity.lane.as_ref().filter(|_| job.standing.holds_lane()) {
            rows.save_lane_holder(lane, Some(job.row))?;
        }
        rows.count(None, Some(job.standing.tally()));
        insert(rows, job)?;
    }
    for (key, record) in &contents.keys {
        rows.save_key(key, record)?;
    }
    for (entry, times) in contents.with_times(&contents.history) {
        rows.record(entry, times)?;
    }
    for (row, signals) in &contents.signals {
        signals.iter().try_for_each(|(name, payload)| rows.push_signal(*row, name, payload))?;
    }
    for row in contents.steps.keys() {
        for step in contents.timed_steps(*row) {
            rows.save_step(*row, &step.name, &step.value, step.times)?;
        }
    }
    Ok(())
}
