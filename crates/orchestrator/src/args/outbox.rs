//! Arguments of `outbox`.

use acta_core::Span;
use clap::{Subcommand, ValueEnum};

use super::QueueArgs;
use super::operators::WhyArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum OutboxCommand {
    /// Print the SQL that creates an outbox in your application's database
    #[command(after_help = "Example:
  orchestrator outbox ddl --for sqlite > outbox.sql")]
    Ddl(DdlArgs),
    /// Deliver outbox rows to the ledger until stopped
    #[command(after_help = "Example:
  orchestrator outbox relay --source sqlite:shop.db")]
    Relay(RelayArgs),
    /// Show each outbox's backlog, oldest row and quarantine count
    Status(SourceArgs),
    /// List, requeue or discard rows that could not be delivered
    #[command(subcommand)]
    Quarantine(QuarantineCommand),
}

#[derive(Debug, Subcommand)]
pub(crate) enum QuarantineCommand {
    /// List quarantined rows with their errors
    List(QuarantineListArgs),
    /// Retry quarantined rows, ahead of other undelivered rows
    #[command(after_help = "Example:
  orchestrator outbox quarantine requeue --source sqlite:shop.db --id 17,18 --yes")]
    Requeue(RequeueArgs),
    /// Discard rows permanently; an audit table keeps their contents and the reason
    Discard(DiscardArgs),
}

/// A kind of database.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Kind {
    Mysql,
    Postgres,
    Sqlite,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DdlArgs {
    /// Database type; use mysql for MariaDB
    #[arg(long = "for", value_name = "DATABASE")]
    pub(crate) kind: Kind,

    /// Print the script that upgrades an existing outbox instead; it is safe to run again
    #[arg(long)]
    pub(crate) upgrade: bool,

    /// Outbox table, as TABLE or SCHEMA.TABLE
    #[arg(long, value_name = "NAME", default_value = "acta_outbox")]
    pub(crate) table: String,
}

/// Selects outboxes.
#[derive(Debug, clap::Args)]
pub(crate) struct SourceArgs {
    /// Outbox database: `postgres://…`, `mysql://…` or `sqlite:FILE`; may be repeated
    #[arg(long = "source", value_name = "URL", required = true)]
    pub(crate) sources: Vec<String>,

    /// Outbox table, as TABLE or SCHEMA.TABLE
    #[arg(long, value_name = "NAME", default_value = "acta_outbox")]
    pub(crate) table: String,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RelayArgs {
    #[command(flatten)]
    pub(crate) sources: SourceArgs,

    /// Duration of the relay's exclusive lease. If the relay crashes, delivery stalls for up to this long
    #[arg(long, value_name = "DURATION", default_value = "10s")]
    pub(crate) hold: Span,

    /// Exit when no row is ready for delivery, or with an error that retrying cannot fix
    #[arg(long)]
    pub(crate) until_idle: bool,
}

/// Selects quarantined rows.
#[derive(Debug, clap::Args)]
pub(crate) struct QuarantineArgs {
    /// Outbox database: `postgres://…`, `mysql://…` or `sqlite:FILE`
    #[arg(long, value_name = "URL")]
    pub(crate) source: String,

    /// Outbox table, as TABLE or SCHEMA.TABLE
    #[arg(long, value_name = "NAME", default_value = "acta_outbox")]
    pub(crate) table: String,

    #[command(flatten)]
    pub(crate) queue: QueueArgs,

    /// Only rows in this lane
    #[arg(long, value_name = "LANE")]
    pub(crate) lane: Option<String>,

    /// Only rows with these ids, separated by commas
    #[arg(long = "id", value_name = "NUMBER", value_delimiter = ',')]
    pub(crate) ids: Option<Vec<i64>>,

    /// Maximum number of rows
    #[arg(long, value_name = "COUNT", default_value_t = 100)]
    pub(crate) limit: u16,
}

#[derive(Debug, clap::Args)]
pub(crate) struct QuarantineListArgs {
    #[command(flatten)]
    pub(crate) which: QuarantineArgs,

    /// List discarded rows instead
    #[arg(long)]
    pub(crate) discarded: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RequeueArgs {
    #[command(flatten)]
    pub(crate) rows: DiscardArgs,

    /// Corrected payload, if one row matches
    #[arg(long, value_name = "JSON")]
    pub(crate) payload: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DiscardArgs {
    #[command(flatten)]
    pub(crate) release: ReleaseArgs,

    #[command(flatten)]
    pub(crate) why: WhyArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ReleaseArgs {
    #[command(flatten)]
    pub(crate) which: QuarantineArgs,

    /// Show the affected rows without changing them
    #[arg(long)]
    pub(crate) dry_run: bool,

    /// Confirm the change; required unless --dry-run is set
    #[arg(long)]
    pub(crate) yes: bool,
}
