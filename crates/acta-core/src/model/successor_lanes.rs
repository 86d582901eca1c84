//! Names for the lane that is created when a job without a lane gets a debounced successor.

use crate::value::{JobId, Label};

pub(crate) const PREFIX: &str = "after:";

/// The name that is tried first.
pub fn first(job: &JobId) -> Label {
    Label::trusted(format!("{PREFIX}{job}"))
}

/// The name to try next if a user's lane already has the name `taken`.
pub fn next(taken: &Label) -> Label {
    Label::trusted(format!("{taken}+"))
}
