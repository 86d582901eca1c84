//! Loads and saves namespaces as files under one directory.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use acta_core::interface::{Common, Contents, Finding};
use acta_core::model::unknown::Unknown;
use acta_core::model::{MeasuresByMinute, Vitals};
use acta_core::snapshot::{FamilyStream, SnapshotBackend, StreamWrite};
use acta_core::{Clock, Error, Family, Format, JobId, Name, Namespace, Result, Timestamp};

use super::backup;
use super::common;
use super::disk::{self, Stamp, WriteLock, unavailable};
use super::document::{self, Kept, Read};
use super::logs;
use super::stats;
use super::streams::{self, Streams};
use super::text::ParseError;
use crate::ownership::OpenedFile;
use crate::turnstile::Turnstile;

/// The subdirectory for each kind of queue.
const FOLDERS: [(Family, &str); 3] =
    [(Family::JobQueue, "queues"), (Family::TransactionQueue, "transactions"), (Family::Plain, "")];
/// The file of ledger-wide data. Its name cannot collide with a namespace.
pub(crate) const COMMON: &str = ".ledger.json";

/// Counts of namespace file reads and writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Whole files read.
    pub reads: u64,
    /// Whole files written.
    pub writes: u64,
}

/// The files of one ledger directory.
#[derive(Debug)]
pub struct Files {
    pub(super) root: PathBuf,
    clock: Arc<dyn Clock>,
    folder: OpenedFile,
    turn: Option<Turnstile>,
    tick: Option<WriteLock>,
    /// When the last attempt to take the lock failed, and why.
    lock_failure: Option<(Instant, Error)>,
    common: Option<CachedCommon>,
    seen: BTreeMap<Namespace, CachedNamespace>,
    /// The stamps of watched namespace files at the last poll.
    stamps: BTreeMap<Namespace, Option<Stamp>>,
    /// The statistics last read or written, with their serialised form.
    vitals: BTreeMap<Namespace, (Vec<u8>, stats::Stats)>,
    /// The folders of files that were read since another process replaced them.
    unsynced: BTreeSet<PathBuf>,
    streams: Streams,
    pub(super) traffic: Traffic,
}

/// The ledger-wide data last read or written, with its serialised form.
#[derive(Debug)]
struct CachedCommon {
    text: Option<Vec<u8>>,
    common: Common,
    unknown: Unknown,
    /// Row numbers have been allocated but not yet saved.
    is_ahead: bool,
}

/// A cached namespace, which avoids parsing an unchanged file. The contents are taken out during an operation.
#[derive(Debug)]
struct CachedNamespace {
    text: Vec<u8>,
    contents: Option<Contents>,
    kept: Kept,
    /// The namespace was repaired on loading. The next write saves the repairs.
    is_repaired: bool,
}

impl Files {
    pub(super) fn new(root: PathBuf, clock: Arc<dyn Clock>) -> Self {
        Self {
            folder: OpenedFile::at(&root),
            root,
            clock,
            turn: None,
            tick: None,
            lock_failure: None,
            common: None,
            seen: BTreeMap::new(),
            stamps: BTreeMap::new(),
            vitals: BTreeMap::new(),
            unsynced: BTreeSet::new(),
            streams: Streams::default(),
            traffic: Traffic::default(),
        }
    }

    /// How long this process has held the lock, if it holds it.
    pub(super) fn locked_for(&self) -> Option<Duration> {
        self.tick.as_ref().map(WriteLock::held_for)
    }

    /// Takes the lock, if this process does not have it yet.
    pub(super) fn lock(&mut self, asked_at: Instant) -> Result<()> {
        self.folder.check()?;
        if self.tick.is_some() {
            return Ok(());
        }
        // Calls that were queued during a failed wait share its error, so that their waits do not add up.
        if let Some((_, error)) = self.lock_failure.as_ref().filter(|(failed_at, _)| asked_at < *failed_at) {
            return Err(error.clone());
        }
        disk::make_folder(&self.root)?;
        // The first write has created it only now.
        self.folder.check()?;
        let turn = match self.turn.take() {
            Some(turn) => turn,
            None => Turnstile::of(&WriteLock::path(&self.root))?,
        };
        let taken = turn.take(|| WriteLock::take(&self.root));
        self.turn = Some(turn);
        self.tick = Some(taken.inspect_err(|error| self.lock_failure = Some((Instant::now(), error.clone())))?);
        Ok(())
    }

