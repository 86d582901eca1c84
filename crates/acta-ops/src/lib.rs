//! The formats that the command line and the server share: files to import, reports, and the JSON of requests.
//!
//! This crate is internal to the Orchestrator and has no stable API. Applications use `acta` and `acta-server`.
#![doc(hidden)]

pub mod export;
pub mod filter;
pub mod import;
pub mod items;
pub mod outbox;
mod report;
pub mod schedules;
pub mod settlement;
pub mod text;
