//! The decisions of the two loops that the `acta` crate runs.

pub(crate) mod relay;
pub(crate) mod worker;
