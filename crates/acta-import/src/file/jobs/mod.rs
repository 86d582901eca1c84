//! The last stage: a job for each row, or for each item of JSON.

mod body;
mod collector;
mod columns;
mod headings;
mod imported;
pub(crate) mod json;
mod oddities;
mod report;
mod sorting;
mod totals;

pub(crate) use body::read_table;
pub(crate) use collector::Collector;
pub use imported::{Imported, Intent};
