//! `worker`: processes queues on this machine.
//!
//! The library's worker claims jobs, renews leases and settles. Each job runs as a child process.

pub(super) mod jobdefs;
mod reporter;
mod runner;
mod schedules;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use acta::{Context, HealthProbe, Ledger, Worker};
use acta_core::Namespace;
use anyhow::Result;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::reporter::{Notice, Reporter};
use self::runner::Runner;
use crate::args::WorkerArgs;
use crate::exit::{CliError, Exit};
use crate::jobdef::Jobdef;
use crate::printer::Printer;
use crate::robot::{HEARTBEAT, Interrupts, STOPPING, robot_name};
use crate::settings::Settings;

/// How long to wait for the ledger to release jobs after their processes are killed.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(3);
const RECONNECT_PAUSE: Duration = Duration::from_secs(2);

pub(crate) async fn worker(settings: &Settings, printer: &mut Printer, args: &WorkerArgs) -> Result<Exit> {
    let printer = &*printer;
    let (mut weighted, robot) = (args.queues.weighted()?, robot_name(args.robot.as_deref())?);
    let files = jobdefs::all(settings, &args.jobdefs)?;
    // Start the probe before opening the ledger, which may be unreachable.
    let probe = args.health.as_deref().map(HealthProbe::listen).transpose()?;
    let waits = settings.server().is_some() && !args.once;
    while weighted.is_empty() {
        match jobdefs::homes(settings, &settings.open_quietly().await?, &files).await {
            Ok(homes) => weighted = homes,
            Err(error) => wait_for_server(printer, error.downcast()?, waits).await?,
        }
    }
    let queues: Vec<_> = weighted.iter().map(|(queue, _)| queue).collect();
    let queues = jobdefs::by_queue(printer, &files, &queues)?;
    let (declared, mut interrupts) = (schedules::of(&queues)?, Interrupts::listen()?);
    let ledger = settings.open_as(Some(robot.clone())).await?;
    // Register before the first claim, which takes its lease from the definition.
    let registering = queues.iter().map(|(queue, jobdefs)| register(&ledger, queue, printer, jobdefs, waits));
    let preparing = async {
        side_by_side(settings, registering).try_collect::<()>().await?;
        match settings.server() {
            Some(_) => schedules::store(&ledger, declared, printer, waits).await.map(|()| None),
            None => Ok(schedules::fire(&ledger, declared).await),
        }
    };
    let scheduler = tokio::select! {
        biased;
        scheduler = Box::pin(preparing) => scheduler?,
        () = interrupts.next(), if settings.server().is_some() => return Ok(Exit::Done),
    };
    let (news, mut events) = mpsc::unbounded_channel();
    let kill = CancellationToken::new();
    let runner = Runner { robot: robot.clone(), ledger: ledger.clone(), kill: kill.clone(), news: news.clone() };
    let weights = weighted.iter().filter_map(|(queue, weight)| Some((queue.path(), (*weight)?)));
    let worker = weights
        .fold(set_up(runner, &queues), |worker, (queue, weight)| worker.weight(&queue, weight))
        .concurrency(args.robots.into())
        .grace(args.grace.to_std())
        .poll(args.poll.to_std())
        .on_note(move |note| drop(news.send(Notice::Note(note.clone()))));
    let worker = if args.once { worker.until_idle() } else { worker };
    let worker = probe.iter().fold(worker, Worker::health);
    let unnamed =
        side_by_side(settings, queues.iter().map(|(queue, jobdefs)| unnamed_rows(&ledger, queue, printer, jobdefs)));
    let worker = unnamed.collect::<Vec<_>>().await.into_iter().flatten().fold(worker, Worker::taking_unnamed);
    let (shut_down, shutting_down) = oneshot::channel();
    let mut running = pin!(schedules::beside(scheduler, worker.run(async { drop(shutting_down.await) })));
    let mut reporter = Reporter::new(printer, Arc::clone(settings.clock()));
    let mut shut_down = Some(shut_down);
    let mut give_up_at: Option<Instant> = None;
    let mut outdated = None;
    let ended = loop {
        tokio::select! {
            ended = &mut running => break ended,
            Some(news) = events.recv() => match news {
                Notice::Outdated(why) => (outdated, shut_down) = (Some(why), None),
                news => reporter.tell(news)?,
            },
            () = interrupts.next() => if let Some(shut_down) = shut_down.take() {
                let (running, grace) = (reporter.running(), args.grace);
                printer.news(&format!("shutting down: {running} running, {grace} to finish (interrupt again to kill)"));
                // Fails only if the worker has already stopped.
                let _ = shut_down.send(());
            } else {
                kill.cancel();
                give_up_at = give_up_at.or(Some(Instant::now() + RELEASE_TIMEOUT));
            },
            () = tokio::time::sleep_until(give_up_at.unwrap_or_else(Instant::now)), if give_up_at.is_some() => {
                break Ok(());
            }
        }
    };
    while let Ok(news) = events.try_recv() {
        reporter.tell(news)?;
    }
    ended?;
    let had_nothing = reporter.began() == 0;
    reporter.close()?;
    if let Some(why) = outdated {
        return Err(CliError::new(Exit::Usage, why)
            .hint("its jobs were given back; start the worker of the new release")
            .into());
    }
    for (namespace, jobdefs) in queues.iter().filter(|_| args.once && shut_down.is_some()) {
        let names: Vec<_> = jobdefs.iter().map(|jobdef| jobdef.name.clone()).collect();
        match acta::internal::leftovers::describe(&ledger, namespace, Some(&names)).await {
            Ok(lines) => lines.iter().for_each(|line| printer.complain(&format!("left {line}"))),
            Err(error) if error.is_forbidden() => {}
            Err(error) => printer.complain(&format!("warning: cannot tell what is left: {error}")),
        }
    }
    Ok(match give_up_at {
        Some(_) => Exit::Interrupted,
        None if args.once && shut_down.is_some() && had_nothing => Exit::Nothing,
        None => Exit::Done,
    })
}

