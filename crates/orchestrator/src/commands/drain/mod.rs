//! `drain`.

use std::time::Duration;

use acta::internal::admission::Role;
use acta::internal::drains::{Counters, Drain, DrainCounts, DrainRequest, DrainState};
use acta::ops::Suspension;
use acta_core::Error;
use acta_store::internal::health::Health;
use anyhow::Result;
use indicatif::{ProgressBar, ProgressStyle};
use tokio_util::sync::CancellationToken;

use super::worker::jobdefs;
use crate::args::DrainArgs;
use crate::exit::{CliError, Exit};
use crate::jobdef::Jobdef;
use crate::platform::Interrupts;
use crate::printer::Printer;
use crate::settings::Settings;

mod robots;
mod supervisor;

pub(crate) use supervisor::Supervisor;

/// How often a drain reads its progress from the ledger.
const INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn drain(settings: &Settings, printer: &Printer, args: &DrainArgs) -> Result<Exit> {
    let (queue, jobdef, mut interrupts) =
        (args.queue.the_namespace()?, processor(settings, args)?, Interrupts::listen()?);
    let ledger = settings.open(printer).await?;
    let is_paused = super::summary(&ledger.queue_at(&queue)).await?.paused;
    let request = DrainRequest { processor: jobdef.name.clone(), robots: Some(args.robots), wave_size: args.wave_size };
    let mut drain = Drain::new(&ledger, queue, request).await?;
    if is_paused {
        printer.complain(&format!(
            "waiting: the queue is paused; `orchestrator queues resume {}` resumes it",
            drain.queue.flag()
        ));
    }
    let (counts, started) = (tokio::sync::watch::Sender::new(drain.counts), drain.clone());
    let (stop, abort) = (CancellationToken::new(), CancellationToken::new());
    let robots =
        robots::Robots { ledger: &ledger, drain: &started, jobdef: &jobdef, counts, stop: stop.clone(), abort };
    let bar = ProgressBar::new(drain.remaining)
        .with_style(ProgressStyle::with_template("{bar:30} {pos}/{len}, {eta} left; {msg}")?);
    let watching = async {
        let mut health = Health::new("reading the drain's progress");
        loop {
            tokio::time::sleep(INTERVAL).await;
            if let Some(counters) = health.observe(Counters::read(&ledger, &drain.queue).await) {
                let known: Vec<_> = drain.suspensions.iter().map(Suspension::subject).collect();
                drain.set_progress(&counters, *robots.counts.borrow(), settings.now());
                for new in drain.suspensions.iter().filter(|suspension| !known.contains(&suspension.subject())) {
                    bar.suspend(|| printer.complain(&format!("waiting: the {new}")));
                }
                bar.set_message(summary(&drain.counts));
                bar.set_length(drain.counts.done() + drain.remaining);
                bar.set_position(drain.counts.done());
            }
        }
    };
    let interrupting = async {
        interrupts.next().await;
        bar.suspend(|| printer.complain("finishing the running items; interrupt again to stop them"));
        stop.cancel();
        interrupts.next().await;
        robots.abort.cancel();
        std::future::pending().await
    };
    let working =
        async { anyhow::Ok((robots.run().await?, robots.read(|| Counters::read(&ledger, &started.queue)).await?)) };
    let role = Role::new(&ledger, format!("drain of {}", started.queue.path()));
    let result = tokio::select! {
        result = role.run(working) => result.unwrap_or_else(|refusal| Err(refusal.into())),
        never = watching => never,
        never = interrupting => never,
    };
    bar.finish_and_clear();
    let (left, counters) = result.map_err(|error| {
        if error.is::<Error>() { error } else { CliError::new(Exit::Usage, format!("{error:#}")).into() }
    })?;
    drain.left = left;
    drain.state = if stop.is_cancelled() { DrainState::Cancelled } else { DrainState::Finished };
    drain.set_progress(&counters, *robots.counts.borrow(), settings.now());
    let remaining = drain.remaining;
    let took = super::show::seconds(drain.updated_at.since_ms(drain.started_at));
    printer.result(&drain, &format!("{}: {}, left {remaining}, in {took}", drain.queue, summary(&drain.counts)))?;
    drain.left.iter().for_each(|line| printer.complain(&format!("left {line}")));
    Ok(match drain.counts.system_exceptions {
        _ if stop.is_cancelled() => Exit::Interrupted,
        0 => Exit::Done,
        _ => Exit::Failed,
    })
}

fn summary(counts: &DrainCounts) -> String {
    let DrainCounts { successful, business_exceptions, system_exceptions, retries } = counts;
    format!(
        "successful {successful}, business exceptions {business_exceptions}, system exceptions {system_exceptions}, retries {retries}"
    )
}

fn processor(settings: &Settings, args: &DrainArgs) -> Result<Jobdef> {
    if args.processor.is_file() || args.processor.extension().is_some_and(|extension| extension == "json") {
        return Jobdef::read(&args.processor, "nothing was claimed");
    }
    let name = args.processor.to_string_lossy();
    let found = jobdefs::all(settings, &args.jobdefs)?.into_iter().find(|(_, jobdef)| jobdef.name.as_str() == name);
    Ok(found
        .ok_or_else(|| {
            CliError::new(Exit::Usage, format!("no jobdef is named {name}"))
                .hint("give its file, or its folder with --jobdefs")
        })?
        .1)
}
