//! Recovery, pruning, counters and watermarks.

use acta_core::{Error, JobId, Namespace, Result};

use super::PostgresStore;
use super::codec::get;
use super::session::{params, statement};

impl PostgresStore {
    pub(super) async fn recover_queue(&self, namespace: &Namespace) -> Result<usize> {
        let params = params![namespace.to_string() => TEXT, true => BOOL, self.given_now() => INT8];
        let rows = self.db.all(None, statement!("recover"), params).await?;
        let changed: Vec<i64> = rows.first().map_or(Ok(Vec::new()), |row| get(row, 0))?;
        // Ledger-wide maintenance runs with each queue's recovery.
        self.maintain().await?;
        Ok(changed.len())
    }

    /// Aggregates the counters and raises the claim watermarks; see `sql/functions/maintenance.sql`.
    pub(super) async fn maintain(&self) -> Result<()> {
        self.db.all(None, statement!("maintain"), params![self.given_now() => INT8]).await.map(|_| ())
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
