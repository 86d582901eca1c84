//! `cargo bench -p benches --bench server`: the `orchestrator` binary on small and large ledgers.
//!
//! Run `cargo build --release` first.
//! Arguments after `--` select parts: `small`, `growth`, `failures`, `queues` or `payloads`.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use acta::{Job as _, Json, Ledger, Namespace};
use acta_core::interface::JobBatch;
use acta_core::model::JobSpec;
use acta_testkit::postgres::{Database, Server, sql};
use acta_testkit::work::{Meter as _, PostgresMeter};
use anyhow::{Context as _, Result, ensure};
use benches::report::{self, Process, median};
use benches::workload::{self, Kind, Task};
use serde_json::{Value, json};

const QUEUE: &str = "/queues/jobs/bench";
const PAGES: [&str; 7] =
    ["/jobs", "/jobs?status=failed", "/jobs?key=absent", "/queues", "/ui", "/ui/jobs", "/ui/queues/jobs/bench"];

/// A ledger, and the results measured on it.
struct Bench {
    folder: tempfile::TempDir,
    database: Option<Database>,
    results: Vec<(String, String)>,
}

struct Served {
    process: Process,
    url: String,
    agent: ureq::Agent,
}

impl Served {
    fn post(&self, action: &str, body: &Value) -> Result<Value> {
        let mut response = self
            .agent
            .post(format!("{}{QUEUE}/{action}", self.url))
            .content_type("application/json")
            .send(body.to_string())?;
        Ok(serde_json::from_slice(&response.body_mut().with_config().read_to_vec()?).unwrap_or_default())
    }

    /// Claims and completes one wave. Returns false if the queue is empty.
    fn wave(&self, count: usize) -> Result<bool> {
        self.wave_with(count, |_| json!({ "outcome": "succeeded", "output": 1 }))
    }

    fn wave_with(&self, count: usize, outcome: fn(&Value) -> Value) -> Result<bool> {
        let claimed = self.post("claim", &json!({ "robot": "r", "count": count }))?;
        let Some(items) = claimed["items"].as_array() else { return Ok(false) };
        let settlement = |item: &Value| {
            let mut settlement = outcome(item);
            (settlement["id"], settlement["fence"]) = (item["id"].clone(), item["fence"].clone());
            settlement
        };
        let settlements: Value = items.iter().map(settlement).collect();
        self.post("settle", &json!({ "robot": "r", "settlements": settlements })).map(|_| true)
    }

    /// Reads a response to its end.
    fn get(&self, page: &str) -> Result<u64> {
        let mut response = self.agent.get(format!("{}{page}", self.url)).call().with_context(|| page.to_owned())?;
        Ok(std::io::copy(&mut response.body_mut().as_reader(), &mut std::io::sink())?)
    }

    fn json(&self, page: &str) -> Result<Value> {
        let mut response = self.agent.get(format!("{}{page}", self.url)).call().with_context(|| page.to_owned())?;
        Ok(serde_json::from_slice(&response.body_mut().read_to_vec()?)?)
    }

    fn page_times(&self) -> Result<Vec<f64>> {
        PAGES.iter().map(|page| median_ms(|| self.get(page))).collect()
    }
}

fn median_ms<T>(call: impl Fn() -> Result<T>) -> Result<f64> {
    let time = |_| {
        let start = Instant::now();
        call().map(|_| start.elapsed().as_secs_f64() * 1e3)
    };
    (0..51).map(time).collect::<Result<_>>().map(median)
}

fn invoice(number: u32) -> Value {
    let customer = format!("Customer {} Ltd", number % 5_000);
    let payload =
        json!({ "number": number, "customer": customer, "amount": format!("{}.50", number % 977), "currency": "EUR" });
    json!({ "key": format!("INV-{number}"), "payload": payload })
}

/// Every tenth invoice fails, for one of three causes, and each message is different.
fn booking(item: &Value) -> Value {
    let (number, key) = (item["payload"]["number"].as_u64().unwrap_or(0), &item["key"]);
    let (code, message) = match number % 100 {
        0 => (None, format!("the supplier of {key} is unknown")),
        10 | 20 => (Some("amount"), format!("{key} has the amount {}", item["payload"]["amount"])),
        rest if rest % 10 == 0 => (Some("erp"), format!("HTTP 502 from the ERP for the request {}", item["id"])),
        _ => return json!({ "outcome": "succeeded", "output": { "document": format!("D-{number}") } }),
    };
    json!({ "outcome": "failed", "kind": "business", "code": code, "message": message })
}

