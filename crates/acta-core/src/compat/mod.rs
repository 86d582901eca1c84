//! What earlier releases offered and the engine no longer uses.

pub(crate) mod names;
