//! The drivers supported for enqueueing in a caller's transaction.

#[cfg(feature = "sqlx-postgres")]
mod sqlx;
#[cfg(feature = "tokio-postgres")]
mod tokio;
