//! Records are saved before the jobs that they describe. A crash in between leaves *void* ones, which must not count.

use super::{SnapshotBackend, SnapshotStore};
use crate::interface::receipt::{self, Receipt};
use crate::interface::{Record, RecordKind};
use crate::memory::MemoryQueue;
use crate::model::{Notice, Withdrawal, name_of_failure};
use crate::value::{JobId, Namespace, Result, State, Timestamp};

/// Whether a record describes a claim, a failure or a restart that the queue has never seen.
fn is_void(record: &Record, queue: &MemoryQueue) -> bool {
    let state_of = |id: &JobId| queue.job(id).map(|job| &job.standing);
    if record.kind == receipt::KIND {
        let is_ahead = |(id, fence): &(JobId, u64)| state_of(id).is_some_and(|job| job.fence < *fence);
        return record.decode::<Receipt>().is_ok_and(|claims| claims.iter().any(is_ahead));
    }
    let is_unchanged = |notice: Notice| {
        state_of(&notice.id).is_some_and(|job| {
            let is_unclaimed = job.fence == 0 && !job.state.is_final();
            (job.fence, job.place) == (notice.fence, notice.place) && (job.state.is_held() || is_unclaimed)
        })
    };
    let is_still_failed = |Withdrawal { restarted, failure, .. }| {
        state_of(&restarted).is_some_and(|job| {
            job.state == State::Failed && name_of_failure(&restarted, job.fence, job.place) == failure
        })
    };
    record.kind == RecordKind::Failure.name()
        && (record.decode().is_ok_and(is_unchanged) || record.decode().is_ok_and(is_still_failed))
}

/// Removes a queue's void records, before a change to their jobs makes them look true.
pub(super) fn remove_void(queue: &mut MemoryQueue) {
    let void: Vec<_> = queue.common().records().filter(|record| is_void(record, queue)).cloned().collect();
    for record in void {
        queue.common_mut().put_record(record.expiring(Timestamp::MIN));
        queue.common_mut().remove_expired_records(Timestamp::MIN);
    }
}

impl<K: SnapshotBackend> SnapshotStore<K> {
    /// Those of these failure notices that are not void.
    pub(super) fn true_notices(&mut self, notices: &[Record]) -> Result<Vec<Record>> {
        let queue_of = |notice: &Record| notice.key.split(' ').next().unwrap_or_default().parse::<Namespace>();
        let mut confirmed = Vec::new();
        for of_queue in notices.chunk_by(|one, other| queue_of(one) == queue_of(other)) {
            // Other calls report a queue that cannot be read.
            let Ok(loaded) = self.find(&queue_of(&of_queue[0])?) else { continue };
            let is_true = |notice: &&Record| loaded.as_ref().is_none_or(|queue| !is_void(notice, queue));
            confirmed.extend(of_queue.iter().filter(is_true).cloned());
            if let Some(queue) = loaded {
                self.keeper.put_back(queue.into_contents());
            }
        }
        Ok(confirmed)
    }
}
