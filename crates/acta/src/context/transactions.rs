//! Steps that commit with the application's transaction.

use std::sync::Mutex;

use acta_core::internal::steps::{CallId, StepName};
use acta_core::{Error, Json, Result};
use acta_store::Opened;
use acta_store::internal::{CANCELLED, CallerStep, StepAction, StepConnection, TransactionFault};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::call::{OpenName, StepCall, StepOptions};
use super::journal::Unsaved;
use super::progress::within;
use super::steps::{StepWork, once};
use super::values::{encode, refused};
use super::{Context, Step};
use crate::JobError;
use crate::enqueue::caller::database_of;

/// # Steps in a transaction
impl Context {
    /// Like [`Context::step`], but saves the result in the caller's open transaction. So the writes that `work` makes
    /// on this connection happen exactly once.
    ///
    /// `caller` is as for [`Ledger::enqueue_in`](crate::Ledger::enqueue_in). Commit before the handler waits or
    /// returns, or the attempt fails with the code `uncommitted`. If `work` fails, its writes are undone, and the
    /// transaction can go on. After a rollback, the step runs again when it is called again.
    ///
    /// On PostgreSQL, the job is not locked before the commit, which fails if the claim has been lost or cancelled by
    /// then. If the handler returns a serialization failure, a deadlock or the loss of the connection, the job runs again
    /// without using an attempt. On SQLite, the transaction blocks every other write to the ledger, so keep it short.
    ///
    /// A [`TestLedger`](crate::testing::TestLedger) has no database. It saves the step at once, like a plain one.
    ///
    /// # Errors
    /// Fails before `work` runs if the connection is to another database than the ledger's, or the claim is lost.
    #[cfg(any(feature = "sqlx-sqlite", feature = "sqlx-postgres", feature = "tokio-postgres"))]
    pub fn step_in<'s, C, T, W>(
        &'s self,
        caller: &'s mut C,
        name: &'s str,
        work: W,
    ) -> futures_util::future::BoxFuture<'s, Result<T, JobError>>
    where
        C: acta_store::Caller,
        T: Serialize + DeserializeOwned + Send + 's,
        W: AsyncFnOnce(&mut C) -> Result<T, JobError> + for<'c> StepWork<&'c mut C, T, Future: Send> + Send + 's,
    {
        Box::pin(self.prepare_step(name).perform_in(caller, once(work), false))
    }

    /// Like `step_in`, for rusqlite. This call blocks, like all rusqlite calls.
    #[cfg(feature = "rusqlite")]
    pub fn blocking_step_in<T: Serialize + DeserializeOwned>(
        &self,
        transaction: &rusqlite::Transaction<'_>,
        name: &str,
        work: impl FnOnce() -> Result<T, JobError>,
    ) -> Result<T, JobError> {
        self.prepare_step(name).perform_blocking(transaction, once(work))
    }

    /// Refuses a new call where an earlier run made none, if that run has lost a call of this name. Its next call was
    /// then no repeat, and this run has been given the wrong results.
    async fn check_not_shifted(&self, call: &StepCall<'_>, is_blocking: bool) -> Result<(), JobError> {
        let place = &call.name.place;
        if !self.is_replaying().await? || self.run().around_last.iter().any(|step| step == call.id()) {
            return Ok(());
        }
        let has_lost_call = {
            let saved = self.saved().await?;
            self.run().calls.ids(place).any(|id| saved.contains_key(&StepName::Undone(id).to_string()))
        };
        // The last saved entry may be in another branch.
        if has_lost_call && !is_blocking {
            self.go_last().await;
        }
        if !has_lost_call || !self.is_replaying().await? {
            return Ok(());
        }
        let message = format!(
            "an earlier run went on after a transaction of the step {:?} was rolled back, so the saved results no longer \
             match its calls; check what was written. To catch a transaction's failure, put the whole transaction \
             inside a plain step",
            CallId::parse(&place.1).name
        );
        Err(self.halt(JobError::for_good("uncommitted", message)))
    }
}

