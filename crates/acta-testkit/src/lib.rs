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
use std::path::PathBuf;

pub use fixture::{Fixture, block_on};

/// `long` under `./test long`, otherwise `short`.
pub fn scaled<T>(short: T, long: T) -> T {
    if std::env::var_os("ACTA_LONG").is_some() { long } else { short }
}

/// How many of a test's random cases this run takes: one of `ACTA_SHARES` equal shares, or a twentieth by default.
pub fn share_of(cases: u32) -> u32 {
    cases.div_ceil(std::env::var("ACTA_SHARES").map_or(20, |shares| shares.parse().expect("ACTA_SHARES is a number")))
}

/// The real path of a program on the `PATH`, or else in one of the `further` folders.
///
/// `./test` puts all programs of a tier on the `PATH` and sets `ACTA_TEST_ONLY_PATH`, which hides any others.
fn find_program(name: &str, further: &[PathBuf]) -> Option<PathBuf> {
    let further = if std::env::var_os("ACTA_TEST_ONLY_PATH").is_some() { &[] } else { further };
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).chain(further.iter().cloned()).find_map(|folder| folder.join(name).canonicalize().ok())
}

/// One of the server programs of a Debian package, which are not on every user's `PATH`.
pub fn server_program(name: &str, package: &str) -> PathBuf {
    let found = find_program(name, &["/usr/sbin", "/usr/libexec", "/usr/local/sbin"].map(PathBuf::from));
    found.unwrap_or_else(|| panic!("{name} is missing; install {package}, and name the test's tier in #[ignore]"))
}

/// The seed of a random test: `ACTA_SEED`, or a new one. It is printed.
pub fn seed() -> u64 {
    let seed = std::env::var("ACTA_SEED").ok().and_then(|seed| seed.parse().ok());
    let seed = seed.unwrap_or_else(|| RandomState::new().hash_one(()) % 1_000_000_000);
    println!("seed {seed}: ACTA_SEED={seed} runs the same sequences again");
    seed
}
