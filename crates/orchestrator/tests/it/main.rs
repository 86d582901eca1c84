//! The integration tests of this crate, in one binary so that they link once.

mod cases;
mod cli;
mod commands;
mod common;
mod connecting;
mod docs;
mod outage;
mod outbox;
mod printed_sql;
mod run;
mod upgrading;
mod wal;
mod worker;
