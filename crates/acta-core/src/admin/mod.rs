//! Checking and copying a whole ledger, through any store.

pub(crate) mod checks;
pub(crate) mod copy;
mod files;
mod waiters;
