//! A ledger in memory.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use super::memory_files::MemoryFiles;
use super::{Access, FamilyStream, FileKeeper, Shared, SnapshotBackend, SnapshotStore, StreamWrite};
use crate::interface::{Changes, Common, Contents, Finding};
use crate::model::{MeasuresByMinute, Queue, Vitals, log};
use crate::value::{Clock, Error, JobId, Namespace, Random, Result};

/// An in-memory store built on the reference model. Its data is lost when the process exits.
#[derive(Debug)]
pub struct MemoryStore {
    store: Mutex<SnapshotStore<Memory>>,
    changes: Arc<Changes>,
}

/// The data of an in-memory store.
#[derive(Debug, Default)]
pub struct Memory {
    queues: BTreeMap<Namespace, Contents>,
    /// Copies that were loaded and returned unchanged, so that the next load need not copy again.
    spares: BTreeMap<Namespace, Contents>,
    common: Common,
    logs: BTreeMap<JobId, String>,
    streams: BTreeMap<JobId, FamilyStream>,
    vitals: BTreeMap<Namespace, Vitals>,
    measures: BTreeMap<Namespace, MeasuresByMinute>,
    files: MemoryFiles,
}

impl MemoryStore {
    /// An empty ledger.
    pub fn new(clock: Arc<dyn Clock>, random: Box<dyn Random>) -> Self {
        let store = SnapshotStore::new(Memory::default(), clock, random);
        Self { changes: Arc::clone(store.changes()), store: Mutex::new(store) }
    }
}

impl Shared for MemoryStore {
    type Keeper = Memory;

    async fn run<T: Send>(
        &self,
        _access: Access,
        verb: impl FnOnce(&mut SnapshotStore<Memory>) -> Result<T> + Send,
    ) -> Result<T> {
        verb(&mut self.store.lock().unwrap_or_else(PoisonError::into_inner))
    }

    async fn changed(&self, namespace: Namespace, seen: Option<u64>) -> Result<u64> {
        Ok(self.changes.watch(&namespace).after(seen).await)
    }
}

impl SnapshotBackend for Memory {
    fn namespaces(&mut self) -> Result<Vec<Namespace>> {
        Ok(self.queues.keys().cloned().collect())
    }

    fn load(&mut self, namespace: &Namespace) -> Result<Option<Contents>> {
        Ok(self.spares.remove(namespace).or_else(|| self.queues.get(namespace).cloned()))
    }

    fn save(&mut self, contents: Contents) -> Result<()> {
        self.spares.remove(&contents.queue.namespace);
        self.queues.insert(contents.queue.namespace.clone(), contents);
        Ok(())
    }

    fn put_back(&mut self, contents: Contents) {
        if self.queues.contains_key(&contents.queue.namespace) {
            self.spares.insert(contents.queue.namespace.clone(), contents);
        }
    }

    fn queue(&mut self, namespace: &Namespace) -> Result<Option<Queue>> {
        Ok(self.queues.get(namespace).map(|contents| contents.queue.clone()))
    }

    fn vitals(&mut self, namespace: &Namespace) -> Result<Vitals> {
        Ok(self.vitals.get(namespace).cloned().unwrap_or_default())
    }

    fn measures(&mut self, namespace: &Namespace) -> Result<MeasuresByMinute> {
        Ok(self.measures.get(namespace).cloned().unwrap_or_default())
    }

    fn save_stats(&mut self, namespace: &Namespace, vitals: Vitals, measures: MeasuresByMinute) -> Result<()> {
        self.measures.insert(namespace.clone(), measures);
        self.vitals.insert(namespace.clone(), vitals);
        Ok(())
    }

    fn remove(&mut self, namespace: &Namespace) -> Result<()> {
        self.queues.remove(namespace);
        self.spares.remove(namespace);
        self.vitals.remove(namespace);
        self.measures.remove(namespace);
        Ok(())
    }

    fn log(&mut self, id: &JobId) -> Result<String> {
        Ok(self.logs.get(id).cloned().unwrap_or_default())
    }

    fn append_log(&mut self, id: &JobId, text: &str) -> Result<()> {
        let kept = self.logs.entry(id.clone()).or_default();
        kept.push_str(&log::fit(kept.len() as u64, text));
        Ok(())
    }

    fn remove_log(&mut self, id: &JobId) -> Result<()> {
        self.logs.remove(id);
        Ok(())
    }

    fn stream(&mut self, root: &JobId) -> Result<&FamilyStream> {
        Ok(self.streams.entry(root.clone()).or_default())
    }

    fn extend_stream(&mut self, root: &JobId, write: StreamWrite) -> Result<()> {
        self.streams.entry(root.clone()).or_default().apply(write);
        Ok(())
    }

    fn replace_stream(&mut self, root: &JobId, kept: StreamWrite) -> Result<()> {
        self.streams.remove(root);
        self.extend_stream(root, kept)
    }

    fn files(&mut self) -> &mut dyn FileKeeper {
        &mut self.files
    }

    fn place(&self) -> String {
        "memory".into()
    }

    fn backup(&mut self, path: &Path) -> Result<()> {
        let why = "an in-memory ledger cannot be backed up";
        Err(Error::misconfigured(path.display().to_string(), why))
    }

    fn examine(&mut self) -> Result<Vec<Finding>> {
        Ok(Vec::new())
    }

    fn common(&mut self) -> Result<Common> {
        Ok(self.common.clone())
    }

    fn view_common(&mut self) -> Result<Cow<'_, Common>> {
        Ok(Cow::Borrowed(&self.common))
    }

    fn save_common(&mut self, common: &Common) -> Result<()> {
        self.common = common.clone();
        Ok(())
    }
}
