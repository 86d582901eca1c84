//! Statistics for stores that load whole queues.

use super::{SnapshotBackend, SnapshotStore};
use crate::interface::QueueFilter;
use crate::model::{MINUTES_KEPT, MeasuresByMinute, Trend, Vitals, first_minute};
use crate::value::{Namespace, Result};

impl<K: SnapshotBackend> SnapshotStore<K> {
    /// Stores the result of [`crate::MemoryQueue::changed_vitals`], and adds measures.
    pub(super) fn keep_stats(
        &mut self,
        namespace: &Namespace,
        changed: Option<(Vitals, bool)>,
        added: MeasuresByMinute,
    ) -> Result<()> {
        let vitals = match changed {
            None if added.is_empty() => return Ok(()),
            Some((all, true)) => all,
            more => {
                let mut kept = self.keeper.vitals(namespace)?;
                kept.add(&more.unwrap_or_default().0.minutes);
                kept
            }
        };
        let mut measures = self.keeper.measures(namespace)?.split_off(&first_minute(self.clock.now(), MINUTES_KEPT));
        for (minute, more) in added {
            *measures.entry(minute).or_default() += more;
        }
        self.keeper.save_stats(namespace, vitals, measures)
    }

    pub(super) fn trends(&mut self, only: Option<Namespace>, minutes: usize) -> Result<Vec<Trend>> {
        let overview = self.queues(&QueueFilter { namespace: only, activity: Some(minutes.max(1)) })?;
        let mut trends = Vec::new();
        for (queue, jobs) in overview.queues {
            let activity = &overview.activity[&queue.namespace];
            let measures = self.keeper.measures(&queue.namespace)?.split_off(&first_minute(activity.at, minutes));
            trends.push(Trend::new(queue.namespace, activity.at, &jobs, &activity.minutes, measures));
        }
        Ok(trends)
    }

    pub(super) fn handled_count(&mut self, namespace: &Namespace) -> Result<u64> {
        let Some(contents) = self.keeper.load(namespace)? else { return Ok(0) };
        let count = contents.jobs.values().filter(|job| job.handled().is_some()).count();
        self.keeper.put_back(contents);
        Ok(count as u64)
    }
}
