//! Sustained load: a producer and workers in processes of their own, on storage that already holds a history.
//!
//! Every product is a program with the same four commands, which `peers/sustained/protocol.mjs` describes.

pub mod ours;
pub mod storage;
pub mod trial;
pub mod waits;

use std::process::Command;

/// The finished jobs that are stored before a trial, in products that can keep them.
pub const HISTORY: u32 = 1_000_000;

/// Starts the command line of a product's program.
pub type Program<'a> = &'a dyn Fn() -> Command;
