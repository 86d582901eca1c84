//! Claims and their receipts, for stores that load whole queues.

use super::void::remove_void;
use super::{SnapshotBackend, SnapshotStore};
use crate::interface::receipt::Receipt;
use crate::interface::{Claim, ClaimAnswer, ClaimOptions, Record, RecordKind, SettleAnswer, Wave, receipt};
use crate::memory::MemoryQueue;
use crate::rules::{Rows as _, Rules};
use crate::value::{Result, Timestamp};

impl<K: SnapshotBackend> SnapshotStore<K> {
    pub(super) fn exchange(
        &mut self,
        wave: &Wave,
        claim: &Claim,
        options: &ClaimOptions,
    ) -> Result<(Vec<Result<SettleAnswer>>, ClaimAnswer)> {
        receipt::check_same_queue(wave, claim)?;
        let key = options.receipt.as_deref();
        let has_receipt = key.is_some() && !self.records(receipt::KIND, key)?.is_empty();
        if !has_receipt {
            self.recover_sharers(wave, claim, options)?;
        }
        let Some(mut loaded) = self.find(&wave.namespace)? else {
            return Ok((wave.no_such_queue(), ClaimAnswer::no_such_queue(claim)));
        };
        self.introduce(&mut loaded, super::awaits_children(wave))?;
        let (before, now) = (loaded.common().clone(), self.clock.now());
        before.openness.check(self.keeper.place())?;
        remove_void(&mut loaded);
        let is_repeat = key.map_or(Ok(None), |key| loaded.shared(RecordKind::Receipt, key, now))?.is_some();
        let mut rules = Rules::new(&mut loaded, now, self.random.as_mut());
        let (settled, answer) = if is_repeat {
            (rules.settle(&wave.settlements)?, receipt::REPEATED)
        } else {
            rules.with_options(options).exchange(&wave.settlements, claim)?
        };
        if let Some(record) = key.map_or(Ok(None), |key| receipt::of(key, &answer))? {
            // Remove spent receipts early: every call reads all records, so they must not pile up for a whole lease.
            for record in before.records() {
                if is_spent(record, &loaded) {
                    loaded.common_mut().put_record(record.clone().expiring(Timestamp::MIN));
                }
            }
            loaded.common_mut().put_record(record);
            loaded.common_mut().remove_expired_records(now);
        }
        self.save(loaded, &before, false)?;
        Ok((settled, answer))
    }

    /// Recovers the leases of the [sharers](Rules::sharers). Each queue is saved on its own, so the exchange is
    /// validated first: a refused one must change no queue.
    fn recover_sharers(&mut self, wave: &Wave, claim: &Claim, options: &ClaimOptions) -> Result<()> {
        let policy = self.keeper.view_common()?.policy_of(&wave.namespace)?;
        let sharers = policy.sharers();
        if !sharers.is_empty() {
            self.on(&wave.namespace, |rules| rules.check_exchange(&wave.settlements, claim))?;
        }
        for sharer in sharers {
            match self.on_linked(sharer, (false, false), |rules| rules.with_options(options).recover_leases()) {
                Err(error) if error.is_unavailable() => return Err(error),
                // Calls for that queue report why it cannot be read.
                _ => {}
            }
        }
        Ok(())
    }
}

/// Whether a record is a receipt of this queue whose claims have all ended.
fn is_spent(record: &Record, queue: &MemoryQueue) -> bool {
    record.kind == receipt::KIND
        && record.decode::<Receipt>().is_ok_and(|claims| {
            claims.iter().all(|(id, fence)| {
                queue.job(id).is_some_and(|job| !job.standing.state.is_held() || job.standing.fence != *fence)
            })
        })
}
