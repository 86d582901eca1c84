//! Translates SQLite errors to ledger errors.

use acta_core::Error;
use rusqlite::ErrorCode;

/// Translates a rusqlite error. `place` is the ledger's file.
pub(super) fn translate(place: &str, error: &rusqlite::Error) -> Error {
    of_code(place, error.sqlite_error_code(), error)
}

/// Translates an error from any driver. An error without a code is a decoding failure.
pub(super) fn of_code(place: &str, code: Option<ErrorCode>, error: &dyn std::fmt::Display) -> Error {
    let place = place.to_owned();
    match code {
        Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => {
            Error::Unreadable { place, why: format!("{error}; restore it from a backup, nothing was written") }
        }
        Some(ErrorCode::ConstraintViolation) => {
            Error::Unreadable { place, why: format!("a ledger constraint was violated: {error}") }
        }
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => {
            Error::Unavailable { place, why: format!("another process has held the lock for too long ({error})") }
        }
        Some(ErrorCode::ReadOnly | ErrorCode::PermissionDenied) => Error::misconfigured(place, error.to_string()),
        Some(_) => Error::Unavailable { place, why: error.to_string() },
        None => Error::Unreadable { place, why: error.to_string() },
    }
}
