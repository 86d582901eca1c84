//! Arguments of `queues`.

use acta_core::{Backoff, Family, Name, Namespace, OnLaneFailure, Span};
use clap::Subcommand;
use clap::builder::{PossibleValuesParser, TypedValueParser};

use super::help::hiding;
use super::{QueueArgs, WhyArgs};

#[derive(Debug, Subcommand)]
pub(crate) enum QueuesCommand {
    /// List queues with their item counts
    List,
    /// Show a queue's settings, item counts, recent throughput and workers
    Show(NamedQueue),
    /// Pause a queue, or one of its robots. Running jobs finish; no new jobs are claimed
    #[command(after_help = "Example:
  orchestrator queues pause transactions/invoices --reason maintenance")]
    Pause(QueuePauseArgs),
    /// Resume a queue or a robot that is paused, or that the breaker has suspended
    Resume(QueuePauseArgs),
    /// Create a queue; exit with code 5 if it exists
    #[command(after_help = "Example:
  orchestrator queues create transactions/invoices --timeout 5m --breaker on")]
    #[command(mut_args = hiding(&["apply_retention", "yes", "reset"]))]
    Create(Box<QueueSetArgs>),
    /// Change a queue's settings, and create it if needed
    #[command(after_help = "Example:
  orchestrator queues set transactions/invoices --max-attempts 5 --backoff 1s..5m")]
    Set(Box<QueueSetArgs>),
    /// Delete a queue with its finished jobs, keys, logs, stored schedules and on-failure queue
    Delete {
        #[command(flatten)]
        target: QueueWhyArgs,
        /// Also if it has unfinished jobs, or jobs on which other queues depend
        #[arg(long)]
        force: bool,
        /// Do not ask for confirmation on a terminal
        #[arg(long)]
        yes: bool,
    },
}

// The queue that a `queues` command acts on. The flags remain because a release has accepted them.
#[derive(Debug, clap::Args)]
#[command(mut_args = hiding(&["queue"]))]
pub(crate) struct NamedQueue {
    /// jobs/NAME, transactions/NAME or plain/NAME. A bare name is a job queue
    #[arg(value_name = "QUEUE", required_unless_present = "QueueArgs", conflicts_with = "QueueArgs")]
    name: Option<String>,

    #[command(flatten)]
    flags: QueueArgs,
}

