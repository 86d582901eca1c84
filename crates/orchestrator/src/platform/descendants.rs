//! Finds the processes of a job that have left its process group, as a browser does. This needs Linux's `/proc`.

use std::collections::BTreeSet;

/// The variable that marks a job's processes, so that they are found after their parent has ended.
pub(super) const MARK: &str = "ACTA_PROCESS_MARK";

struct Process {
    id: i32,
    parent: i32,
    group: i32,
}

fn read(id: i32) -> Option<Process> {
    let stat = std::fs::read(format!("/proc/{id}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    // The name, which may contain anything, is followed by the state.
    let mut numbers = stat.rsplit_once(") ")?.1.split(' ').skip(1).map_while(|field| field.parse().ok());
    Some(Process { id, parent: numbers.next()?, group: numbers.next()? })
}

fn has_variable(id: i32, variable: &str) -> bool {
    let environment = std::fs::read(format!("/proc/{id}/environ")).unwrap_or_default();
    environment.split(|byte| *byte == 0).any(|entry| entry == variable.as_bytes())
}

/// Adds the groups of the processes that have this mark, or that descend from a member of one of the `groups`.
pub(super) fn add_groups(groups: &mut BTreeSet<i32>, mark: &str) {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut processes: Vec<_> = entries.filter_map(|entry| read(entry.file_name().to_str()?.parse().ok()?)).collect();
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
