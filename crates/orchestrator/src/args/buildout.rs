//! Arguments of `buildout`.

use std::path::PathBuf;

use acta_core::OnDuplicate;
use acta_ops::items::NewItem;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Subcommand, ValueEnum};

use super::{ListArgs, QueueArgs};

#[derive(Debug, Subcommand)]
pub(crate) enum BuildoutCommand {
    /// Add items to a queue and print their ids; the same as `jobs add`, or with --from `jobs import`
    Add(Box<AddArgs>),
    /// List the items of a queue, newest first
    List(Box<ListArgs>),
    /// Claim the next items and print them as JSON; exit with code 4 if there are none
    #[command(after_help = "Example:
  orchestrator buildout claim --queue transactions/invoices --robot robot-1 --lease 30m")]
    Claim(ClaimArgs),
    /// Mark a claimed item as started
    #[command(after_help = "Example:
  orchestrator buildout start \"$ID\" --fence \"$FENCE\"")]
    Start(HolderArgs),
    /// Extend the lease of a claimed item
    #[command(after_help = "Example:
  orchestrator buildout heartbeat \"$ID\" --fence \"$FENCE\" --lease 30m")]
    Heartbeat(HeartbeatArgs),
    /// Report progress on a claimed item
    #[command(after_help = "Example:
  orchestrator buildout progress \"$ID\" --fence \"$FENCE\" 'page 3 of 8'")]
    Progress(ProgressArgs),
    /// Add files to a claimed item as results
    #[command(after_help = "Example:
  orchestrator buildout attach \"$ID\" --fence \"$FENCE\" receipt.pdf")]
    Attach(AttachArgs),
    /// Mark a claimed item as successful
    #[command(after_help = "Example:
  orchestrator buildout complete \"$ID\" --fence \"$FENCE\" --output '{\"posted\": true}'")]
    Complete(CompleteArgs),
    /// Report a failed attempt; the item is retried if its retry policy allows
    #[command(after_help = "Examples:
  orchestrator buildout fail \"$ID\" --fence \"$FENCE\" --reason 'login timed out' --retry-after 5m
  orchestrator buildout fail \"$ID\" --fence \"$FENCE\" --reason 'unknown supplier' --business")]
    Fail(FailArgs),
    /// Return a claimed item to the queue unprocessed
    #[command(after_help = "Example:
  orchestrator buildout release \"$ID\" --fence \"$FENCE\"")]
    Release(HolderArgs),
}

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches")]
pub(crate) struct AddArgs {
    #[command(flatten)]
    pub(crate) queue: QueueArgs,

    /// The item's input data
    #[arg(long, value_name = "JSON", conflicts_with = "from")]
    pub(crate) payload: Option<String>,

    /// A JSON Lines, CSV or Excel file; - reads stdin
    ///
    /// Each JSON line is an object with `payload` and any of lane, key, unique, maxAttempts, retryable, runAt,
    /// expiresAt, lease, priority, name, scheduledAt, ref, after, always, timeout, onDuplicate, maxDelay, metadata and
    /// cost. A table's columns form the payload; one that is named like a field sets it, or is asked about. Flags supply
    /// defaults for fields that a row omits.
    #[arg(long, value_name = "FILE")]
    pub(crate) from: Option<PathBuf>,

    /// File format [default: by the file's extension; jsonl for stdin]
    #[arg(long, value_name = "FORMAT", requires = "from", help_heading = "Reading files")]
    pub(crate) format: Option<Format>,

    #[command(flatten)]
    pub(crate) import: super::ImportArgs,

    /// Show the items without adding them
    #[arg(long)]
    pub(crate) dry_run: bool,

    /// Correct and restart the failed items that have these keys, or the ids in a report; skip other existing items
    #[arg(long)]
    pub(crate) replace_failed: bool,

    #[command(flatten)]
    pub(crate) steps: super::StepArgs,

    #[command(flatten)]
    pub(crate) why: super::WhyArgs,

    /// Lane to add the item to; a lane's items run one at a time, in order
    #[arg(long, value_name = "LANE")]
    pub(crate) lane: Option<String>,

    /// Business key for finding the item, such as an invoice number
    #[arg(long, value_name = "KEY")]
    pub(crate) key: Option<String>,

    /// If the key is already in use, add nothing and print the existing item's id; the default for a table's rows
    #[arg(long)]
    pub(crate) unique: bool,

    /// Maximum attempts [default: from the job definition or queue settings, else 1 in a job queue, 3 in a transaction
    /// queue, 15 in a plain queue]
    #[arg(long, value_name = "N")]
    pub(crate) max_attempts: Option<u32>,

    /// Whether a failed attempt may be retried
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub(crate) retryable: Option<bool>,

    /// Earliest start: a timestamp (2026-10-03T09:12:00Z) or a delay (2h)
    #[arg(long, value_name = "WHEN")]
    pub(crate) run_at: Option<String>,

    /// Fail the item if it is not claimed by this timestamp or within this duration
    #[arg(long, value_name = "WHEN")]
    pub(crate) expires_at: Option<String>,

    /// The time that the item's work is for, such as the tick of an external scheduler; does not delay the item
    #[arg(long, value_name = "WHEN")]
    pub(crate) scheduled_at: Option<String>,

    /// Default lease for claims of this item, such as 30m
    #[arg(long, value_name = "DURATION")]
    pub(crate) lease: Option<String>,

    /// How long an attempt may take, such as 5m
    #[arg(long, value_name = "DURATION")]
    pub(crate) timeout: Option<String>,

    /// With --unique: replace gives a job that has not started this payload and these options, or else runs after it
    #[arg(long, value_name = "ACTION", value_parser = on_duplicate(), conflicts_with = "replace_failed")]
    pub(crate) on_duplicate: Option<OnDuplicate>,

