//! A ledger behind a server, for `orchestrator --server`.
//!
//! The client runs the same operations and worker loop as on a local ledger. Its store sends reads and a robot's writes
//! to the server. [`Performer`] sends the other operations whole, and the server runs them with the token's rights.

mod calls;
mod client;
mod declare;
mod host;
mod perform;
mod reading;
#[cfg(test)]
mod released;
mod store;
mod uploads;

pub(crate) use calls::ScheduleChange;
pub(crate) use client::Remote;
pub(crate) use perform::Performer;

/// The parts that the command line and the server use.
pub mod api {
    pub use super::calls::{Request, answer};
    pub use super::client::{Transport, Undelivered, call, connect};
    pub use super::host::{Host, refusal};
    pub use super::perform::key_to_send;
    pub use crate::ops::audit::Author;

    /// The route. The number changes only with a message that the previous release would misread.
    pub const PATH: &str = "/remote/1";
    /// The media type of requests and responses.
    pub const MEDIA_TYPE: &str = "application/vnd.acta.remote";
    /// The largest body that a server reads into memory.
    pub const MAX_REQUEST_BYTES: usize = 32 << 20;
}
