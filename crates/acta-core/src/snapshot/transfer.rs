//! Copying, backing up and checking a whole ledger.

use std::path::Path;

use super::{SnapshotBackend, SnapshotStore};
use crate::interface::{Common, Contents, CopyPreconditions, Finding, Mark};
use crate::value::Result;

impl<K: SnapshotBackend> SnapshotStore<K> {
    /// [`crate::Store::import`].
    pub fn import(&mut self, mut common: Common, contents: Option<Contents>) -> Result<()> {
        let Common { openness, format, .. } = self.keeper.common()?;
        openness.check_arriving(self.keeper.place())?;
        (common.openness, common.format) = (openness, format);
        // Save the counter first: skipping a number is harmless, but reusing one is not.
        self.keeper.save_common(&common)?;
        match contents {
            Some(contents) if self.find(&contents.queue.namespace)?.is_none() => {
                let namespace = contents.queue.namespace.clone();
                self.keeper.save(contents)?;
                self.changes.note(&namespace);
                Ok(())
            }
            Some(_) | None => Ok(()),
        }
    }

    /// [`crate::Store::mark`].
    pub fn mark(&mut self, mark: &Mark) -> Result<()> {
        let mut common = self.keeper.common()?;
        let mut evidence = CopyPreconditions { is_used: common.names().next().is_some(), held: None };
        for namespace in self.keeper.namespaces()? {
            evidence.is_used = true;
            let loaded = self.load(&namespace)?;
            evidence.held = evidence.held.or_else(|| loaded.contents().held(self.clock.now()));
        }
        let after = common.openness.after(mark, &evidence, self.keeper.place())?;
        if after == common.openness {
            return Ok(());
        }
        common.openness = after;
        self.keeper.save_common(&common)?;
        self.changes.note_all();
        Ok(())
    }

    /// [`crate::Store::backup`].
    pub fn backup(&mut self, path: &Path) -> Result<()> {
        // A damaged ledger can still be backed up.
        if let Ok(common) = self.keeper.common() {
            common.format.check_known("a backup", self.keeper.place())?;
        }
        self.keeper.backup(path)
    }

    /// [`crate::Store::examine`].
    pub fn examine(&mut self) -> Result<Vec<Finding>> {
        self.keeper.examine()
    }
}
