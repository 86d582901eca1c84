//! Small calls that share a statement when they are made together, as by a worker with many queues.

use std::sync::Arc;

use acta_core::model::{join_config, sharing};
use acta_core::{Namespace, QueueConfig, QueueSettings, Result, Span};
use tokio_postgres::Row;

use super::codec::get;
use super::connection::capacity::Call;
use super::session::{params, statement};
use super::{PostgresStore, admin};
use crate::batcher::{Batcher, share_out};

/// The keys of the waiting calls, by their statement and its scope.
pub(super) type Lookups = Batcher<(&'static str, String), Vec<String>, Vec<Row>>;

impl PostgresStore {
    /// Runs a statement that returns one row for each of the keys `$1`, in order. `$2` is `scope`, and `$3` the time.
    pub(super) async fn look_up(
        &self,
        call: Call,
        sql: &'static str,
        scope: &str,
        keys: Vec<String>,
    ) -> Result<Vec<Row>> {
        let (db, clock, scope) = (Arc::clone(&self.db), self.clock.clone(), scope.to_owned());
        let group = (sql, scope.clone());
        let send = move |calls: Vec<Vec<String>>| {
            let (db, scope) = (Arc::clone(&db), scope.clone());
            let now = clock.as_ref().map(|clock| clock.now().as_millis());
            async move {
                let keys = calls.concat();
                let rows = db.all_as(call, None, sql, params![keys => TEXT_ARRAY, scope => TEXT, now => INT8]).await;
                share_out(rows, calls.iter().map(Vec::len))
            }
        };
        self.lookups.submit(group, keys, 0, send).await
    }

    /// Like [`PostgresStore::look_up`], for one key.
    pub(super) async fn look_up_one(&self, call: Call, sql: &'static str, scope: &str, key: String) -> Result<Row> {
        let row = self.look_up(call, sql, scope, vec![key]).await?.pop();
        row.ok_or_else(|| self.db.unreadable("a query result", "has no row"))
    }

    pub(super) async fn config_of(&self, namespace: Namespace) -> Result<QueueConfig> {
        let row = self.look_up_one(Call::Other, statement!("configs"), "", namespace.to_string()).await?;
        let span = |column| get::<Option<i64>>(&row, column).map(|millis| millis.map(Span::from_millis));
        let policy = serde_json::from_str(get(&row, 2)?).map_err(|error| self.db.unreadable("policy", error))?;
        let (config, is_same_case) =
            (join_config(&QueueSettings { lease: span(0)?, retention: span(1)? }, policy), get(&row, 3)?);
        if is_same_case && sharing::owners(&config).next().is_none() {
            return Ok(config);
        }
        // A shared limit is read from another queue, in the same snapshot.
        self.read(move |session| admin::config(session, &namespace)).await
    }

    pub(super) async fn existing_among(&self, queues: &[Namespace]) -> Result<Vec<bool>> {
        let paths = queues.iter().map(ToString::to_string).collect();
        self.look_up(Call::Other, statement!("existing"), "", paths).await?.iter().map(|row| get(row, 0)).collect()
    }
}
