//! The execution log that the handlers and the test share.

use std::fmt;
use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::Path;
use std::str::FromStr;

/// A log entry. Each is appended with a single write, so the file order is the event order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Line {
    /// A handler started. `nth` is the job's position in its lane.
    Begun { pid: u32, job: u32, lane: u32, nth: u32, attempt: u32, fence: u64 },
    /// A handler returned.
    Ended { pid: u32, job: u32, fence: u64 },
    /// A process exited or was killed.
    Gone { pid: u32 },
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Begun { pid, job, lane, nth, attempt, fence } => {
                write!(f, "begun {pid} {job} {lane} {nth} {attempt} {fence}")
            }
            Self::Ended { pid, job, fence } => write!(f, "ended {pid} {job} {fence}"),
            Self::Gone { pid } => write!(f, "gone {pid}"),
        }
    }
}

impl FromStr for Line {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let unfit = || format!("invalid log line {text:?}");
        let words: Vec<&str> = text.split(' ').collect();
        let number = |at: usize| words.get(at).and_then(|word| word.parse().ok()).ok_or_else(unfit);
        let fence = |at: usize| words.get(at).and_then(|word| word.parse().ok()).ok_or_else(unfit);
        match words.first() {
            Some(&"begun") => Ok(Self::Begun {
                pid: number(1)?,
                job: number(2)?,
                lane: number(3)?,
                nth: number(4)?,
                attempt: number(5)?,
                fence: fence(6)?,
            }),
            Some(&"ended") => Ok(Self::Ended { pid: number(1)?, job: number(2)?, fence: fence(3)? }),
            Some(&"gone") => Ok(Self::Gone { pid: number(1)? }),
            _ => Err(unfit()),
        }
    }
}

/// The log, opened for appending.
#[derive(Debug)]
pub(crate) struct Record(File);

impl Record {
    pub(crate) fn open(path: &Path) -> Self {
        Self(OpenOptions::new().create(true).append(true).open(path).unwrap())
    }

    pub(crate) fn add(&self, line: &Line) {
        (&self.0).write_all(format!("{line}\n").as_bytes()).unwrap();
    }
}

/// Reads all log entries.
pub(crate) fn read(path: &Path) -> Vec<Line> {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    text.lines().map(|line| line.parse().unwrap()).collect()
}
