//! Command-line arguments. The doc comments are the help text.

mod buildout;
mod files;
pub(crate) mod help;
mod jobs;
mod limits;
mod operators;
mod outbox;
mod queues;
mod server;
mod worker;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Parser, Subcommand};

pub(crate) use buildout::{
    AddArgs, AttachArgs, BuildoutCommand, ClaimArgs, FailArgs, Format, HeartbeatArgs, HolderArgs,
};
pub(crate) use files::{ExportArgs, ImportArgs, ImportsCommand};
pub(crate) use jobs::{
    ActArgs, AttachmentsArgs, ChildrenArgs, EditArgs, EraseArgs, FilterArgs, ForkArgs, JobArgs, JobsCommand, ListArgs,
    PatchArgs, RestartArgs, RetryArgs, StepArgs, StreamArgs,
};
pub(crate) use limits::LimitsCommand;
pub(crate) use operators::{
    BackupArgs, ConfigCommand, CopyArgs, LaneArgs, LaneWhyArgs, LanesCommand, LanesListArgs, MigrateArgs, SkipArgs,
    WhyArgs,
};
pub(crate) use outbox::{
    DdlArgs, DiscardArgs, Kind, OutboxCommand, QuarantineArgs, QuarantineCommand, QuarantineListArgs, RelayArgs,
    SourceArgs,
};
pub(crate) use queues::{NamedQueue, QueuePauseArgs, QueueSetArgs, QueueWhyArgs, QueuesCommand};
pub(crate) use server::{
    DemoArgs, DrainArgs, DrainsCommand, ScheduleArgs, SchedulesCommand, ServeArgs, SessionsCommand, TokensCommand,
};
pub(crate) use worker::WorkerArgs;

/// Run and manage durable job queues.
///
/// Jobs are stored in a ledger: a SQLite file, a PostgreSQL database or a folder of JSON files. An item is a job in a
/// queue, a robot is a process that claims and runs items, and a jobdef is a JSON file that defines a job's command.
///
/// A database URL in `ACTA_URL` names the ledger, as it does for the clients, unless an option names another.
///
/// Exit codes: 0 success, 1 the job failed or `doctor` found a problem, 2 invalid usage or input, 3 claim failure, 4
/// nothing to claim, 5 not allowed in the current state or for the token, 6 not found, 7 ledger unavailable or unreadable, or queue full, 130
/// interrupted.
#[derive(Debug, Parser)]
#[command(name = "orchestrator", version, disable_help_subcommand = true)]
pub(crate) struct Args {
    /// Data folder for the local ledger and job definitions [default: .orchestrator]
    #[arg(long, global = true, help_heading = "Global options", env = "ORCHESTRATOR_ROOT", value_name = "FOLDER")]
    pub(crate) root: Option<PathBuf>,

    /// Storage provider: sqlite, file or postgres [default: sqlite]
    #[arg(long, global = true, help_heading = "Global options", env = "TS_QUEUE_PROVIDER", value_name = "PROVIDER")]
    pub(crate) provider: Option<String>,