impl Bench {
    fn url(&self) -> String {
        self.database.as_ref().map_or_else(|| format!("sqlite:{}/acta.db", self.folder.path().display()), Database::url)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(Path::new(env!("CARGO_TARGET_TMPDIR")).join("../release/orchestrator"));
        command.current_dir(&self.folder).args(["--root", "."]).args(line.split(' '));
        match &self.database {
            Some(database) => command.args(["--provider", "postgres", "--database-url", &database.url()]),
            None => command.args(["--provider", "sqlite"]),
        };
        command
    }

    fn serve(&self) -> Result<Served> {
        let mut process = Process(
            self.command("serve --listen 127.0.0.1:0")
                .stdout(Stdio::piped())
                .spawn()
                .context("run `cargo build --release` first")?,
        );
        let line = BufReader::new(process.0.stdout.take().context("no output")?)
            .lines()
            .next()
            .context("the server did not start")??;
        Ok(Served {
            process,
            url: line.replace("listening on ", ""),
            agent: ureq::Agent::config_builder().proxy(None).build().new_agent(),
        })
    }

    fn record(&mut self, what: &str, result: String) {
        println!("{what}: {result}");
        self.results.push((what.into(), result));
    }

    fn time_command(&mut self, what: &str, line: &str) -> Result<()> {
        let start = Instant::now();
        let (_, peak) = report::run(&mut self.command(line))?;
        self.record(what, format!("{:.2} s, {peak} MiB", start.elapsed().as_secs_f64()));
        Ok(())
    }

    async fn waves(&mut self, ledger: &Ledger) -> Result<()> {
        const JOBS: u16 = 20_000;
        let (server, mut library, mut http) = (self.serve()?, Vec::new(), Vec::new());
        for _ in 0..3 {
            workload::fill(ledger, Kind::Output, JOBS.into(), 0..1).await?;
            library.push(f64::from(JOBS) / workload::drain(ledger, JOBS.into(), 0).await?);
            workload::fill(ledger, Kind::Output, JOBS.into(), 0..1).await?;
            let start = Instant::now();
            while server.wave(100)? {}
            http.push(f64::from(JOBS) / start.elapsed().as_secs_f64());
        }
        self.record(
            "Jobs/s: one HTTP robot with waves of 100 / the library",
            format!("{:.0} / {:.0}", median(http), median(library)),
        );
        Ok(())
    }

