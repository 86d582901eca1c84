//! What a caller knows of the ledger's recent outages.

use std::ops::Range;

use crate::value::Timestamp;

/// The periods, up to the call, in which a caller has seen no outage. A holder's silence counts only in those.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contact {
    /// Its own calls have reached the ledger.
    pub direct: Option<Range<Timestamp>>,
    /// Workers have reached the ledger through this caller, which is a server. Absent unless one has just done so.
    pub served: Option<Range<Timestamp>>,
    /// The caller is a worker that needs no server, and has a free slot.
    pub is_direct_worker: bool,
}

impl Contact {
    /// For a caller that takes every expired lease, whatever may have been down.
    pub fn unbroken() -> Self {
        let always = Some(Timestamp::MIN..Timestamp::MAX);
        Self { direct: always.clone(), served: always, is_direct_worker: false }
    }
}
