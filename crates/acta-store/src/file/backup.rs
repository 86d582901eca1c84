//! Backup of a file ledger.

use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use acta_core::Result;

use super::disk::{self, unavailable};

/// Copies `files` from under `root` to the same relative paths under `to`, which must not exist.
///
/// Writes to a temporary sibling directory and renames it when the copy is complete.
pub(super) fn copy(root: &Path, files: &[PathBuf], to: &Path) -> Result<()> {
    crate::filesystem::create_whole(to, |beside| copy_into(root, files, beside))?;
    disk::sync_folder(to.parent().unwrap_or(Path::new(".")))
}

fn copy_into(root: &Path, files: &[PathBuf], beside: &Path) -> Result<()> {
    disk::make_folder(beside.parent().unwrap_or(Path::new(".")))?;
    crate::ownership::private_folder().create(beside).map_err(|error| unavailable(beside, error))?;
    for file in files {
        let mut source = match File::open(file) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            source => source.map_err(|error| unavailable(file, error))?,
        };
        let below = file.strip_prefix(root).map_err(|error| unavailable(file, error))?;
        let copied = beside.join(below);
        disk::make_folder(copied.parent().unwrap_or(beside))?;
        disk::create(&copied)
            .and_then(|mut target| std::io::copy(&mut source, &mut target).and_then(|_| target.sync_all()))
            .map_err(|error| unavailable(&copied, error))?;
        disk::sync_folder(copied.parent().unwrap_or(beside))?;
    }
    Ok(())
}