    /// With --on-duplicate replace: how long after it was first added the job is due at the latest
    #[arg(long, value_name = "DURATION")]
    pub(crate) max_delay: Option<String>,

    /// Context that the job and its children carry; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = entry)]
    pub(crate) metadata: Vec<(String, String)>,

    /// How many units of its limits' rates and windows each start uses [default: 1]
    #[arg(long, value_name = "N")]
    pub(crate) cost: Option<u32>,

    /// Run only after this job has succeeded; may be repeated
    #[arg(long, value_name = "ID", conflicts_with = "replace_failed")]
    pub(crate) after: Vec<String>,

    /// With --after: run once those jobs have finished, whatever their outcome
    #[arg(long)]
    pub(crate) always: bool,

    /// Priority from 0 to 100, highest first; only in a plain queue
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(0..=100))]
    pub(crate) priority: Option<u8>,

    /// Job name; selects the job definition that supplies the item's defaults
    #[arg(long = "job-name", value_name = "NAME", display_order = 1)]
    pub(crate) name: Option<String>,
    /// Add this file, of up to 100 MiB, as an input of the item; may be repeated
    #[arg(long, value_name = "FILE", conflicts_with_all = ["from", "replace_failed"])]
    pub(crate) attach: Vec<PathBuf>,
}

fn on_duplicate() -> impl TypedValueParser<Value = OnDuplicate> {
    PossibleValuesParser::new(["skip", "replace"])
        .map(|word| if word == "skip" { OnDuplicate::Skip } else { OnDuplicate::Replace })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// One JSON object per line
    Jsonl,
    /// Delimited text with a header row
    Csv,
    /// An Excel workbook
    Xlsx,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ClaimArgs {
    #[command(flatten)]
    pub(crate) queue: QueueArgs,

    /// Robot name to record on the claim
    #[arg(long, value_name = "ID")]
    pub(crate) robot: String,

    /// Lease duration, such as 30m [default: the item's lease, or the queue's]
    #[arg(long, value_name = "DURATION")]
    pub(crate) lease: Option<String>,

    /// Maximum number of items to claim
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(crate) count: usize,

    /// Claim only if this item is next; otherwise exit with code 3
    #[arg(long, value_name = "ID")]
    pub(crate) expect: Option<String>,
}

/// Identifies a claim.
#[derive(Debug, clap::Args)]
pub(crate) struct HolderArgs {
    /// The item's id
    pub(crate) id: String,

    /// Robot name used for the claim; prefer --fence, since a name also matches the robot's later claims
    #[arg(long, value_name = "ID", required_unless_present = "fence")]
    pub(crate) robot: Option<String>,

    /// Fence number printed by `buildout claim`; it identifies exactly one claim of the item
    #[arg(long, value_name = "N")]
    pub(crate) fence: Option<u64>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct HeartbeatArgs {
    #[command(flatten)]
    pub(crate) holder: HolderArgs,

    /// New lease duration from now, such as 30m [default: the item's lease, or the queue's]
    #[arg(long, value_name = "DURATION")]
    pub(crate) lease: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ProgressArgs {
    #[command(flatten)]
    pub(crate) holder: HolderArgs,

    /// Progress message
    pub(crate) text: String,
}

#[derive(Debug, clap::Args)]
pub(crate) struct CompleteArgs {
    #[command(flatten)]
    pub(crate) holder: HolderArgs,

    /// The item's result
    #[arg(long, value_name = "JSON")]
    pub(crate) output: Option<String>,
    /// Add this file as a result; may be repeated
    #[arg(long, value_name = "FILE")]
    pub(crate) attach: Vec<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct FailArgs {
    #[command(flatten)]
    pub(crate) holder: HolderArgs,

    /// Error message
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,

    /// Report a business exception, such as invalid data; a transaction queue does not retry it
    #[arg(long)]
    pub(crate) business: bool,

    /// Machine-readable error code
    #[arg(long, value_name = "CODE")]
    pub(crate) code: Option<String>,

    /// Structured error details
    #[arg(long, value_name = "JSON")]
    pub(crate) details: Option<String>,

    /// Delay before the retry, such as 5m, plus up to 10% jitter [default: the item's back-off]
    #[arg(long, value_name = "DURATION")]
    pub(crate) retry_after: Option<String>,
    /// Add this file as a result; may be repeated
    #[arg(long, value_name = "FILE")]
    pub(crate) attach: Vec<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct AttachArgs {
    #[command(flatten)]
    pub(crate) holder: HolderArgs,
    /// Files of up to 100 MiB each
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
}

pub(super) fn entry(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("write a key and a value, such as tenant=acme")?;
    Ok((key.into(), value.into()))
}

impl AddArgs {
    /// The item that the flags describe. For a file, it has the defaults.
    pub(crate) fn item(&self) -> acta_core::Result<NewItem> {
        Ok(NewItem {
            payload: self.payload.as_deref().map(acta_core::Json::new).transpose()?,
            lane: self.lane.clone(),
            key: self.key.clone(),
            unique: (self.unique || self.import.allow_repeated_keys).then_some(self.unique),
            max_attempts: self.max_attempts,
            retryable: self.retryable,
            run_at: self.run_at.clone(),
            expires_at: self.expires_at.clone(),
            lease: self.lease.clone(),
            priority: self.priority,
            name: self.name.clone(),
            scheduled_at: self.scheduled_at.clone(),
            timeout: self.timeout.clone(),
            on_duplicate: self.on_duplicate,
            max_delay: self.max_delay.clone(),
            metadata: Some(self.metadata.iter().cloned().collect()),
            cost: self.cost,
            after: Some(self.after.clone()),
            always: self.always.then_some(true),
            ..NewItem::default()
        })
    }
}
