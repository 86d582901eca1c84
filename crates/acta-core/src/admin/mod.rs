//! Checking and copying a whole ledger, through any store.

pub mod checks;
mod copy;
mod files;
mod waiters;

pub use copy::*;
