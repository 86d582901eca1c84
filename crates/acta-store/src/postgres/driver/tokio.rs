//! tokio-postgres.

use acta_core::store::{Enqueued, JobBatch, Settlement};
use acta_core::{Definition, Namespace, Result};
use tokio_postgres::types::Type;
use tokio_postgres::{Client, GenericClient, Row, Transaction};

use crate::caller::{Caller, Sealed};
use crate::postgres::caller::{self, COMPLETE, CallerContext, STATEMENT};
use crate::postgres::codec::get;
use crate::postgres::errors;
use crate::postgres::session::params;
use crate::{Opened, PostgresStore};

impl Sealed for Client {}
impl Sealed for Transaction<'_> {}

impl Caller for Client {
    async fn enqueue(
        &mut self,
        ledger: &Opened,
        enqueue: &JobBatch,
        _definition: Option<&Definition>,
    ) -> Result<Vec<Enqueued>> {
        enqueue_on(self, ledger, enqueue).await
    }

    async fn complete(&mut self, ledger: &Opened, queue: &Namespace, success: &Settlement) -> Result<()> {
        complete_on(self, ledger, queue, success).await
    }
}

impl Caller for Transaction<'_> {
    async fn enqueue(
        &mut self,
        ledger: &Opened,
        enqueue: &JobBatch,
        _definition: Option<&Definition>,
    ) -> Result<Vec<Enqueued>> {
        enqueue_on(self, ledger, enqueue).await
    }

    async fn complete(&mut self, ledger: &Opened, queue: &Namespace, success: &Settlement) -> Result<()> {
        complete_on(self, ledger, queue, success).await
    }
}

async fn enqueue_on(client: &impl GenericClient, ledger: &Opened, enqueue: &JobBatch) -> Result<Vec<Enqueued>> {
    match ledger {
        Opened::Postgres(store) => call(client, store, enqueue).await,
        #[allow(unreachable_patterns, reason = "with other features there are others")]
        _ => Err(Opened::is_elsewhere("PostgreSQL")),
    }
}

async fn call(client: &impl GenericClient, store: &PostgresStore, enqueue: &JobBatch) -> Result<Vec<Enqueued>> {
    let (queue, jobs) = (enqueue.namespace.to_string(), caller::written(enqueue)?);
    let rows = client.query_typed(STATEMENT, &[(&queue, Type::TEXT), (&jobs, Type::TEXT)]).await.map_err(|error| {
        let scene = CallerContext::new(store, &enqueue.namespace);
        errors::translate(&scene.place, scene.family, &error)
    })?;
    let read = |row: &Row| caller::read((get(row, 0)?, get(row, 1)?, get(row, 2)?, get(row, 3)?));
    rows.iter().map(read).collect()
}

async fn complete_on(
    client: &impl GenericClient,
    ledger: &Opened,
    queue: &Namespace,
    success: &Settlement,
) -> Result<()> {
    #[allow(irrefutable_let_patterns, reason = "with other features there are others")]
    let Opened::Postgres(store) = ledger else { return Err(Opened::is_elsewhere("PostgreSQL")) };
    let (path, id, fence, digest, output) = caller::completion(queue, success);
    let params = params![path => TEXT, id => TEXT, fence => INT8, digest => INT8, output => TEXT];
    let row = client.query_typed_one(COMPLETE, params).await.map_err(|error| {
        let scene = CallerContext::new(store, queue);
        errors::translate(&scene.place, scene.family, &error)
    })?;
    caller::completed(success, (get(&row, 0)?, get(&row, 1)?, get(&row, 2)?, get(&row, 3)?))
}
