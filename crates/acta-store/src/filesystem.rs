//! File system checks and helpers.

use std::path::Path;
#[cfg(any(feature = "sqlite", feature = "file"))]
use std::path::PathBuf;

#[cfg(any(feature = "sqlite", feature = "file"))]
use acta_core::interface::Finding;
use acta_core::{Error, Result};

use crate::platform;

/// The size of a test write. A smaller write could succeed when there is no room for an enqueue.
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
fn refuse_existing(path: &Path) -> Result<()> {
    if std::fs::symlink_metadata(path).is_ok() {
        let why = "already exists; choose a new path for the backup";
        return Err(Error::invalid("path", &path.display().to_string(), why));
    }
    Ok(())
}

/// Lets `write` create a file or folder at a temporary path, and renames it to `to`, which must not exist. A failure
/// leaves nothing behind.
#[cfg(any(feature = "sqlite", feature = "file"))]
pub(crate) fn create_whole(to: &Path, write: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    refuse_existing(to)?;
    let from = beside(to);
    let created = write(&from).and_then(|()| refuse_existing(to)).and_then(|()| {
        platform::rename_new(&from, to).or_else(|error| {
            // Another process may have taken the path since the last check.
            refuse_existing(to)?;
            Err(Error::Unavailable { place: to.display().to_string(), why: error.to_string() })
        })
    });
    if created.is_err() {
        // Ignore a failed removal, because the caller needs the original error.
        drop(if from.is_dir() { std::fs::remove_dir_all(&from) } else { std::fs::remove_file(&from) });
    }
    created
}

/// A unique temporary path next to `path`.
#[cfg(any(feature = "sqlite", feature = "file"))]
fn beside(path: &Path) -> PathBuf {
    use std::hash::{BuildHasher as _, RandomState};

    let name = path.file_name().unwrap_or_default().to_string_lossy();
    // Containers that share a volume can have the same process id.
    let random = RandomState::new().hash_one(std::process::id());
    path.with_file_name(format!(".{name}.{random:016x}.partial"))
}

// Only Linux can rename without replacing the target.
#[cfg(test)]
#[cfg(all(target_os = "linux", any(feature = "sqlite", feature = "file")))]
mod tests {
    use std::sync::Barrier;
    use std::thread::ScopedJoinHandle;

    use super::{create_whole, make_parents};

    #[test]
    fn the_loser_of_a_race_for_a_path_is_refused_and_leaves_nothing() {
        for is_folder in [false, true].repeat(300) {
            let (folder, start) = (tempfile::tempdir().unwrap(), Barrier::new(2));
            let to = folder.path().join("backup");
            let write = |from: &std::path::Path| {
                let file = if is_folder { from.join("file") } else { from.into() };
                make_parents(&file).unwrap();
                std::fs::write(file, "content").unwrap();
                start.wait();
                Ok(())
            };
            let race = || create_whole(&to, write);
            let results =
                std::thread::scope(|scope| [scope.spawn(race), scope.spawn(race)].map(ScopedJoinHandle::join));
            let errors: Vec<_> = results.into_iter().filter_map(|result| result.unwrap().err()).collect();
            assert!(matches!(&errors[..], [error] if error.is_invalid()), "{errors:?}");
            assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1);
        }
    }

    #[test]
    fn a_failed_write_leaves_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let fail = |from: &std::path::Path| {
            std::fs::write(from, "the first half").unwrap();
            Err(acta_core::Error::conflict("the disk is full"))
        };
        assert!(create_whole(&folder.path().join("backup"), fail).is_err());
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
