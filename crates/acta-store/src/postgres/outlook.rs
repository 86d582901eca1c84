//! Checks many waiting claims in one statement.

use std::sync::Arc;

use acta_core::interface::{Claim, ClaimOptions, Outlook};
use acta_core::model::failure_queue;
use acta_core::{Result, Span};
use tokio_postgres::Row;

use super::PostgresStore;
use super::codec::get;
use super::connection::Connections;
use super::session::{params, statement};
use crate::batcher::share_out;

pub(super) type Claims = Vec<(Claim, ClaimOptions)>;

impl PostgresStore {
    /// Concurrent calls share a statement.
    pub(super) async fn outlooks_of(&self, claims: Claims) -> Result<Vec<Outlook>> {
        let (db, clock) = (Arc::clone(&self.db), self.clock.clone());
        let send = move |calls| answer(Arc::clone(&db), clock.as_ref().map(|clock| clock.now().as_millis()), calls);
        self.outlooks.submit((), claims, 0, send).await
    }
}

async fn answer(db: Arc<Connections>, now: Option<i64>, calls: Vec<Claims>) -> Vec<Result<Vec<Outlook>>> {
    let (mut queues, mut names, mut sources, mut receipts) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    let (mut robots, mut horizons) = (Vec::new(), Vec::new());
    for (claim, options) in calls.iter().flatten() {
        queues.push(claim.namespace.to_string());
        names.push(claim.names.as_ref().map(|names| serde_json::json!(names).to_string()));
        sources.push(failure_queue::source(&claim.namespace).map(|source| source.to_string()));
        receipts.push(options.receipt.as_deref());
        robots.push(claim.robot.as_str());
        horizons.push(options.horizon.map(Span::as_millis));
    }
    let params = params![
        queues => TEXT_ARRAY, names => TEXT_ARRAY, sources => TEXT_ARRAY, receipts => TEXT_ARRAY, robots => TEXT_ARRAY,
        horizons => INT8_ARRAY, now => INT8,
    ];
    let rows = db.all(None, statement!("outlooks"), params).await;
    share_out(rows.and_then(|rows| rows.iter().map(decode).collect()), calls.iter().map(Vec::len))
}

fn decode(row: &Row) -> Result<Outlook> {
    let mut outlook = Outlook::default();
    outlook.is_idle = get(row, 0)?;
    outlook.next_in = get::<Option<i64>>(row, 1)?.map(Span::from_millis);
    outlook.has_receipt = get(row, 2)?;
    outlook.is_missing = get(row, 3)?;
    outlook.is_suspended = get(row, 4)?;
    Ok(outlook)
}
