//! Arguments of `worker`.

use std::path::PathBuf;

use acta_core::{Error, Family, Namespace, Result, Span};

/// Selects a worker's queues. The flags are mutually exclusive.
#[derive(Debug, clap::Args)]
pub(crate) struct WorkerQueueArgs {
    /// Queue: jobs/NAME, transactions/NAME or plain/NAME. A bare name is a job queue [default: those of the jobdefs,
    /// in equal shares]
    ///
    /// Repeat it to serve several queues in strict order. With weights, such as jobs/mail=3, they share the starts in
    /// that proportion instead.
    #[arg(long, value_name = "QUEUE[=WEIGHT]")]
    pub(crate) queue: Vec<String>,
}

impl WorkerQueueArgs {
    /// The queues in order, each with its weight if it has one.
    pub(crate) fn weighted(&self) -> Result<Vec<(Namespace, Option<u32>)>> {
        let parse = |text: &String| {
            let Some((queue, weight)) = text.split_once('=') else {
                return Ok((Namespace::parse_as(text, Family::JobQueue)?, None));
            };
            let weight = weight.parse().map_err(|_| Error::invalid("weight", text, "is not like jobs/mail=3"))?;
            Ok((Namespace::parse_as(queue, Family::JobQueue)?, Some(weight)))
        };
        self.queue.iter().map(parse).collect()
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct WorkerArgs {
    #[command(flatten)]
    pub(crate) queues: WorkerQueueArgs,

    /// Number of jobs to run at once
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub(crate) robots: u16,

    /// Job definition files, or folders of *.json files [default: `jobdefs` in orchestrator.toml, or ROOT/jobdefs]
    ///
    /// The worker claims only jobs whose name matches one of these definitions.
    #[arg(long, value_name = "PATH", num_args = 1..)]
    pub(crate) jobdefs: Vec<PathBuf>,

    /// Robot name to record on claims [default: HOST~PID]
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
