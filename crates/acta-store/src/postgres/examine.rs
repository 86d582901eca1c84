//! Checks of the server and the schema, for `doctor`.

use std::collections::BTreeSet;

use acta_core::Result;
use acta_core::interface::Finding;

use super::PostgresStore;
use super::codec::{self, get};
use super::connection::capacity::Call;
use super::session::{Session, params, statement};

/// The output of the query `schema_objects` on a new ledger. A test keeps it current.
const EXPECTED_SCHEMA: &str = include_str!("sql/schema_objects.txt");

const REPAIR: &str = "run `SELECT acta.repair()` as the schema's owner";

/// More than the free space that a table usually has, so that the probe makes the table grow.
const THOROUGH_PROBE_BYTES: i32 = 4 << 20;
const PROBE_BYTES: i32 = 8 << 10;
const LONG_TRANSACTION_SECONDS: i64 = 600;

impl PostgresStore {
    /// Tests that writes succeed. A probe is small, and may fit in its table's free space while other tables cannot
    /// grow. So recent failed writes count too, and only a large probe shows that a full disk has room again.
    pub(super) async fn probe_writes(&self) -> Result<()> {
        let connector = self.db.connector();
        let Some(full_at) = connector.check_recent_writes()? else {
            return self.try_write(Call::Urgent, PROBE_BYTES).await;
        };
        self.try_write(Call::Urgent, THOROUGH_PROBE_BYTES).await?;
        connector.note_room_since(full_at);
        Ok(())
    }

    /// Commits a write of about this size that leaves no row behind.
    async fn try_write(&self, call: Call, bytes: i32) -> Result<()> {
        self.db.all_as(call, None, statement!("try_write"), params![bytes => INT4]).await.map(drop)
    }

    pub(super) async fn findings(&self) -> Result<Vec<Finding>> {
        let mut findings = self.read(check_schema).await?;
        if findings.is_empty() {
            findings = self.read(check_rows).await?;
        }
        findings.extend(self.read(check_server).await?);
        if let Err(error) = self.try_write(Call::Other, 0).await
            && !error.is_closed()
        {
            let fix = "connect to the primary, as a role that may write to the ledger, and check its disk space";
            findings.push(Finding::new(self.db.place(), format!("writes fail: {error}"), fix));
        }
        Ok(findings)
    }
}

fn schema_objects(session: &Session) -> Result<BTreeSet<String>> {
    session.all(statement!("schema_objects"), &[])?.iter().map(|row| get(row, 0)).collect()
}

fn check_schema(session: &Session) -> Result<Vec<Finding>> {
    if get(&session.one(statement!("is_migrating"), &[])?, 0)? {
        let fix = "unless it is still running, resume it with the newer release's `orchestrator migrate`";
        return Ok(vec![Finding::new(session.place(), "a migration has not finished", fix)]);
    }
    // Only the later release knows what its migrations have changed.
    if codec::format(&session.one(statement!("format"), &[])?)?.is_newer() {
        return Ok(Vec::new());
    }
    let actual = schema_objects(session)?;
    let fix = "recreate it; `orchestrator migrate --sql` on an empty database prints its definition";
    let missing = EXPECTED_SCHEMA.lines().filter(|object| !actual.contains(*object));
    Ok(missing.map(|object| Finding::new(session.place(), format!("{object} is missing or changed"), fix)).collect())
}

fn check_rows(session: &Session) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    let drifted: i64 = get(&session.one(statement!("drifted"), &[])?, 0)?;
    if drifted > 0 {
        let what = format!("{drifted} jobs have timestamps that do not match their state");
        findings.push(Finding::new(session.place(), what, "unless the rows were edited by hand, report this as a bug"));
    }
    let unlinked = session.one(statement!("unlinked"), &[])?;
    if let Some(id) = get(&unlinked, 1)? {
        findings.push(crate::links::missing(session.place(), get(&unlinked, 0)?, id, REPAIR));
    }
    if get(&session.one(statement!("needs_repair"), &[])?, 0)? {
        let what = "sequences or claim watermarks do not match the data, as after a logical-replication cutover";
        findings.push(Finding::new(session.place(), what, REPAIR));
    }
    Ok(findings)
}

fn check_server(session: &Session) -> Result<Vec<Finding>> {
    let row = session.one(statement!("examine"), &[])?;
    let (version, synchronous_commit, fsync): (i32, &str, &str) = (get(&row, 0)?, get(&row, 1)?, get(&row, 2)?);
    let mut findings = Vec::new();
    let mut report = |what: &str, fix| findings.push(Finding::new(session.place(), what, fix));
    if version < 140_000 {
        report(
            &format!("the server is version {}; 14 is the oldest that is supported", version / 10_000),
            "use a newer server",
        );
    }
    if synchronous_commit == "off" {
        report(
            "synchronous_commit is off: a crash loses acknowledged writes",
            "turn it on, at least for the ledger's role",
        );
    }
    if fsync == "off" {
        report(
            "the server does not write durably",
            "set fsync to on: without it a crash may destroy the whole database",
        );
    }
    if !get::<bool>(&row, 3)? {
        report(
            "autovacuum does not run: the tables grow, and claims slow down",
            "set autovacuum and track_counts to on",
        );
    }
    for row in session.all(statement!("long_transactions"), params![LONG_TRANSACTION_SECONDS => INT8])? {
        let (holder, command): (&str, &str) = (get(&row, 0)?, get(&row, 1)?);
        let what =
            format!("a transaction has been open for over {LONG_TRANSACTION_SECONDS} s and blocks vacuum: {holder}");
        findings.push(Finding::new(session.place(), what, format!("let it finish, or end it with `{command}`")));
    }
    Ok(findings)
}

#[cfg(test)]
mod tests {
    use acta_testkit::postgres::{Database, Server};

    use super::*;
    use crate::postgres::Options;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs PostgreSQL"]
    async fn the_expected_schema_is_that_of_a_new_ledger() {
        let database = Database::new(Server::shared_url(), None);
        let store = PostgresStore::new(&database.url().parse().unwrap(), Options::default()).unwrap();
        store.create_or_accept().await.unwrap();
        let actual: String =
            store.read(schema_objects).await.unwrap().into_iter().map(|object| object + "\n").collect();
        if actual != EXPECTED_SCHEMA && std::env::var("INSTA_UPDATE").is_ok_and(|mode| mode == "always") {
            return std::fs::write("src/postgres/sql/schema_objects.txt", actual).unwrap();
        }
        assert!(actual == EXPECTED_SCHEMA, "run with INSTA_UPDATE=always to update schema_objects.txt");
    }
}
