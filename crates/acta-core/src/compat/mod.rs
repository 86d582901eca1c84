//! What earlier releases offered, as aliases of and conversions to the forms that the engine uses.

pub(crate) mod explain;
pub(crate) mod jobs;
pub(crate) mod names;
pub(crate) mod relay;
pub(crate) mod slots;
pub(crate) mod store;
