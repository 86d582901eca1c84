//! How fast the ledger is, beside the same durable transitions by hand: what `cargo bench -p benches` runs.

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
