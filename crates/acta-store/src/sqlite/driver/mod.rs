//! Drivers that support enqueuing in the application's transaction.

#[cfg(feature = "rusqlite")]
mod rusqlite;
#[cfg(feature = "sqlx-sqlite")]
mod sqlx;

use ::rusqlite::ErrorCode;
use acta_core::Error;

use super::fault;

/// Translates an error on the caller's connection, whose busy timeout the caller controls.
fn of_caller(place: &str, code: Option<ErrorCode>, message: &dyn std::fmt::Display) -> Error {
    match code {
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => Error::Unavailable {
            place: place.to_owned(),
            why: format!(
                "somebody else is writing ({message}); begin the transaction with BEGIN IMMEDIATE, on a connection with a busy \
                 timeout, and it waits for its turn"
            ),
        },
        code => fault::of_code(place, code, message),
    }
}