    /// Syncs the folders of the files that were read. Their writer may have died before syncing, and a repeat of its
    /// operation would then be acknowledged without a new write.
    pub(super) fn sync_read(&mut self) -> Result<()> {
        self.unsynced.iter().filter(|folder| folder.is_dir()).try_for_each(|folder| disk::sync_folder(folder))?;
        self.unsynced.clear();
        Ok(())
    }

    /// Releases the lock.
    pub(super) fn unlock(&mut self) {
        self.tick = None;
        if self.common.as_ref().is_some_and(|kept| kept.is_ahead) {
            // Unsaved row numbers are not reserved: another process may allocate them.
            self.common = None;
            self.seen.clear();
        }
    }

    fn path(&self, namespace: &Namespace) -> PathBuf {
        let folder = FOLDERS.into_iter().find(|(family, _)| *family == namespace.family());
        self.root.join(folder.map_or("", |(_, folder)| folder)).join(format!("{}.json", namespace.name()))
    }

    /// The path of a namespace's statistics file. Its name cannot collide with a namespace's file.
    fn vitals_path(&self, namespace: &Namespace) -> PathBuf {
        self.path(namespace).with_file_name(format!(".{}.vitals.json", namespace.name()))
    }

    /// The current statistics of a queue, if it has any.
    fn stats(&mut self, namespace: &Namespace) -> Result<Option<&stats::Stats>> {
        let Some(text) = disk::read(&self.vitals_path(namespace))? else { return Ok(None) };
        if self.vitals.get(namespace).is_none_or(|(known, _)| *known != text) {
            let stats = stats::read(&text);
            self.vitals.insert(namespace.clone(), (text, stats));
        }
        Ok(self.vitals.get(namespace).map(|(_, stats)| stats))
    }

    /// Whether the namespace's file was replaced since the last poll. Always false on the first poll.
    pub(super) fn is_replaced(&mut self, namespace: &Namespace) -> bool {
        let stamp = disk::stamp(&self.path(namespace));
        let before = self.stamps.insert(namespace.clone(), stamp);
        before.is_some_and(|before| before != stamp)
    }

    /// The current ledger-wide data.
    fn cached_common(&mut self) -> Result<&mut CachedCommon> {
        let path = self.root.join(COMMON);
        let text = disk::read(&path)?;
        if self.common.as_ref().is_none_or(|kept| kept.text != text) {
            let (common, unknown) = match &text {
                Some(bytes) => parse_common(&self.root, bytes)?,
                None => (self.rebuild_common()?, Unknown::default()),
            };
            self.unsynced.extend(text.is_some().then(|| self.root.clone()));
            self.common = Some(CachedCommon { text, common, unknown, is_ahead: false });
        }
        self.common.as_mut().ok_or_else(|| unavailable(&self.root, "the ledger's metadata is not loaded"))
    }

    /// Rebuilds missing ledger-wide data from the namespace files, using the highest number found.
    fn rebuild_common(&mut self) -> Result<Common> {
        let mut common = Common::default();
        for namespace in self.namespaces()? {
            let path = self.path(&namespace);
            let Some(text) = disk::read(&path)? else { continue };
            // An unreadable file affects only its own queue.
            if let Ok(Read { contents, .. }) = parse(&namespace, &path, &text, &mut common, self.clock.now()) {
                for name in contents.jobs.values().filter_map(|job| job.identity.name.as_ref()) {
                    common.add_name(name);
                }
            }
        }
        Ok(common)
    }

