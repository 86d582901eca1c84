//! Arguments of `worker`.

use std::path::PathBuf;

use acta_core::Span;

use super::QueueArgs;

#[derive(Debug, clap::Args)]
pub(crate) struct WorkerArgs {
    #[command(flatten)]
    pub(crate) queue: QueueArgs,

    /// Number of jobs to run at once
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub(crate) robots: u16,

    /// Job definition files, or folders of *.json files [default: ROOT/jobdefs]
    ///
    /// The worker claims only jobs whose name matches one of these definitions.
    #[arg(long, value_name = "PATH", num_args = 1..)]
    pub(crate) jobdefs: Vec<PathBuf>,

    /// Robot name to record on claims [default: host name and process id]
    #[arg(long, value_name = "ID")]
    pub(crate) robot: Option<String>,

    /// Time that running jobs get to finish on shutdown
    #[arg(long, value_name = "DURATION", default_value = "25s")]
    pub(crate) grace: Span,

    /// Fallback poll interval, used when no notification arrives
    #[arg(long, value_name = "DURATION", default_value = "1s")]
    pub(crate) poll: Span,

    /// Answer HTTP health probes on this address: 200, or 503 while the worker is stuck
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) health: Option<String>,

    /// Exit when no job is ready or running; exit with code 4 if no job ran
    #[arg(long)]
    pub(crate) once: bool,
}