    /// A PostgreSQL ledger, as `postgres://USER:PASSWORD@HOST/DATABASE`
    #[arg(
        long,
        global = true,
        help_heading = "Global options",
        env = "DATABASE_URL",
        value_name = "URL",
        hide_env_values = true
    )]
    pub(crate) database_url: Option<String>,

    /// Use the ledger behind this server, with the token in `ACTA_TOKEN`
    #[arg(
        long,
        global = true,
        help_heading = "Global options",
        env = "ORCHESTRATOR_SERVER",
        value_name = "URL",
        hide_env_values = true
    )]
    pub(crate) server: Option<String>,

    /// File with the token for --server
    #[arg(long, global = true, help_heading = "Global options", env = "ACTA_TOKEN_FILE", value_name = "FILE")]
    pub(crate) token_file: Option<OsString>,

    /// Certificate authorities to trust for --server instead of the system's, as PEM
    #[arg(long, global = true, help_heading = "Global options", env = "ACTA_CA_FILE", value_name = "FILE")]
    pub(crate) ca_file: Option<OsString>,

    /// How long to wait for a server that is away [default: 30s]
    #[arg(
        long,
        global = true,
        help_heading = "Global options",
        env = "ORCHESTRATOR_SERVER_WAIT",
        value_name = "DURATION"
    )]
    pub(crate) server_wait: Option<String>,

    /// Print JSON, one object per line
    #[arg(long, global = true, help_heading = "Global options")]
    pub(crate) json: bool,

    /// Format of the messages on stderr; `RUST_LOG` selects the log level
    #[arg(
        long,
        global = true,
        help_heading = "Global options",
        env = "ORCHESTRATOR_LOG_FORMAT",
        value_name = "FORMAT",
        default_value = "text"
    )]
    pub(crate) log_format: LogFormat,

    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum LogFormat {
    Text,
    Json,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Write a small working project, with a test
    #[command(after_help = "Example:
  orchestrator init python shop")]
    Init(InitArgs),
    /// Enqueue one job, run it on this machine and print the result
    #[command(after_help = "Example:
  orchestrator run jobdefs/reports.json --wait")]
    Run(RunArgs),
    /// Claim and run a queue's jobs on this machine until stopped
    #[command(after_help = "Example:
  orchestrator worker --jobdefs jobdefs --robots 4")]
    Worker(WorkerArgs),
    /// Run the HTTP API, the dashboard, the scheduler, local robots and outbox relays
    #[command(after_help = "Example:
  orchestrator serve --jobdefs jobdefs --robots 2")]
    Serve(ServeArgs),
    /// Serve the Python or TypeScript client that has started this process
    #[command(hide = true)]
    PrivateServer,
    /// Try the dashboard on a temporary ledger with a sample workload
    Demo(DemoArgs),
    /// Process a queue's items, including retries, then exit
    #[command(after_help = "Example:
  orchestrator drain --queue transactions/invoices --processor jobdefs/invoices.json --robots 4")]
    Drain(DrainArgs),
    /// List and cancel the drains that servers run
    Drains {
        #[command(subcommand)]
        command: Option<DrainsCommand>,
    },
    /// List the workers of all queues, or of one
    Workers {
        /// Accepted because the other lists are subcommands.
        #[arg(value_parser = ["list"], hide = true)]
        _list: Option<String>,
        #[command(flatten)]
        queue: QueueArgs,
    },
    /// List what needs attention: failures, retry storms, late schedules, stuck lanes and queues without a worker
    Alerts,
    /// List who paused queues, changed settings, created tokens or handled failures, newest first
    Audit {
        /// Maximum number of actions to list
        #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=1000))]
        limit: u16,
    },
    /// List, trigger, pause and resume schedules
    #[command(subcommand)]
    Schedules(SchedulesCommand),
    /// Manage the server's access tokens
    #[command(subcommand)]
    Tokens(TokensCommand),
    /// List and end the sessions of people who have signed in
    #[command(subcommand)]
    Sessions(SessionsCommand),
    /// Add, inspect and manage jobs
    #[command(subcommand)]
    Jobs(Box<JobsCommand>),
    /// Claim items and report their results, from a script
    #[command(subcommand)]
    Buildout(Box<BuildoutCommand>),
    /// Follow and cancel the files that were added
    #[command(subcommand)]
    Imports(ImportsCommand),
    /// Inspect and manage lanes: groups of jobs that run one at a time, in order
    #[command(subcommand)]
    Lanes(LanesCommand),
    /// Create, inspect and manage queues
    #[command(subcommand)]
    Queues(QueuesCommand),
    /// Limit concurrency and rate across all workers
    #[command(subcommand)]
    Limits(LimitsCommand),
    /// Relay jobs from an outbox table in an application's database to the ledger
    #[command(subcommand)]
    Outbox(OutboxCommand),
    /// Copy a ledger to another provider or location; the source becomes read-only
    #[command(after_help = "Example:
  orchestrator copy --from sqlite:.orchestrator/acta.db --to file:ledger")]
    Copy(CopyArgs),
    /// Write a snapshot of the ledger without stopping workers
    #[command(after_help = "Example:
  orchestrator backup before-upgrade")]
    Backup(BackupArgs),
    /// Create or upgrade the ledger's schema
    #[command(after_help = "Example:
  orchestrator migrate               # the previous release goes on working
  orchestrator migrate --finalize    # once all its processes are replaced")]
    Migrate(MigrateArgs),
    /// Check the ledger for problems and suggest fixes
    Doctor,
    /// Inspect the configuration
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Print a completion script for a shell
    Completions {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
    },
    /// Write the manual pages into a folder
    Man {
        /// Output folder
        folder: PathBuf,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct InitArgs {
    /// The kind of project
    pub(crate) template: Template,

    /// Where to write it; no file is overwritten
    #[arg(default_value = ".")]
    pub(crate) folder: PathBuf,

    /// The folder with Acta's package files [default: dist or ../dist]
    #[arg(long, value_name = "FOLDER")]
    pub(crate) packages: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Template {
    /// A task and a worker in Python
    Python,
    /// A task and a worker in TypeScript
    Typescript,
    /// A job and a worker in Rust
    Rust,
    /// A robot that processes the rows of a spreadsheet
    Spreadsheet,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RunArgs {
    /// The job definition, a JSON file
    #[arg(value_name = "JOBDEF.JSON")]
    pub(crate) jobdef: PathBuf,

    /// Robot name to record on the claim [default: HOST~PID]
    #[arg(long, value_name = "ID")]
    pub(crate) robot: Option<String>,

    /// Wait for earlier jobs instead of exiting with code 3; if a worker takes the job, wait for its result
    #[arg(long)]
    pub(crate) wait: bool,
}

/// Selects a queue.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct QueueArgs {
    /// Queue: jobs/NAME, transactions/NAME or plain/NAME. A bare name is a job queue
    #[arg(long, value_name = "QUEUE")]
    pub(crate) queue: Option<String>,
}

impl Command {
    /// Whether it needs more than one thread.
    pub(crate) fn is_server(&self) -> bool {
        matches!(self, Self::Serve(_) | Self::Demo(_))
    }

    /// Whether it opens the configured ledger, or shows which one that is.
    pub(crate) fn uses_ledger(&self) -> bool {
        !matches!(
            self,
            Self::Init(_)
                | Self::PrivateServer
                | Self::Demo(_)
                | Self::Outbox(OutboxCommand::Ddl(_))
                | Self::Completions { .. }
                | Self::Man { .. }
        )
    }

    /// Its name, if it cannot work through a server.
    pub(crate) fn needs_ledger(&self) -> Option<&'static str> {
        Some(match self {
            Self::Run(_) => "run",
            Self::Serve(_) => "serve",
            Self::Drain(_) => "drain",
            Self::Drains { .. } => "drains",
            Self::Audit { .. } => "audit",
            Self::Tokens(_) => "tokens",
            Self::Sessions(_) => "sessions",
            Self::Schedules(SchedulesCommand::Reencrypt) => "schedules reencrypt",
            Self::Outbox(OutboxCommand::Ddl(_) | OutboxCommand::Status(_))
            | Self::Init(_)
            | Self::PrivateServer
            | Self::Alerts
            | Self::Worker(_)
            | Self::Workers { .. }
            | Self::Demo(_)
            | Self::Schedules(_)
            | Self::Jobs(_)
            | Self::Buildout(_)
            | Self::Imports(_)
            | Self::Lanes(_)
            | Self::Queues(_)
            | Self::Limits(_)
            | Self::Config(_)
            | Self::Completions { .. }
            | Self::Man { .. } => return None,
            Self::Outbox(_) => "outbox",
            Self::Copy(_) => "copy",
            Self::Backup(_) => "backup",
            Self::Migrate(_) => "migrate",
            Self::Doctor => "doctor",
        })
    }
}
