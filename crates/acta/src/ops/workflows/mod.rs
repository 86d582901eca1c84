//! Jobs that are linked to others, and the waits of their handlers.

pub(crate) mod graph;
pub(crate) mod patches;
pub(crate) mod related;
pub(crate) mod retry;
pub(crate) mod waits;
