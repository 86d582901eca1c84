//! Shared code for the benchmarks that `cargo bench -p benches` runs.

pub mod flat;
pub mod latency;
pub mod ledger;
pub mod outbox;
pub mod peers;
pub mod postgres;
pub mod raw;
pub mod report;
pub mod table;
pub mod work;
pub mod workload;
