//! Runs the core rules inside a transaction.

use acta_core::model::Queue;
use acta_core::{Namespace, Result, Rules};

use super::codec::NamespaceNumber;
use super::rows::SqlRows;
use super::session::Session;

impl<'a> Session<'a> {
    /// Runs an operation of the rules on a namespace. Returns `Ok(None)` if the namespace does not exist.
    pub(super) fn rules<T>(
        &mut self,
        namespace: &Namespace,
        verb: impl FnOnce(&mut Rules<'_, SqlRows<'_, 'a>>) -> Result<T>,
    ) -> Result<Option<T>> {
        let Some((ns, queue)) = self.namespace(namespace)? else { return Ok(None) };
        self.rules_in(ns, queue, verb).map(Some)
    }

    /// Like [`Session::rules`], for a namespace that has been read.
    pub(super) fn rules_in<T>(
        &mut self,
        ns: NamespaceNumber,
        queue: Queue,
        verb: impl FnOnce(&mut Rules<'_, SqlRows<'_, 'a>>) -> Result<T>,
    ) -> Result<T> {
        let environment = self.environment;
        // Ignore poisoning: a random number generator is valid in any state.
        let mut random = environment.random.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let mut rows = SqlRows::new(self, ns, queue);
        let answer = verb(&mut Rules::new(&mut rows, environment.clock.now(), random.as_mut()))?;
        rows.flush_links()?;
        Ok(answer)
    }
}
