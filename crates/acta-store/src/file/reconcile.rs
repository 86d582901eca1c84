//! Reconciles the order, lanes and keys of a file's items, which may have been edited manually.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use acta_core::interface::{Common, Contents};
use acta_core::loops::relay::is_delivery_key;
use acta_core::model::{KeyRecord, Lane, LaneNumber, TOMBSTONE};
use acta_core::value::digest;
use acta_core::{Job, JobId, JobState, Label, Namespace, State, Timestamp};

use super::metadata::JobMetadata;

/// A larger row number parsed from an id is assumed to be a coincidence in an external id.
const MAX_ROW: u64 = 1 << 48;

/// The row number encoded in `id`, if this queue generated the id.
pub(super) fn row_of(namespace: &Namespace, id: &JobId) -> Option<u64> {
    let is_own = id.as_str().strip_prefix(namespace.name().as_str()).is_some_and(|rest| rest.starts_with("-item-"));
    id.row().filter(|row| is_own && (1..MAX_ROW).contains(row))
}

/// Assigns row numbers and positions, keeping existing ones where possible. Positions follow the order in the file.
pub(super) fn number<'a>(
    namespace: &Namespace,
    common: &mut Common,
    items: impl Iterator<Item = (&'a mut Job, &'a JobMetadata)>,
) -> Vec<String> {
    let mut repairs = Vec::new();
    let mut taken = HashSet::new();
    let mut positions = Vec::new();
    let mut jobs: Vec<&mut Job> = Vec::new();
    for (job, aside) in items {
        let previous = aside.row.or_else(|| row_of(namespace, &job.identity.id)).filter(|row| !taken.contains(row));
        job.row = previous.unwrap_or_default();
        taken.extend(previous);
        job.standing.place = aside.place.or(previous).unwrap_or_default();
        positions.extend(Some(job.standing.place).filter(|&place| place > 0));
        jobs.push(job);
    }
    let last = taken.iter().chain(&positions).max().copied().unwrap_or_default();
    common.last_number = common.last_number.max(last);
    let mut next = || {
        common.last_number += 1;
        common.last_number
    };
    for job in &mut jobs {
        if job.row == 0 {
            job.row = next();
            repairs.push(format!("{}: assigned a row number", job.identity.id));
        }
        if job.standing.place == 0 {
            // As in an enqueue, a new item's position equals its row number.
            positions.push(job.row);
        }
    }
    positions.sort_unstable();
    for index in 1..positions.len() {
        if positions[index] <= positions[index - 1] {
            positions[index] = positions[index - 1] + 1;
        }
    }
    common.last_number = common.last_number.max(positions.last().copied().unwrap_or_default());
    for (job, place) in jobs.into_iter().zip(positions) {
        let previous = std::mem::replace(&mut job.standing.place, place);
        if previous != place && previous > 0 {
            repairs.push(format!("{}: updated its position in the queue", job.identity.id));
        }
    }
    repairs
}

/// Removes the keys of deleted items and adds missing keys. A delivery key becomes a tombstone instead, as if the item
/// had been pruned, because the outbox may deliver the row again. The jobs in `passed` have given their keys to successors.
pub(super) fn keys(
    contents: &mut Contents,
    rows: &HashMap<JobId, u64>,
    passed: &BTreeSet<u64>,
    now: Timestamp,
) -> Vec<String> {
    let mut repairs = Vec::new();
    let Contents { jobs, keys, .. } = contents;
    keys.retain(|key, record| {
        let holder = rows.get(&record.id).and_then(|row| jobs.get(row));
        let is_held = record.expires_at.is_some()
            || holder.is_some_and(|job| job.standing.reserves_key() || record.is_released());
        if let Some(job) = holder.filter(|job| record.is_released() && job.standing.reserves_key()) {
            // A manual edit has restarted the job.
            record.digest = digest(&job.identity.payload);
        }
        if !is_held && is_delivery_key(key) {
            record.expires_at = Some(now.plus_ms(TOMBSTONE.as_millis()));
            return true;
        }
        if !is_held {
            repairs.push(format!("{}: released the key {:?}", record.id, key.as_str()));
        }
        is_held
    });
    for job in contents.jobs.values() {
        let Some(key) = &job.identity.dedup_key else { continue };
        if job.standing.reserves_key() && !passed.contains(&job.row) && !contents.keys.contains_key(key) {
            repairs.push(format!("{}: acquired the key {:?}", job.identity.id, key.as_str()));
            let record = KeyRecord {
                id: job.identity.id.clone(),
                state: job.standing.state,
                digest: digest(&job.identity.payload),
                expires_at: None,
            };
            contents.keys.insert(key.clone(), record);
        }
    }
    repairs
}

