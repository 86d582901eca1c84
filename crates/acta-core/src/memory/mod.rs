//! One namespace held in memory, with no I/O.

mod links;
mod rows;

use crate::interface::common::Common;
use crate::interface::contents::Contents;
pub(crate) use links::Edges;

use std::collections::{BTreeMap, HashMap};

use crate::model::{Entry, Job, LaneNumber, MeasuresByMinute, Queue, QueueSettings, Vitals};
use crate::value::{Error, JobId, Label, Namespace, Result};

/// One namespace's jobs as plain values: the reference model that every store is tested against.
///
/// Queries scan every job, which defines what an indexed store must return. Run operations through [`crate::Rules`].
#[derive(Clone, Debug)]
pub struct MemoryQueue {
    contents: Contents,
    common: Common,
    ids: HashMap<JobId, u64>,
    lane_numbers: BTreeMap<Label, LaneNumber>,
    is_changed: bool,
    is_woken: bool,
    stats: LoadedStats,
    /// The measures that operations have added.
    measures: MeasuresByMinute,
    surroundings: links::Surroundings,
}

/// The worker registry and throughput buckets loaded into or added by this queue.
#[derive(Clone, Debug, Default)]
struct LoadedStats {
    vitals: Vitals,
    /// Whether the stored statistics were loaded. If not, these are only additions.
    is_loaded: bool,
    is_changed: bool,
}

impl MemoryQueue {
    /// An empty queue of `namespace`.
    pub fn new(namespace: Namespace) -> Self {
        let queue = Queue { namespace, settings: QueueSettings::default(), paused: false };
        Self::open(Contents::new(queue), Common::default())
    }

    /// Builds a queue from stored data.
    pub fn open(contents: Contents, common: Common) -> Self {
        let ids = contents.jobs.values().map(|job| (job.identity.id.clone(), job.row)).collect();
        let lane_numbers = contents.lanes.values().map(|lane| (lane.name.clone(), lane.number)).collect();
        let (stats, measures, surroundings) = Default::default();
        Self { contents, common, ids, lane_numbers, is_changed: false, is_woken: false, stats, measures, surroundings }
    }

    /// The data to store.
    pub fn contents(&self) -> &Contents {
        &self.contents
    }

    /// Consumes the queue and returns the data to store.
    pub fn into_contents(self) -> Contents {
        self.contents
    }

    /// Whether anything was changed since it was opened.
    pub fn is_changed(&self) -> bool {
        self.is_changed
    }

    /// Loads the stored workers and throughput buckets, for reading or pruning. Adding throughput does not require
    /// this.
    pub fn lend_vitals(&mut self, vitals: Vitals) {
        self.stats = LoadedStats { vitals, is_loaded: true, is_changed: false };
    }

    /// The statistics to store, if they changed. `false` means that they are increments to the stored buckets.
    pub fn changed_vitals(&mut self) -> Option<(Vitals, bool)> {
        let LoadedStats { vitals, is_loaded, is_changed } = std::mem::take(&mut self.stats);
        is_changed.then_some((vitals, is_loaded))
    }

    /// The measures to add to the stored ones.
    pub fn take_measures(&mut self) -> MeasuresByMinute {
        std::mem::take(&mut self.measures)
    }

    /// Sets the queue's job defaults.
    pub fn set_settings(&mut self, settings: QueueSettings) {
        self.changed().queue.settings = settings;
    }

    /// The ledger-wide data shared by all namespaces.
    pub fn common(&self) -> &Common {
        &self.common
    }

    /// Whether a job may have become claimable since the queue was opened.
    pub fn is_woken(&self) -> bool {
        self.is_woken
    }

    /// Mutable access to the ledger-wide data.
    pub fn common_mut(&mut self) -> &mut Common {
        &mut self.common
    }

    /// The job with this id.
    pub fn job(&self, id: &JobId) -> Option<&Job> {
        self.ids.get(id).and_then(|row| self.contents.jobs.get(row))
    }

    /// The history of the job in `row`, oldest first.
    pub fn history(&self, row: u64) -> impl Iterator<Item = &Entry> {
        self.contents.history.iter().filter(move |entry| entry.row == Some(row))
    }

    /// Marks the queue as changed and returns its contents.
    fn changed(&mut self) -> &mut Contents {
        self.is_changed = true;
        &mut self.contents
    }

    fn changed_of_vitals(&mut self) -> &mut Vitals {
        self.stats.is_changed = true;
        &mut self.stats.vitals
    }

    fn at(&self, row: u64) -> Result<&Job> {
        self.contents.jobs.get(&row).ok_or_else(|| missing(row))
    }

    fn at_mut(&mut self, row: u64) -> Result<&mut Job> {
        self.changed().jobs.get_mut(&row).ok_or_else(|| missing(row))
    }

    /// Live jobs of the lane, by position.
    fn members(&self, number: LaneNumber) -> Vec<&Job> {
        let in_lane = |job: &&Job| job.standing.lane == Some(number);
        let mut members: Vec<&Job> = self.contents.jobs.values().filter(in_lane).collect();
        members.sort_by_key(|job| job.standing.place);
        members
    }

    fn live(&self) -> impl Iterator<Item = &Job> {
        self.contents.jobs.values().filter(|job| !job.standing.state.is_final())
    }
}

fn missing(row: u64) -> Error {
    Error::Unreadable { place: format!("row {row}"), why: "does not exist".into() }
}
