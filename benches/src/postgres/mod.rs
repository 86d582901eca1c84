//! PostgreSQL measurements and their baselines.

pub mod by_hand;
pub mod growth;
pub mod raw;
pub mod snapshot;
