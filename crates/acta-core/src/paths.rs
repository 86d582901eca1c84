//! The public modules that combine items from several files, or that also export the names of earlier releases.

/// Invariant checks and operator warnings for a ledger.
pub mod checks {
    pub use crate::admin::checks::*;
}

/// The error type shared by all stores.
pub mod error {
    pub use crate::value::error::{Error, Result};
}

/// Explanations of why a job is in its current state.
pub mod explain {
    pub use crate::model::explain::*;
}

/// The append-only history of failures, lost leases, waits and operator actions.
pub mod history {
    pub use crate::model::ending::{EndReason, Interruptions};
    pub use crate::model::history::{Entry, EventKind};
}

/// A job's immutable fields, mutable state and optional details.
pub mod job {
    pub use crate::model::job::*;
}

/// Validated names, labels and namespaces.
pub mod name {
    pub use crate::value::name::*;
}

/// Limits, job defaults and the back-off between attempts.
pub mod policy {
    pub use crate::model::definition::Definition;
    pub use crate::model::policy::*;
    pub use crate::model::queue_config::QueueSettings;
}

/// The outbox relay's decisions: validation of rows, handling of rejections, and poll timing.
pub mod relay {
    pub use crate::loops::relay::*;
}

/// The storage interface of the rules.
pub mod rows {
    pub use crate::model::queue::*;
    pub use crate::rules::rows::{Parking, Rows};
}

/// The worker registry and per-minute throughput of a queue.
pub mod stats {
    pub use crate::model::stats::*;
}

/// The interface that every store implements.
pub mod store {
    pub use crate::admin::copy::*;
    pub use crate::interface::claim::{
        Claim, ClaimAnswer, ClaimOptions, ClaimOutcome, EmptyClaim, EmptyReason, LeftOut, Outlook, Trace,
    };
    #[doc(hidden)]
    pub use crate::interface::contact::Contact;
    pub use crate::interface::deliver::Delivered;
    pub use crate::interface::list::{Found, LaneFilter, Overview, Page, QueueFilter};
    #[doc(hidden)]
    pub use crate::interface::scan::{Sieve, Sifted};
    pub use crate::interface::{
        amend::*, enqueue::*, failures::*, files::*, operate::*, parts::*, query::*, record::*, report::*,
        request::RequestKey, settle::*, store::Store, transfer::*,
    };
    pub use crate::model::spec::*;
}

/// A worker's decisions, as a state machine.
pub mod worker {
    pub use crate::loops::worker::*;
}

/// Dependencies and children: their limits, and the store requests that concern them.
pub mod workflow {
    pub use crate::interface::workflow::*;
    pub use crate::model::workflow::*;
}

/// Which events are possible in each state, and what they do.
pub mod transition {
    pub use crate::model::transition::*;
}
