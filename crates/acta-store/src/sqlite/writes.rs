//! The kinds of write, and what each checks first.

use std::sync::Arc;

use acta_core::interface::{AddAnswer, JobBatch};
use acta_core::model::JobSpec;
use acta_core::{Error, Namespace, Result, Rules};

use super::rows::SqlRows;
use super::session::Session;
use super::{SqliteStore, claim, records, streams};

impl SqliteStore {
    /// Runs a write, unless the ledger is read-only or no longer admits this release.
    pub(super) async fn write<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&mut Session<'_>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.writer.run(checked(operation)).await
    }

    /// A write that adds a batch to its queue, which it creates if needed.
    pub(super) async fn add_batch<T: AddAnswer + Send + 'static>(
        &self,
        JobBatch { namespace, jobs, only_if, carried, inheritance, .. }: JobBatch,
        add: impl FnOnce(&mut Session<'_>, &Namespace, Vec<JobSpec>) -> Result<Vec<T>> + Send + 'static,
    ) -> Result<Vec<T>> {
        let now = self.environment.clock.now();
        let add = checked(move |session| {
            only_if.map_or(Ok(()), |swap| records::require_swap(session.db, &swap, now))?;
            session.ensure_namespace(&namespace)?;
            let answers = add(session, &namespace, jobs)?;
            if let Some((inheritance, id)) = inheritance.zip(answers.first().and_then(T::created)) {
                let (stream, chunks) = existing(session, &namespace, |rules| rules.inherit(id, &inheritance))?;
                streams::insert(session.db, &stream, &chunks)?;
            }
            Ok(answers)
        });
        let Some(carried) = carried else { return self.writer.run(add).await };
        let asked = Arc::clone(&carried);
        let claim =
            checked(move |session| claim::round(session, &asked.claim.empty_wave(), &asked.claim, &asked.options));
        let (added, claimed) = self.writer.run_both(add, claim).await;
        if let Ok(((_, answer), _)) = claimed {
            carried.answer.get_or_init(|| answer);
        }
        added
    }

    /// An operation on jobs that this process holds. It is allowed even if this release is no longer admitted.
    pub(super) async fn finish<T: Send + 'static>(
        &self,
        namespace: Namespace,
        operation: impl FnOnce(&mut Rules<'_, SqlRows<'_, '_>>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.writer
            .run(move |session| session.check_open().and_then(|()| existing(session, &namespace, operation)))
            .await
    }

    /// An operation that changes a namespace, which must exist.
    pub(super) async fn change<T: Send + 'static>(
        &self,
        namespace: Namespace,
        operation: impl FnOnce(&mut Rules<'_, SqlRows<'_, '_>>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.write(move |session| existing(session, &namespace, operation)).await
    }

    /// Like `change`, and creates the namespace if needed.
    pub(super) async fn create_and_change<T: Send + 'static>(
        &self,
        namespace: Namespace,
        operation: impl FnOnce(&mut Rules<'_, SqlRows<'_, '_>>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.write(move |session| {
            session.ensure_namespace(&namespace)?;
            existing(session, &namespace, operation)
        })
        .await
    }
}

fn checked<T>(operation: impl FnOnce(&mut Session<'_>) -> Result<T>) -> impl FnOnce(&mut Session<'_>) -> Result<T> {
    |session| {
        session.check_admitted()?;
        session.check_open()?;
        operation(session)
    }
}

/// An operation on the rows of a namespace that must exist.
pub(super) fn existing<T>(
    session: &mut Session<'_>,
    namespace: &Namespace,
    operation: impl FnOnce(&mut Rules<'_, SqlRows<'_, '_>>) -> Result<T>,
) -> Result<T> {
    session.rules(namespace, operation)?.ok_or_else(|| Error::not_found("queue", &namespace.to_string()))
}
