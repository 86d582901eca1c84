//! `limits`.

use acta_core::Name;
use acta_core::store::QueueFilter;
use acta_ops::limits::{self, LimitRequest, LimitView};
use anyhow::Result;

use crate::args::LimitsCommand;
use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn limits(settings: &Settings, printer: &Printer, command: LimitsCommand) -> Result<Exit> {
    let creates = matches!(command, LimitsCommand::Set { .. });
    let ledger = settings.ledger(if creates { settings.open_or_make().await? } else { settings.open(printer).await? });
    let namespace = match command {
        LimitsCommand::List(queue) => queue.namespace()?,
        LimitsCommand::Set { limit, job, by, concurrency, rate, burst } => {
            let (queue, request) = (
                limit.target.queue.the_namespace()?,
                LimitRequest { job, by, partition: limit.partition, concurrency, rate, burst },
            );
            limits::set(&ledger, &queue, &limit.name, request, &limit.target.why.author()?).await?;
            Some(queue)
        }
        LimitsCommand::Remove(limit) => {
            let queue = limit.target.queue.the_namespace()?;
            limits::remove(&ledger, &queue, &limit.name, limit.partition.as_deref(), &limit.target.why.author()?)
                .await?;
            Some(queue)
        }
    };
    let mut views = Vec::new();
    for (queue, _) in ledger.store().queues(QueueFilter { namespace, activity: None }).await?.queues {
        views.extend(limits::list(&**ledger.store(), &queue.namespace).await?);
    }
    printer.list(&views, "no limits", &["NAME", "QUEUE", "JOB", "BY", "ALLOWS", "RUNNING"], row)
}

fn row(LimitView { queue, limit, running, .. }: &LimitView) -> Vec<String> {
    let own = limit.partitions.iter().map(|(value, quota)| format!("{value:?}: {}", allowance(*quota)));
    let allows: Vec<_> = std::iter::once(allowance(limit.quota)).chain(own).collect();
    let (job, by) = (limit.job.as_ref().map_or("-", Name::as_str), limit.by.as_deref().unwrap_or("-"));
    vec![limit.name.to_string(), queue.to_string(), job.into(), by.into(), allows.join("; "), running.to_string()]
}

fn allowance(quota: acta::Quota) -> String {
    let parts = [
        quota.concurrency.map(|jobs| format!("{jobs} at once")),
        quota.rate.map(String::from),
        quota.burst.map(|burst| format!("burst {burst}")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}
