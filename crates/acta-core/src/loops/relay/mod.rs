//! Relay policy: validation of outbox rows, handling of rejections, and poll timing.
//!
//! A [`Source`] stores the rows and applies these decisions. This module does no I/O and reads no clock.

mod backoff;
mod batch;
mod pacing;
mod row;
mod source;
mod staged;
mod validation;

use std::time::Duration;

use crate::model::Span;
use crate::value::{Error, Result};

pub use backoff::QueueBackoff;
pub use batch::{Cut, Deliverable, batches, cut, take_followers};
pub use pacing::{IDLE, Pace, PollOutcome, RejectionAction, after_refusal};
pub use row::{Delivery, Row, delivery_key, new_message};
pub use source::{
    DiscardAudit, Discarded, OutboxStats, PollResult, QuarantineFilter, Quarantined, RelayLease, Requeue, Source,
};
pub use staged::Staged;
pub use validation::Polled;

pub use crate::model::retention::is_delivery_key;

/// Default duration of a relay's exclusive lease on an outbox. If the relay crashes, delivery stalls for up to this
/// long. The lease is renewed after a third of its duration.
pub const HOLD: Span = Span::of(Duration::from_secs(10));
/// Minimum lease duration. With less, the relay would spend most of its time renewing.
const MIN_LEASE: Span = Span::of(Duration::from_millis(100));
/// Maximum lease duration. Also limits how long other relays are locked out if the source's clock is set back.
pub const MAX_LEASE: Span = Span::of(Duration::from_mins(5));
/// Timeout for a call to the ledger.
pub const PATIENCE: Duration = Duration::from_secs(15);
/// Maximum number of rows delivered at once.
pub const MAX_TAKEN: usize = 1_000;
/// Number of rejections after which a row is quarantined.
pub const MAX_REFUSALS: u32 = 5;
/// How long the ledger is guaranteed to remember a delivery. A row that may have been delivered longer ago cannot be
/// deduplicated, so it is quarantined.
pub const DEDUP_WINDOW: Span = Span::of(Duration::from_hours(89 * 24));

/// Rejects a lease duration that is out of range.
pub fn check_relay_lease(hold: Span) -> Result<()> {
    if (MIN_LEASE..=MAX_LEASE).contains(&hold) {
        return Ok(());
    }
    Err(Error::invalid("hold", &hold.to_string(), format!("is not between {MIN_LEASE} and {MAX_LEASE}")))
}

/// The reason for quarantining a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The row is not a valid job. Contains the validation error.
    Malformed(String),
    /// The row reached the rejection limit. Contains the ledger's last error.
    Refused(String),
    /// Another process closed the delivery in order to quarantine or discard the row, but did not update the outbox.
    Closed,
    /// The row is too old to determine whether it was delivered.
    OutcomeUnknown,
}

impl std::fmt::Display for Reason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Malformed(what) => write!(f, "malformed: {what}"),
            Self::Refused(what) => write!(f, "refused {MAX_REFUSALS} times; last error: {what}"),
            Self::Closed => {
                write!(f, "closed: an earlier attempt to quarantine or discard this row blocked its delivery")
            }
            Self::OutcomeUnknown => write!(
                f,
                "outcome unknown: the row may have been delivered more than {} days ago, and the ledger keeps no delivery records that old",
                DEDUP_WINDOW.as_millis() / 86_400_000
            ),
        }
    }
}