/// # In a transaction
impl<'s> Step<'s> {
    /// Like [`Context::step_in`]. Each try calls a clone of `work` in a savepoint of its own. A delay that frees the
    /// worker returns an error like a wait, so the transaction is rolled back.
    #[cfg(any(feature = "sqlx-sqlite", feature = "sqlx-postgres", feature = "tokio-postgres"))]
    pub fn run_in<C, T, W>(self, caller: &'s mut C, work: W) -> futures_util::future::BoxFuture<'s, Result<T, JobError>>
    where
        C: acta_store::Caller,
        T: Serialize + DeserializeOwned + Send + 's,
        W: AsyncFnOnce(&mut C) -> Result<T, JobError> + for<'c> StepWork<&'c mut C, T, Future: Send>,
        W: Clone + Send + 's,
    {
        Box::pin(self.perform_in(caller, move || work.clone(), false))
    }

    /// Like `run_in`, for rusqlite. A function that passes its timeout is not interrupted, but its result is discarded.
    #[cfg(feature = "rusqlite")]
    pub fn blocking_run_in<T: Serialize + DeserializeOwned>(
        self,
        transaction: &rusqlite::Transaction<'_>,
        work: impl FnOnce() -> Result<T, JobError> + Clone,
    ) -> Result<T, JobError> {
        self.perform_blocking(transaction, move || work.clone())
    }

    #[cfg(feature = "rusqlite")]
    fn perform_blocking<T: Serialize + DeserializeOwned, W: FnOnce() -> Result<T, JobError>>(
        self,
        mut transaction: &rusqlite::Transaction<'_>,
        mut next_work: impl FnMut() -> W,
    ) -> Result<T, JobError> {
        let next_work = || {
            let work = next_work();
            |_: &mut &rusqlite::Transaction<'_>| async { work() }
        };
        // Neither rusqlite nor the test ledger ever has to wait for a future.
        let step = tokio::task::unconstrained(self.perform_in(&mut transaction, next_work, true));
        let result = futures_util::FutureExt::now_or_never(step);
        result.unwrap_or_else(|| Err(JobError::system("a blocking step did not finish synchronously")))
    }

    async fn perform_in<C: StepConnection, T: Serialize + DeserializeOwned, W: for<'c> StepWork<&'c mut C, T>>(
        self,
        connection: &mut C,
        mut next_work: impl FnMut() -> W,
        is_blocking: bool,
    ) -> Result<T, JobError> {
        let (context, options) = (self.context, StepOptions { is_blocking, ..self.options });
        if context.queue().ledger.is_for_tests {
            return Self { options, ..self }.perform_with(connection, next_work).await;
        }
        let mut transaction = Transaction { context, ledger: database_of(&context.queue().ledger)?, connection };
        context.run().has_transactions = true;
        if is_blocking {
            transaction.read_journal().await?;
        }
        let name = self.open().await?;
        transaction.take_back_lost_calls(&name).await?;
        let locks_ledger = !context.queue().store.is_parallel();
        let mut call = name.call(StepOptions { is_in_transaction: true, locks_ledger, ..options });
        if let Some(saved) = call.replay().await? {
            transaction.mark_replay(&call).await?;
            return call.decode(&saved);
        }
        context.check_not_shifted(&call, is_blocking).await?;
        call.begin().await?;
        loop {
            let error = match transaction.try_in_savepoint(&call, next_work()).await {
                Ok(result) => {
                    call.end();
                    return Ok(result);
                }
                Err(error) => error,
            };
            call.retry_after(error).await?;
        }
    }
}

/// The application's open transaction.
struct Transaction<'t, C> {
    context: &'t Context,
    ledger: &'t Opened,
    connection: &'t mut C,
}

