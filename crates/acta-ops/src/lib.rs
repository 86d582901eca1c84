//! The formats that the command line and the server share: filters, small text files, and the JSON of requests.
//!
//! This crate is internal to the Orchestrator and has no stable API. Applications use `acta` and `acta-server`.
#![doc(hidden)]

pub mod filter;
pub mod items;
pub mod outbox;
pub mod schedules;
pub mod settlement;
pub mod text;
