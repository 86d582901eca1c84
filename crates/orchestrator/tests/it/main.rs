//! The integration tests of this crate, in one binary so that they link once.

mod cases;
mod cli;
mod commands;
mod common;
mod docs;
mod outage;
mod outbox;
mod run;
mod worker;
