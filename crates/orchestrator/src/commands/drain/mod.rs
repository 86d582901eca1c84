//! `drain`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use acta::internal::admission::Role;
use acta::internal::drains::{Counters, Drain, DrainCounts, DrainRequest, DrainState};
use acta::ops::Suspension;
use acta_core::{Error, Namespace};
use acta_store::health::Health;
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

mod intake;
mod robot;
mod robots;
mod supervisor;

pub(crate) use supervisor::Supervisor;

/// How often a drain reads its progress from the ledger.
const INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn drain(settings: &Settings, printer: &Printer, args: &DrainArgs) -> Result<Exit> {
    let given = args.queue.namespace()?;
    let jobdef = match &args.processor {
        Some(processor) => named_processor(settings, processor, &args.jobdefs)?,
        None => only_processor(settings, given.as_ref(), &args.jobdefs)?,
    };
    let (mut interrupts, ledger) = (Interrupts::listen()?, settings.open(printer).await?);
    let queue = match given {
        Some(queue) => queue,
        None => jobdefs::queue_of(&ledger, &jobdef).await?,
    };
    let is_paused = super::summary(&ledger.queue_at(&queue)).await?.paused;
    let request = DrainRequest { processor: jobdef.name.clone(), robots: Some(args.robots), wave_size: args.wave_size };
    let mut drain = Drain::new(&ledger, queue, request).await?;
    if is_paused {
        printer.complain(&format!(
            "waiting: the queue is paused; `orchestrator queues resume {}` resumes it",
            drain.queue.path()
        ));
    }
    let (counts, started) = (tokio::sync::watch::Sender::new(drain.counts), drain.clone());
    let (stop, abort) = (CancellationToken::new(), CancellationToken::new());
    let robots =
        robots::Robots { ledger: ledger.clone(), drain: started.clone(), jobdef, counts, stop: stop.clone(), abort };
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
    printer.result(&drain, &format!("{:#}: {}, left {remaining}, in {took}", drain.queue, summary(&drain.counts)))?;
    drain.left.iter().for_each(|line| printer.complain(&format!("left {line}")));
    Ok(match drain.counts.system_exceptions {
        _ if stop.is_cancelled() => Exit::Interrupted,
        0 => Exit::Done,
        _ => Exit::Failed,
    })
}

pub(super) fn summary(counts: &DrainCounts) -> String {
    let DrainCounts { successful, business_exceptions, system_exceptions, cancelled, retries } = counts;
    let cancelled = if *cancelled > 0 { format!(", cancelled {cancelled}") } else { String::new() };
    format!(
        "successful {successful}, business exceptions {business_exceptions}, system exceptions {system_exceptions}{cancelled}, retries {retries}"
    )
}

fn named_processor(settings: &Settings, processor: &Path, paths: &[PathBuf]) -> Result<Jobdef> {
    if processor.is_file() || processor.extension().is_some_and(|extension| extension == "json") {
        return Jobdef::read(processor, "nothing was claimed");
    }
    let name = processor.to_string_lossy();
    let found = jobdefs::all(settings, paths)?.into_iter().find(|(_, jobdef)| jobdef.name.as_str() == name);
    let missing = CliError::new(Exit::Usage, format!("no jobdef is named {name}"));
    Ok(found.ok_or(missing.hint("give its file, or its folder with --jobdefs"))?.1)
}

/// The one jobdef that serves the queue. Another would mark its items as done, so it is never guessed.
fn only_processor(settings: &Settings, queue: Option<&Namespace>, paths: &[PathBuf]) -> Result<Jobdef> {
    let all = jobdefs::all(settings, paths)?;
    let fits = |jobdef: &&Jobdef| match queue {
        Some(queue) => jobdef.serves(queue),
        None => !jobdef.handles_failures(),
    };
    let fitting: Vec<_> = all.iter().map(|(_, jobdef)| jobdef).filter(fits).collect();
    let names: Vec<_> = fitting.iter().map(|jobdef| jobdef.name.as_str()).collect();
    let message = match fitting[..] {
        [only] => return Ok(only.clone()),
        [] => "no jobdef is meant for this queue, by its name or its \"queue\"".into(),
        _ => format!("several jobdefs could process the items: {}", names.join(", ")),
    };
    Err(CliError::new(Exit::Usage, message).hint("choose one with --processor").into())
}
