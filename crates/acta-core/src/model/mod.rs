//! Jobs and queues: their fields, settings, limits and transitions.

pub(crate) mod attributes;
pub mod bounded;
pub(crate) mod definition;
pub(crate) mod explain;
pub mod gate;
pub(crate) mod grouping;
pub(crate) mod history;
pub mod item;
pub(crate) mod job;
pub mod limit;
pub mod log;
#[cfg(feature = "openapi")]
mod openapi;
pub(crate) mod policy;
pub(crate) mod process;
pub(crate) mod queue;
pub(crate) mod queue_config;
pub(crate) mod retention;
pub(crate) mod search;
pub(crate) mod spec;
pub(crate) mod stats;
pub mod successor_lanes;
pub(crate) mod transition;
pub mod trend;
pub mod unknown;
pub mod waits;
pub(crate) mod workflow;

pub(crate) use attributes::*;
pub(crate) use definition::*;
pub(crate) use explain::*;
pub(crate) use gate::*;
pub(crate) use history::*;
pub(crate) use job::*;
pub(crate) use limit::*;
pub(crate) use policy::*;
pub(crate) use queue::*;
pub(crate) use queue_config::*;
pub(crate) use retention::*;
pub(crate) use spec::*;
pub(crate) use stats::*;
pub(crate) use transition::*;
pub(crate) use trend::*;
pub(crate) use workflow::*;
