//! The write lock and crash-safe file replacement.

use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use acta_core::{Error, Result};

use crate::failpoint::failpoint;
use crate::ownership::{self, private_file, private_folder};
use crate::turnstile::PATIENCE;

/// The interval between lock attempts. Only one process polls at a time; the others queue behind it.
const PAUSE: Duration = Duration::from_micros(200);

/// The exclusive write lock on a ledger directory. It is released when its process exits.
#[derive(Debug)]
pub(super) struct WriteLock {
    file: File,
    since: Instant,
}

impl WriteLock {
    /// The path of the lock file.
    pub(super) fn path(root: &Path) -> PathBuf {
        root.join(".lock")
    }

    /// How long the lock has been held.
    pub(super) fn held_for(&self) -> Duration {
        self.since.elapsed()
    }

    /// Waits for the lock. `root` must exist.
    pub(super) fn take(root: &Path) -> Result<Self> {
        let path = Self::path(root);
        // The file is never renamed or removed, so every process locks the same one.
        let file = private_file().create(true).truncate(false).write(true).open(&path);
        let file = file.map_err(|error| unavailable(&path, error))?;
        let start = Instant::now();
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(Self { file, since: Instant::now() }),
                Err(TryLockError::WouldBlock) if start.elapsed() < PATIENCE => std::thread::park_timeout(PAUSE),
                Err(TryLockError::WouldBlock) => {
                    let why = format!("another process has held the lock for {} s", PATIENCE.as_secs());
                    return Err(Error::Unavailable { place: path.display().to_string(), why });
                }
                Err(TryLockError::Error(error)) => return Err(unavailable(&path, error)),
            }
        }
    }
}

/// Modification time, size and file id, which together detect a replaced file.
pub(super) type Stamp = (Option<SystemTime>, u64, u64);

/// The stamp of the file at `path`, if there is one.
pub(super) fn stamp(path: &Path) -> Option<Stamp> {
    let metadata = std::fs::metadata(path).ok()?;
    let (number, _) = crate::platform::inode_and_mode(&metadata);
    Some((metadata.modified().ok(), metadata.len(), number))
}

impl Drop for WriteLock {
    fn drop(&mut self) {
        // Closing the file would also release the lock.
        let _ = self.file.unlock();
    }
}

pub(super) fn unavailable(path: &Path, error: impl std::fmt::Display) -> Error {
    Error::Unavailable { place: path.display().to_string(), why: error.to_string() }
}

/// Rejects a file that is named after a queue or a job if Windows reserves that name for a device.
pub(super) fn check_name(path: &Path) -> Result<()> {
    if !crate::platform::is_device(path) {
        return Ok(());
    }
    let why = "Windows reserves it for a device, so it cannot name a file; choose another name, or use SQLite";
    Err(Error::invalid("name", &path.file_stem().unwrap_or_default().to_string_lossy(), why))
}

/// The bytes of a file; `None` if it is not there.
pub(super) fn read(path: &Path) -> Result<Option<Vec<u8>>> {
    check_name(path)?;
    match std::fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        Err(error) => Err(unavailable(path, error)),
    }
}

/// The paths in a folder, which may be missing.
pub(super) fn list(folder: &Path) -> Result<Vec<PathBuf>> {
    if !folder.is_dir() {
        return Ok(Vec::new());
    }
    let files = std::fs::read_dir(folder).and_then(|files| files.map(|file| Ok(file?.path())).collect());
    files.map_err(|error| unavailable(folder, error))
}

/// Replaces a file durably. The caller must hold the lock.
pub(super) fn replace(path: &Path, bytes: &[u8], _tick: &WriteLock) -> Result<()> {
    // Preserve a symbolic link by replacing its target.
    let target = path.is_symlink().then(|| std::fs::canonicalize(path).ok()).flatten();
    let path = target.as_deref().unwrap_or(path);
    let folder = path.parent().unwrap_or(Path::new("."));
    make_folder(folder)?;
    let beside = beside(path);
    let written = write_new(&beside, bytes, path);
    if written.is_err() {
        let _ = std::fs::remove_file(&beside);
    }
    written.map_err(|error| unavailable(&beside, error))?;
    std::fs::rename(&beside, path).map_err(|error| unavailable(path, error))?;
    failpoint("rename");
    sync_folder(folder)?;
    failpoint("folder");
    Ok(())
}

/// Replaces a file without syncing. It may be empty after a power failure.
pub(super) fn replace_unsynced(path: &Path, bytes: &[u8], _tick: &WriteLock) -> Result<()> {
    let beside = beside(path);
    let written =
        create(&beside).and_then(|mut file| file.write_all(bytes)).and_then(|()| std::fs::rename(&beside, path));
    written.map_err(|error| unavailable(path, error))
}

/// The temporary path used to replace a file.
fn beside(path: &Path) -> PathBuf {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    path.with_file_name(format!(".{name}.new"))
}

/// Whether a path is in a ledger that other users may use. The mode of its lock says so, which in a new ledger is private.
fn is_shared(path: &Path) -> bool {
    let mut locks = path.ancestors().skip(1).filter_map(|folder| ownership::mode(&WriteLock::path(folder)));
    locks.next().is_some_and(|mode| mode & 0o077 != 0)
}

/// Options for writing a file of the ledger, which may be new.
pub(super) fn for_writing(path: &Path) -> OpenOptions {
    let mut options = if is_shared(path) { OpenOptions::new() } else { private_file() };
    options.create(true).write(true);
    options
}

/// Creates or empties a file of the ledger.
pub(super) fn create(path: &Path) -> std::io::Result<File> {
    for_writing(path).truncate(true).open(path)
}

/// Writes a file and waits until it is on the disk.
pub(super) fn write_through(path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    let mut file = create(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

fn write_new(beside: &Path, bytes: &[u8], old: &Path) -> std::io::Result<()> {
    let mut file = create(beside)?;
    file.write_all(bytes)?;
    failpoint("write");
    if let Ok(old) = std::fs::metadata(old) {
        file.set_permissions(old.permissions())?;
    }
    file.sync_all()?;
    failpoint("fsync");
    Ok(())
}

pub(super) fn sync_folder(folder: &Path) -> Result<()> {
    let folder = if folder.as_os_str().is_empty() { Path::new(".") } else { folder };
    crate::platform::sync_folder(folder).map_err(|error| unavailable(folder, error))
}

/// Creates a directory and its parents durably.
pub(super) fn make_folder(folder: &Path) -> Result<()> {
    if folder.as_os_str().is_empty() || folder.is_dir() {
        return Ok(());
    }
    let above = folder.parent().unwrap_or(Path::new("."));
    make_folder(above)?;
    let builder = if is_shared(folder) { DirBuilder::new() } else { private_folder() };
    match builder.create(folder) {
        Ok(()) => sync_folder(above),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(unavailable(folder, error)),
    }
}

/// Deletes a file if it exists.
pub(super) fn remove(path: &Path) -> Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Err(unavailable(path, error))
        }
        _ => Ok(()),
    }
}
