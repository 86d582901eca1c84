//! `serve`: the API, the scheduler, local robots, drains, relays, notifications and maintenance in one process.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use acta::Ledger;
use acta::Scheduler;
use acta::internal::admission::Role;
use acta::internal::test_clock::{TestClock, catch_up};
use acta::outbox::{self, Relay, Source, TableName};
use acta_core::Name;
use acta_server::Server;
use acta_store::health::Health;
use anyhow::Result;
use futures_util::TryFutureExt;
use futures_util::future::try_join_all;
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::drain::Supervisor;
use super::worker::{self, jobdefs};
use crate::args::ServeArgs;
use crate::exit::{CliError, Exit};
use crate::jobdef::Jobdef;
use crate::parent::Parent;
use crate::platform::Interrupts;
use crate::printer::Printer;
use crate::robot::{STOPPING, robot_name};
use crate::settings::OutboxSettings;
use crate::settings::Settings;

mod alerting;
mod certificates;
mod email;
mod listener;
mod openid;
mod private;
mod recipient;
mod smtp;
mod stalls;
mod webhook;

pub(crate) use private::private_server;

const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
const TIDY_INTERVAL: Duration = Duration::from_mins(10);
const LATENCY_BUCKETS: [f64; 8] = [0.001, 0.005, 0.025, 0.1, 0.25, 1.0, 5.0, 30.0];
const JOB_BUCKETS: [f64; 12] = [0.01, 0.05, 0.25, 1.0, 5.0, 15.0, 60.0, 300.0, 900.0, 3_600.0, 14_400.0, 86_400.0];

pub(crate) async fn serve(settings: &Settings, printer: &Printer, args: &ServeArgs) -> Result<Exit> {
    let has_jobdefs = !args.jobdefs.is_empty() || !settings.jobdef_paths.is_empty() || settings.jobdefs().is_dir();
    let files = if has_jobdefs { jobdefs::all(settings, &args.jobdefs)? } else { Vec::new() };
    let recipients = recipient::Recipient::all(settings)?;
    let sign_in = settings.sign_in.as_ref().filter(|_| !args.no_api).map(openid::sign_in).transpose()?;
    let (outboxes, mut interrupts) = (outboxes(settings, &args.outbox)?, Stops::listen()?);
    if args.migrate {
        tokio::select! {
            applied = settings.address().migrate() => drop(applied?),
            () = interrupts.next() => return Ok(Exit::Interrupted),
        }
    }
    let recorder = (!args.no_api).then(install_recorder).transpose()?;
    let test_clock = args.test_clock.then(Arc::<TestClock>::default);
    let ledger = match test_clock.clone() {
        Some(clock) => settings.open_throw_away(clock).await?,
        None => settings.open_observed().await?,
    };
    let (mut scheduler, mut jobdefs) = (Scheduler::new(&ledger).with_stored(), Vec::new());
    for (_, jobdef) in files {
        scheduler = jobdef.schedule()?.into_iter().fold(scheduler, Scheduler::schedule);
        if !jobdef.handles_failures() {
            ledger.register(jobdef.definition()).await?;
        }
        jobdefs.push(jobdef);
    }
    let (stop, abort, grace) = (CancellationToken::new(), CancellationToken::new(), args.grace.to_std());
    let stopped = || stop.clone().cancelled_owned();
    let (mut tasks, mut services, close) = (JoinSet::new(), JoinSet::new(), CancellationToken::new());
    let role = Role::new(&ledger, "server");
    let refused = role.refused_or(stopped());
    tasks.spawn(role.run(refused).err_into());
    if let Some(recorder) = recorder {
        let listener = listener::Listener::bind(&ledger, args, sign_in.is_some()).await?;
        let (url, secret) = (listener.url()?, listener.secret().map(str::to_owned));
        let server = api(&ledger, &jobdefs, &outboxes, recorder).test_clock(test_clock).sign_in(sign_in);
        let server = server.stopping(stop.clone());
        services.spawn(listener.run(server, close.clone(), grace));
        let link = secret.map(|secret| format!("{url}/ui#token={secret}"));
        printer.result(&serde_json::json!({ "url": url, "signIn": link }), &format!("listening on {url}"))?;
        if let Some(link) = link.filter(|_| !printer.is_json()) {
            // A script may have read the address, and closed the pipe.
            let _ = printer.line(&format!("sign in at {link}"));
        }
    }
    if !args.no_scheduler {
        tasks.spawn(scheduler.run(stopped()).err_into());
    }
    if !recipients.is_empty() {
        // A peer without the keys must be able to deliver the notifications.
        let ledger = ledger.relaying();
        let recipients = try_join_all(recipients.into_iter().map(|recipient| recipient.with_secret(&ledger))).await?;
        tasks.spawn(alerting::deliverer(&ledger, &recipients)?.grace(grace).run(stopped()).err_into());
        tokio::spawn(stop.clone().run_until_cancelled_owned(alerting::watch(
            ledger.clone(),
            recipients,
            outboxes.clone(),
        )));
    }
    if !args.no_relays && !outboxes.is_empty() {
        tasks.spawn(outboxes.into_values().fold(Relay::new(&ledger), Relay::source).run(stopped()).err_into());
    }
    if args.no_maintenance {
        tokio::spawn(close.clone().run_until_cancelled_owned(tidy(ledger.clone())));
    } else {
        tokio::spawn(close.clone().run_until_cancelled_owned(maintain(ledger.clone(), args.test_clock)));
    }
    jobdefs.sort_by_key(Jobdef::home);
    for of_queue in jobdefs.chunk_by(|one, other| one.home() == other.home()).filter(|_| args.robots > 0) {
        let queue = of_queue[0].home();
        let mut worker = worker::local(&ledger, queue.clone(), of_queue.to_vec())?;
        if worker::unnamed_rows(&ledger, &queue, printer, of_queue).await.is_some() {
            worker = worker.taking_unnamed(&queue);
        }
        tasks.spawn(worker.concurrency(args.robots.into()).grace(grace).run(stopped()).err_into());
    }
    jobdefs.retain(|jobdef| !jobdef.handles_failures());
    if !args.no_drains && !jobdefs.is_empty() {
        let runner = format!("{}-{}", robot_name(None)?, acta::internal::random_hex::<2>()?);
        tasks.spawn(Supervisor { ledger, jobdefs, runner, stop: stop.clone(), abort: abort.clone() }.run());
    }
    tracing::info!(ledger = %settings.address(), "started");
    supervise((tasks, services), interrupts, [&stop, &abort, &close], grace).await
}

