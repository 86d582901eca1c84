//! The statements and the write transactions that PostgreSQL gets for an HTTP call.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use acta_testkit::postgres::{free_port, sql};
use acta_testkit::work::{Meter as _, PostgresMeter};
use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::{Value, json};

use super::Figures;
use crate::report::Process;

/// The lowest of this many counts is free of the server's background work.
const ROUNDS: usize = 9;
/// The transactions that have written so far, except those that only notify.
const WRITES: &str = "
    SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint
           - (SELECT coalesce(sum(calls), 0) FROM pg_stat_statements WHERE query LIKE '%pg_notify(%')";

/// Counts the work of `orchestrator serve`. Also returns the version of PostgreSQL.
pub async fn on_postgres(orchestrator: &Path) -> Result<(Figures, String)> {
    let (postgres, root, port) = (PostgresMeter::server(), tempfile::tempdir()?, free_port());
    let url = postgres.url("postgres");
    let command = |arguments: &[&str]| {
        let mut command = Command::new(orchestrator);
        command.args(arguments).envs([("TS_QUEUE_PROVIDER", "postgres"), ("DATABASE_URL", &url)]);
        command.env("ORCHESTRATOR_ROOT", root.path()).stdout(Stdio::null()).stderr(Stdio::null());
        command
    };
    ensure!(command(&["migrate"]).status()?.success(), "orchestrator could not migrate");
    let _server = Process(command(&["serve", "--allow-anonymous", "--listen", &format!("127.0.0.1:{port}")]).spawn()?);
    let base = format!("http://127.0.0.1:{port}/queues/jobs/q");
    let mut client = Client { base, meter: PostgresMeter::new(&url), url: url.clone(), figures: Figures::new() };
    for _ in 0..600 {
        if std::net::TcpStream::connect(("127.0.0.1", port)).is_err() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    for round in 0..ROUNDS {
        client.round(round).await?;
    }
    Ok((client.figures, one(&url, "SELECT split_part(current_setting('server_version'), ' ', 1)")?))
}

fn one(url: &str, query: &str) -> Result<String> {
    sql(url, query).map_err(|error| anyhow!(error))?.pop().context("no row")
}

struct Client {
    base: String,
    url: String,
    meter: PostgresMeter,
    figures: Figures,
}

impl Client {
    async fn round(&mut self, round: usize) -> Result<()> {
        let keyed = |prefix: &str, is_unique: bool| {
            let item = |nth| json!({ "payload": 1, "key": format!("{prefix}-{round}-{nth}"), "unique": is_unique });
            json!({ "items": (0..500).map(item).collect::<Vec<_>>() })
        };
        let (single, key) = (json!({ "items": [{ "payload": 1 }] }), format!("request-{round}"));
        self.call("add", "items", &single, None).await?;
        self.call("add with an Idempotency-Key", "items", &single, Some(&key)).await?;
        self.call("repeated add", "items", &single, Some(&key)).await?;
        self.call("add of 500 unique keys", "items", &keyed("unique", true), None).await?;
        self.call("add of 500 duplicates", "items", &keyed("unique", true), None).await?;
        self.call("preview of 500 keys", "items/preview", &keyed("plain", false), None).await?;

        let claim = json!({ "robot": "r", "count": 50 });
        self.call("claim of 50", "claim", &claim, None).await?;
        self.call("claim of 50 with an Idempotency-Key", "claim", &claim, Some(&key)).await?;
        let claimed = self.call("repeated claim of 50", "claim", &claim, Some(&key)).await?;
        let success = |item: &Value| json!({ "id": item["id"], "fence": item["fence"], "outcome": "succeeded" });
        let settlements: Value = claimed["items"].as_array().context("no items")?.iter().map(success).collect();
        self.call("settle of 50", "settle", &json!({ "robot": "r", "settlements": settlements }), None).await.map(drop)
    }

    async fn call(&mut self, name: &str, action: &str, body: &Value, key: Option<&str>) -> Result<Value> {
        // A notification waits for the one before it.
        tokio::time::sleep(Duration::from_millis(20)).await;
        self.meter.take().await;
        let writes_before: f64 = one(&self.url, WRITES)?.parse()?;
        let request = ureq::post(format!("{}/{action}", self.base)).content_type("application/json");
        let request = key.into_iter().fold(request, |request, key| request.header("Idempotency-Key", key));
        let answer = request.send(body.to_string()).with_context(|| name.to_owned())?.body_mut().read_to_vec()?;
        let writes = one(&self.url, WRITES)?.parse::<f64>()? - writes_before;
        let statements = u32::try_from(self.meter.take().await.statements)?;
        self.keep_lowest(format!("HTTP {name}: statements"), statements.into());
        self.keep_lowest(format!("HTTP {name}: write transactions"), writes);
        Ok(serde_json::from_slice(&answer)?)
    }

    fn keep_lowest(&mut self, name: String, figure: f64) {
        match self.figures.iter_mut().find(|known| known.0 == name) {
            Some(known) => known.1 = known.1.min(figure),
            None => self.figures.push((name, figure)),
        }
    }
}
