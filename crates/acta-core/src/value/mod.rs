//! Validated values: names, ids, times, JSON and errors.

pub(crate) mod attachment;
pub mod clock;
pub(crate) mod digest;
pub mod envelope;
pub(crate) mod error;
pub(crate) mod format;
pub mod id;
pub mod json;
pub(crate) mod name;
pub(crate) mod pointer;
pub mod random;
pub mod state;
pub mod traceparent;

pub(crate) use attachment::*;
pub(crate) use clock::*;
pub(crate) use digest::*;
pub(crate) use error::*;
pub(crate) use format::*;
pub(crate) use id::*;
pub(crate) use json::*;
pub(crate) use name::*;
pub(crate) use random::*;
pub(crate) use state::*;
pub(crate) use traceparent::*;
