//! Queue policies, deletion, logs and records for stores that load whole queues.

use super::{SnapshotBackend, SnapshotStore};
use crate::store::{Record, log};
use crate::{JobId, Json, Namespace, QueuePolicy, Result};

impl<K: SnapshotBackend> SnapshotStore<K> {
    pub(super) fn policy(&mut self, namespace: &Namespace) -> Result<QueuePolicy> {
        Ok(self.keeper.common()?.policies.remove(namespace).unwrap_or_default())
    }

    pub(super) fn swap_policy(
        &mut self,
        namespace: &Namespace,
        expected: &QueuePolicy,
        policy: QueuePolicy,
    ) -> Result<bool> {
        policy.check()?;
        let (loaded, is_new) = self.find_or_new(namespace)?;
        self.run(loaded, is_new, |_| Ok(()))?;
        let mut common = self.keeper.common()?;
        if common.policies.remove(namespace).unwrap_or_default() != *expected {
            return Ok(false);
        }
        if policy != QueuePolicy::default() {
            common.policies.insert(namespace.clone(), policy);
        }
        self.keeper.save_common(&common)?;
        Ok(true)
    }

    pub(super) fn limit_usage(&mut self, namespace: &Namespace) -> Result<Vec<crate::limit::LimitUsage>> {
        let Some(mut loaded) = self.find(namespace)? else { return Ok(Vec::new()) };
        let usage = crate::Rules::new(&mut loaded, self.clock.now(), self.random.as_mut()).limit_usage();
        self.keeper.put_back(loaded.into_contents());
        usage
    }

    pub(super) fn delete_queue(&mut self, namespace: &Namespace, force: bool) -> Result<()> {
        self.on(namespace, |rules| rules.check_deletion(force))?;
        for job in self.load(namespace)?.contents().jobs.values() {
            self.keeper.remove_log(&job.identity.id)?;
        }
        self.keeper.remove(namespace)?;
        let mut common = self.keeper.common()?;
        common.policies.remove(namespace);
        common.throttles.remove(namespace);
        self.keeper.save_common(&common)
    }

    pub(super) fn append_log(&mut self, id: &JobId, text: &str) -> Result<()> {
        self.job(id)?;
        self.keeper.append_log(id, text)
    }

    pub(super) fn read_log(&mut self, id: &JobId, offset: u64) -> Result<String> {
        self.job(id)?;
        Ok(log::tail(self.keeper.log(id)?, offset))
    }

    pub(super) fn logged_jobs(&mut self, namespace: &Namespace) -> Result<Vec<JobId>> {
        let mut ids = Vec::new();
        for job in self.find(namespace)?.into_iter().flat_map(|loaded| loaded.into_contents().jobs.into_values()) {
            if !self.keeper.log(&job.identity.id)?.is_empty() {
                ids.push(job.identity.id);
            }
        }
        Ok(ids)
    }

    pub(super) fn records(&mut self, kind: &str, key: Option<&str>) -> Result<Vec<Record>> {
        let now = self.clock.now();
        let is_wanted = |record: &&Record| {
            record.kind == kind && key.is_none_or(|key| record.key == key) && record.expires_at > now
        };
        Ok(self.keeper.common()?.records().filter(is_wanted).cloned().collect())
    }

    pub(super) fn swap_record(&mut self, expected: Option<&Json>, record: Record) -> Result<bool> {
        let mut common = self.keeper.common()?;
        common.openness.check(self.keeper.place())?;
        if self.records(&record.kind, Some(&record.key))?.first().map(|current| &current.value) != expected {
            return Ok(false);
        }
        common.put_record(record);
        common.remove_expired_records(self.clock.now());
        self.keeper.save_common(&common)?;
        Ok(true)
    }
}
