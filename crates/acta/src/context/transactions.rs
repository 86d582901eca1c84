//! Steps that commit with the application's transaction.

use std::pin::pin;
use std::sync::Mutex;

use acta_core::model::steps::StepName;
use acta_core::rules::waits::{SavedSteps, TentativeStep, WaitQuestion, resolve};
use acta_core::{Error, Json, Result};
use acta_store::Opened;
use acta_store::{CANCELLED, CallerStep, StepAction, StepConnection, TransactionFault};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::call::{OpenName, STEP_LIMIT, StepCall, StepOptions};
use super::commits::refuse_uncommitted;
use super::journal::Unsaved;
use super::polls::Branch;
use super::progress::within;
use super::steps::{StepWork, once};
use super::values::{encode, refused};
use super::{Context, Step, polls};
use crate::JobError;
use crate::enqueue::caller::database_of;

/// # Steps in a transaction
impl Context {
    /// Like [`Context::step`], but saves the result in the caller's open transaction. So the writes that `work` makes
    /// on this connection happen exactly once.
    ///
    /// `caller` is as for [`Ledger::enqueue_in`](crate::Ledger::enqueue_in). Commit before the handler waits or
    /// returns, or the attempt fails with the code `uncommitted`. If `work` fails, its writes are undone, and the
    /// transaction can go on. After a rollback, the step runs again when it is called again, and any other call fails the
    /// attempt. To go on without it, put the whole transaction inside a plain step. In a loop, give each turn its own name.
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
        next_work: impl FnMut() -> W,
        is_blocking: bool,
    ) -> Result<T, JobError> {
        let step = Self { options: StepOptions { is_blocking, ..self.options }, ..self };
        let branch = Branch::of(&step);
        if self.context.queue().ledger.is_for_tests {
            return polls::operate(pin!(step.perform_with(connection, next_work, branch))).await;
        }
        polls::operate(pin!(step.perform_on(connection, next_work, branch))).await
    }

    async fn perform_on<C: StepConnection, T: Serialize + DeserializeOwned, W: for<'c> StepWork<&'c mut C, T>>(
        self,
        connection: &mut C,
        mut next_work: impl FnMut() -> W,
        branch: Branch,
    ) -> Result<T, JobError> {
        let Self { context, options, .. } = self;
        let ledger = database_of(&context.queue().ledger)?;
        let locks_ledger = !context.queue().store.is_parallel();
        if locks_ledger && self.limit.is_some() {
            let message = format!(
                "the step {:?} cannot wait for a limit while its transaction locks the SQLite ledger; give the limit to a \
                 plain step around the transaction",
                self.name
            );
            return Err(context.halt(JobError::for_good(STEP_LIMIT, message)));
        }
        let mut transaction = Transaction { context, ledger, connection };
        context.run().has_transactions = true;
        if options.is_blocking {
            transaction.read_journal().await?;
        }
        let name = self.open(branch).await?;
        transaction.take_back_lost_calls(&name).await?;
        let mut call = name.call(StepOptions { is_in_transaction: true, locks_ledger, ..options });
        if let Some(saved) = call.replay().await? {
            transaction.mark_replay(&call).await?;
            return call.decode(&saved);
        }
        let note = context.run().undone.contains(call.id()).then(|| StepName::Undone(call.id()).to_string());
        call.begin().await?;
        let outcome = loop {
            if let Some(limit) = self.limit {
                call.take_units(limit).await?;
            }
            let error = match transaction.try_in_savepoint(&call, note.as_deref(), next_work()).await {
                Ok(result) => {
                    call.end();
                    break Ok(result);
                }
                Err(error) => error,
            };
            if let Err(error) = call.retry_after(error).await {
                // The note goes before the failure.
                let unsaved = note.map(|note| Unsaved::note((note, Json::trusted("true"))));
                context.run().unsaved.splice(0..0, unsaved);
                break Err(error);
            }
        };
        call.keep_place().await;
        outcome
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
                run.undone.insert(id);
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
        note: Option<&str>,
        work: impl for<'c> StepWork<&'c mut C, T>,
    ) -> Result<T, JobError> {
        self.command("SAVEPOINT acta_step").await?;
        let result = self.try_once(call, note, work).await;
        // If the rollback fails, so has the whole transaction, and the first error says why.
        if result.is_ok() || self.command("ROLLBACK TO acta_step").await.is_ok() {
            self.command("RELEASE acta_step").await?;
        }
        result
    }

    /// `note` is saved together with the result.
    async fn try_once<T: Serialize + DeserializeOwned>(
        &mut self,
        call: &StepCall<'_>,
        note: Option<&str>,
        work: impl for<'c> StepWork<&'c mut C, T>,
    ) -> Result<T, JobError> {
        let (context, id) = (self.context, call.id());
        if !context.queue().store.is_parallel() {
            self.send_unsaved().await?;
        }
        if let Some(saved) = self.send(id, StepAction::Begin).await? {
            return call.decode(&self.decrypt(id, &saved)?);
        }
        if !context.queue().store.is_parallel() {
            self.check_not_rolled_back(id).await?;
        }
        let (result, ran) = call.run(work.start(self.connection)).await?;
        context.check_not_halted()?;
        if context.queue().store.is_parallel() {
            context.write_events_first().await.map_err(|error| context.halt(error.into()))?;
            context.flush_looks().await.map_err(|error| context.halt(error.into()))?;
        } else {
            call.forget_inside();
            self.send_unsaved().await?;
        }
        let value = encode(&call.title(), &result).and_then(|value| self.encrypt(id, value));
        let saved = self.send(id, StepAction::Save(&value.map_err(|error| context.halt(error))?, ran)).await?;
        let transaction = saved.map(|saved| serde_json::from_str(saved.as_str())).transpose()?;
        if let Some(note) = note {
            self.send_note(note, Json::trusted("true")).await?;
        }
        let mut run = context.run();
        run.in_transactions.insert(id.into(), within());
        run.watched.retain(|watched| watched.step != id);
        run.watched.push(TentativeStep { step: id.into(), transaction });
        Ok(result)
    }

    /// On SQLite, while this transaction has the write lock: an earlier step that it does not see was rolled back.
    async fn check_not_rolled_back(&mut self, id: &str) -> Result<(), JobError> {
        let (context, calls) = (self.context, self.context.steps_before(Some(id)));
        for call in &calls {
            if self.send(&call.step, StepAction::Find).await?.is_none() {
                let question = WaitQuestion::Committed { steps: vec![call.step.clone()], last: None };
                let (answer, _) = resolve(&SavedSteps::new(), &question, context.now())?;
                return refuse_uncommitted(answer).map_err(|error| context.halt(error));
            }
        }
        // The others have committed, or share the fate of the latest.
        let others = calls.split_last().map_or(&[][..], |(_, others)| others);
        context.run().watched.retain(|watched| !others.contains(watched));
        Ok(())
    }

    /// Saves the unsaved entries in this transaction. They stay unsaved for the run, since it may be rolled back.
    async fn send_unsaved(&mut self) -> Result<(), JobError> {
        for Unsaved { name, value, .. } in self.context.due_entries() {
            self.send_note(&name, value).await?;
        }
        Ok(())
    }

    async fn send_note(&mut self, name: &str, value: Json) -> Result<(), JobError> {
        if self.send(name, StepAction::Begin).await?.is_none() {
            let (value, now) = (self.encrypt(name, value)?, self.context.now());
            self.send(name, StepAction::Save(&value, (now, now))).await?;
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
