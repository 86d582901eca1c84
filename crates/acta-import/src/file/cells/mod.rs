//! The third stage: cells as the values that the queue's schema asks for.

mod dates;
pub(crate) mod editing;
mod evidence;
pub(crate) mod notation;
pub(crate) mod types;
