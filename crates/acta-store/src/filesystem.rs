//! What a ledger needs of the file system that it is on.

use std::path::Path;
#[cfg(any(feature = "sqlite", feature = "file"))]
use std::path::PathBuf;

#[cfg(any(feature = "sqlite", feature = "file"))]
use acta_core::store::Finding;
use acta_core::{Error, Result};

use crate::platform;

/// Makes the folders above `path`.
pub fn make_parents(path: &Path) -> Result<()> {
    let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) else { return Ok(()) };
    std::fs::create_dir_all(parent)
        .map_err(|fault| Error::Unavailable { place: parent.display().to_string(), why: fault.to_string() })
}

/// Refuses a folder on a network file system, where it can be told.
pub fn refuse_network(path: &Path) -> Result<()> {
    // What is not there yet will be on the file system of what is above it.
    let here = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    match here.ancestors().skip(1).find(|above| above.exists()).and_then(platform::network_file_system) {
        Some(name) => Err(Error::Unavailable {
            place: path.display().to_string(),
            why: format!(
                "is on {name}, a network file system, whose locks can't be relied on; put the ledger on a local disk"
            ),
        }),
        None => Ok(()),
    }
}

/// A path that can't be written, if that is so.
#[cfg(any(feature = "sqlite", feature = "file"))]
pub(crate) fn unwritable(path: &Path) -> Option<Finding> {
    let fault = platform::check_writable(path).err()?;
    if fault.kind() == std::io::ErrorKind::NotFound {
        return None;
    }
    let fix = "let the user that runs this write there, or run this as the one who may";
    Some(Finding::new(path.display(), format!("can't be written: {fault}"), fix))
}

/// Refuses a place where there is something.
#[cfg(any(feature = "sqlite", feature = "file"))]
pub(crate) fn refuse_existing(path: &Path) -> Result<()> {
    if std::fs::symlink_metadata(path).is_ok() {
        let why = "is there already; a backup writes over nothing, name another path";
        return Err(Error::invalid("path", &path.display().to_string(), why));
    }
    Ok(())
}

/// Gives what was made the name `to`, if there is nothing of that name.
#[cfg(any(feature = "sqlite", feature = "file"))]
pub(crate) fn rename_new(from: &Path, to: &Path) -> Result<()> {
    refuse_existing(to)?;
    platform::rename_new(from, to)
        .map_err(|error| Error::Unavailable { place: to.display().to_string(), why: error.to_string() })
}

/// Where something is made before it takes the name `path`; by everybody in another place.
#[cfg(any(feature = "sqlite", feature = "file"))]
pub(crate) fn beside(path: &Path) -> PathBuf {
    static NEXT: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let number = NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    path.with_file_name(format!(".{name}.{}-{number}.partial", std::process::id()))
}