impl NamedQueue {
    pub(crate) fn the_namespace(&self) -> anyhow::Result<Namespace> {
        match &self.name {
            Some(name) => Ok(Namespace::parse_as(name, Family::JobQueue)?),
            None => self.flags.the_namespace(),
        }
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct QueueWhyArgs {
    #[command(flatten)]
    pub(crate) queue: NamedQueue,

    #[command(flatten)]
    pub(crate) why: WhyArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct QueuePauseArgs {
    #[command(flatten)]
    pub(crate) target: QueueWhyArgs,

    /// Only this robot, named as in `workers`, or all robots of this token
    #[arg(long, value_name = "ID")]
    pub(crate) robot: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct QueueSetArgs {
    #[command(flatten)]
    pub(crate) target: QueueWhyArgs,

    /// Default lease of a claim
    #[arg(long, value_name = "DURATION")]
    pub(crate) lease: Option<Span>,

    /// How long finished jobs are kept, including open failures, which otherwise stay
    #[arg(long, value_name = "DURATION")]
    pub(crate) retention: Option<Span>,

    /// How long successful jobs are kept; 0s prunes them at once [default: the retention]
    #[arg(long, value_name = "DURATION")]
    pub(crate) success_retention: Option<Span>,

    /// How long after its job ends a deduplication key stays taken, if the job is pruned sooner [default: 90d]
    #[arg(long, value_name = "DURATION")]
    pub(crate) key_retention: Option<Span>,

    /// Apply a shorter retention to the jobs that have already finished; a longer one always applies to them
    #[arg(long)]
    pub(crate) apply_retention: bool,

    /// Attempts for new jobs whose definition sets none
    #[arg(long, value_name = "N")]
    pub(crate) max_attempts: Option<u32>,

    /// Delay between attempts: none, fixed (30s) or exponential (1s..5m)
    #[arg(long, value_name = "DELAY", value_parser = backoff)]
    pub(crate) backoff: Option<Backoff>,

    /// Skip new items whose business key is already in use
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub(crate) unique_keys: Option<bool>,

    /// Job name for new items that have none
    #[arg(long, value_name = "NAME", value_parser = |text: &str| Name::new("name", text))]
    pub(crate) job_name: Option<Name>,

    /// Maximum consecutive reruns of a job after its lease expires; 0 disables them [default: 5]
    #[arg(long, value_name = "N")]
    pub(crate) max_lost_leases: Option<u32>,

    /// How long an attempt may take, or none
    #[arg(long, value_name = "DURATION", value_parser = span)]
    pub(crate) timeout: Option<Setting<Span>>,

    /// Whether a job that has failed for good holds up its lane [default: continue]
    #[arg(long, value_name = "ACTION", value_parser = on_lane_failure())]
    pub(crate) on_lane_failure: Option<OnLaneFailure>,

    /// Make tenants take turns: a JSON pointer to the tenant in the payload, such as /tenant, or none
    #[arg(long, value_name = "POINTER", value_parser = |text: &str| Setting::parse(text, str::parse::<String>))]
    pub(crate) fair_by: Option<Setting<String>>,

    /// How many jobs a tenant starts in its turn, from 1 to 1000; may be repeated [default: 1]
    #[arg(long, value_name = "TENANT=N", value_parser = weight)]
    pub(crate) fair_weight: Vec<(String, u32)>,

    /// Suspend a robot or a job name after system failures of N jobs in a row: on (5), off, or 2 to 100 [default: off]
    #[arg(long, value_name = "N", value_parser = breaker)]
    pub(crate) breaker: Option<Setting<u32>>,

    /// Refuse adds while the queue has this many unfinished jobs, or none
    #[arg(long, value_name = "N", value_parser = |text: &str| Setting::parse(text, str::parse::<u32>))]
    pub(crate) max_backlog: Option<Setting<u32>>,

    /// The job names whose final failures add a job to the queue NAME.on-failure: a list with commas, * or none
    #[arg(long, value_name = "NAMES", value_parser = |text: &str| Setting::parse(text, str::parse::<String>))]
    pub(crate) on_failure: Option<Setting<String>>,

    /// Alert when an attempt has run for this long [default: 30m, unless it has a timeout]
    #[arg(long, value_name = "DURATION", value_parser = span)]
    pub(crate) alert_run_time: Option<Setting<Span>>,

    /// Alert when workers are idle and a job has been ready for this long [default: 1m]
    #[arg(long, value_name = "DURATION", value_parser = span)]
    pub(crate) alert_wait_time: Option<Setting<Span>>,

    /// Alert when a worker has been silent for this long [default: 90s]
    #[arg(long, value_name = "DURATION", value_parser = span)]
    pub(crate) alert_silence: Option<Setting<Span>>,

    /// Alert when this share of the recently finished jobs has failed [default: 10]
    #[arg(long, value_name = "PERCENT", value_parser = |text: &str| Setting::parse(text, str::parse::<u32>))]
    pub(crate) alert_failure_percent: Option<Setting<u32>>,

    /// A file with the JSON Schema that every payload must fit, or none
    #[arg(long, value_name = "FILE", value_parser = |text: &str| Setting::parse(text, json_file))]
    pub(crate) schema: Option<Setting<serde_json::Value>>,

    /// With --apply-retention: do not ask for confirmation on a terminal
    #[arg(long)]
    pub(crate) yes: bool,

    /// Restore the default of every setting that is not given, except the schema
    #[arg(long)]
    pub(crate) reset: bool,
}

/// A new value of a setting, which `none` removes.
#[derive(Clone, Debug)]
pub(crate) struct Setting<T>(pub(crate) Option<T>);

impl<T> Setting<T> {
    fn parse<E>(text: &str, parse: impl Fn(&str) -> Result<T, E>) -> Result<Self, E> {
        (text != "none").then(|| parse(text)).transpose().map(Self)
    }
}

fn span(text: &str) -> Result<Setting<Span>, <Span as std::str::FromStr>::Err> {
    Setting::parse(text, str::parse)
}

fn json_file(path: &str) -> Result<serde_json::Value, String> {
    let text = acta_ops::text::read(path.as_ref()).map_err(|error| error.to_string())?;
    serde_json::from_str(&text).map_err(|error| format!("this is not JSON: {error}"))
}

fn on_lane_failure() -> impl TypedValueParser<Value = OnLaneFailure> {
    PossibleValuesParser::new(["continue", "hold"])
        .map(|word| if word == "hold" { OnLaneFailure::Hold } else { OnLaneFailure::Continue })
}

fn breaker(text: &str) -> Result<Setting<u32>, &'static str> {
    match text {
        "on" => Ok(Setting(Some(acta::QueueConfig::USUAL_BREAKER))),
        "off" | "none" => Ok(Setting(None)),
        count => count.parse().map(Some).map(Setting).map_err(|_| "write on, off, or a number of jobs"),
    }
}

fn weight(text: &str) -> Result<(String, u32), &'static str> {
    let parts = text.rsplit_once('=').and_then(|(tenant, weight)| Some((tenant.into(), weight.parse().ok()?)));
    parts.ok_or("write a tenant and a number, such as acme=3")
}

fn backoff(text: &str) -> acta_core::Result<Backoff> {
    let (initial, max) = text.split_once("..").unwrap_or((text, text));
    Ok(if text == "none" { Backoff::None } else { Backoff::Doubling { initial: initial.parse()?, max: max.parse()? } })
}
