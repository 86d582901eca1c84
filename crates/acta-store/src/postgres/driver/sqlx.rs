//! sqlx.

use acta_core::interface::{Enqueued, JobBatch, Settlement};
use acta_core::{Definition, Error, Json, Namespace, Result};
use sqlx::Row as _;
use sqlx::postgres::{PgConnection, PgDatabaseError, PgRow};

use crate::Opened;
use crate::caller::{Caller, Sealed};
use crate::postgres::caller::{self, COMPLETE, CallerContext, ClaimColumns, SIGNAL, STATEMENT, STEP};
use crate::postgres::errors::{self, ServerError};
use crate::{CallerSignal, CallerStep, StepConnection};

impl Sealed for PgConnection {}

// No statement is persistent. It would outlive the transaction, and a pooler may use another session for the next one.
impl Caller for PgConnection {
    async fn enqueue(
        &mut self,
        ledger: &Opened,
        enqueue: &JobBatch,
        _definition: Option<&Definition>,
    ) -> Result<Vec<Enqueued>> {
        let scene = CallerContext::new(ledger, Some(&enqueue.namespace))?;
        let (queue, jobs) = (enqueue.namespace.to_string(), caller::written(enqueue)?);
        let rows = sqlx::query(STATEMENT).persistent(false).bind(queue).bind(jobs).fetch_all(self).await;
        let rows = rows.map_err(|error| translate(&scene, &error))?;
        rows.iter().map(|row| read(row).map_err(|error| translate(&scene, &error))?).collect()
    }

    async fn signal(
        &mut self,
        ledger: &Opened,
        CallerSignal { queue, id, name, payload }: &CallerSignal,
    ) -> Result<()> {
        let scene = CallerContext::new(ledger, Some(queue))?;
        let query = sqlx::query(SIGNAL).persistent(false).bind(queue.to_string()).bind(id.as_str()).bind(name.as_str());
        query.bind(payload.as_str()).execute(self).await.map(drop).map_err(|error| translate(&scene, &error))
    }

    async fn complete(&mut self, ledger: &Opened, queue: &Namespace, success: &Settlement) -> Result<()> {
        let scene = CallerContext::new(ledger, Some(queue))?;
        let to_error = |error| translate(&scene, &error);
        let (path, id, fence, digest, output) = caller::completion(queue, success);
        let query = sqlx::query(COMPLETE).persistent(false).bind(path).bind(id).bind(fence).bind(digest).bind(output);
        let row = query.fetch_one(self).await.map_err(to_error)?;
        caller::check_claim(&success.id, &success.claimant, claim_columns(&row).map_err(to_error)?)
    }
}

impl StepConnection for PgConnection {
    async fn savepoint_command(&mut self, ledger: &Opened, sql: &'static str) -> Result<()> {
        let scene = CallerContext::new(ledger, None)?;
        sqlx::query(sql).persistent(false).execute(self).await.map(drop).map_err(|error| translate(&scene, &error))
    }

    async fn ledger_step(&mut self, ledger: &Opened, step: CallerStep<'_>) -> Result<Option<Json>> {
        let scene = CallerContext::new(ledger, None)?;
        let to_error = |error| translate(&scene, &error);
        let (path, id, fence, name, value, action) = caller::step_params(step);
        let query =
            sqlx::query(STEP).persistent(false).bind(path).bind(id).bind(fence).bind(name).bind(value).bind(action);
        let row = query.fetch_one(self).await.map_err(to_error)?;
        caller::stepped(step, claim_columns(&row).map_err(to_error)?, row.try_get(4).map_err(to_error)?)
    }
}

fn claim_columns(row: &PgRow) -> sqlx::Result<ClaimColumns<'_>> {
    Ok((row.try_get(0)?, row.try_get(1)?, row.try_get(2)?, row.try_get(3)?))
}

fn read(row: &PgRow) -> sqlx::Result<Result<Enqueued>> {
    Ok(caller::read((row.try_get(0)?, row.try_get(1)?, row.try_get(2)?, row.try_get(3)?)))
}

fn translate(scene: &CallerContext, error: &sqlx::Error) -> Error {
    let server_error =
        error.as_database_error().and_then(|server_error| server_error.try_downcast_ref::<PgDatabaseError>());
    match server_error {
        Some(server_error) => {
            let server_error = ServerError {
                code: server_error.code(),
                message: server_error.message(),
                detail: server_error.detail(),
            };
            errors::of_database(&scene.place, scene.family, &server_error)
        }
        None => errors::unavailable(&scene.place, error.to_string()),
    }
}
