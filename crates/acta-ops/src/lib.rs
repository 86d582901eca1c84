//! The operations that the command line, the HTTP API and the dashboard share.
//!
//! This crate is internal to the Orchestrator and has no stable API. Applications use `acta` and `acta-server`.
#![doc(hidden)]

pub mod audit;
pub mod drains;
pub mod explain;
pub mod export;
pub mod grants;
pub mod idempotency;
pub mod import;
pub mod items;
pub mod jobs;
pub mod leftovers;
pub mod limits;
pub mod outbox;
pub mod queues;
pub mod schedules;
pub mod settlement;
pub mod text;
pub mod tokens;

use acta_core::{Error, Result};
use sha2::{Digest, Sha256};

/// SHA-256 in hexadecimal.
pub fn sha256(bytes: impl AsRef<[u8]>) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// `N` bytes from the operating system's generator, in hexadecimal.
pub fn random_hex<const N: usize>() -> Result<String> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| Error::misconfigured("the random generator", error.to_string()))?;
    Ok(hex::encode(bytes))
}
