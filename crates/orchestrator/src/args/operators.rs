//! Arguments of `lanes`, `copy`, `backup`, `migrate` and `config`.

use std::path::PathBuf;

use clap::Subcommand;

use super::QueueArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum LanesCommand {
    /// List lanes that are paused or have unfinished items, with the first item (head) of each
    List(LanesListArgs),
    /// Show a lane's unfinished items, in order
    Show(LaneArgs),
    /// Pause a lane. Its running job finishes; no new jobs are claimed
    Pause(LaneWhyArgs),
    /// Resume a paused lane
    Resume(LaneWhyArgs),
    /// Cancel a lane's first item, or end the hold of a failed one, so that the next can run
    #[command(after_help = "Example:
  orchestrator lanes skip customer-42 --queue transactions/invoices --dry-run")]
    Skip(SkipArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct LanesListArgs {
    #[command(flatten)]
    pub(crate) queue: QueueArgs,

    /// Maximum number of lanes to list
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub(crate) limit: u16,
}

#[derive(Debug, clap::Args)]
pub(crate) struct LaneArgs {
    /// The lane's name
    pub(crate) lane: String,

    #[command(flatten)]
    pub(crate) queue: QueueArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct LaneWhyArgs {
    #[command(flatten)]
    pub(crate) lane: LaneArgs,

    #[command(flatten)]
    pub(crate) why: WhyArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct SkipArgs {
    #[command(flatten)]
    pub(crate) lane: LaneArgs,

    #[command(flatten)]
    pub(crate) why: WhyArgs,

    /// Show the item without cancelling it
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// Audit fields.
#[derive(Debug, clap::Args)]
pub(crate) struct WhyArgs {
    /// Reason to record for this change
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,

    /// User name to record for this change
    #[arg(long, env = "USER", value_name = "NAME", hide_env_values = true)]
    pub(crate) actor: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct CopyArgs {
    /// Source ledger: `file:FOLDER`, `sqlite:FILE` or `postgres://…`
    #[arg(long, value_name = "URL")]
    pub(crate) from: String,

    /// Destination ledger; it must be empty or not exist yet
    #[arg(long, value_name = "URL")]
    pub(crate) to: String,

    /// Abort an unfinished copy and make the source writable again
    #[arg(long)]
    pub(crate) give_up: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct BackupArgs {
    /// Destination folder, which must not exist yet; open the backup with `--root`
    pub(crate) path: PathBuf,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Print each setting's value and source
    Show,
}

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches")]
pub(crate) struct MigrateArgs {
    /// List pending migrations and running processes, and change nothing
    #[arg(long, conflicts_with = "sql")]
    pub(crate) dry_run: bool,

    /// Print the SQL script instead of running it
    #[arg(long)]
    pub(crate) sql: bool,

    /// Also stop admitting older releases, which rules out a rollback
    #[arg(long, conflicts_with = "sql")]
    pub(crate) finalize: bool,

    /// Go on although running processes would no longer be admitted; they then exit with 7
    #[arg(long, conflicts_with_all = ["sql", "dry_run"])]
    pub(crate) force: bool,

    #[command(flatten)]
    pub(crate) why: WhyArgs,
}
