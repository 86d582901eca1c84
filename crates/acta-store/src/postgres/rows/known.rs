//! What a transaction has read for the rules.
//!
//! The values stay true, because the transaction has locked those jobs with their keys and lanes, or reads a snapshot.
//! Each of its own writes passes [`Prefetched::follow`]. Whatever is missing here is read from the database.

use std::collections::HashMap;

use acta_core::model::steps::StepCounts;
use acta_core::model::{Entry, KeyRecord, Lane, LaneNumber, LinkStatus};
use acta_core::{Detail, Identity, JobId, JobState, Label};

use super::writes::Write;

/// A job's dependency that has ended without success, or its cancelled parent.
pub(crate) struct Obstacle {
    pub(super) row: Option<i64>,
    pub(crate) id: JobId,
    /// `None` for a parent.
    pub(crate) status: Option<LinkStatus>,
}

/// How a job is linked to others.
#[derive(Clone, Default)]
pub(crate) struct Linkage {
    /// The row of the parent that awaits it.
    pub(super) parent: Option<u64>,
    /// It has dependencies or dependents.
    pub(super) has_order: bool,
    pub(super) has_children: bool,
    /// Its first child that would make a new job with its deduplication key a duplicate.
    pub(crate) keyed_child: Option<JobId>,
}

impl Linkage {
    pub(crate) fn is_linked(&self) -> bool {
        self.parent.is_some() || self.has_order || self.has_children
    }
}

/// What a transaction has read of links.
#[derive(Default)]
pub(crate) struct KnownLinks {
    pub(super) linkages: HashMap<u64, Linkage>,
    /// For each job, whether its workflow still needs it. `None` until first use.
    pub(super) are_needed: Option<HashMap<u64, bool>>,
    pub(super) obstacles: HashMap<u64, Vec<Obstacle>>,
}

#[derive(Default)]
pub(crate) struct Prefetched {
    /// The rows of the announced jobs, in the order in which they will be needed.
    pub(super) announced: Vec<i64>,
    pub(super) are_links_locked_out: bool,
    pub(super) rows: HashMap<JobId, u64>,
    pub(super) states: HashMap<u64, JobState>,
    pub(super) outlines: HashMap<u64, Identity>,
    pub(super) identities: HashMap<u64, Identity>,
    pub(super) details: HashMap<u64, Detail>,
    pub(super) step_names: HashMap<u64, Vec<String>>,
    pub(super) step_counts: HashMap<u64, StepCounts>,
    pub(super) keys: Option<HashMap<Label, Option<KeyRecord>>>,
    /// Also the empty ones, which exist to be locked.
    pub(super) lanes: Option<HashMap<LaneNumber, Lane>>,
    /// For each lane, the position up to which `states` has all its blocked members.
    pub(super) horizons: Option<HashMap<LaneNumber, u64>>,
    pub(crate) links: KnownLinks,
    /// The head of each listed lane, or else the failed job that holds it.
    pub(super) fronts: HashMap<LaneNumber, Option<(u64, JobState)>>,
    /// The latest pause of each listed lane that is paused.
    pub(super) holds: HashMap<Label, Entry>,
}

/// Replaces a value if it was read.
fn update<K: std::hash::Hash + Eq, V: Clone>(known: &mut HashMap<K, V>, key: &K, value: &V) {
    known.get_mut(key).into_iter().for_each(|known| known.clone_from(value));
}

