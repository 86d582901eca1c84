//! Translates SQLite errors to ledger errors.

use acta_core::Error;
use rusqlite::ErrorCode;

/// Translates a rusqlite error. `place` is the ledger's file.
pub(super) fn translate(place: &str, fault: &rusqlite::Error) -> Error {
    of_code(place, fault.sqlite_error_code(), fault)
}

/// Translates an error from any driver. An error without a code is a decoding failure.
pub(super) fn of_code(place: &str, code: Option<ErrorCode>, fault: &dyn std::fmt::Display) -> Error {
    let place = place.to_owned();
    match code {
        Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => {
            Error::Unreadable { place, why: format!("{fault}; restore it from a backup, nothing was written") }
        }
        Some(ErrorCode::ConstraintViolation) => {
            Error::Unreadable { place, why: format!("a ledger constraint was violated: {fault}") }
        }
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => Error::Unavailable {
            place,
            why: format!("another process has held the lock for {} s ({fault})", crate::turn::PATIENCE.as_secs()),
        },
        Some(ErrorCode::ReadOnly | ErrorCode::PermissionDenied) => Error::misconfigured(place, fault.to_string()),
        Some(_) => Error::Unavailable { place, why: fault.to_string() },
        None => Error::Unreadable { place, why: fault.to_string() },
    }
}
