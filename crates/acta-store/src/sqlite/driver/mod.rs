//! Drivers that support enqueuing in the application's transaction.

#[cfg(feature = "rusqlite")]
mod rusqlite;
#[cfg(feature = "sqlx-sqlite")]
mod sqlx;

use ::rusqlite::ErrorCode;
use acta_core::Error;

use super::errors;

/// Translates an error on the caller's connection, whose busy timeout the caller controls.
fn of_caller(place: &str, code: Option<ErrorCode>, message: &dyn std::fmt::Display) -> Error {
    match code {
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => Error::Unavailable {
            place: place.to_owned(),
            why: format!(
                "another connection is writing ({message}); to wait for it, set a busy timeout and start the \
                 transaction with BEGIN IMMEDIATE"
            ),
        },
        code => errors::of_code(place, code, message),
    }
}
