//! `cargo bench -p benches --bench outbox`: relaying from an application's database (the shop), compared with raw SQL.
//!
//! Arguments after `--` select `delivery`, `crowd` or `idle`. A suffix, as in `delivery-SQLite`, selects one database.

use std::sync::Arc;
use std::time::{Duration, Instant};

use acta::outbox::Relay;
use acta::{Context, JobError, Ledger, Worker};
use acta_store::sqlite::Synchronous;
use acta_testkit::postgres::{Database, Server};
use anyhow::Result;
use benches::outbox::{self, Shop};
use benches::table::{Table, median};
use benches::work::Nothing;
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::{mpsc, oneshot};

const ROWS: usize = 50_000;
/// The number of undeliverable rows that stay in the outbox.
const CROWD: usize = 1_000_000;
const ROUNDS: usize = 3;
/// The number of paired measurements of the relay and raw SQL.
const PAIRS: usize = 7;

fn main() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let wanted: Vec<String> = std::env::args().skip(1).filter(|argument| !argument.starts_with("--")).collect();
    runtime.block_on(run(&wanted))
}

async fn run(wanted: &[String]) -> Result<()> {
    let is_wanted = |name: &str| wanted.is_empty() || wanted.iter().any(|wanted| name.contains(wanted.as_str()));
    println!("raw:\n{}\n", outbox::RAW.join(";\n"));
    let server = Server::start(&["shared_buffers=1GB", "max_wal_size=8GB"]);
    let base = server.url("postgres");
    let mut table = Table::begin();
    delivery(&base, &mut table, is_wanted).await?;
    if is_wanted("crowd") {
        crowd(&base, &mut table).await?;
    }
    if is_wanted("idle") {
        idle(&base, &mut table).await?;
    }
    Ok(())
}

fn filling() -> String {
    "x".repeat(185)
}

/// A shop and a ledger, both in PostgreSQL or both in SQLite.
struct Pair {
    shop: Shop,
    ledger: Ledger,
    _kept: Box<dyn std::any::Any + Send>,
}

impl Pair {
    async fn of(kind: Kind, base: &str) -> Result<Self> {
        match kind {
            Kind::Postgres => {
                let database = Database::new(base, None);
                let ledger = Ledger::open(&database.url()).await?;
                Ok(Self { shop: Shop::Postgres(Database::new(base, None)), ledger, _kept: Box::new(database) })
            }
            Kind::Sqlite(synchronous) => {
                let folder = tempfile::tempdir()?;
                let options = acta_store::sqlite::Options { synchronous, ..Default::default() };
                let store = acta_store::SqliteStore::open(folder.path().join("acta.db"), options)?;
                let ledger =
                    Ledger::over(std::sync::Arc::new(acta::internal::Observed::over(std::sync::Arc::new(store))));
                Ok(Self { shop: Shop::Sqlite(tempfile::tempdir()?), ledger, _kept: Box::new(folder) })
            }
        }
    }
}

/// The database system of the shop and the ledger.
#[derive(Clone, Copy)]
enum Kind {
    Postgres,
    /// With the ledger's durability setting.
    Sqlite(Synchronous),
}

impl Kind {
    fn label(self) -> &'static str {
        match self {
            Self::Postgres => "PostgreSQL",
            Self::Sqlite(_) => "SQLite",
        }
    }
}

/// The default configurations.
const KINDS: [Kind; 2] = [Kind::Postgres, Kind::Sqlite(Synchronous::Full)];

