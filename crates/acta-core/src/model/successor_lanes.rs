//! The names of the lane that a job without one shares with its debounced successor.

use crate::value::{JobId, Label};

const PREFIX: &str = "after:";

/// The name that is tried first.
pub fn first(job: &JobId) -> Label {
    Label::trusted(format!("{PREFIX}{job}"))
}

/// The name to try if a user's lane has this one.
pub fn next(taken: &Label) -> Label {
    Label::trusted(format!("{taken}+"))
}
