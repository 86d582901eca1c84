//! Arguments of `limits`.

use acta_core::Name;
use clap::Subcommand;

use super::{QueueArgs, WhyArgs};

#[derive(Debug, Subcommand)]
pub(crate) enum LimitsCommand {
    /// Add or replace a limit; it also applies to jobs already queued
    #[command(after_help = "Examples:
  orchestrator limits set per-tenant --queue plain/reports --by /tenant --concurrency 2
  orchestrator limits set api --queue plain/mail --rate 100/1m
  orchestrator limits set crm --queue plain/sync --share-with plain/export --window 10/1s --window 5000/1d")]
    Set {
        #[command(flatten)]
        limit: LimitArgs,
        /// Only for jobs with this name
        #[arg(long = "job-name", value_name = "NAME", value_parser = |text: &str| Name::new("job", text))]
        job: Option<Name>,
        /// Count only the steps that name the limit, and not the starts of jobs
        #[arg(long, conflicts_with_all = ["job", "concurrency"])]
        steps_only: bool,
        /// JSON pointer into the payload, such as /tenant; each value is limited separately
        #[arg(long, value_name = "POINTER")]
        by: Option<String>,
        /// Jobs that may run at once
        #[arg(long, value_name = "N")]
        concurrency: Option<u32>,
        /// Starts per period, such as 100/1m
        #[arg(long)]
        rate: Option<acta::Rate>,
        /// Starts that may happen together after an idle time [default: 1]
        #[arg(long, value_name = "N")]
        burst: Option<u32>,
        /// The most starts within any span of that length, such as 5000/1d; may be repeated
        #[arg(long, value_name = "N/PERIOD")]
        window: Vec<acta::Rate>,
        /// Another queue whose jobs count against the same limit; may be repeated. Numbers left out stay as they are
        #[arg(long, value_name = "QUEUE")]
        share_with: Vec<String>,
    },
    /// List limits with their usage
    List(QueueArgs),
    /// Delete a limit from one queue
    Delete(LimitArgs),
    /// End the holds that handlers have put on a limit
    Resume(LimitArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct LimitArgs {
    /// The limit's name
    #[arg(value_parser = |text: &str| Name::new("limit", text))]
    pub(crate) name: Name,
    #[command(flatten)]
    pub(crate) queue: QueueArgs,
    #[command(flatten)]
    pub(crate) why: WhyArgs,
    /// Apply the change only to this value of --by
    #[arg(long, value_name = "VALUE")]
    pub(crate) partition: Option<String>,
}