/// Rebuilds the lanes, so that each has one head and its other unfinished jobs are blocked. The jobs in `leaders` stay heads.
pub(super) fn lanes(
    contents: &mut Contents,
    paused: &BTreeSet<Label>,
    leaders: &BTreeSet<u64>,
    now: Timestamp,
) -> Vec<String> {
    let mut repairs = Vec::new();
    let mut members: BTreeMap<Label, Vec<u64>> = paused.iter().map(|lane| (lane.clone(), Vec::new())).collect();
    for job in contents.jobs.values_mut().filter(|job| !job.standing.state.is_final() || job.standing.holds_lane()) {
        match &job.identity.lane {
            Some(lane) => members.entry(lane.clone()).or_default().push(job.row),
            None if job.standing.state == State::Blocked => {
                unblock(job, now);
                repairs.push(format!("{}: unblocked, because no job is ahead of it", job.identity.id));
            }
            None => {}
        }
    }
    for (number, (name, mut rows)) in (1..).zip(members) {
        let number = LaneNumber(number);
        let is_paused = paused.contains(&name);
        rows.sort_by_key(|row| contents.jobs[row].standing.place);
        // A job in progress remains the head, and so does a failed one that holds the lane. Otherwise the
        // first job by position becomes the head.
        let is_in_progress = |row: &&u64| {
            let Job { standing: JobState { state, .. }, detail, .. } = &contents.jobs[row];
            state.is_held()
                || (*state == State::Waiting && !detail.awaits_dependencies())
                || (state.is_head() && leaders.contains(row))
        };
        let holds_lane = |row: &&u64| contents.jobs[row].standing.holds_lane();
        let head = rows.iter().find(is_in_progress).or(rows.iter().find(holds_lane)).or(rows.first()).copied();
        let mut live = u64::try_from(rows.len()).unwrap_or(u64::MAX);
        for row in &rows {
            let Some(job) = contents.jobs.get_mut(row) else { continue };
            if job.standing.holds_lane() {
                if head != Some(*row) {
                    job.standing.prune_at = Some(job.standing.pruned_from(&contents.queue.settings, now));
                    repairs.push(format!("{}: no longer holds its lane", job.identity.id));
                    live -= 1;
                }
                continue;
            }
            job.standing.lane = Some(number);
            job.standing.lane_paused = is_paused && head == Some(*row);
            let before = job.standing.state;
            match before {
                State::Blocked if head == Some(*row) => unblock(job, now),
                State::Ready | State::Scheduled if head != Some(*row) => {
                    (job.standing.state, job.standing.wait_until) = (State::Blocked, None);
                }
                State::Waiting if head != Some(*row) && job.detail.awaits_dependencies() => {
                    job.standing.state = State::Blocked;
                }
                _ => {}
            }
            if job.standing.state != before {
                repairs.push(format!("{}: updated the order of its lane", job.identity.id));
            }
        }
        contents.lanes.insert(number, Lane { number, name, live, paused: is_paused });
    }
    repairs
}

fn unblock(job: &mut Job, now: Timestamp) {
    let later = job.standing.run_at.is_some_and(|at| at > now);
    let due = if later { State::Scheduled } else { State::Ready };
    job.standing.state = if job.detail.awaits_dependencies() { State::Waiting } else { due };
}

/// Whether a debounced successor has taken the job's key.
pub(super) fn has_passed_key(contents: &Contents, job: &Job) -> bool {
    let is_own = |key| contents.keys.get(key).is_some_and(|record| record.id == job.identity.id);
    job.standing.reserves_key() && job.identity.dedup_key.as_ref().is_some_and(|key| !is_own(key))
}
