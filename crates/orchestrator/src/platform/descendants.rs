//! Finds the processes of a job that have left its process group, as a browser does. This needs Linux's `/proc`.

use std::collections::BTreeSet;
use std::ffi::OsStr;

pub(super) struct Process {
    pub(super) id: i32,
    parent: i32,
    pub(super) group: i32,
    pub(super) has_ended: bool,
    /// In clock ticks since the boot. It tells the process from a later one with the same id.
    pub(super) started: u64,
}

impl Process {
    fn of(process: &procfs::process::Process) -> Option<Self> {
        let stat = process.stat().ok()?;
        let has_ended = matches!(stat.state, 'Z' | 'X');
        Some(Self { id: stat.pid, parent: stat.ppid, group: stat.pgrp, has_ended, started: stat.starttime })
    }
}

pub(super) fn all() -> impl Iterator<Item = Process> {
    procfs::process::all_processes().into_iter().flatten().filter_map(|process| Process::of(&process.ok()?))
}

pub(super) fn read(id: i32) -> Option<Process> {
    Process::of(&procfs::process::Process::new(id).ok()?)
}

/// Whether the process has this variable, given as `NAME=VALUE`.
pub(super) fn has_variable(id: i32, variable: &str) -> bool {
    let Some((name, value)) = variable.split_once('=') else { return false };
    let environment = procfs::process::Process::new(id).and_then(|process| process.environ()).unwrap_or_default();
    environment.get(OsStr::new(name)).is_some_and(|found| found == value)
}

/// Adds the groups of the processes that have this variable, or that descend from a member of one of the `groups`.
pub(super) fn add_groups(groups: &mut BTreeSet<i32>, variable: &str) {
    let mut processes: Vec<_> = all().collect();
    let own = rustix::process::getpgrp().as_raw_nonzero().get();
    processes.retain(|process| process.group > 1 && process.group != own);
    groups.extend(processes.iter().filter(|process| has_variable(process.id, variable)).map(|process| process.group));
    loop {
        let members: BTreeSet<_> =
            processes.extract_if(.., |process| groups.contains(&process.group)).map(|process| process.id).collect();
        if members.is_empty() {
            return;
        }
        groups
            .extend(processes.iter().filter(|process| members.contains(&process.parent)).map(|process| process.group));
    }
}
