//! The comparison with other job queues.
//!
//! Every product is a program with the same commands. Acta's is in [`ours`], and the others are in `benches/peers`.
//!
//! | Command | What it does |
//! | --- | --- |
//! | `fill URL JOBS empty\|keyed` | Adds jobs. A keyed job has a unique key, and its handler stores an output |
//! | `drain URL JOBS AT_ONCE` | Runs them, with at most `AT_ONCE` claimed at a time, and prints the jobs per second |
//! | `enqueue URL JOBS` | Adds empty jobs one after another, and prints the jobs per second |
//! | `ping URL` | For each line of its input, adds a job that holds the time of the monotonic clock |
//! | `waits URL` | Runs those jobs, and prints how many nanoseconds each has waited |
//!
//! A rate leaves out the first tenth of the jobs, during which connections open and code is compiled. A drain ends
//! when the worker has stopped, and fails if a job is left.

pub mod ours;

use std::io::Write as _;
use std::process::Stdio;

use anyhow::{Context as _, Result};

use crate::latency;
use crate::report::{self, Process, Program};
use crate::storage::Storage;

/// What is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measure {
    /// Jobs per second at which one worker empties a queue.
    Drain {
        /// `empty` or `keyed`.
        kind: &'static str,
        /// How many jobs the queue holds.
        jobs: u32,
        /// The most jobs that the worker holds.
        at_once: u32,
    },
    /// Jobs per second that one caller adds, each in its own call.
    Enqueue,
    /// The median milliseconds from an enqueue to the handler, in an idle worker of another process.
    Start,
    /// Like `Start`, for the 99th percentile.
    LateStart,
}

const ENQUEUED_JOBS: &str = "3000";

impl Measure {
    /// Measures one product, on empty storage.
    pub async fn take(self, program: Program<'_>, storage: &Storage) -> Result<f64> {
        let url = storage.url();
        let run = |arguments: &[&str]| anyhow::Ok(report::run(program().args(arguments))?.0);
        match self {
            Self::Drain { kind, jobs, at_once } => {
                run(&["fill", &url, &jobs.to_string(), kind])?;
                storage.tidy()?;
                Ok(run(&["drain", &url, &jobs.to_string(), &at_once.to_string()])?.parse()?)
            }
            Self::Enqueue => Ok(run(&["enqueue", &url, ENQUEUED_JOBS])?.parse()?),
            Self::Start | Self::LateStart => {
                // The schema is created first, so that the two processes do not race for it.
                run(&["fill", &url, "0", "empty"])?;
                let caller = Process(program().args(["ping", &url]).stdin(Stdio::piped()).spawn()?);
                let input = caller.0.stdin.as_ref().context("no input")?;
                let ping = async || Ok(writeln!(&mut &*input)?);
                let latency = latency::measure(program().args(["waits", &url]), ping).await?;
                Ok(if self == Self::Start { latency.median } else { latency.p99 })
            }
        }
    }
}

/// The median of the ratios of figures that were measured in the same round, with the lowest and the highest.
pub fn ratio(ours: &[f64], theirs: &[f64]) -> String {
    let mut ratios: Vec<f64> = ours.iter().zip(theirs).map(|(ours, theirs)| ours / theirs).collect();
    ratios.sort_by(f64::total_cmp);
    format!("{:.2} ({:.2} to {:.2})", ratios[ratios.len() / 2], ratios[0], ratios[ratios.len() - 1])
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_ratio_compares_figures_of_the_same_round() {
        assert_eq!(super::ratio(&[10.0, 40.0, 30.0], &[10.0, 10.0, 20.0]), "1.50 (1.00 to 4.00)");
    }
}
