//! Finds the processes of a job that have left its process group, as a browser does. This needs Linux's `/proc`.

use std::collections::BTreeSet;

/// The variable that marks a job's processes, so that they are found after their parent has ended.
pub(super) const MARK: &str = "ACTA_PROCESS_MARK";

#[cfg_attr(not(target_os = "linux"), expect(dead_code))]
pub(super) struct Process {
    pub(super) id: i32,
    parent: i32,
    pub(super) group: i32,
    pub(super) has_ended: bool,
    /// In clock ticks since the boot. It tells the process from a later one with the same id.
    pub(super) started: u64,
}

pub(super) fn all() -> impl Iterator<Item = Process> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| read(entry.file_name().to_str()?.parse().ok()?))
}

pub(super) fn read(id: i32) -> Option<Process> {
    let stat = std::fs::read(format!("/proc/{id}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    // The name, which may contain anything, is followed by the state.
    let mut fields = stat.rsplit_once(") ")?.1.split(' ');
    let has_ended = matches!(fields.next()?, "Z" | "X");
    let (parent, group) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
    Some(Process { id, parent, group, has_ended, started: fields.nth(16)?.parse().ok()? })
}

pub(super) fn has_variable(id: i32, variable: &str) -> bool {
    let environment = std::fs::read(format!("/proc/{id}/environ")).unwrap_or_default();
    environment.split(|byte| *byte == 0).any(|entry| entry == variable.as_bytes())
}

/// Adds the groups of the processes that have this mark, or that descend from a member of one of the `groups`.
pub(super) fn add_groups(groups: &mut BTreeSet<i32>, mark: &str) {
    let mut processes: Vec<_> = all().collect();
    let (own, variable) = (rustix::process::getpgrp().as_raw_nonzero().get(), format!("{MARK}={mark}"));
    processes.retain(|process| process.group > 1 && process.group != own);
    groups.extend(processes.iter().filter(|process| has_variable(process.id, &variable)).map(|process| process.group));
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
