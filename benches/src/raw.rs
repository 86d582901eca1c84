//! The raw SQL baseline: the same durable transitions as prepared statements on a minimal table.

use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::task::JoinSet;
use tokio_postgres::{Client, NoTls};

/// Creates the table.
const TABLE: &str =
    "CREATE TABLE job (id bigserial PRIMARY KEY, state smallint NOT NULL DEFAULT 0, payload text NOT NULL);
CREATE INDEX ready ON job (id) WHERE state = 0";
/// Adds jobs.
const INSERT: &str = "INSERT INTO job (payload) SELECT unnest($1::text[])";
/// Claims.
const CLAIM: &str = "UPDATE job SET state = 1
WHERE ctid = ANY (ARRAY(SELECT ctid FROM job WHERE state = 0 ORDER BY id LIMIT $1 FOR UPDATE SKIP LOCKED))
RETURNING id, payload";
/// Settles.
const SETTLE: &str = "UPDATE job SET state = 2 WHERE id = ANY ($1)";

/// Opens a connection.
pub async fn connect(url: &str) -> Result<Client> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// Recreates the table.
pub async fn make(url: &str) -> Result<()> {
    connect(url).await?.batch_execute(&format!("DROP TABLE IF EXISTS job; {TABLE}")).await?;
    Ok(())
}

/// Times adding `total` jobs in calls of `batch`.
pub async fn insert(url: &str, total: usize, batch: usize, payload: &str) -> Result<Duration> {
    let client = connect(url).await?;
    let insert = client.prepare(INSERT).await?;
    let payloads = vec![payload; batch];
    let start = Instant::now();
    for _ in 0..total / batch {
        client.execute(&insert, &[&payloads]).await?;
    }
    Ok(start.elapsed())
}

/// Times claiming and settling all jobs on concurrent connections, `batch` per statement.
pub async fn drain(url: &str, connections: usize, batch: i64) -> Result<Duration> {
    let mut clients = Vec::new();
    for _ in 0..connections {
        let client = connect(url).await?;
        let statements = (client.prepare(CLAIM).await?, client.prepare(SETTLE).await?);
        clients.push((client, statements));
    }
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for (client, (claim, settle)) in clients {
        tasks.spawn(async move {
            loop {
                let claimed = client.query(&claim, &[&batch]).await?;
                if claimed.is_empty() {
                    return Ok::<_, anyhow::Error>(());
                }
                let ids: Vec<i64> = claimed.iter().map(|row| row.get(0)).collect();
                client.execute(&settle, &[&ids]).await?;
            }
        });
    }
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    Ok(start.elapsed())
}
