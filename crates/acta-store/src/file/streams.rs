//! The streams of each family, as `streams/<root>.jsonl` with one line for each write.

use std::collections::HashMap;
use std::fs::File;
use std::io::{ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use acta_core::snapshot::{FamilyStream, StreamWrite};
use acta_core::{Error, JobId, Result};

use super::disk::{self, unavailable};

pub(super) const FOLDER: &str = "streams";
/// The most bytes of files that stay parsed, beside the one in use.
const CACHED_BYTES: u64 = 64 << 20;

pub(super) fn path(ledger: &Path, root: &JobId) -> PathBuf {
    ledger.join(FOLDER).join(format!("{root}.jsonl"))
}

pub(super) fn line(write: &StreamWrite) -> Vec<u8> {
    let mut line = serde_json::to_vec(write).unwrap_or_default();
    line.push(b'\n');
    line
}

/// The whole lines of a file that have been read.
#[derive(Debug, Default)]
struct Parsed {
    family: FamilyStream,
    length: u64,
    lines: usize,
    /// While the file still has the last line at its place, it has only grown.
    last_line: Vec<u8>,
}

impl Parsed {
    fn push(&mut self, write: StreamWrite, line: &[u8]) {
        self.family.apply(write);
        (self.length, self.lines, self.last_line) = (self.length + line.len() as u64, self.lines + 1, line.into());
    }

    /// What follows the lines that were read. It starts again if the file has been replaced.
    fn rest_of(&mut self, path: &Path) -> std::io::Result<Vec<u8>> {
        let (mut file, mut rest) = (File::open(path)?, Vec::new());
        file.seek(SeekFrom::Start(self.length - self.last_line.len() as u64))?;
        file.read_to_end(&mut rest)?;
        if !rest.starts_with(&self.last_line) {
            *self = Self::default();
            return self.rest_of(path);
        }
        // A reader takes no lock, so the writer may not have synced yet. Windows syncs only what is open for writing.
        if rest.len() > self.last_line.len() {
            File::options().append(cfg!(windows)).read(true).open(path)?.sync_data()?;
        }
        Ok(rest.split_off(self.last_line.len()))
    }
}

#[derive(Debug, Default)]
pub(super) struct Streams(HashMap<PathBuf, Parsed>);

impl Streams {
    pub(super) fn read(&mut self, path: &Path) -> Result<&FamilyStream> {
        Ok(&self.parse(path)?.family)
    }

    /// The caller must hold the lock.
    pub(super) fn append(&mut self, path: &Path, write: StreamWrite) -> Result<()> {
        let (folder, line, parsed) = (path.parent().unwrap_or(path), line(&write), self.parse(path)?);
        disk::make_folder(folder)?;
        let append = || {
            let mut file = disk::for_writing(path).open(path)?;
            // A crash may have left half a line.
            file.set_len(parsed.length)?;
            file.seek(SeekFrom::End(0))?;
            file.write_all(&line)?;
            file.sync_data()
        };
        // Before the first line, which others may read at once.
        if parsed.length == 0 {
            disk::for_writing(path).open(path).map_err(|error| unavailable(path, error))?;
            disk::sync_folder(folder)?;
        }
        append().map_err(|error| unavailable(path, error))?;
        parsed.push(write, &line);
        Ok(())
    }

    pub(super) fn forget(&mut self, path: &Path) {
        self.0.remove(path);
    }

    fn parse(&mut self, path: &Path) -> Result<&mut Parsed> {
        disk::check_name(path)?;
        // An empty stream takes memory too.
        if !self.0.contains_key(path) && self.0.values().map(|parsed| parsed.length + 1024).sum::<u64>() > CACHED_BYTES
        {
            self.0.clear();
        }
        let parsed = self.0.entry(path.into()).or_default();
        let rest = match parsed.rest_of(path) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                *parsed = Parsed::default();
                Vec::new()
            }
            rest => rest.map_err(|error| unavailable(path, error))?,
        };
        for line in rest.split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n")) {
            let write = serde_json::from_slice(line).map_err(|error| Error::Unreadable {
                place: format!("{}: line {}", path.display(), parsed.lines + 1),
                why: format!("{error}; restore the file from a backup, or delete it to give up its events"),
            })?;
            parsed.push(write, line);
        }
        Ok(parsed)
    }
}