impl Prefetched {
    /// Updates or drops the values that a write changes. It names every field and every write, so that a new one does
    /// not compile until it is dealt with here.
    #[deny(unused_variables, clippy::wildcard_enum_match_arm)]
    pub(super) fn follow(&mut self, write: Write<'_>) {
        // A job keeps its row, and a new member of a lane is beyond its horizon.
        let Self {
            announced: _,
            are_links_locked_out: _,
            rows: _,
            horizons: _,
            states,
            outlines,
            identities,
            details,
            step_names,
            step_counts,
            keys,
            lanes,
            links,
            fronts,
            holds,
        } = self;
        match write {
            Write::InsertedJob | Write::Handled | Write::Signal => {}
            Write::InsertedState | Write::LaneHolder => fronts.clear(),
            Write::Payload(row) => drop(identities.remove(&row)),
            Write::Attribute(row) | Write::JobKeys(row) => {
                outlines.remove(&row);
                identities.remove(&row);
            }
            Write::State(row, job_state) => {
                // Keep even a job that was not read before, because it may now be the first blocked member of its lane.
                states.insert(row, job_state.clone());
                fronts.clear();
            }
            Write::Detail(row, detail) => update(details, &row, detail),
            Write::Key(key, record) => keys.iter_mut().for_each(|keys| update(keys, key, &record.cloned())),
            Write::Lane(lane) => lanes.iter_mut().for_each(|lanes| update(lanes, &lane.number, lane)),
            Write::LaneRemoval(number) => lanes.iter_mut().for_each(|lanes| drop(lanes.remove(&number))),
            Write::Forgetting(row) => {
                update(step_names, &row, &Vec::new());
                update(step_counts, &row, &StepCounts::default());
                links.drop_children(row);
            }
            Write::Cut(row) => {
                step_names.remove(&row);
                step_counts.remove(&row);
                links.forget_children(row);
            }
            Write::Step(row, name) => {
                step_names.get_mut(&row).into_iter().for_each(|names| names.push(name.into()));
                step_counts.get_mut(&row).into_iter().for_each(|counts| counts.add(name));
            }
            Write::Event => holds.clear(),
            Write::Deletion(row) => {
                states.remove(&row);
                fronts.clear();
                links.drop_job(row);
            }
        }
    }

    /// Takes into account that the links learn of a job's end or restart.
    pub(crate) fn note_change(&mut self, row: u64) {
        let KnownLinks { linkages, are_needed, obstacles } = &mut self.links;
        *are_needed = None;
        if self.states.get(&row).is_none_or(|job| job.state.is_final()) {
            obstacles.clear();
        }
        // The job may have taken or released its key, which changes its parent's `keyed_child`.
        if self.outlines.get(&row).is_none_or(|job| job.dedup_key.is_some()) {
            match linkages.get(&row).map(|linkage| linkage.parent) {
                Some(Some(parent)) => drop(linkages.remove(&parent)),
                Some(None) => {}
                None => linkages.retain(|_, linkage| !linkage.has_children),
            }
        }
        for obstacles in obstacles.values_mut() {
            obstacles.retain(|obstacle| obstacle.row != Some(row.cast_signed()));
        }
    }
}

impl KnownLinks {
    /// Takes into account that the links to a job's children are deleted.
    fn drop_children(&mut self, row: u64) {
        let Self { linkages, are_needed, obstacles } = self;
        if let Some(own) = linkages.get_mut(&row) {
            (own.has_children, own.keyed_child) = (false, None);
        }
        for linkage in linkages.values_mut() {
            linkage.parent.take_if(|parent| *parent == row);
        }
        for obstacles in obstacles.values_mut() {
            obstacles.retain(|obstacle| obstacle.status.is_some() || obstacle.row != Some(row.cast_signed()));
        }
        *are_needed = None;
    }

    /// Takes into account that the links to some of a job's children may be deleted.
    fn forget_children(&mut self, row: u64) {
        let Self { linkages, are_needed, obstacles } = self;
        linkages.retain(|own, linkage| *own != row && linkage.parent != Some(row));
        obstacles.clear();
        *are_needed = None;
    }

    /// Takes into account that a job is deleted with its links. That never makes a workflow need another job.
    fn drop_job(&mut self, row: u64) {
        let Self { linkages, are_needed, obstacles } = self;
        if linkages.get(&row).is_none_or(Linkage::is_linked) {
            obstacles.clear();
            linkages.retain(|_, linkage| !linkage.is_linked());
            if let Some(jobs) = are_needed {
                jobs.retain(|_, is_needed| !*is_needed);
            }
        }
    }
}
