//! Support for the Orchestrator's server and command line beyond [`crate::ops`]. It is not for applications, and may
//! change in any release.

#[cfg(all(feature = "sqlite", feature = "file", feature = "postgres"))]
mod outboxes;
#[cfg(all(feature = "sqlite", feature = "file", feature = "postgres"))]
pub mod private;
pub mod test_clock;
pub mod text;

pub use crate::access::grants;
pub use crate::access::rights;
pub use crate::access::sessions;
pub use crate::access::tokens;
pub use crate::encryption::{misfit, undecrypted};
pub use crate::freezes::FreezeWatch;
pub use crate::identity::ledger_id;
pub use crate::maintenance::admission;
pub use crate::observed::Observed;
pub use crate::ops::alerts::notifications;
pub use crate::ops::caller_ops::CallerOps;
pub use crate::ops::claims::ahead::Obstacle;
pub use crate::ops::claims::drains;
pub use crate::ops::claims::leftovers;
pub use crate::ops::claims::verdicts::Verdict;
pub use crate::ops::claims::workers::{HeldJobs, shares_name};
pub use crate::ops::imported::ImportRules;
pub use crate::ops::jobs::adding::{MAX_WARNINGS, keyless_warning};
pub use crate::ops::jobs::{phases, timeline};
pub use crate::ops::queue::bare_names::BareName;
pub use crate::ops::remote::api as remote;
pub use crate::ops::streams::emitter::Emitter;
pub use crate::ops::streams::events::StreamPage;
pub use crate::ops::streams::feed::Feed;
pub use crate::records::{Records, Stored};
pub use crate::schema::Schema;
pub use crate::signs::private_folders;
pub use crate::stop_signals::{listen as record_stop_signals, was_sent as was_sent_stop_signal};
pub use acta_core::value::sha256;
use acta_core::{Error, Result};

/// `N` bytes from the operating system's generator, in hexadecimal.
pub fn random_hex<const N: usize>() -> Result<String> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| Error::misconfigured("the random generator", error.to_string()))?;
    Ok(hex::encode(bytes))
}
