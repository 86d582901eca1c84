//! `queues`.

use acta_core::State;
use acta_core::policy::RETENTION;
use acta_core::store::Hold;
use acta_core::store::QueueFilter;
use acta_ops::queues::{self, QueueConfig, QueueSummary};
use anyhow::Result;

use super::{act, activity};
use crate::args::{QueueArgs, QueueSetArgs, QueueWhyArgs, QueuesCommand};
use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn queues(settings: &Settings, printer: &mut Printer, command: QueuesCommand) -> Result<Exit> {
    match command {
        QueuesCommand::List => list(settings, printer).await,
        QueuesCommand::Show(args) => show(settings, printer, &args).await,
        QueuesCommand::Pause(args) => set_paused(settings, printer, &args, true).await,
        QueuesCommand::Resume(args) => set_paused(settings, printer, &args, false).await,
        QueuesCommand::Set(args) => set(settings, printer, args).await,
        QueuesCommand::Delete { target, force } => {
            let namespace = target.queue.the_namespace()?;
            queues::delete(&settings.ledger(settings.open(printer).await?), &namespace, force, &target.why.author()?)
                .await?;
            printer.result(
                &serde_json::json!({ "namespace": namespace, "deleted": true }),
                &format!("deleted {namespace}"),
            )
        }
    }
}

async fn list(settings: &Settings, printer: &Printer) -> Result<Exit> {
    let (queues, unreadable) = queues::summaries(&*settings.open(printer).await?, QueueFilter::default()).await?;
    printer.list(
        &queues,
        "no queues",
        &["QUEUE", "PAUSED", "OPEN", "CLAIMED", "SUCCEEDED", "FAILED", "CANCELLED"],
        row,
    )?;
    Ok(super::unreadable(printer, &unreadable))
}

fn row(queue: &QueueSummary) -> Vec<String> {
    let live = [queue.count(|state| !state.is_final() && !state.is_held()), queue.count(State::is_held)];
    let finished =
        [State::Succeeded, State::Failed, State::Cancelled].map(|wanted| queue.count(|state| state == wanted));
    let counts = live.iter().chain(&finished).map(u64::to_string);
    [queue.namespace.to_string(), if queue.paused { "yes" } else { "-" }.into()].into_iter().chain(counts).collect()
}

async fn show(settings: &Settings, printer: &Printer, args: &QueueArgs) -> Result<Exit> {
    let filter = QueueFilter::closely(args.the_namespace()?);
    let queue = queues::summary(&*settings.open(printer).await?, filter).await?;
    if printer.is_json() {
        printer.json(&queue)?;
        return Ok(Exit::Done);
    }
    let line = |name: &str, value: &dyn std::fmt::Display| printer.line(&format!("{name:<12} {value}"));
    line("queue", &queue.namespace)?;
    match &queue.pause {
        Some(pause) => line("status", pause)?,
        None => line("status", &if queue.paused { "paused" } else { "open" })?,
    }
    for (name, value) in serde_json::json!(queue.settings).as_object().into_iter().flatten() {
        line(name, &value.to_string().trim_matches('"'))?;
    }
    for (state, count) in &queue.states {
        line(state, count)?;
    }
    queue.activity.iter().try_for_each(|recent| activity::print(printer, recent))?;
    Ok(Exit::Done)
}

async fn set(settings: &Settings, printer: &Printer, args: QueueSetArgs) -> Result<Exit> {
    let namespace = args.target.queue.the_namespace()?;
    let ledger = settings.ledger(settings.open_or_make().await?);
    let (mut existing, _) = queues::summaries(&**ledger.store(), QueueFilter::closely(namespace.clone())).await?;
    let with_history = existing.last().filter(|queue| queue.count(State::is_final) > 0);
    let retained = with_history.map(|queue| queue.settings.retention.unwrap_or(RETENTION));
    let old = existing.pop().filter(|_| !args.reset).map(|queue| queue.settings).unwrap_or_default();
    let config = QueueConfig {
        lease: args.lease.or(old.lease),
        retention: args.retention.or(old.retention),
        max_attempts: args.max_attempts.or(old.max_attempts),
        backoff: args.backoff.or(old.backoff),
        unique_keys: args.unique_keys.or(old.unique_keys),
        job_name: args.job_name.or(old.job_name),
        max_lost_leases: args.max_lost_leases.or(old.max_lost_leases),
    };
    let author = args.target.why.author()?;
    queues::configure(&ledger, &namespace, &config, &author).await?;
    if args.apply_retention {
        queues::apply_retention(&ledger, &namespace, &author).await?;
    } else if retained.is_some_and(|before| config.retention.unwrap_or(RETENTION).as_millis() < before.as_millis()) {
        printer.complain("jobs that have already finished keep their retention; --apply-retention shortens it");
    }
    show(settings, printer, &args.target.queue).await
}

async fn set_paused(settings: &Settings, printer: &Printer, args: &QueueWhyArgs, paused: bool) -> Result<Exit> {
    let namespace = args.queue.the_namespace()?;
    let hold = Hold {
        namespace: namespace.clone(),
        lane: None,
        paused,
        actor: act::actor(args.why.actor.as_deref())?,
        reason: args.why.reason.clone(),
    };
    settings.open(printer).await?.hold(hold).await?;
    if printer.is_json() {
        printer.json(&serde_json::json!({ "namespace": namespace, "paused": paused }))?;
    } else {
        printer.line(&format!("{namespace} is {}", if paused { "paused" } else { "resumed" }))?;
    }
    Ok(Exit::Done)
}
