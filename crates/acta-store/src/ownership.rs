//! Who may read a local ledger's files, and whether they are still in their place.

use std::fs::OpenOptions;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use acta_core::Result;
use acta_core::interface::Finding;

use crate::Address;
use crate::replaced;

/// Options that give a new file to its owner alone. On Windows, the folder's access list decides.
pub fn private_file() -> OpenOptions {
    #[cfg_attr(not(unix), expect(unused_mut))]
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// Like [`private_file`], for a folder.
#[cfg(feature = "file")]
pub(crate) fn private_folder() -> std::fs::DirBuilder {
    #[cfg_attr(not(unix), expect(unused_mut))]
    let mut builder = std::fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder
}

/// Reports a ledger that every user of the machine can read.
pub fn exposure(ledger: &Address) -> Option<Finding> {
    let file = match ledger {
        #[cfg(feature = "sqlite")]
        Address::Sqlite(file) => file.canonicalize(),
        #[cfg(feature = "file")]
        Address::File(root) => root.join(crate::file::COMMON).canonicalize(),
        #[cfg(feature = "postgres")]
        Address::Postgres(_) => return None,
    };
    let file = file.ok()?;
    let allows = |path: &Path, bit| mode(path).is_some_and(|mode| mode & bit != 0);
    let is_exposed = allows(&file, 0o004) && file.ancestors().skip(1).all(|folder| allows(folder, 0o001));
    let fix = "run `chmod -R o-rwx` on it, and on any -wal and -shm file; a group can admit other users";
    is_exposed.then(|| Finding::new(ledger, "every user of this machine can read its jobs", fix))
}

/// The file or folder that a store has opened. Writes to one that has left its path would be lost to other processes.
#[derive(Debug)]
pub(crate) struct OpenedFile {
    path: PathBuf,
    /// Set once it exists.
    id: OnceLock<(u64, u64)>,
}

impl OpenedFile {
    pub(crate) fn at(path: &Path) -> Self {
        let id = id(path).map_or_default(OnceLock::from);
        Self { path: std::path::absolute(path).unwrap_or_else(|_| path.to_owned()), id }
    }

    pub(crate) fn check(&self) -> Result<()> {
        let found = id(&self.path);
        let opened = found.map_or(self.id.get(), |found| Some(self.id.get_or_init(|| found)));
        if opened == found.as_ref() {
            return Ok(());
        }
        Err(replaced(self.path.display().to_string()))
    }
}

#[cfg(unix)]
pub(crate) fn mode(path: &Path) -> Option<u32> {
    path.metadata().ok().map(|found| std::os::unix::fs::MetadataExt::mode(&found))
}

#[cfg(not(unix))]
pub(crate) fn mode(_path: &Path) -> Option<u32> {
    None
}

#[cfg(unix)]
fn id(path: &Path) -> Option<(u64, u64)> {
    use std::os::unix::fs::MetadataExt;
    path.metadata().ok().map(|file| (file.dev(), file.ino()))
}

/// Windows does not delete a file that is open.
#[cfg(not(unix))]
fn id(_path: &Path) -> Option<(u64, u64)> {
    None
}
