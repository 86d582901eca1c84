//! The integration tests of this crate, in one binary so that they link once.

mod blocking;
mod by_hand;
mod common;
mod contention;
mod deployed;
mod encrypted;
mod file;
mod files;
mod interleaved;
mod migrations;
mod outbox;
mod outbox_mysql;
mod pgbouncer;
mod plans;
mod postgres;
mod power;
mod processes;
mod schema_lock;
mod sql;
mod sql_docs;
mod sql_names;
mod sql_settle;
mod sqlite;
mod transfer;
mod wal;
mod work;