/// What asks a server to stop. The second request ends it at once.
enum Stops {
    Signals(Interrupts),
    /// The end of the test that has started it, which counts as any number of requests.
    Parent(CancellationToken),
}

impl Stops {
    fn listen() -> Result<Self> {
        Ok(match Parent::adopt()? {
            Some(parent) => Self::Parent(parent.watch(drop)?),
            None => Self::Signals(Interrupts::listen()?),
        })
    }

    async fn next(&mut self) {
        match self {
            Self::Signals(signals) => signals.next().await,
            Self::Parent(ended) => ended.cancelled().await,
        }
    }
}

/// Waits for a signal or for a task to end, then shuts the others down. Other workers depend on the `services`, so
/// those close only after the server's own work has ended.
async fn supervise(
    (mut tasks, mut services): (JoinSet<Result<()>>, JoinSet<Result<()>>),
    mut interrupts: Stops,
    [stop, abort, close]: [&CancellationToken; 3],
    grace: Duration,
) -> Result<Exit> {
    let first = tokio::select! {
        Some(ended) = tasks.join_next() => ended,
        Some(ended) = services.join_next() => ended,
        () = interrupts.next() => Ok(Ok(())),
    };
    tracing::info!("shutting down; running work has {} s to finish", grace.as_secs());
    stop.cancel();
    let deadline = async {
        sleep(grace).await;
        abort.cancel();
        sleep(STOPPING * 2).await;
    };
    let ended = async {
        let own = tasks.join_all().await;
        close.cancel();
        own.into_iter().chain(services.join_all().await)
    };
    tokio::select! {
        results = ended => first?.and(results.collect::<Result<()>>()).map(|()| Exit::Done),
        () = interrupts.next() => Ok(Exit::Interrupted),
        () = deadline => anyhow::bail!("the shutdown timed out; unfinished jobs run again when their leases expire"),
    }
}

fn install_recorder() -> Result<PrometheusHandle> {
    let recorder = PrometheusBuilder::new()
        .set_buckets(&LATENCY_BUCKETS)?
        .set_buckets_for_metric(Matcher::Prefix("acta_job_".into()), &JOB_BUCKETS)?
        .install_recorder()?;
    // Samples pile up until they are rendered or aggregated.
    let upkeep = recorder.clone();
    tokio::spawn(async move {
        loop {
            sleep(Duration::from_secs(5)).await;
            upkeep.run_upkeep();
        }
    });
    Ok(recorder)
}

fn api(
    ledger: &Ledger,
    jobdefs: &[Jobdef],
    outboxes: &BTreeMap<Name, Arc<dyn Source>>,
    recorder: PrometheusHandle,
) -> Server {
    let server = Server::new(ledger).metrics(move || recorder.render());
    let processors = jobdefs.iter().filter(|jobdef| !jobdef.handles_failures());
    let server = processors.fold(server, |server, jobdef| match jobdef.home() {
        home if jobdef.is_qualified() => server.processor_on(jobdef.name.clone(), &home),
        home => server.processor(jobdef.name.clone(), home.name().clone()),
    });
    outboxes.iter().fold(server, |server, (name, source)| server.outbox(name.clone(), Arc::clone(source)))
}

/// The outboxes of the settings file, and those with these URLs.
pub(super) fn outboxes(settings: &Settings, urls: &[String]) -> Result<BTreeMap<Name, Arc<dyn Source>>> {
    let from_flags = urls.iter().map(|source| OutboxSettings { name: None, source: source.clone(), table: None });
    let mut outboxes = BTreeMap::new();
    for OutboxSettings { name, source, table } in settings.outboxes.iter().cloned().chain(from_flags) {
        let name = name.unwrap_or_else(|| Name::trusted(format!("outbox-{}", outboxes.len() + 1)));
        let source = outbox::open(&source, &TableName::new(table.as_deref().unwrap_or(TableName::USUAL))?)?;
        if outboxes.insert(name.clone(), source).is_some() {
            return Err(CliError::new(Exit::Usage, format!("two outboxes are named {name}; rename one")).into());
        }
    }
    Ok(outboxes)
}

async fn maintain(ledger: Ledger, is_for_tests: bool) {
    let mut health = Health::new("maintenance");
    loop {
        health.observe(if is_for_tests { catch_up(&ledger).await.map(drop) } else { ledger.maintain().await });
        sleep(MAINTENANCE_INTERVAL).await;
    }
}

/// The server's own requests leave receipts behind, even if no process maintains the queues.
async fn tidy(ledger: Ledger) {
    let mut health = Health::new("deletion of expired receipts");
    loop {
        health.observe(ledger.tidy().await);
        sleep(TIDY_INTERVAL).await;
    }
}
