//! The handles through which imports use a ledger.

use std::ops::Deref;

use acta::Ledger;
use acta::internal::CallerOps;
use acta::internal::grants::Right;
use acta::ops::Queue;
use acta_core::{Namespace, Result};

/// A queue that files are imported into. It may be behind a server.
#[derive(Clone, Debug)]
pub struct Importer {
    pub(crate) ledger: Ledger,
    pub(crate) namespace: Namespace,
    queue: Queue,
}

impl Importer {
    pub fn new(ledger: &Ledger, namespace: &Namespace) -> Self {
        Self { ledger: ledger.clone(), namespace: namespace.clone(), queue: ledger.queue_at(namespace) }
    }
}

impl Deref for Importer {
    type Target = Queue;

    fn deref(&self) -> &Queue {
        &self.queue
    }
}

/// The operations on imports that a server can perform for a caller. Each first checks the caller's rights.
#[derive(Debug)]
pub struct ImportOps<'t>(pub CallerOps<'t>);

impl ImportOps<'_> {
    /// A queue on which the caller has `right`.
    pub(crate) fn queue(&self, right: Right, queue: &Namespace) -> Result<Importer> {
        self.0.queue(right, queue).map(|_| Importer::new(&self.ledger, queue))
    }
}

impl<'t> Deref for ImportOps<'t> {
    type Target = CallerOps<'t>;

    fn deref(&self) -> &CallerOps<'t> {
        &self.0
    }
}