/// Prepares many queues at once, so that their calls share statements. With a server it prepares fewer at once, because
/// each call needs a connection.
fn side_by_side<F: Future>(settings: &Settings, queues: impl Iterator<Item = F>) -> impl Stream<Item = F::Output> {
    futures_util::stream::iter(queues).buffered(if settings.server().is_some() { 8 } else { 1_000 })
}

/// With `waits`, pauses if the server is unreachable, so that a robot may start first. Otherwise returns the error.
async fn wait_for_server(printer: &Printer, error: acta::Error, waits: bool) -> Result<()> {
    if !waits || error.is_permanent() || !error.is_unavailable() {
        return Err(error.into());
    }
    printer.complain(&format!("waiting for the server: {error}"));
    tokio::time::sleep(RECONNECT_PAUSE).await;
    Ok(())
}

async fn register(
    ledger: &Ledger,
    queue: &Namespace,
    printer: &Printer,
    jobdefs: &[Jobdef],
    waits: bool,
) -> Result<()> {
    for jobdef in jobdefs.iter().filter(|jobdef| !jobdef.handles_failures()) {
        while let Err(error) = ledger.queue_at(queue).register(jobdef.definition()).await {
            if error.is_forbidden() {
                // If the token has no rights on this queue at all, the first claim reports that.
                if ledger.queue_at(queue).config().await.is_ok() {
                    let name = &jobdef.name;
                    printer.complain(&format!(
                        "warning: the queue's settings apply instead of the jobdef {name}: {error}"
                    ));
                }
                break;
            }
            wait_for_server(printer, error, waits).await?;
        }
    }
    let config = ledger.queue_at(queue).config().await.unwrap_or_default();
    for own in jobdefs.iter().filter_map(|jobdef| config.jobdefs.get(&jobdef.name)) {
        if differ(own.max_attempts, config.max_attempts)
            || differ(own.backoff, config.backoff)
            || differ(own.lease, config.lease)
        {
            let name = &own.name;
            printer.complain(&format!(
                "warning: the queue's attempts, back-off and lease override those of the jobdef {name}, because the token is bound to queues"
            ));
        }
    }
    Ok(())
}

/// Returns the queue if its only jobdef should also run imported rows that have no job name. Rows have none if they
/// were imported before any worker had started.
pub(super) async fn unnamed_rows<'q>(
    ledger: &Ledger,
    namespace: &'q Namespace,
    printer: &Printer,
    jobdefs: &[Jobdef],
) -> Option<&'q Namespace> {
    let [jobdef @ Jobdef { name, .. }] = jobdefs else { return None };
    let queue = acta_import::Importer::new(ledger, namespace);
    let has_rows = async {
        queue.note_jobdef_file(name, &jobdef.origin()).await?;
        queue.has_unnamed_rows(name).await
    };
    match has_rows.await {
        Ok(true) => {
            printer.complain(&format!(
                "{name} also runs the imported items of {} that have no job name",
                namespace.path()
            ));
            return Some(namespace);
        }
        Err(error) if !error.is_forbidden() => {
            printer.complain(&format!("warning: cannot look for imported items without a job name: {error}"));
        }
        _ => {}
    }
    None
}

fn differ<T: PartialEq>(one: Option<T>, other: Option<T>) -> bool {
    one.zip(other).is_some_and(|(one, other)| one != other)
}

fn set_up(runner: Runner, queues: &[(Namespace, Vec<Jobdef>)]) -> Worker {
    let runner = Arc::new(runner);
    let first = Worker::new(&runner.ledger, &queues[0].0.path());
    let mut worker = queues[1..].iter().fold(first, |worker, (queue, _)| worker.queue(&queue.path()));
    for (queue, jobdefs) in queues {
        for jobdef in jobdefs {
            let (runner, jobdef) = (Arc::clone(&runner), Arc::new(jobdef.clone()));
            worker = worker.handle_raw_in(queue, jobdef.definition(), move |context: Context| {
                let (runner, jobdef) = (Arc::clone(&runner), Arc::clone(&jobdef));
                async move { runner.work(&jobdef, context).await }
            });
        }
    }
    worker.named(runner.robot.as_str()).notice(STOPPING).outlasting_timeouts().heartbeat(HEARTBEAT)
}

/// A worker for `serve`. It logs warnings and prints nothing per job.
pub(super) fn local(ledger: &Ledger, namespace: Namespace, jobdefs: Vec<Jobdef>) -> Result<Worker> {
    let (news, mut events) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Some(event) = events.recv().await {
            if let Notice::Warning(text) = event {
                tracing::warn!("{text}");
            }
        }
    });
    let kill = CancellationToken::new();
    Ok(set_up(Runner { robot: robot_name(None)?, ledger: ledger.clone(), kill, news }, &[(namespace, jobdefs)]))
}
