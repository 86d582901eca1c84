//! Queue settings, deletion, the format, logs and records for stores that load whole queues.

use super::{SnapshotBackend, SnapshotStore};
use crate::interface::{Record, RecordKind};
use crate::memory::MemoryQueue;
use crate::model::{QueueConfig, join_config, log, split_config};
use crate::value::{JobId, Json, Namespace, Result};

impl<K: SnapshotBackend> SnapshotStore<K> {
    pub(super) fn config(&mut self, namespace: &Namespace) -> Result<QueueConfig> {
        // A crash, or a file deleted by hand, can leave settings without their queue.
        let (loaded, is_new) = self.find_or_new(namespace)?;
        let config = config_of(&loaded);
        if !is_new {
            self.keeper.put_back(loaded.into_contents());
        }
        Ok(config)
    }

    pub(super) fn swap_config(
        &mut self,
        namespace: &Namespace,
        expected: &QueueConfig,
        config: QueueConfig,
    ) -> Result<bool> {
        config.check()?;
        let (mut loaded, is_new) = self.find_or_new(namespace)?;
        let before = loaded.common().clone();
        before.openness.check(self.keeper.place())?;
        if config_of(&loaded) != *expected {
            return Ok(false);
        }
        let (settings, rest) = split_config(config);
        if settings != loaded.contents().queue.settings {
            loaded.set_settings(settings);
        }
        let policies = &mut loaded.common_mut().policies;
        if rest == QueueConfig::default() {
            policies.remove(namespace)
        } else {
            policies.insert(namespace.clone(), rest)
        };
        self.save(loaded, &before, is_new).map(|()| true)
    }

    pub(super) fn limit_usage(&mut self, namespace: &Namespace) -> Result<Vec<crate::model::LimitUsage>> {
        let Some(mut loaded) = self.find(namespace)? else { return Ok(Vec::new()) };
        self.introduce(&mut loaded, false)?;
        let usage = crate::rules::Rules::new(&mut loaded, self.clock.now(), self.random.as_mut()).limit_usage();
        self.keeper.put_back(loaded.into_contents());
        usage
    }

    pub(super) fn delete_queue(&mut self, namespace: &Namespace, force: bool) -> Result<()> {
        self.on_linked(namespace, (false, !force), |rules| rules.check_deletion(force))?;
        for job in self.load(namespace)?.contents().jobs.values() {
            self.keeper.remove_log(&job.identity.id)?;
            self.doubt_files(&job.identity.id)?;
        }
        self.keeper.remove(namespace)?;
        let mut common = self.keeper.common()?;
        common.policies.remove(namespace);
        common.throttles.remove(namespace);
        self.keeper.save_common(&common)
    }

    pub(super) fn finalize(&mut self) -> Result<()> {
        let mut common = self.keeper.common()?;
        common.format = common.format.finalized();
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
        let records: Vec<_> = self.keeper.common()?.records().filter(is_wanted).cloned().collect();
        if kind == RecordKind::Failure.name() { self.true_notices(&records) } else { Ok(records) }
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

fn config_of(queue: &MemoryQueue) -> QueueConfig {
    let stored = &queue.contents().queue;
    join_config(&stored.settings, queue.common().policies.get(&stored.namespace).cloned().unwrap_or_default())
}
