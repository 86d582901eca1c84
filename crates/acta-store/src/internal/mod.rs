//! Helpers that the other Acta crates share. They are not for applications, and may change in any release.

pub mod batcher;
pub mod health;

#[cfg(feature = "postgres")]
pub use crate::certificate::https_config;
pub use crate::platform::host_name;
