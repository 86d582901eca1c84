//! Transactional enqueue and completion with rusqlite.

use acta_core::interface::Enqueued;
use acta_core::model::JobSpec;
use acta_core::{Error, JobId, Result};
use acta_store::Opened;
use rusqlite::Transaction;
use serde::Serialize;

use super::{Call, Wake, database_of, only, signal_of, success_of};
use crate::context::Context;
use crate::enqueue::job::Job;
use crate::enqueue::prepare::{Prepared, new_jobs};
use crate::ledger::Ledger;

impl Ledger {
    /// Enqueues a job in an open transaction on the ledger's SQLite file. Workers see the job only after the commit,
    /// and a rollback discards it.
    ///
    /// This call blocks, like all rusqlite calls. Use `TransactionBehavior::Immediate` if there are other writers. If
    /// the deduplication key is taken, no job is added and the existing job's id is returned.
    ///
    /// # Errors
    /// Fails if the job is invalid, the connection is to another file, or the ledger does not use SQLite. An error
    /// leaves the transaction unchanged.
    pub fn blocking_enqueue_in<J: Job>(&self, transaction: &Transaction<'_>, job: &J) -> Result<(Enqueued, Wake)> {
        self.prepare(job).blocking_enqueue_in(transaction)
    }

    /// Like [`Ledger::blocking_enqueue_in`], but enqueues several jobs atomically. Returns their results in order.
    pub fn blocking_enqueue_many_in<'j, J: Job>(
        &self,
        transaction: &Transaction<'_>,
        jobs: impl IntoIterator<Item = &'j J>,
    ) -> Result<(Vec<Enqueued>, Wake)> {
        self.blocking_add_in::<J>(transaction, new_jobs(&self.stack, jobs)?)
    }

    /// Sends a [signal](Ledger::signal) in an open transaction on the ledger's SQLite file. `job` is a queue and a job's id.
    ///
    /// # Errors
    /// Fails if the queue has no such job, or if that has finished. An error leaves the transaction unchanged.
    pub fn blocking_signal_in(
        &self,
        transaction: &Transaction<'_>,
        job: (&str, &JobId),
        name: &str,
        payload: &impl Serialize,
    ) -> Result<Wake> {
        let (signal, wake) = signal_of(self, job, name, payload)?;
        #[allow(irrefutable_let_patterns, reason = "other features add variants")]
        let Opened::Sqlite(store) = &wake.ledger else { return Err(Opened::is_elsewhere("SQLite")) };
        store.signal_on(transaction, &signal).map(|()| wake)
    }

    /// Completes a handler's job in an open transaction on the ledger's SQLite file, so that the job succeeds if and
    /// only if that commits.
    ///
    /// Call it last, commit, and return `Ok` from the handler; the job keeps `output` whatever the handler returns.
    /// Without the commit, the attempt fails.
    ///
    /// # Errors
    /// If [the lease was lost](Error::is_lease_lost), another attempt has the job: roll back.
    pub fn blocking_complete_in(
        &self,
        transaction: &Transaction<'_>,
        context: &Context,
        output: impl Serialize,
    ) -> Result<()> {
        let ((queue, signal), success) = (context.parts(), success_of(context, &output)?);
        #[allow(irrefutable_let_patterns, reason = "other features add variants")]
        let Opened::Sqlite(store) = database_of(self)? else { return Err(Opened::is_elsewhere("SQLite")) };
        store.complete_on(transaction, queue, &success)?;
        signal.complete(success.outcome);
        Ok(())
    }

    fn blocking_add_in<J: Job>(
        &self,
        transaction: &Transaction<'_>,
        jobs: Vec<JobSpec>,
    ) -> Result<(Vec<Enqueued>, Wake)> {
        let call = Call::new::<J>(self, jobs)?;
        let definition = (!self.is_defined::<J>()).then_some(&call.definition);
        let added = match call.ledger {
            Opened::Sqlite(_) if call.enqueue.jobs.is_empty() => Vec::new(),
            Opened::Sqlite(store) => store.add_on(transaction, &call.enqueue, definition)?,
            #[allow(unreachable_patterns, reason = "other features add variants")]
            _ => return Err(Opened::is_elsewhere("SQLite")),
        };
        Ok((added, call.wake()))
    }
}

impl<J: Job> Prepared<'_, J> {
    /// Enqueues the job in an open transaction. See [`Ledger::blocking_enqueue_in`].
    pub fn blocking_enqueue_in(self, transaction: &Transaction<'_>) -> Result<(Enqueued, Wake)> {
        let (ledger, job) = self.into_parts();
        let added = ledger.blocking_add_in::<J>(transaction, vec![job?]).map_err(Error::alone)?;
        only(added)
    }
}
