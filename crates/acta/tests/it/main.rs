//! The integration tests of this crate, in one binary so that they link once.

#[macro_use]
mod common;
mod alerting;
mod bad_jobs;
mod batching;
mod controlling;
mod deploying;
mod encryption;
mod enqueuing;
mod erasing;
mod fixing;
mod footprint;
mod guide;
mod imports;
mod interruptions;
mod middleware;
mod observed;
mod operating;
mod partition;
mod prefetching;
mod processes;
mod promises;
mod receipts;
mod registration;
mod robot_alerts;
mod scheduling;
mod schemas;
mod serving;
mod shutting_down;
mod simulation;
mod staging;
mod test_ledger;
mod transactions;
mod waiting;
mod workflows;
mod working;