impl<C: StepConnection> Transaction<'_, C> {
    /// Reads the saved steps without the ledger's own connections, which a blocking caller cannot wait for.
    async fn read_journal(&mut self) -> Result<(), JobError> {
        let context = self.context;
        if context.inner.kept.initialized() {
            return Ok(());
        }
        let text = self.send("", StepAction::ReadAll).await?.unwrap_or_else(|| Json::trusted("[]"));
        let mut journal: Vec<(String, Json)> = serde_json::from_str(text.as_str())?;
        for (name, value) in &mut journal {
            *value = self.decrypt(name, value)?;
        }
        // If another branch is reading them too, its result stands.
        let _ = context.inner.kept.set(Mutex::new(context.begin_replay(journal)));
        Ok(())
    }

    /// A call whose transaction was rolled back does not count, so the next call of its name repeats it.
    async fn take_back_lost_calls(&mut self, name: &OpenName<'_>) -> Result<(), JobError> {
        loop {
            let (id, mark) = {
                let run = self.context.run();
                let Some(id) = run.calls.latest(&name.place) else { return Ok(()) };
                let mark = run.replayed_in.get(id).cloned();
                if mark.is_none() && !run.in_transactions.contains_key(id) {
                    return Ok(());
                }
                (id.to_owned(), mark)
            };
            if self.send(&id, mark.as_ref().map_or(StepAction::Find, StepAction::Check)).await?.is_some() {
                return Ok(());
            }
            let mut run = self.context.run();
            run.calls.take_back(&name.place);
            if mark.is_none() {
                run.unsaved.push(Unsaved::note((StepName::Undone(&id).to_string(), Json::trusted("true"))));
            }
        }
    }

    /// Notes the transaction of a replayed call. A handler that repeats that transaction comes to the same call again.
    async fn mark_replay(&mut self, call: &StepCall<'_>) -> Result<(), JobError> {
        let mark = self.send(call.id(), StepAction::Mark).await;
        let mut run = self.context.run();
        let mark = mark.inspect_err(|_| run.calls.take_back(&call.name.place))?;
        run.replayed_in.extend(mark.map(|mark| (call.id().into(), mark)));
        Ok(())
    }

    async fn try_in_savepoint<T: Serialize + DeserializeOwned>(
        &mut self,
        call: &StepCall<'_>,
        work: impl for<'c> StepWork<&'c mut C, T>,
    ) -> Result<T, JobError> {
        self.command("SAVEPOINT acta_step").await?;
        let result = self.try_once(call, work).await;
        // If the rollback fails, so has the whole transaction, and the first error says why.
        if result.is_ok() || self.command("ROLLBACK TO acta_step").await.is_ok() {
            self.command("RELEASE acta_step").await?;
        }
        result
    }

    async fn try_once<T: Serialize + DeserializeOwned>(
        &mut self,
        call: &StepCall<'_>,
        work: impl for<'c> StepWork<&'c mut C, T>,
    ) -> Result<T, JobError> {
        let (context, id) = (self.context, call.id());
        if !context.queue().store.is_parallel() {
            self.send_unsaved().await?;
        }
        if let Some(saved) = self.send(id, StepAction::Begin).await? {
            return call.decode(&self.decrypt(id, &saved)?);
        }
        let (result, ran) = call.run(work.start(self.connection)).await?;
        context.check_not_halted()?;
        if context.queue().store.is_parallel() {
            context.flush_looks().await.map_err(|error| context.halt(error.into()))?;
        } else {
            call.forget_inside();
            self.send_unsaved().await?;
        }
        let value = encode(&call.title(), &result).and_then(|value| self.encrypt(id, value));
        self.send(id, StepAction::Save(&value.map_err(|error| context.halt(error))?, ran)).await?;
        context.run().in_transactions.insert(id.into(), within());
        Ok(result)
    }

    /// Saves the unsaved entries in this transaction. They stay unsaved for the run, since it may be rolled back.
    async fn send_unsaved(&mut self) -> Result<(), JobError> {
        for Unsaved { name, value, .. } in self.context.due_entries() {
            if self.send(&name, StepAction::Begin).await?.is_none() {
                let (value, now) = (self.encrypt(&name, value)?, self.context.now());
                self.send(&name, StepAction::Save(&value, (now, now))).await?;
            }
        }
        Ok(())
    }

    fn encrypt(&self, name: &str, mut value: Json) -> Result<Json, JobError> {
        let encrypted = self.context.encryption().encrypt_step(self.context.id(), name, &mut value);
        encrypted.map(|()| value).map_err(|error| refused(name, error))
    }

    fn decrypt(&self, name: &str, value: &Json) -> Result<Json> {
        self.context.encryption().decrypt_step(name, value).inspect_err(|error| self.context.note_if_undecrypted(error))
    }

    async fn command(&mut self, sql: &'static str) -> Result<(), JobError> {
        self.connection.savepoint_command(self.ledger, sql).await.map_err(|error| self.explain("", error))
    }

    async fn send(&mut self, name: &str, action: StepAction<'_>) -> Result<Option<Json>, JobError> {
        let context = self.context;
        let step = CallerStep { queue: context.namespace(), id: context.id(), fence: context.fence(), name, action };
        self.connection.ledger_step(self.ledger, step).await.map_err(|error| self.explain(name, error))
    }

    fn explain(&self, name: &str, error: Error) -> JobError {
        let context = self.context;
        match error {
            Error::NotFound { .. } => {
                let why = "does not have this job; a step's transaction must be in the database that holds the ledger";
                Error::misconfigured("the database of this connection", why).into()
            }
            // The limit of steps, which fails the job as it does for a plain step.
            Error::Invalid { what, .. } if what.starts_with("number of") => context.halt(refused(name, error)),
            Error::LeaseLost { .. } => context.halt(error.into()),
            Error::Busy { .. } => JobError::from(error).caused_by(TransactionFault::Conflict),
            Error::Unavailable { .. } => JobError::from(error).caused_by(TransactionFault::ConnectionLost),
            _ if error.code() == Some(CANCELLED) => context.halt_for_cancel(),
            _ => error.into(),
        }
    }
}
