//! Helpers that the other Acta crates share. They are not for applications, and may change in any release.

pub mod batcher;
pub mod health;
#[cfg(all(feature = "sqlite", feature = "file", feature = "postgres"))]
pub mod private;
mod steps;

use std::sync::Arc;

use acta_core::snapshot::MemoryStore;
use acta_core::{Clock, Seeded, Store};

#[cfg(any(feature = "sqlite", feature = "file", feature = "postgres"))]
pub use self::steps::StepConnection;
pub use self::steps::{CANCELLED, CallerStep, StepAction, TransactionFault};
#[cfg(feature = "postgres")]
pub use crate::certificate::{https_config, verifier};
#[cfg(any(feature = "sqlite", feature = "file"))]
pub use crate::ownership::{exposure, private_file};
pub use crate::platform::host_name;

/// An empty store in memory, with repeatable ids.
///
/// Every crate that turns a `MemoryStore` into a `dyn Store` compiles all the rules. This crate compiles them for the
/// file store anyway.
#[inline(never)]
pub fn memory_store(clock: Arc<dyn Clock>) -> Arc<dyn Store> {
    Arc::new(MemoryStore::new(clock, Box::new(Seeded::new(1))))
}

/// The error of a store whose ledger is no longer the one that it has opened.
pub fn replaced(place: String) -> acta_core::Error {
    let why = "it was deleted or replaced while it was open; put it back, or restart this process".into();
    acta_core::Error::Unavailable { place, why }
}
