//! The transactional outbox.
//!
//! An application inserts rows into a table in its own database, in the same transaction as the related data. After the
//! commit, a [`Relay`] delivers each row to the ledger once, in order within a lane, and deletes it.

mod closing;
mod quarantine;
mod relay;
mod round;
mod source_relay;
#[cfg(any(
    feature = "mysql-async",
    feature = "rusqlite",
    feature = "sqlx-mysql",
    feature = "sqlx-sqlite",
    feature = "sqlx-postgres",
    feature = "tokio-postgres"
))]
mod stage;

pub use acta_core::loops::relay::{
    DiscardAudit, Discarded, OutboxStats, PollResult, QuarantineFilter, Quarantined, Reason, RelayLease, Requeue, Row,
    Source,
};
pub use acta_store::outbox::{Dialect, TableName, open};
pub use quarantine::{Quarantine, Released};
pub use relay::{Relay, Waker};
#[cfg(any(
    feature = "mysql-async",
    feature = "rusqlite",
    feature = "sqlx-mysql",
    feature = "sqlx-sqlite",
    feature = "sqlx-postgres",
    feature = "tokio-postgres"
))]
pub use stage::Outbox;
