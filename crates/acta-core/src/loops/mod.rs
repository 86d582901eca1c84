//! The decision logic of the worker loop and the relay loop, which the `acta` crate runs.

pub mod relay;
pub mod worker;
