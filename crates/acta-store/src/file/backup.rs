//! Backup of a file ledger.

use std::path::{Path, PathBuf};

use acta_core::Result;

use super::disk::{self, unavailable};

/// Copies `files` from under `root` to the same relative paths under `to`, which must not exist.
///
/// Writes to a temporary sibling directory and renames it when the copy is complete.
pub(super) fn copy(root: &Path, files: &[PathBuf], to: &Path) -> Result<()> {
    crate::filesystem::refuse_existing(to)?;
    let beside = crate::filesystem::beside(to);
    disk::make_folder(&beside)?;
    for file in files {
        let Some(bytes) = disk::read(file)? else { continue };
        let below = file.strip_prefix(root).map_err(|error| unavailable(file, error))?;
        let copied = beside.join(below);
        disk::make_folder(copied.parent().unwrap_or(&beside))?;
        disk::write_through(&copied, &bytes).map_err(|error| unavailable(&copied, error))?;
        disk::sync_folder(copied.parent().unwrap_or(&beside))?;
    }
    crate::filesystem::rename_new(&beside, to)?;
    disk::sync_folder(to.parent().unwrap_or(Path::new(".")))
}
