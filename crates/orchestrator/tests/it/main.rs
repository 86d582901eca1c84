//! The integration tests of this crate, in one binary so that they link once.

mod admission;
mod attaching;
mod cases;
mod cli;
mod commands;
mod common;
mod connecting;
mod copying;
mod crashes;
mod defaults;
mod docs;
mod doctor;
mod first_hour;
mod importing;
mod layers;
mod outage;
mod outbox;
mod printed_sql;
mod privacy;
mod run;
mod server;
mod upgrading;
mod wal;
mod worker;
