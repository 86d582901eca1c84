//! `limits`.

use acta::ops::{LimitRequest, LimitView, SummaryOptions};
use acta_core::{Name, Namespace};
use anyhow::Result;

use crate::args::LimitsCommand;
use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn limits(settings: &Settings, printer: &Printer, command: LimitsCommand) -> Result<Exit> {
    let creates = matches!(command, LimitsCommand::Set { .. });
    let ledger = if creates { settings.open_or_make().await? } else { settings.open(printer).await? };
    let namespace = match command {
        LimitsCommand::List(queue) => queue.namespace()?,
        LimitsCommand::Set { limit, job, steps_only, by, concurrency, rate, burst, window, share_with } => {
            let (queue, mut request) = (limit.queue.the_namespace()?, LimitRequest::default());
            (request.job, request.by, request.partition) = (job, by, limit.partition);
            (request.concurrency, request.rate, request.burst) = (concurrency, rate, burst);
            request.steps_only = Some(steps_only);
            request.windows = Some(acta::Windows::new(&window)?);
            let others = share_with.iter().map(|other| Namespace::parse_as(other, queue.family()));
            request.shared_with = Some(others.collect::<Result<_, _>>()?);
            super::warn_of_namesakes(printer, &ledger.queue_at(&queue)).await?;
            for warning in limit.why.on(&ledger)?.queue_at(&queue).limits().apply(limit.name.as_str(), request).await? {
                printer.complain(&format!("warning: {warning}"));
            }
            Some(queue)
        }
        LimitsCommand::Delete(limit) => {
            let queue = limit.queue.the_namespace()?;
            let limits = limit.why.on(&ledger)?.queue_at(&queue).limits();
            limits.remove(limit.name.as_str(), limit.partition.as_deref()).await?;
            Some(queue)
        }
        LimitsCommand::Resume(limit) => {
            let queue = limit.queue.the_namespace()?;
            let limits = limit.why.on(&ledger)?.queue_at(&queue).limits();
            limits.resume(limit.name.as_str(), limit.partition.as_deref()).await?;
            Some(queue)
        }
    };
    let queues = match namespace {
        Some(queue) => vec![queue],
        None => {
            ledger.queues(SummaryOptions::counts()).await?.queues.into_iter().map(|queue| queue.namespace).collect()
        }
    };
    let mut views = Vec::new();
    for queue in &queues {
        views.extend(ledger.queue_at(queue).limits().list().await?);
    }
    for view in &views {
        for usage in view.usage.iter().filter(|usage| usage.held_until.is_some()) {
            printer.complain(&format!("note: {usage}; `limits resume` ends the hold"));
        }
        view.warning
            .iter()
            .for_each(|warning| printer.complain(&format!("warning: limit {}: {warning}", view.limit.name)));
    }
    printer.list(&views, "no limits", &["NAME", "QUEUE", "JOB", "BY", "ALLOWS", "RUNNING"], row)
}

fn row(LimitView { queue, limit, running, .. }: &LimitView) -> Vec<String> {
    let own = limit.partitions.iter().map(|(value, quota)| format!("{value:?}: {quota}"));
    let sharers: Vec<_> = limit.shared_with.iter().map(Namespace::path).collect();
    let shared = (!sharers.is_empty()).then(|| format!("shared with {}", sharers.join(", ")));
    let allows: Vec<_> = std::iter::once(limit.quota.to_string()).chain(own).chain(shared).collect();
    let job = if limit.is_steps_only() { "(steps only)" } else { limit.job.as_ref().map_or("-", Name::as_str) };
    let by = limit.by.as_deref().unwrap_or("-");
    vec![limit.name.to_string(), queue.path(), job.into(), by.into(), allows.join("; "), running.to_string()]
}
