//! Recovery, pruning, counters and watermarks.

use acta_core::interface::Contact;
use acta_core::model::STALE_STATS_MS;
use acta_core::{Error, JobId, Namespace, Result};

use super::PostgresStore;
use super::codec::get;
use super::connection::Param;
use super::session::{params, statement};

/// How many rows of each kind one purge deletes.
const MAX_PURGED: i32 = 1_000;
const MAX_PURGED_CHUNKS: i32 = 64;

impl PostgresStore {
    pub(super) async fn recover_queue(&self, namespace: &Namespace, contact: &Contact) -> Result<usize> {
        let contact = super::codec::contact(contact);
        let params =
            params![namespace.to_string() => TEXT, true => BOOL, self.given_now() => INT8, contact => INT8_ARRAY];
        let rows = self.db.all(None, statement!("recover"), params).await?;
        let changed: Vec<i64> = rows.first().map_or(Ok(Vec::new()), |row| get(row, 0))?;
        // Ledger-wide maintenance runs with each queue's recovery.
        self.maintain(Some(namespace)).await?;
        Ok(changed.len())
    }

    /// Aggregates the counters and raises the claim watermarks; see `sql/functions/maintenance.sql`.
    async fn maintain(&self, queue: Option<&Namespace>) -> Result<()> {
        let queue = queue.map(ToString::to_string);
        while self.has_more(statement!("maintain"), params![self.given_now() => INT8, queue => TEXT]).await? {}
        Ok(())
    }

    async fn has_more(&self, sql: &str, params: &[Param<'_>]) -> Result<bool> {
        self.db.all(None, sql, params).await?.first().map_or(Ok(false), |row| get(row, 0))
    }

    pub(super) async fn list_due_queues(&self, among: Option<&[Namespace]>) -> Result<Vec<Result<Namespace>>> {
        self.maintain(None).await?;
        let among = among.map(|queues| queues.iter().map(ToString::to_string).collect::<Vec<_>>());
        let params = params![self.given_now() => INT8, STALE_STATS_MS => INT8, among => TEXT_ARRAY];
        let rows = self.db.all(None, statement!("due_queues"), params).await?;
        let parse = |path: &str| path.parse().map_err(|error| self.db.unreadable("namespaces", error));
        Ok(rows.iter().map(|row| parse(get(row, 0)?)).collect())
    }

    pub(super) async fn purge_some(&self) -> Result<bool> {
        self.has_more(
            statement!("purge"),
            params![MAX_PURGED => INT4, MAX_PURGED_CHUNKS => INT4, self.given_now() => INT8],
        )
        .await
    }

    pub(super) async fn apply_retention_to(&self, namespace: &Namespace, ids: &[JobId]) -> Result<()> {
        let (rows, ids): (Vec<_>, Vec<_>) = ids.iter().map(|id| (id.row().map(u64::cast_signed), id.as_str())).unzip();
        let params = params![namespace.to_string() => TEXT, rows => INT8_ARRAY, ids => TEXT_ARRAY];
        self.db.all(None, statement!("apply_retention"), params).await.map(drop)
    }

    pub(super) async fn prune_some(&self, namespace: &Namespace, limit: usize) -> Result<(usize, usize)> {
        let most = i64::try_from(limit).unwrap_or(i64::MAX);
        let params = params![namespace.to_string() => TEXT, most => INT8, self.given_now() => INT8];
        let rows = self.db.all(None, statement!("prune"), params).await?;
        let Some(row) = rows.first() else { return Err(self.db.unreadable("a prune", "returned no row")) };
        let count = |column| Ok::<_, Error>(usize::try_from(get::<i32>(row, column)?).unwrap_or_default());
        Ok((count(0)?, count(1)?))
    }
}
