//! tokio-postgres.

use acta_core::interface::{Enqueued, JobBatch, Settlement};
use acta_core::{Definition, Error, Json, Namespace, Result};
use tokio_postgres::{Client, Row, Transaction};

use crate::Opened;
use crate::caller::{Caller, Sealed};
use crate::postgres::caller::{self, COMPLETE, CallerContext, ClaimColumns, SIGNAL, STATEMENT, STEP};
use crate::postgres::codec::get;
use crate::postgres::errors;
use crate::postgres::session::params;
use crate::{CallerSignal, CallerStep, StepConnection};

macro_rules! callers {
    ($($connection:ty),+) => {$(
        impl Sealed for $connection {}

        impl Caller for $connection {
            async fn enqueue(&mut self, ledger: &Opened, jobs: &JobBatch, _: Option<&Definition>) -> Result<Vec<Enqueued>> {
                enqueue(tokio_postgres::GenericClient::client(self), ledger, jobs).await
            }

            async fn signal(&mut self, ledger: &Opened, given: &CallerSignal) -> Result<()> {
                signal(tokio_postgres::GenericClient::client(self), ledger, given).await
            }

            async fn complete(&mut self, ledger: &Opened, queue: &Namespace, success: &Settlement) -> Result<()> {
                complete(tokio_postgres::GenericClient::client(self), ledger, queue, success).await
            }
        }

        impl StepConnection for $connection {
            async fn savepoint_command(&mut self, ledger: &Opened, sql: &'static str) -> Result<()> {
                let scene = CallerContext::new(ledger, None)?;
                self.batch_execute(sql).await.map_err(|error| translate(&scene, &error))
            }

            async fn ledger_step(&mut self, ledger: &Opened, given: CallerStep<'_>) -> Result<Option<Json>> {
                step(tokio_postgres::GenericClient::client(self), ledger, given).await
            }
        }
    )+};
}

callers!(Client, Transaction<'_>);

async fn enqueue(client: &Client, ledger: &Opened, batch: &JobBatch) -> Result<Vec<Enqueued>> {
    let scene = CallerContext::new(ledger, Some(&batch.namespace))?;
    let (queue, jobs) = (batch.namespace.to_string(), caller::written(batch)?);
    let rows = client.query_typed(STATEMENT, params![queue => TEXT, jobs => TEXT]).await;
    let read = |row: &Row| caller::read((get(row, 0)?, get(row, 1)?, get(row, 2)?, get(row, 3)?));
    rows.map_err(|error| translate(&scene, &error))?.iter().map(read).collect()
}

async fn signal(client: &Client, ledger: &Opened, given: &CallerSignal) -> Result<()> {
    let scene = CallerContext::new(ledger, Some(&given.queue))?;
    let (path, id, name, payload) =
        (given.queue.to_string(), given.id.as_str(), given.name.as_str(), given.payload.as_str());
    let sent = client.query_typed(SIGNAL, params![path => TEXT, id => TEXT, name => TEXT, payload => TEXT]).await;
    sent.map(drop).map_err(|error| translate(&scene, &error))
}

async fn complete(client: &Client, ledger: &Opened, queue: &Namespace, success: &Settlement) -> Result<()> {
    let scene = CallerContext::new(ledger, Some(queue))?;
    let (path, id, fence, digest, output) = caller::completion(queue, success);
    let params = params![path => TEXT, id => TEXT, fence => INT8, digest => INT8, output => TEXT];
    let row = client.query_typed_one(COMPLETE, params).await.map_err(|error| translate(&scene, &error))?;
    caller::check_claim(&success.id, &success.claimant, claim_columns(&row)?)
}

async fn step(client: &Client, ledger: &Opened, step: CallerStep<'_>) -> Result<Option<Json>> {
    let scene = CallerContext::new(ledger, None)?;
    let (path, id, fence, name, value, action) = caller::step_params(step);
    let params = params![path => TEXT, id => TEXT, fence => INT8, name => TEXT, value => TEXT, action => TEXT];
    let row = client.query_typed_one(STEP, params).await.map_err(|error| translate(&scene, &error))?;
    caller::stepped(step, claim_columns(&row)?, get(&row, 4)?)
}

fn claim_columns(row: &Row) -> Result<ClaimColumns<'_>> {
    Ok((get(row, 0)?, get(row, 1)?, get(row, 2)?, get(row, 3)?))
}

fn translate(scene: &CallerContext, error: &tokio_postgres::Error) -> Error {
    errors::translate(&scene.place, scene.family, error)
}
