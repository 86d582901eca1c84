//! The processes that use a ledger.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::value::{Error, Result};

/// A process that runs a worker, server, scheduler, relay or drain, as it has recorded itself in the ledger.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Process {
    /// The host name.
    pub host: String,
    /// The process id.
    pub pid: u32,
    /// The version of the library.
    pub release: String,
    /// The format of that release.
    pub format: u32,
    /// What it runs, such as `worker of jobs/mail`.
    pub roles: Vec<String>,
}

impl Process {
    /// The maximum number of processes that an error lists.
    const MAX_LISTED: usize = 50;

    /// Fails if any of these processes has a format below `oldest`. The error lists those processes.
    #[doc(hidden)]
    pub fn check_none_older(processes: &[Self], oldest: u32) -> Result<()> {
        let mut older: Vec<_> = processes.iter().filter(|process| process.format < oldest).collect();
        if older.is_empty() {
            return Ok(());
        }
        older.sort_by_key(|process| (&process.host, process.pid));
        let mut lines: Vec<_> = older.iter().take(Self::MAX_LISTED).map(ToString::to_string).collect();
        if older.len() > lines.len() {
            lines.push(format!("and {} more", older.len() - lines.len()));
        }
        Err(Error::conflict(format!(
            "the ledger would stop admitting formats below {oldest}, but these processes use one:\n  {}\n\
             replace them first, or pass --force to make them exit; a killed process stays listed for up to {}",
            lines.join("\n  "),
            crate::model::WORKER_LOST
        )))
    }
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, pid, release, format, roles } = self;
        write!(f, "{host}, pid {pid}, release {release} (format {format}): {}", roles.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_older_processes_are_named_and_the_list_is_bounded() {
        let process = |pid, format| Process { host: "h".into(), pid, format, ..Process::default() };
        assert_eq!(Process::check_none_older(&[process(1, 4), process(2, 5)], 4), Ok(()));
        let all: Vec<_> = (1..=53).map(|pid| process(pid, if pid == 1 { 4 } else { 3 })).collect();
        let text = Process::check_none_older(&all, 4).unwrap_err().to_string();
        assert!(!text.contains("pid 1,") && text.contains("pid 51,") && text.contains("and 2 more"), "{text}");
    }
}
