//! The decision logic of the worker loop and the relay loop, which the `acta` crate runs.

pub(crate) mod relay;
pub(crate) mod worker;
