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
pub mod process;
pub mod proxy;
pub mod work;
pub mod workflows;

use std::hash::{BuildHasher as _, RandomState};

pub use fixture::{Fixture, block_on};

/// `long` under `./test long`, otherwise `short`.
pub fn scaled<T>(short: T, long: T) -> T {
    if std::env::var_os("ACTA_LONG").is_some() { long } else { short }
}

/// How many of a test's random cases this run takes: one of `ACTA_SHARES` equal shares, or a twentieth by default.
pub fn share_of(cases: u32) -> u32 {
    cases.div_ceil(std::env::var("ACTA_SHARES").map_or(20, |shares| shares.parse().expect("ACTA_SHARES is a number")))
}

/// Fails a test that needs a server if `ACTA_TEST_WITHOUT_SERVERS` is set, which mimics plain `cargo test`.
fn require_server(name: &str) {
    assert!(std::env::var_os("ACTA_TEST_WITHOUT_SERVERS").is_none(), "this test needs {name}; say so in #[ignore]");
}

/// The seed of a random test: `ACTA_SEED`, or a new one. It is printed.
pub fn seed() -> u64 {
    let seed = std::env::var("ACTA_SEED").ok().and_then(|seed| seed.parse().ok());
    let seed = seed.unwrap_or_else(|| RandomState::new().hash_one(()) % 1_000_000_000);
    println!("seed {seed}: ACTA_SEED={seed} runs the same sequences again");
    seed
}
