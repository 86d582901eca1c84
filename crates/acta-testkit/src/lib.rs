//! Shared test support for all stores.
//!
//! - [mod@conformance]: the required behaviour, one function per rule. [`conformance!`] runs it against a provider.
//! - [`model`]: runs random operations against the reference store and a provider, comparing them after each step.
//! - [`invariants`]: checks that must hold for any ledger at any time.
//! - [`work`]: counts what operations cost at two sizes of a ledger.

#![allow(clippy::missing_panics_doc, reason = "test helpers report failure by panicking")]

pub mod conformance;
pub mod fixture;
pub mod invariants;
pub mod mariadb;
pub mod model;
pub mod postgres;
pub mod proxy;
pub mod work;
pub mod workflows;

pub use fixture::{Fixture, block_on};

/// `long` under `./test long`, otherwise `short`.
pub fn scaled<T>(short: T, long: T) -> T {
    if std::env::var_os("ACTA_LONG").is_some() { long } else { short }
}
