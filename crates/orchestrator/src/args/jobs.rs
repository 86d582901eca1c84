//! Arguments of `jobs`.

use clap::Subcommand;

use super::QueueArgs;
use super::operators::WhyArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum JobsCommand {
    /// List jobs, newest first
    #[command(after_help = "Example:
  orchestrator jobs list --queue transactions/invoices --status failed --since 2h")]
    List(ListArgs),
    /// Write a report of the matching jobs, with payload and output as columns
    #[command(after_help = "Example:
  orchestrator jobs export --queue transactions/invoices --output report.xlsx")]
    Export(super::ExportArgs),
    /// Show one job: outcome, output, timing, history
    Show(IdArgs),
    /// Print a job's stdout and stderr
    Logs(IdArgs),
    /// Explain a job's state and what it is waiting for
    Explain(IdArgs),
    /// Cancel jobs; for a running job, ask its robot to stop
    #[command(after_help = "Examples:
  orchestrator jobs cancel \"$ID\" --reason 'duplicate order'
  orchestrator jobs cancel --queue jobs/reports --status queued --dry-run")]
    Cancel(CancelArgs),
    /// Pause jobs; they keep their position in the queue but cannot be claimed
    Pause(ActArgs),
    /// Resume paused jobs
    Resume(ActArgs),
    /// Requeue failed or cancelled jobs at the end of their queue and lane
    #[command(after_help = "Example:
  orchestrator jobs restart --queue transactions/invoices --status failed --yes")]
    Restart(ActArgs),
    /// Send a signal to jobs; a job that is not waiting for it yet receives it later
    #[command(after_help = "Example:
  orchestrator jobs signal \"$ID\" --name approved --payload '{\"limit\": 500}'")]
    Signal(SignalArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct IdArgs {
    /// Item id, or the job id assigned by `run`
    pub(crate) id: String,
}

/// Selects jobs by id or by filter.
#[derive(Debug, clap::Args)]
pub(crate) struct ActArgs {
    /// Item ids, or job ids assigned by `run`; omit them to select jobs with filters
    #[arg(value_name = "ID", conflicts_with_all = ["queue", "transactions", "namespace", "status", "lane", "key", "since", "until", "job_name"])]
    pub(crate) ids: Vec<String>,

    #[command(flatten)]
    pub(crate) which: FilterArgs,

    /// Show the affected jobs without changing them
    #[arg(long)]
    pub(crate) dry_run: bool,

    /// Do not ask for confirmation when filters select the jobs
    #[arg(long)]
    pub(crate) yes: bool,

    #[command(flatten)]
    pub(crate) why: WhyArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct CancelArgs {
    #[command(flatten)]
    pub(crate) act: ActArgs,

    /// Cancel a running job immediately and reject further updates from its robot
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct SignalArgs {
    #[command(flatten)]
    pub(crate) act: ActArgs,

    /// The signal's name
    #[arg(long, value_name = "NAME")]
    pub(crate) name: String,

    /// Data to send with the signal
    #[arg(long, value_name = "JSON", default_value = "null")]
    pub(crate) payload: String,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    pub(crate) which: FilterArgs,

    /// Maximum number of jobs to list
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub(crate) limit: u16,
}

/// Job filters.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct FilterArgs {
    #[command(flatten)]
    pub(crate) queue: QueueArgs,

    /// Only jobs with this status or state, such as failed
    #[arg(long, value_name = "STATUS")]
    pub(crate) status: Option<String>,

    /// Only jobs in this lane
    #[arg(long, value_name = "LANE")]
    pub(crate) lane: Option<String>,

    /// Only jobs with this business key
    #[arg(long, value_name = "KEY")]
    pub(crate) key: Option<String>,

    /// Only jobs created since this timestamp (2026-10-03T09:12:00Z) or within this duration (2h)
    #[arg(long, value_name = "WHEN")]
    pub(crate) since: Option<String>,

    /// Only jobs created before this timestamp, or more than this duration ago
    #[arg(long, value_name = "WHEN")]
    pub(crate) until: Option<String>,

    /// Only jobs with this name
    #[arg(long, value_name = "NAME")]
    pub(crate) job_name: Option<String>,
}