    /// Reports the repairs that a file needs.
    fn find_repairs(&mut self, namespace: &Namespace) -> Result<Vec<String>> {
        let path = self.path(namespace);
        let Some(text) = disk::read(&path)? else { return Ok(Vec::new()) };
        let mut common = self.cached_common()?.common.clone();
        Ok(parse(namespace, &path, &text, &mut common, self.clock.now())?.repairs)
    }

    pub(super) fn write(&self, path: &Path, bytes: &[u8]) -> Result<()> {
        match &self.tick {
            Some(tick) => disk::replace(path, bytes, tick),
            None => Err(unavailable(path, "cannot be written without the lock")),
        }
    }
}

/// The maximum number of repairs reported per file.
const MAX_REPAIRS: usize = 20;

fn parse(namespace: &Namespace, path: &Path, text: &[u8], common: &mut Common, now: Timestamp) -> Result<Read> {
    let read = utf8(text).and_then(|text| document::read(namespace, common, now, text));
    read.map_err(|flaw| unreadable(path, flaw))
}

/// Parses `.ledger.json`. If that fails and the ledger no longer admits this release, reports that instead of damage.
fn parse_common(root: &Path, bytes: &[u8]) -> Result<(Common, Unknown)> {
    utf8(bytes).and_then(common::read).map_err(|flaw| {
        let refusal = utf8(bytes).ok().and_then(common::format).and_then(|f| f.check_admitted(root.display()).err());
        refusal.unwrap_or_else(|| unreadable(&root.join(COMMON), flaw))
    })
}

/// The ledger's format, unless the ledger is new or its file cannot be read.
pub(super) fn recorded_format(root: &Path) -> Option<Format> {
    common::format(utf8(&disk::read(&root.join(COMMON)).ok()??).ok()?)
}

/// A file that can't be read, as a finding.
fn unreadable_finding(error: Error, fix: &str) -> Finding {
    match error {
        Error::Unreadable { place, why } => Finding::new(place, why, fix),
        other => Finding::new("a file", other.to_string(), fix),
    }
}

fn utf8(bytes: &[u8]) -> Result<&str, ParseError> {
    // Some editors write a UTF-8 byte order mark.
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    std::str::from_utf8(bytes).map_err(|error| {
        let read = String::from_utf8_lossy(&bytes[..error.valid_up_to()]);
        let is_utf16 = matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]);
        ParseError::behind(
            &read,
            if is_utf16 {
                "this is UTF-16; save the file as UTF-8"
            } else {
                "this is not UTF-8; save the file as UTF-8"
            },
        )
    })
}

/// The error for a malformed file. Such a file is never overwritten.
fn unreadable(path: &Path, ParseError { line, column, why }: ParseError) -> Error {
    Error::Unreadable { place: format!("{}: line {line}, column {column}", path.display()), why }
}

impl SnapshotBackend for Files {
    fn namespaces(&mut self) -> Result<Vec<Namespace>> {
        let mut namespaces = Vec::new();
        for (family, folder) in FOLDERS {
            let folder = self.root.join(folder);
            let entries = match std::fs::read_dir(&folder) {
                Ok(entries) => entries,
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => continue,
                Err(error) => return Err(unavailable(&folder, error)),
            };
            for entry in entries {
                let name = entry.map_err(|error| unavailable(&folder, error))?.file_name();
                let stem = name.to_str().and_then(|name| name.strip_suffix(".json"));
                let name = stem.and_then(|stem| Name::new("queue", stem).ok());
                namespaces.extend(name.map(|name| Namespace::new(family, name)));
            }
        }
        namespaces.sort();
        Ok(namespaces)
    }

