//! Imports and reports: jobs from files, and files from jobs.
//!
//! This crate is internal to the Orchestrator and has no stable API. Applications use `acta` and `acta-server`.
#![doc(hidden)]

mod adding;
mod correcting;
pub mod file;
mod handles;
mod matching;
mod preview;
mod records;
pub mod remote;
mod reports;
mod rules;
pub mod spelling;

pub use adding::{AddOutcome, ImportRequest};
pub use handles::{ImportOps, Importer};
pub use matching::{Change, Conflict, Difference, Exported};
pub use preview::{AddPreview, SHOWN, SkippedRow};
pub use records::mapping::ImportMapping;
pub use records::table::{ImportTable, Layout};
pub use records::{Import, ImportCounts, Imports};
pub use reports::export::export;
pub use rules::with_imports;
