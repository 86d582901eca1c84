//! The released form of a [`JobQuery`].

use crate::store::{JobFilter, JobQuery};
use crate::{Error, Result};

impl JobFilter {
    /// The filter that says the same as `query`, for a store that knows only this form.
    pub(crate) fn of(query: JobQuery) -> Result<Self> {
        match query {
            JobQuery { filter, within, name: None, until: None, oldest_first: false, scan, .. }
                if within.is_empty() && scan.is_empty() =>
            {
                Ok(filter)
            }
            _ => Err(Error::unsupported("search")),
        }
    }
}