    fn load(&mut self, namespace: &Namespace) -> Result<Option<Contents>> {
        let before = self.seen.remove(namespace);
        let path = self.path(namespace);
        let Some(text) = disk::read(&path)? else { return Ok(None) };
        self.traffic.reads += 1;
        if let Some(mut same) = before.filter(|before| before.text == text)
            && let Some(contents) = same.contents.take()
        {
            self.seen.insert(namespace.clone(), same);
            return Ok(Some(contents));
        }
        let mut common = self.cached_common()?.common.clone();
        let Read { contents, repairs, kept } = parse(namespace, &path, &text, &mut common, self.clock.now())?;
        let cached = self.cached_common()?;
        if common != cached.common {
            cached.common = common;
            cached.is_ahead = true;
        }
        let is_repaired = !repairs.is_empty();
        self.unsynced.extend(path.parent().map(Path::to_owned));
        self.seen.insert(namespace.clone(), CachedNamespace { text, contents: None, kept, is_repaired });
        Ok(Some(contents))
    }

    fn wants_saving(&self, namespace: &Namespace) -> bool {
        self.seen.get(namespace).is_some_and(|seen| seen.is_repaired)
    }

    fn put_back(&mut self, contents: Contents) {
        if let Some(seen) = self.seen.get_mut(&contents.queue.namespace) {
            seen.contents = Some(contents);
        }
    }

    fn save(&mut self, contents: Contents) -> Result<()> {
        let cached = self.cached_common()?;
        if cached.is_ahead {
            let common = cached.common.clone();
            self.save_common(&common)?;
        }
        let namespace = contents.queue.namespace.clone();
        let path = self.path(&namespace);
        // Check for manual edits, which do not take the lock.
        let (before, kept) = self.seen.remove(&namespace).map(|seen| (seen.text, seen.kept)).unzip();
        let kept = kept.unwrap_or_default();
        if disk::read(&path)? != before {
            return Err(unavailable(&path, "was modified by another program during this operation"));
        }
        let text = document::write(&contents, &kept).map_err(|error| unavailable(&path, error))?;
        let replaced = disk::stamp(&path);
        self.write(&path, &text)?;
        self.unsynced.retain(|folder| Some(folder.as_path()) != path.parent());
        if let Some(stamp) = self.stamps.get_mut(&namespace).filter(|stamp| **stamp == replaced) {
            // This process's own writes already notify waiters.
            *stamp = disk::stamp(&path);
        }
        self.traffic.writes += 1;
        // If the file has unknown data, make the next call parse it again, so that data dropped now cannot reappear.
        let contents = kept.is_empty().then_some(contents);
        self.seen.insert(namespace, CachedNamespace { text, contents, kept, is_repaired: false });
        Ok(())
    }

    fn remove(&mut self, namespace: &Namespace) -> Result<()> {
        self.seen.remove(namespace);
        let path = self.path(namespace);
        disk::remove(&self.vitals_path(namespace))?;
        disk::remove(&path)?;
        disk::sync_folder(path.parent().unwrap_or(&self.root))
    }

    fn log(&mut self, id: &JobId) -> Result<String> {
        logs::read(&self.root, id)
    }

    fn append_log(&mut self, id: &JobId, text: &str) -> Result<()> {
        logs::append(&self.root, id, text)
    }

    fn remove_log(&mut self, id: &JobId) -> Result<()> {
        disk::remove(&logs::path(&self.root, id))
    }

    fn stream(&mut self, root: &JobId) -> Result<&FamilyStream> {
        self.streams.read(&streams::path(&self.root, root))
    }

    fn extend_stream(&mut self, root: &JobId, write: StreamWrite) -> Result<()> {
        self.streams.append(&streams::path(&self.root, root), write)
    }

    fn replace_stream(&mut self, root: &JobId, kept: StreamWrite) -> Result<()> {
        let path = streams::path(&self.root, root);
        self.streams.forget(&path);
        if kept.0.is_empty() { disk::remove(&path) } else { self.write(&path, &streams::line(&kept)) }
    }

    fn files(&mut self) -> &mut dyn acta_core::snapshot::FileKeeper {
        self
    }

