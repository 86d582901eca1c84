//! Validated values: names, ids, times, JSON and errors.

pub(crate) mod attachment;
pub(crate) mod clock;
pub(crate) mod digest;
pub mod envelope;
pub(crate) mod error;
pub(crate) mod format;
pub(crate) mod id;
pub(crate) mod json;
pub(crate) mod name;
pub mod pointer;
pub(crate) mod random;
pub(crate) mod state;
pub(crate) mod traceparent;

pub use attachment::*;
pub use clock::*;
pub use digest::*;
pub use error::*;
pub use format::*;
pub use id::*;
pub use json::*;
pub use name::*;
pub use random::*;
pub use state::*;
pub use traceparent::*;
