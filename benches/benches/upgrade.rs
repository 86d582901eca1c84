//! `cargo bench -p benches --bench upgrade`: how long enqueues wait while a PostgreSQL ledger is migrated.
//!
//! The migration is that of `tests/upgrade/next`. Times are p50 / p99 / longest, from when each enqueue was due.

use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use acta::{Context, Job, JobError, Ledger, Worker};
use acta_testkit::postgres::{Database, Server, sql};
use anyhow::{Result, anyhow, ensure};
use benches::raw;
use benches::workload::{self, CONCURRENCY, Kind};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};

const JOBS: usize = 1_000_000;
const LIBRARY_PACE: Duration = Duration::from_millis(2);
/// The SQL client has one connection, on which each call waits for the commit before it.
const SQL_PACE: Duration = Duration::from_millis(10);
const BASELINE: Duration = Duration::from_secs(30);
const LONG_TRANSACTION: Duration = Duration::from_secs(20);

#[derive(Serialize, Deserialize)]
struct Order(u32);

impl Job for Order {
    const NAME: &'static str = "order";
    const QUEUE: &'static str = "jobs/live";

    fn lane(&self) -> Option<String> {
        Some((self.0 % 1_000).to_string())
    }
}

/// Starts an enqueue at every tick until `stop`, whether or not the last has ended. Returns their times in milliseconds.
async fn produce<F>(pace: Duration, stop: watch::Receiver<bool>, enqueue: impl Fn(u32) -> F) -> Result<Vec<f64>>
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let (mut ticks, mut calls, mut number) = (interval(pace), JoinSet::new(), 0);
    while !*stop.borrow() {
        let (due, call) = (ticks.tick().await, enqueue(number));
        calls.spawn(async move { call.await.map(|()| due.elapsed().as_secs_f64() * 1e3) });
        number += 1;
    }
    calls.join_all().await.into_iter().collect()
}

fn summary(mut times: Vec<f64>) -> String {
    times.sort_by(f64::total_cmp);
    let [median, high, longest] = [50, 99, 100].map(|percent| times[(times.len() - 1) * percent / 100]);
    format!("{median:.0} / {high:.0} / {longest:.0}")
}

/// Measures the enqueues during `event`, and returns a row of the table.
async fn measure(name: &str, url: &str, event: impl Future<Output = Result<()>>) -> Result<String> {
    let (producer, consumer) = (Ledger::open(url).await?, Ledger::open(url).await?);
    let client = Arc::new(raw::connect(url).await?);
    let statement = client.prepare("SELECT id FROM acta.enqueue('jobs/live', '0', 'order')").await?;
    let (stop, mut stopped) = watch::channel(false);
    let library = produce(LIBRARY_PACE, stopped.clone(), |number| {
        let ledger = producer.clone();
        async move { Ok(ledger.enqueue(&Order(number)).await.map(drop)?) }
    });
    let in_sql = produce(SQL_PACE, stopped.clone(), |_| {
        let (client, statement) = (Arc::clone(&client), statement.clone());
        async move { Ok(client.query_one(&statement, &[]).await.map(drop)?) }
    });
    let worker = Worker::new(&consumer, Order::QUEUE).handle(async |_: Order, _: Context| Ok::<_, JobError>(()));
    let worker = worker.concurrency(CONCURRENCY).run(async { drop(stopped.changed().await) });
    let timed = async {
        sleep(Duration::from_secs(2)).await;
        let start = Instant::now();
        let ended = event.await;
        stop.send_replace(true);
        ended.map(|()| start.elapsed().as_secs_f64())
    };
    let (seconds, library, in_sql, outcome) = tokio::join!(Box::pin(timed), library, in_sql, worker);
    outcome?;
    Ok(format!("| {name} | {:.0} | {} | {} |", seconds?, summary(library?), summary(in_sql?)))
}

async fn migrate(binary: &str, url: &str) -> Result<()> {
    let mut command = Command::new(binary);
    command.args(["migrate", "--provider", "postgres", "--database-url", url]);
    ensure!(tokio::task::spawn_blocking(move || command.status()).await??.success(), "the migration failed");
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let built = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/upgrade/build")).arg("next").output()?;
    ensure!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    let next = String::from_utf8(built.stdout)?.trim().to_owned();
    let server = Server::start(&["shared_buffers=1GB", "max_wal_size=8GB"]);
    let history = Database::new(&server.url("postgres"), None);
    {
        let ledger = Ledger::open(&history.url()).await?;
        workload::fill(&ledger, Kind::Mixed, JOBS, 0..1_000).await?;
        workload::drain(&ledger, JOBS, 1_000).await?;
    }
    sql(&history.url(), "VACUUM ANALYZE").map_err(|why| anyhow!(why))?;
    let copy = || {
        let database = Database::new(&server.url("postgres"), Some(&history));
        sql(&database.url(), "CHECKPOINT").map(|_| database).map_err(|why| anyhow!(why))
    };
    println!("| During | Seconds | Library enqueue, ms | SQL enqueue, ms |\n| --- | ---: | ---: | ---: |");
    let database = copy()?;
    let url = database.url();
    let nothing = async {
        sleep(BASELINE).await;
        Ok(())
    };
    println!("{}", measure("No migration", &url, nothing).await?);
    println!("{}", measure("The migration", &url, migrate(&next, &url)).await?);
    let database = copy()?;
    let url = database.url();
    let behind_transaction = async {
        let application = raw::connect(&url).await?;
        application.batch_execute("BEGIN; SELECT acta.enqueue('jobs/live', '0', 'order')").await?;
        let commit = async {
            sleep(LONG_TRANSACTION).await;
            Ok(application.batch_execute("COMMIT").await?)
        };
        tokio::try_join!(migrate(&next, &url), commit).map(drop)
    };
    println!("{}", measure("The migration, behind a transaction of 20 s", &url, Box::pin(behind_transaction)).await?);
    Ok(())
}