async fn delivery(base: &str, table: &mut Table, is_wanted: impl Fn(&str) -> bool) -> Result<()> {
    let kinds = [
        (Kind::Postgres, "PostgreSQL to PostgreSQL"),
        (Kind::Sqlite(Synchronous::Normal), "SQLite to SQLite, NORMAL"),
        (Kind::Sqlite(Synchronous::Full), "SQLite to SQLite, FULL"),
    ];
    for (kind, label) in kinds {
        if !is_wanted(&format!("delivery-{}", kind.label())) {
            continue;
        }
        let mut pairs = Vec::with_capacity(PAIRS);
        for _ in 0..PAIRS {
            let raw = match kind {
                Kind::Sqlite(synchronous) => outbox::carry_by_hand_in_files(ROWS, &filling(), synchronous)?,
                Kind::Postgres => {
                    let (from, to) = (Database::new(base, None), Database::new(base, None));
                    outbox::carry_by_hand(&from, &to, ROWS, &filling()).await?
                }
            };
            let pair = Pair::of(kind, base).await?;
            let source = pair.shop.make().await?;
            pair.shop.stage(ROWS, &filling()).await?;
            pairs.push((outbox::carry(&pair.ledger, source).await?, raw));
        }
        let (ours, by_hand) = median(pairs);
        table.rate(&format!("delivery in lanes, {label}"), ROWS, ours, by_hand, 0.4);
    }
    Ok(())
}

async fn crowd(base: &str, table: &mut Table) -> Result<()> {
    for kind in KINDS {
        let (alone, beside) = (Pair::of(kind, base).await?, Pair::of(kind, base).await?);
        let sources = [alone.shop.make().await?, beside.shop.make().await?];
        beside.shop.crowd(CROWD).await?;
        let mut times = [Duration::MAX; 2];
        // Alternate, so that both ledgers grow at the same rate.
        for _ in 0..ROUNDS {
            for (place, pair) in [&alone, &beside].into_iter().enumerate() {
                pair.shop.stage(ROWS, &filling()).await?;
                times[place] = times[place].min(outbox::carry(&pair.ledger, Arc::clone(&sources[place])).await?);
            }
        }
        let [alone, beside] = times;
        table.time(&format!("delivery beside 1 M stuck rows, {}", kind.label()), beside, alone, 1.2);
    }
    Ok(())
}

async fn idle(base: &str, table: &mut Table) -> Result<()> {
    const TIMES: usize = 100;
    for kind in KINDS {
        let pair = Pair::of(kind, base).await?;
        let source = pair.shop.make().await?;
        let (stop, stopped) = oneshot::channel::<()>();
        let relay = tokio::spawn(Relay::new(&pair.ledger).source(source).run(async { drop(stopped.await) }));
        // Nothing else runs in this process.
        tokio::time::sleep(Duration::from_secs(1)).await;
        let (cpu, since) = (clock_gettime(ClockId::ProcessCPUTime), Instant::now());
        tokio::time::sleep(Duration::from_secs(5)).await;
        let used = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime) - cpu)?;
        table.time(&format!("an idle relay's share of a core, {}", kind.label()), used, since.elapsed(), 0.02);

        let (sender, mut started) = mpsc::unbounded_channel();
        let handler = move |_: Nothing, _: Context| {
            let _ = sender.send(Instant::now());
            async { Ok::<_, JobError>(()) }
        };
        let (end, ended) = oneshot::channel::<()>();
        let ledger = pair.ledger.clone();
        let worker = tokio::spawn(async move {
            Worker::new(&ledger, "bench").handle(handler).run(async { drop(ended.await) }).await
        });
        let mut times = Vec::with_capacity(TIMES);
        for number in 0..TIMES as u64 {
            // Vary the time between the insert and the relay's next poll.
            let pause = 60 + number * 37 % 50;
            tokio::time::sleep(Duration::from_millis(pause)).await;
            let begun = Instant::now();
            pair.shop.stage(1, &filling()).await?;
            if let Some(at) = started.recv().await {
                times.push(at - begun);
            }
        }
        times.sort_unstable();
        let what = format!("staged to handler start, idle, p50, {} (60 ms)", kind.label());
        table.time(&what, times[TIMES / 2], Duration::from_millis(60), 1.0);
        drop((stop, end));
        relay.await??;
        worker.await??;
    }
    Ok(())
}
