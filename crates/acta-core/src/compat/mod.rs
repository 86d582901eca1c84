//! What earlier releases offered, as aliases of and conversions to the forms that the engine uses.

pub(crate) mod definition;
pub(crate) mod explain;
pub(crate) mod jobs;
pub(crate) mod names;
pub(crate) mod query;
pub(crate) mod settings;
