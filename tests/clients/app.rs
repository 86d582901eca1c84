//! The Rust side of the scenarios. app.py offers the same commands and jobs.
//!
//! It opens the ledger itself, unless the scenario is about the server or its clock.

mod bank;
mod programs;
mod relay;
mod remote;

use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use acta::ops::{AddRequest, JobSpec, LinkStatus};
use acta::{Context, Job, JobError, JobId, Json, Ledger, Name, Schedule, Worker};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::relay::{record, relay};

const LARGE: u128 = (1 << 64) + 1;

macro_rules! jobs {
    ($($type:ident($payload:ty) = $name:literal in $queue:literal,)*) => {$(
        #[derive(Serialize, Deserialize)]
        struct $type($payload);

        impl Job for $type {
            const NAME: &'static str = $name;
            const QUEUE: &'static str = $queue;
        }
    )*};
}

jobs! {
    Echo(Json) = "echo" in "plain/q",
    Charge(Value) = "charge" in "plain/q",
    Wait(Value) = "wait" in "plain/q",
    Shell(String) = "shell" in "plain/q",
    Hang(Value) = "hang" in "plain/q",
    Unsavable(Value) = "unsavable" in "plain/q",
    UnsavableJob(Value) = "unsavable" in "jobs/q",
    Square(i64) = "square" in "plain/q",
    Sum(Vec<i64>) = "sum" in "plain/q",
    Stamp(Value) = "stamp" in "plain/q",
    Down(Value) = "down" in "plain/q",
    Throttled(Value) = "throttled" in "plain/q",
    Crash(Value) = "crash" in "plain/other",
    Greet(Greeting) = "greet" in "plain/q",
    NewerGreet(Value) = "greet" in "plain/q",
    Report(Value) = "report" in "plain/q",
}