    /// A write needs room for a second copy of its queue's file.
    fn check_writable(&mut self) -> Result<()> {
        let sizes = self.namespaces()?.into_iter().filter_map(|namespace| disk::stamp(&self.path(&namespace)));
        let largest = sizes.map(|(_, size, _)| size).max().unwrap_or_default();
        if crate::platform::free_space(&self.root).is_some_and(|free| free < largest) {
            return Err(unavailable(&self.root, "the disk has no room to rewrite the largest queue file"));
        }
        let path = self.root.join(".probe");
        let written = disk::write_through(&path, &vec![b' '; crate::filesystem::PROBE_BYTES]);
        written.map_err(|error| unavailable(&self.root, error)).and(disk::remove(&path))
    }

    fn place(&self) -> String {
        self.root.display().to_string()
    }

    fn backup(&mut self, path: &Path) -> Result<()> {
        let mut files = vec![self.root.join(COMMON)];
        files.extend(self.namespaces()?.iter().map(|namespace| self.path(namespace)));
        files.extend(disk::list(&self.root.join(logs::FOLDER))?);
        files.extend(disk::list(&self.root.join(streams::FOLDER))?);
        files.extend(super::attachments::all(&self.root)?);
        backup::copy(&self.root, &files, path)
    }

    fn examine(&mut self) -> Result<Vec<Finding>> {
        let mut findings = Vec::new();
        if let Err(error) = self.cached_common() {
            findings.push(unreadable_finding(error, "correct the file at that position, or restore it from a backup"));
        }
        for namespace in self.namespaces()? {
            match self.find_repairs(&namespace) {
                Err(error) => {
                    let fix =
                        "correct the file at that position, or restore it from a backup; it will not be overwritten";
                    findings.push(unreadable_finding(error, fix));
                }
                Ok(repairs) => {
                    let place = self.path(&namespace).display().to_string();
                    let fix = "this is expected after a manual edit; the next write to the queue saves the repair";
                    let findings_of = repairs.into_iter().take(MAX_REPAIRS).map(|what| Finding::new(&place, what, fix));
                    findings.extend(findings_of);
                }
            }
            findings.extend(crate::filesystem::unwritable(&self.path(&namespace)));
        }
        findings.extend(crate::filesystem::unwritable(&self.root));
        Ok(findings)
    }

    fn vitals(&mut self, namespace: &Namespace) -> Result<Vitals> {
        Ok(self.stats(namespace)?.map_or_default(|(vitals, _)| vitals.clone()))
    }

    fn measures(&mut self, namespace: &Namespace) -> Result<MeasuresByMinute> {
        Ok(self.stats(namespace)?.map_or_default(|(_, measures)| measures.clone()))
    }

    fn save_stats(&mut self, namespace: &Namespace, vitals: Vitals, measures: MeasuresByMinute) -> Result<()> {
        let stats = (vitals, measures);
        let path = self.vitals_path(namespace);
        let before = self.vitals.get(namespace).map(|(text, _)| text.as_slice());
        let text = stats::write(&stats, before).map_err(|error| unavailable(&path, error))?;
        match &self.tick {
            Some(tick) => disk::replace_unsynced(&path, &text, tick)?,
            None => return Err(unavailable(&path, "cannot be written without the lock")),
        }
        self.vitals.insert(namespace.clone(), (text, stats));
        Ok(())
    }

    fn common(&mut self) -> Result<Common> {
        Ok(self.cached_common()?.common.clone())
    }

    fn save_common(&mut self, common: &Common) -> Result<()> {
        let path = self.root.join(COMMON);
        let unknown = self.cached_common()?.unknown.clone();
        let bytes = common::write(common, &unknown, |queue| self.path(queue).exists());
        let bytes = bytes.map_err(|error| unavailable(&path, error))?;
        self.common = None;
        self.write(&path, &bytes)?;
        // Parse again, so that unknown members dropped now do not reappear on a later object of the same name.
        let unknown = if unknown.is_empty() { unknown } else { parse_common(&self.root, &bytes)?.1 };
        self.common = Some(CachedCommon { text: Some(bytes), common: common.clone(), unknown, is_ahead: false });
        Ok(())
    }
}
