//! A model of a disk's contents after a power failure.
//!
//! Synced data always survives. Each later write may independently survive, be torn at a sector boundary, or be lost.
//! Creating or removing a name is durable once its directory is synced. As on ext4, syncing a new file also makes its
//! name durable.

use std::collections::{BTreeMap, BTreeSet};

use acta_core::Seeded;
use acta_core::value::Random;

use super::trace::{Act, Record};

/// The unit of atomic writes, in bytes.
const SECTOR: usize = 512;

/// The state of a directory tree during the replay of a trace.
#[derive(Default)]
pub(super) struct Disk<'t> {
    inodes: Vec<Inode<'t>>,
    /// Maps names to inodes, as the process sees them.
    seen: BTreeMap<&'t str, usize>,
    /// Maps names to inodes, as synced to disk.
    durable: BTreeMap<&'t str, usize>,
}

/// A file's synced contents and its later changes.
#[derive(Default)]
struct Inode<'t> {
    durable: Vec<u8>,
    unsynced: Vec<Change<'t>>,
}

#[derive(Clone, Copy)]
enum Change<'t> {
    Write(usize, &'t [u8]),
    Truncate(usize),
}

/// The parent directory, or an empty string for the root.
fn folder_of(name: &str) -> &str {
    name.rsplit_once('/').map_or("", |(folder, _)| folder)
}

/// File contents by path.
pub(super) type Files = BTreeMap<String, Vec<u8>>;

/// A random number below `count`.
pub(super) fn below(random: &mut Seeded, count: usize) -> usize {
    let value = random.next_u64() % u64::try_from(count.max(1)).expect("a count");
    usize::try_from(value).expect("less than a count")
}

impl<'t> Disk<'t> {
    /// Applies one trace record.
    pub(super) fn play(&mut self, Record { path, act }: &'t Record) {
        let path = path.as_str();
        match act {
            Act::Create => {
                self.inodes.push(Inode::default());
                self.seen.insert(path, self.inodes.len() - 1);
            }
            Act::Write(offset, data) => self.inode(path).unsynced.push(Change::Write(*offset, data)),
            Act::Truncate(length) => self.inode(path).unsynced.push(Change::Truncate(*length)),
            // No file has this path, so it is a directory.
            Act::Sync if !self.seen.contains_key(path) => {
                self.durable.retain(|name, _| folder_of(name) != path);
                self.durable.extend(self.seen.iter().filter(|(name, _)| folder_of(name) == path));
            }
            Act::Sync => {
                let inode = self.inode(path);
                for change in std::mem::take(&mut inode.unsynced) {
                    change.apply(&mut inode.durable);
                }
                self.durable.insert(path, self.seen[path]);
            }
            Act::Remove => {
                self.seen.remove(path);
            }
            Act::Rename(to) => {
                let inode = self.seen.remove(path).unwrap_or_else(|| panic!("{path:?} was never created"));
                self.seen.insert(to, inode);
            }
        }
    }

    fn inode(&mut self, path: &str) -> &mut Inode<'t> {
        let index = *self.seen.get(path).unwrap_or_else(|| panic!("{path:?} was never created"));
        &mut self.inodes[index]
    }

    /// The files as a process sees them now.
    pub(super) fn as_seen(&self) -> Files {
        let content = |index: &usize| self.inodes[*index].content(|change| Some(*change));
        self.seen.iter().map(|(name, index)| ((*name).to_owned(), content(index))).collect()
    }

    /// One possible set of files after a power failure at this point.
    ///
    /// A survival rate is chosen first and then applied to each write, so that the outcomes range from losing all
    /// unsynced writes to losing none.
    pub(super) fn after_power_failure(&self, random: &mut Seeded) -> Files {
        let survival = below(random, 5);
        let mut files = Files::new();
        let names: BTreeSet<&str> = self.seen.keys().chain(self.durable.keys()).copied().collect();
        for name in names {
            let inode = if below(random, 4) < survival { self.seen.get(name) } else { self.durable.get(name) };
            if let Some(index) = inode {
                files.insert(name.to_owned(), self.inodes[*index].content(|change| change.survivor(survival, random)));
            }
        }
        files
    }
}

impl<'t> Inode<'t> {
    fn content(&self, mut fate: impl FnMut(&Change<'t>) -> Option<Change<'t>>) -> Vec<u8> {
        let mut content = self.durable.clone();
        for change in self.unsynced.iter().filter_map(&mut fate) {
            change.apply(&mut content);
        }
        content
    }
}

impl Change<'_> {
    fn apply(self, content: &mut Vec<u8>) {
        match self {
            Self::Write(offset, data) => {
                let end = offset + data.len();
                content.resize(content.len().max(end), 0);
                content[offset..end].copy_from_slice(data);
            }
            Self::Truncate(length) => content.resize(length, 0),
        }
    }

    /// The surviving part of an unsynced change. `survival` ranges from 0 (always lost) to 4 (always kept).
    fn survivor(&self, survival: usize, random: &mut Seeded) -> Option<Self> {
        if below(random, 4) < survival {
            return Some(*self);
        }
        match *self {
            Self::Write(offset, data) if survival > 0 && below(random, 2) == 0 => torn(offset, data, random),
            _ => None,
        }
    }
}

/// The part of a write before or after a random sector boundary. `None` if the write lies within one sector.
fn torn<'t>(offset: usize, data: &'t [u8], random: &mut Seeded) -> Option<Change<'t>> {
    let first = (offset / SECTOR + 1) * SECTOR;
    let end = offset + data.len();
    if first >= end {
        return None;
    }
    let boundaries = (end - 1 - first) / SECTOR + 1;
    let (before, behind) = data.split_at(first + below(random, boundaries) * SECTOR - offset);
    let is_start = below(random, 2) == 0;
    Some(if is_start { Change::Write(offset, before) } else { Change::Write(offset + before.len(), behind) })
}