#[derive(Deserialize)]
struct Options {
    queue: String,
    concurrency: Option<usize>,
    grace: Option<f64>,
    prefetch: Option<usize>,
    timeout: Option<f64>,
    id: Option<JobId>,
    /// As after a deploy that has added an optional argument.
    #[serde(default)]
    newer: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Greeting {
    name: String,
}

#[derive(Serialize)]
struct Echoed {
    payload: Json,
    by: &'static str,
}

/// Records that a handler was dropped, or has given up, before it was let go.
struct Waiting;

impl Drop for Waiting {
    fn drop(&mut self) {
        let _ = record("aborted");
    }
}

async fn wait(context: &Context) -> Result<(), JobError> {
    record("waiting")?;
    let waiting = Waiting;
    while !Path::new("go").exists() {
        if context.is_cancelled() {
            return Err(JobError::system("it was asked to stop"));
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    std::mem::forget(waiting);
    Ok(())
}

async fn charge(_: Charge, context: Context) -> Result<u128, JobError> {
    let amount = context.step("pay", async || Ok(record("charged").map(|()| LARGE)?)).await?;
    wait(&context).await.map(|()| amount)
}

async fn shell(Shell(script): Shell, _: Context) -> Result<(), JobError> {
    let run = move || std::process::Command::new("sh").args(["-c", &script]).status();
    let status = tokio::task::spawn_blocking(run).await??;
    if status.success() { Ok(()) } else { Err(JobError::system(status)) }
}

async fn hang(_: Hang, _: Context) -> Result<(), JobError> {
    record("hanging")?;
    std::future::pending().await
}

async fn down(_: Down, _: Context) -> Result<(), JobError> {
    record("tried")?;
    Err(JobError::system("the service is down"))
}

async fn throttled(_: Throttled, context: Context) -> Result<(), JobError> {
    record("tried")?;
    Err(context.hold_limit(Duration::from_hours(1)).await)
}

async fn crash(_: Crash, _: Context) -> Result<(), JobError> {
    std::process::exit(3)
}

async fn unsavable<J>(_: J, context: Context) -> Result<(), JobError> {
    context.step("pay", async || Ok(record("charged").map(|()| "x".repeat(2 << 20))?)).await.map(drop)
}

async fn square(Square(number): Square, _: Context) -> Result<i64, JobError> {
    if number < 0 { Err(JobError::business("NEGATIVE", "negative")) } else { Ok(number * number) }
}

async fn sum(Sum(numbers): Sum, context: Context) -> Result<Value, JobError> {
    let squares: Vec<_> = numbers.into_iter().map(Square).collect();
    context.spawn("squares", &squares).await?;
    let children = context.named("all squares").wait_for_children().await?;
    context.named("pause").sleep(Duration::from_millis(50)).await?;
    let (mut sum, mut results) =
        (context.named("offset").wait_signal::<i64>("offset", None).await?.unwrap_or(0), children.results());
    while let Some(child) = results.next().await? {
        if let Some(output) = child.output.filter(|_| child.status == LinkStatus::Succeeded) {
            sum += output.as_str().parse::<i64>()?;
        }
    }
    Ok(json!({ "sum": sum, "failed": children.counts().failed }))
}

async fn stamp(_: Stamp, context: Context) -> Result<(), JobError> {
    let invoice = context.read_attachment("invoice.txt").await?;
    context.attach("stamped.txt", &invoice.to_ascii_uppercase()).await?;
    Ok(())
}

async fn report(_: Report, context: Context) -> Result<Vec<Option<Json>>, JobError> {
    let (mut results, mut outputs) = (context.dependencies(), Vec::new());
    while let Some(result) = results.next().await? {
        outputs.push(result.output);
    }
    Ok(outputs)
}

fn worker(ledger: &Ledger, options: &Options) -> Worker {
    let worker = Worker::new(ledger, &options.queue)
        .concurrency(options.concurrency.unwrap_or(4))
        .prefetch(options.prefetch.unwrap_or(0))
        .heartbeat(Duration::from_secs(2))
        .grace(Duration::from_secs_f64(options.grace.unwrap_or(60.0)));
    if options.queue == UnsavableJob::QUEUE {
        return worker.handle(unsavable::<UnsavableJob>);
    }
    let worker = if options.newer {
        worker.handle(|NewerGreet(greeting), _| async move { Ok(greeting["title"].clone()) })
    } else {
        worker.handle(|Greet(greeting), _| async { Ok(greeting.name) })
    };
    worker
        .handle(down)
        .handle(throttled)
        .handle(|Echo(payload), _| async { Ok(Echoed { payload, by: "rust" }) })
        .handle(|_: Wait, context| async move { wait(&context).await })
        .handle(charge)
        .handle(shell)
        .handle(hang)
        .handle(unsavable::<Unsavable>)
        .handle(square)
        .handle(sum)
        .handle(relay)
        .handle(programs::program)
        .handle(stamp)
        .handle(report)
}

type Failure = Box<dyn std::error::Error>;

/// A ledger behind a server takes only untyped jobs.
async fn enqueue(ledger: &Ledger) -> acta::Result<JobId> {
    let mut job = JobSpec::new(Json::new(LARGE.to_string())?);
    job.name = Some(Name::new("name", Echo::NAME)?);
    Ok(ledger.queue(Echo::QUEUE)?.add(AddRequest::new(vec![job])).await?.items.remove(0).id)
}

async fn transact(ledger: &Ledger) -> Result<(), Failure> {
    let url = std::env::var("DATABASE_URL")?;
    let (mut client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    for ending in ["rollback", "commit"] {
        let (mut transaction, job) = (client.transaction().await?, Echo(Json::new(json!(ending).to_string())?));
        transaction.execute("INSERT INTO orders VALUES ($1)", &[&ending]).await?;
        if std::env::var("ACTA_LEDGER")? == url {
            drop(ledger.enqueue_in(&mut transaction, &job).await?);
        } else {
            acta::outbox::Outbox::default().stage_in(&mut transaction, &job).await?;
        }
        if ending == "commit" { transaction.commit().await? } else { transaction.rollback().await? }
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let [_, command, options] = &std::env::args().collect::<Vec<_>>()[..] else {
        return Err("pass a command and its options".into());
    };
    let options: Options = serde_json::from_str(options)?;
    let patience = Duration::from_secs_f64(options.timeout.unwrap_or(60.0));
    let ledger = match std::env::var("ACTA_LEDGER")?.as_str() {
        "" => remote::connect(&std::env::var("ACTA_URL")?, patience),
        location => Ledger::open(location).await?,
    };
    let result = match command.as_str() {
        "work" => json!(worker(&ledger, &options).run(acta::shutdown_signal()).await?),
        "bank" => json!(bank::worker(&ledger).run(acta::shutdown_signal()).await?),
        "drain" => json!(worker(&ledger, &options).until_idle().run(acta::shutdown_signal()).await?),
        "share" => {
            let sibling = Worker::new(&ledger, Crash::QUEUE).handle(crash).run(acta::shutdown_signal());
            json!(tokio::try_join!(worker(&ledger, &options).run(acta::shutdown_signal()), sibling)?)
        }
        "enqueue" => json!(tokio::time::timeout(patience, enqueue(&ledger)).await??),
        "invite" => json!(ledger.enqueue(&NewerGreet(json!({ "name": "Ada", "title": "Dr" }))).await?.id),
        "transact" => json!(transact(&ledger).await?),
        "schedule" => {
            let schedule = Schedule::new("often", "@every 1s", &Echo(Json::new(r#""tick""#)?))?;
            json!(ledger.store_schedule(schedule).await?.next_at)
        }
        "result" => match tokio::time::timeout(patience, ledger.wait_for(&options.id.ok_or("pass an id")?)).await {
            Ok(item) => json!(item?.output),
            Err(_) => json!("timed out"),
        },
        other => return Err(format!("there is no command {other}").into()),
    };
    Ok(writeln!(std::io::stdout(), "{result}")?)
}
