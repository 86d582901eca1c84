//! sqlx.

use acta_core::store::{Enqueued, JobBatch, Settlement};
use acta_core::{Definition, Error, Namespace, Result};
use sqlx::Row as _;
use sqlx::postgres::{PgConnection, PgDatabaseError, PgRow};

use crate::caller::{Caller, Sealed};
use crate::postgres::caller::{self, COMPLETE, CallerContext, STATEMENT};
use crate::postgres::errors::{self, ServerError};
use crate::{Opened, PostgresStore};

impl Sealed for PgConnection {}

impl Caller for PgConnection {
    async fn enqueue(
        &mut self,
        ledger: &Opened,
        enqueue: &JobBatch,
        _definition: Option<&Definition>,
    ) -> Result<Vec<Enqueued>> {
        match ledger {
            Opened::Postgres(store) => call(self, store, enqueue).await,
            #[allow(unreachable_patterns, reason = "with other features there are others")]
            _ => Err(Opened::is_elsewhere("PostgreSQL")),
        }
    }

    async fn complete(&mut self, ledger: &Opened, queue: &Namespace, success: &Settlement) -> Result<()> {
        #[allow(irrefutable_let_patterns, reason = "with other features there are others")]
        let Opened::Postgres(store) = ledger else { return Err(Opened::is_elsewhere("PostgreSQL")) };
        let to_error = |error| translate(&CallerContext::new(store, queue), &error);
        let (path, id, fence, digest, output) = caller::completion(queue, success);
        let query = sqlx::query(COMPLETE).persistent(false).bind(path).bind(id).bind(fence).bind(digest).bind(output);
        let row = query.fetch_one(self).await.map_err(to_error)?;
        let columns = || Ok((row.try_get(0)?, row.try_get(1)?, row.try_get(2)?, row.try_get(3)?));
        caller::completed(success, columns().map_err(to_error)?)
    }
}

async fn call(connection: &mut PgConnection, store: &PostgresStore, enqueue: &JobBatch) -> Result<Vec<Enqueued>> {
    let (queue, jobs) = (enqueue.namespace.to_string(), caller::written(enqueue)?);
    let scene = CallerContext::new(store, &enqueue.namespace);
    // A named statement would outlive the transaction, and a pooler may use another session for the next one.
    let rows = sqlx::query(STATEMENT).persistent(false).bind(queue).bind(jobs).fetch_all(connection).await;
    let rows = rows.map_err(|error| translate(&scene, &error))?;
    rows.iter().map(|row| read(row).map_err(|error| translate(&scene, &error))?).collect()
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