    #[expect(clippy::disallowed_methods, reason = "measures an idle server")]
    fn long_polls(&mut self) -> Result<()> {
        let (server, body) = (self.serve()?, r#"{"robot":"r","wait":"60s"}"#);
        let (host, mut sockets) = (server.url.replace("http://", ""), Vec::new());
        for count in [1, 1_000] {
            while sockets.len() < count {
                let mut socket = TcpStream::connect(&host)?;
                write!(
                    socket,
                    "POST {QUEUE}/claim HTTP/1.1\r\nhost: {host}\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
                    body.len()
                )?;
                sockets.push(socket);
            }
            std::thread::sleep(Duration::from_secs(2));
            let query = "SELECT ', ' || count(*) - 1 || ' connections' FROM pg_stat_activity WHERE datname = current_database() AND backend_type = 'client backend'";
            let connections = self
                .database
                .as_ref()
                .map(|database| sql(&database.url(), query))
                .transpose()
                .map_err(anyhow::Error::msg)?
                .unwrap_or_default()
                .concat();
            self.record(
                &format!("Server with idle long polls: {count}"),
                format!("{} MiB{connections}", server.process.peak_mib().context("the server has ended")?),
            );
        }
        Ok(())
    }

    fn imports(&mut self) -> Result<()> {
        for rows in [25_000, 250_000] {
            let lines: Vec<_> = (0..rows).map(|row| format!("INV-{row},customer {},{row}.50", row % 1_000)).collect();
            std::fs::write(self.folder.path().join("rows.csv"), format!("key,customer,amount\n{}", lines.join("\n")))?;
            self.time_command(
                &format!("Import of {rows} rows with unique keys"),
                &format!("buildout add --queue transactions/t{rows} --unique --from rows.csv"),
            )?;
        }
        let columns =
            json!({ "customer": { "type": "string", "minLength": 1 }, "amount": { "type": "number", "minimum": 0 } });
        let schema = json!({ "required": ["customer", "amount"], "properties": columns });
        std::fs::write(self.folder.path().join("schema.json"), schema.to_string())?;
        report::run(&mut self.command("queues set --queue transactions/typed --schema schema.json"))?;
        self.time_command("The same with a schema", "buildout add --queue transactions/typed --unique --from rows.csv")
    }

    /// Tenant 0 gets one start a day, so the limit holds back its backlog.
    async fn growth(&mut self, ledger: &Ledger) -> Result<()> {
        let limit =
            json!({ "name": "each", "by": "/tenant", "concurrency": 100, "partitions": { "0": { "rate": "1/1d" } } });
        ledger.set_limit(Task::QUEUE, serde_json::from_value(limit)?).await?;
        workload::fill(ledger, Kind::Output, 510, 1..10).await?;
        let server = self.serve()?;
        let alone = median_ms(|| server.wave(10))?;
        workload::fill(ledger, Kind::Output, 10_000, 0..1).await?;
        let small = server.page_times()?;
        workload::fill(ledger, Kind::Output, 990_000, 0..1).await?;
        for ((page, small), large) in PAGES.iter().zip(small).zip(server.page_times()?) {
            self.record(&format!("`{page}` at 10,000 / 1,000,000 jobs"), format!("{small:.1} / {large:.1} ms"));
        }
        workload::fill(ledger, Kind::Output, 520, 1..10).await?;
        let start = Instant::now();
        // The first wave returns at once, with the one job that tenant 0 may start.
        server.wave(10)?;
        server.wave(10)?;
        self.record(
            "First start behind 1,000,000 jobs that a limit holds back",
            format!("{:.1} s", start.elapsed().as_secs_f64()),
        );
        self.record(
            "Later waves of 10, without / with that backlog",
            format!("{alone:.1} / {:.1} ms", median_ms(|| server.wave(10))?),
        );
        drop(server);
        self.time_command("`doctor` on 1,000,000 jobs", "doctor")?;
        self.time_command(
            "`copy` of 1,000,000 jobs to SQLite",
            &format!("copy --from {} --to sqlite:copy.db", self.url()),
        )
    }

    fn failures(&mut self) -> Result<()> {
        const JOBS: u32 = 1_000_000;
        let server = self.serve()?;
        for first in (0..JOBS).step_by(5_000) {
            server.post("items", &json!({ "items": (first..first + 5_000).map(invoice).collect::<Value>() }))?;
            while server.wave_with(1_000, booking)? {}
        }
        drop(server);
        let (server, start) = (self.serve()?, Instant::now());
        let failures = server.json("/failures")?;
        let first_ms = start.elapsed().as_millis();
        ensure!(failures["failed"] == JOBS / 10, "wrong counts: {failures}");
        self.record(
            "`/failures` at 1,000,000 jobs, 100,000 of them failed: first request / median",
            format!("{first_ms} / {:.0} ms", median_ms(|| server.get("/failures"))?),
        );
        let group = failures["groups"][2]["id"].as_str().context("a group is missing")?;
        for (what, filter) in [
            ("the smallest failure group", format!("group={group}")),
            ("a search that one job in 5,000 matches", "q=customer+4321+ltd".into()),
            ("a search that nothing matches", "q=absent".into()),
        ] {
            let page = format!("/jobs?{filter}");
            let (time, found) = (median_ms(|| server.get(&page))?, server.json(&page)?);
            let count = found["items"].as_array().map_or(0, Vec::len);
            self.record(
                &format!("The first page of {what}"),
                format!("{time:.0} ms, {count} of {} read", found["scanned"]["jobs"]),
            );
        }
        self.time_command("A search through all 1,000,000 jobs", "jobs list --search absent --search-all")
    }

    async fn idle_queues(&mut self, ledger: &Ledger) -> Result<()> {
        let (server, mut times) = (self.serve()?, Vec::new());
        for queues in [0..10, 10..1_000] {
            for number in queues {
                add(ledger, &format!("idle-{number}"), "1").await?;
            }
            times.push(median_ms(|| server.get("/queues"))?);
        }
        self.record("`/queues` with 10 / 1,000 queues", format!("{:.1} / {:.1} ms", times[0], times[1]));
        let mut statements = String::new();
        if let Some(meter) = self.database.as_ref().map(|database| PostgresMeter::new(&database.url())) {
            tokio::time::sleep(Duration::from_secs(3)).await;
            meter.take().await;
            tokio::time::sleep(Duration::from_secs(10)).await;
            statements = meter.take().await.statements.div_ceil(10).to_string();
        }
        self.record("Statements per second of an idle server with 1,000 queues", statements);
        Ok(())
    }

    /// Each request goes to a new server. The limit admits one job of this single tenant.
    async fn large_payloads(&mut self, ledger: &Ledger) -> Result<()> {
        let payload = json!({ "tenant": 0, "text": "x".repeat((1 << 20) - 100) }).to_string();
        for _ in 0..500 {
            add(ledger, "bench", &payload).await?;
        }
        let peak = |request: &dyn Fn(&Served) -> Result<()>| {
            let server = self.serve()?;
            request(&server)?;
            server.process.peak_mib().context("the server has ended")
        };
        let mut peaks = Vec::new();
        for page in ["/metrics", "/jobs?limit=1000", "/ui/jobs", "/jobs/export?format=jsonl"] {
            peaks.push((format!("`{page}`"), peak(&|server| server.get(page).map(drop))?));
        }
        let claim = |server: &Served| server.post("claim", &json!({ "robot": "r", "count": 1_000 })).map(drop);
        peaks.push(("a claim of 1,000".into(), peak(&claim)?));
        let limit = json!({ "name": "each", "by": "/tenant", "concurrency": 1 });
        ledger.set_limit(Task::QUEUE, serde_json::from_value(limit)?).await?;
        peaks.push(("the same under a limit".into(), peak(&claim)?));
        for (what, peak) in peaks {
            self.record(&format!("Server with 500 payloads of 1 MiB: {what}"), format!("{peak} MiB"));
        }
        Ok(())
    }
}

async fn add(ledger: &Ledger, queue: &str, payload: &str) -> Result<()> {
    let (namespace, jobs) = (Namespace::job_queue(queue)?, vec![JobSpec::new(Json::new(payload)?)]);
    Ok(ledger.store().add(JobBatch::new(namespace, jobs)).await.map(drop)?)
}

async fn measure(server: Option<&Server>, parts: &[String]) -> Result<Vec<(String, String)>> {
    let mut results = Vec::new();
    for part in ["small", "growth", "failures", "queues", "payloads"] {
        if !parts.is_empty() && !parts.iter().any(|wanted| wanted == part) {
            continue;
        }
        let database = server.map(|server| Database::new(&server.url("postgres"), None));
        let mut bench = Bench { folder: tempfile::tempdir()?, database, results };
        let ledger = Ledger::open(&bench.url()).await?;
        match part {
            "small" => {
                bench.waves(&ledger).await?;
                drop(ledger);
                bench.long_polls()?;
                bench.imports()?;
            }
            "growth" => bench.growth(&ledger).await?,
            "failures" => bench.failures()?,
            "queues" => bench.idle_queues(&ledger).await?,
            _ => bench.large_payloads(&ledger).await?,
        }
        results = bench.results;
    }
    Ok(results)
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<()> {
    let parts: Vec<String> = std::env::args().skip(1).filter(|argument| argument != "--bench").collect();
    let server =
        Server::start(&["shared_buffers=1GB", "max_wal_size=8GB", "shared_preload_libraries=pg_stat_statements"]);
    let on_sqlite = measure(None, &parts).await?;
    let on_postgres = measure(Some(&server), &parts).await?;
    println!("| Measurement | SQLite | PostgreSQL |\n| --- | ---: | ---: |");
    for ((what, sqlite), (_, postgres)) in on_sqlite.into_iter().zip(on_postgres) {
        println!("| {what} | {sqlite} | {postgres} |");
    }
    Ok(())
}
