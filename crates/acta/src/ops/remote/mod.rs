//! A ledger behind a server, for `orchestrator --server`.
//!
//! The client runs the same operations and worker loop as on a local ledger. Its store sends reads and a robot's writes to
//! the server. An operation that audits or keeps records is sent whole, so a client needs no access to either. The server
//! checks the token's rights for each call, by the same rules as for its HTTP API.

mod calls;
mod client;
mod host;
mod reading;
#[cfg(test)]
mod released;
mod store;
mod uploads;

pub(crate) use calls::{Call, ScheduleChange, UploadStep};
pub(crate) use client::Remote;

/// What the command line and the server need.
pub mod api {
    pub use super::calls::Request;
    pub use super::client::{Transport, Undelivered, connect};
    pub use super::host::{Host, refusal};

    /// The route. The number changes only with a message that the previous release would misread.
    pub const PATH: &str = "/remote/1";
    /// The type of requests and answers.
    pub const MEDIA_TYPE: &str = "application/vnd.acta.remote";
    /// The largest body that a server reads into memory.
    pub const MAX_REQUEST_BYTES: usize = 32 << 20;
}
