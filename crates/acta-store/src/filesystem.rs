//! File system checks and helpers.

use std::path::Path;
#[cfg(any(feature = "sqlite", feature = "file"))]
use std::path::PathBuf;

#[cfg(any(feature = "sqlite", feature = "file"))]
use acta_core::store::Finding;
use acta_core::{Error, Result};

use crate::platform;

/// The size of a trial write. A smaller one could fit into space that no enqueue fits into.
#[cfg(any(feature = "sqlite", feature = "file"))]
pub(crate) const PROBE_BYTES: usize = 128 << 10;

/// Creates the parent directories of `path`.
pub fn make_parents(path: &Path) -> Result<()> {
    let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) else { return Ok(()) };
    std::fs::create_dir_all(parent)
        .map_err(|error| Error::Unavailable { place: parent.display().to_string(), why: error.to_string() })
}

/// Rejects a path on a network file system, if the platform can detect one.
pub fn refuse_network(path: &Path) -> Result<()> {
    // A missing path will be created on the file system of its nearest existing ancestor.
    let here = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    match here.ancestors().skip(1).find(|above| above.exists()).and_then(platform::network_file_system) {
        Some(name) => Err(Error::misconfigured(
            path.display().to_string(),
            format!("is on {name}, a network file system with unreliable locking; put the ledger on a local disk"),
        )),
        None => Ok(()),
    }
}

/// Reports a path that is not writable.
#[cfg(any(feature = "sqlite", feature = "file"))]
pub(crate) fn unwritable(path: &Path) -> Option<Finding> {
    let error = platform::check_writable(path).err()?;
    if error.kind() == std::io::ErrorKind::NotFound {
        return None;
    }
    let fix = "grant the current user write access, or run as a user who has it";
    Some(Finding::new(path.display(), format!("cannot be written: {error}"), fix))
}

/// Fails if the path exists.
#[cfg(any(feature = "sqlite", feature = "file"))]
pub(crate) fn refuse_existing(path: &Path) -> Result<()> {
    if std::fs::symlink_metadata(path).is_ok() {
        let why = "already exists; choose a new path for the backup";
        return Err(Error::invalid("path", &path.display().to_string(), why));
    }
    Ok(())
}

/// Renames `from` to `to`, unless `to` exists.
#[cfg(any(feature = "sqlite", feature = "file"))]
pub(crate) fn rename_new(from: &Path, to: &Path) -> Result<()> {
    refuse_existing(to)?;
    platform::rename_new(from, to)
        .map_err(|error| Error::Unavailable { place: to.display().to_string(), why: error.to_string() })
}

/// A unique temporary path next to `path`.
#[cfg(any(feature = "sqlite", feature = "file"))]
pub(crate) fn beside(path: &Path) -> PathBuf {
    static NEXT: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let number = NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    path.with_file_name(format!(".{name}.{}-{number}.partial", std::process::id()))
}
