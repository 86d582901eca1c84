//! The kinds of write, and what each checks first.

use acta_core::{Error, Namespace, Result, Rules};

use super::SqliteStore;
use super::rows::SqlRows;
use super::session::Session;

impl SqliteStore {
    /// Runs a write, unless the ledger is read-only or no longer admits this release.
    pub(super) async fn write<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&mut Session<'_>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.writer
            .run(|session| {
                session.check_admitted()?;
                session.check_open()?;
                operation(session)
            })
            .await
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

/// An operation on the rows of a namespace that must exist.
pub(super) fn existing<T>(
    session: &mut Session<'_>,
    namespace: &Namespace,
    operation: impl FnOnce(&mut Rules<'_, SqlRows<'_, '_>>) -> Result<T>,
) -> Result<T> {
    session.rules(namespace, operation)?.ok_or_else(|| Error::not_found("queue", &namespace.to_string()))
}
