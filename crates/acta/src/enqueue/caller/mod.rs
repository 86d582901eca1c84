//! Transactional enqueue and completion: jobs commit or roll back with the application's transaction.

#[cfg(feature = "rusqlite")]
mod blocking;
#[cfg(any(feature = "sqlx-sqlite", feature = "sqlx-postgres", feature = "tokio-postgres"))]
mod waiting;

use acta_core::interface::{Claimant, Enqueued, JobBatch, Outcome, Settlement};
use acta_core::model::JobSpec;
use acta_core::{Definition, Error, JobId, Json, Namespace, Result};
use acta_store::{CallerSignal, Opened};
use serde::Serialize;

use super::job::{Job, definition_of, namespace_of};
use crate::context::Context;
use crate::ledger::{Ledger, unwritable};

/// A notification for idle workers, to be sent after the commit.
///
/// It only reduces latency. If it is dropped or sent too early, workers find the jobs at their next poll: within 25 ms
/// on SQLite, or within [`crate::Worker::poll`] on PostgreSQL.
#[derive(Clone, Debug)]
#[must_use = "send this after the commit, or idle workers will not see the jobs until their next poll"]
pub struct Wake {
    ledger: Opened,
    namespace: Namespace,
}

impl Wake {
    /// Wakes idle workers in this and other processes.
    #[cfg_attr(not(feature = "postgres"), expect(clippy::unused_async, reason = "only PostgreSQL needs to await"))]
    pub async fn send(self) {
        match self.ledger {
            #[cfg(feature = "sqlite")]
            Opened::Sqlite(store) => store.wake(&self.namespace),
            #[cfg(feature = "postgres")]
            Opened::Postgres(store) => store.wake(&self.namespace).await,
            #[cfg(feature = "file")]
            Opened::File(_) => {}
        }
    }
}

/// A validated transactional enqueue.
struct Call<'l> {
    ledger: &'l Opened,
    enqueue: JobBatch,
    definition: Definition,
}

impl<'l> Call<'l> {
    fn new<J: Job>(ledger: &'l Ledger, jobs: Vec<JobSpec>) -> Result<Self> {
        let ledger = database_of(ledger)?;
        let (enqueue, definition) = (JobBatch::new(namespace_of::<J>()?, jobs), definition_of::<J>()?);
        // Validate here, because on PostgreSQL a database error would abort the caller's transaction.
        enqueue.check()?;
        for (index, job) in enqueue.jobs.iter().enumerate() {
            job.check(enqueue.namespace.family(), Some(&definition)).map_err(|error| error.at(index))?;
        }
        Ok(Self { ledger, enqueue, definition })
    }

    fn wake(&self) -> Wake {
        Wake { ledger: self.ledger.clone(), namespace: self.enqueue.namespace.clone() }
    }
}

/// A validated signal, and what announces it.
fn signal_of(
    ledger: &Ledger,
    (queue, id): (&str, &JobId),
    name: &str,
    payload: &impl Serialize,
) -> Result<(CallerSignal, Wake)> {
    let (queue, (name, payload)) = (queue.parse::<Namespace>()?, ledger.encryption().signal(id, name, payload)?);
    let wake = Wake { ledger: database_of(ledger)?.clone(), namespace: queue.clone() };
    Ok((CallerSignal { queue, id: id.clone(), name, payload }, wake))
}

pub(crate) fn database_of(ledger: &Ledger) -> Result<&Opened> {
    let ledger = ledger.opened()?;
    #[cfg(feature = "file")]
    if let Opened::File(_) = ledger {
        let why = "uses the file provider, which cannot join a database transaction; make the call after the commit, \
                   or store the ledger in the database";
        return Err(Error::invalid("ledger", "file:", why));
    }
    Ok(ledger)
}

/// Builds the settlement that marks a handler's job as succeeded.
fn success_of(context: &Context, output: &impl Serialize) -> Result<Settlement> {
    context.check_children_seen()?;
    context.check_events_written()?;
    let text = serde_json::to_string(output).map_err(|error| unwritable("output", &error))?;
    let mut outcome = Outcome::Succeeded((text != "null").then(|| Json::new(text)).transpose()?);
    context.encryption().encrypt_output(context.id(), &mut outcome)?;
    Ok(Settlement { id: context.id().clone(), claimant: Claimant::fence(context.fence()), outcome })
}

/// Extracts the result of a single-job enqueue.
fn only((results, wake): (Vec<Enqueued>, Wake)) -> Result<(Enqueued, Wake)> {
    let missing = || Error::Unreadable { place: "the ledger".into(), why: "returned no result for the job".into() };
    results.into_iter().next().map(|added| (added, wake)).ok_or_else(missing)
}
