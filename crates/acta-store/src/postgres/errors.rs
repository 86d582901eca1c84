//! Translates PostgreSQL errors into ledger errors.

use acta_core::interface::Openness;
use acta_core::model::{check_budget, check_lease, check_priority};
use acta_core::{Error, Family, Span};
use serde::Deserialize;
use tokio_postgres::error::{DbError, SqlState};

/// The error detail that `acta._refuse` raises.
#[derive(Debug, Deserialize)]
struct Refused {
    code: String,
    #[serde(default)]
    what: String,
    #[serde(default)]
    given: String,
    #[serde(default)]
    existing: String,
    index: Option<usize>,
}

/// The SQLSTATE prefix of the ledger's own errors. The last digit gives the kind, for callers that ignore the detail.
const REFUSED: &str = "ACTA";

/// The fields that `acta._refuse_link` can reject.
const LINK_FIELDS: [&str; 13] = [
    "metadata",
    "cost",
    "attachments",
    "after",
    "always",
    "ref",
    "parent",
    "lane",
    "onDuplicate",
    "depth",
    "number of dependencies",
    "number of children",
    "number of steps",
];

/// A server error, independent of the driver.
pub(super) struct ServerError<'e> {
    /// The SQLSTATE.
    pub(super) code: &'e str,
    pub(super) message: &'e str,
    pub(super) detail: Option<&'e str>,
}

impl<'e> From<&'e DbError> for ServerError<'e> {
    fn from(server_error: &'e DbError) -> Self {
        Self { code: server_error.code().code(), message: server_error.message(), detail: server_error.detail() }
    }
}

/// Translates a driver error. `place` is the ledger's URL, and `family` the kind of the queue concerned.
pub(super) fn translate(place: &str, family: Option<Family>, error: &tokio_postgres::Error) -> Error {
    match error.as_db_error() {
        Some(server_error) => of_database(place, family, &server_error.into()),
        // A column has an unexpected type or value.
        None if !error.is_closed() && error.to_string().contains("deserializing") => {
            Error::Unreadable { place: place.into(), why: with_source(error) }
        }
        None if has_unknown_issuer(error) => {
            Error::misconfigured(place, format!("{}; name its issuer with sslrootcert=FILE", with_source(error)))
        }
        None if is_misconfigured(error) => Error::misconfigured(place, with_source(error)),
        None => unavailable(place, with_source(error)),
    }
}

/// Whether the connection settings are wrong. The driver exposes these causes only as text.
fn is_misconfigured(error: &tokio_postgres::Error) -> bool {
    let text = with_source(error);
    ["does not support TLS", "invalid peer certificate", "invalid configuration"]
        .iter()
        .any(|cause| text.contains(cause))
}

pub(super) fn unavailable(place: &str, why: String) -> Error {
    Error::Unavailable { place: place.into(), why }
}

fn has_unknown_issuer(error: &tokio_postgres::Error) -> bool {
    let of_socket = std::error::Error::source(error).and_then(|source| source.downcast_ref::<std::io::Error>());
    let of_tls = of_socket.and_then(std::io::Error::get_ref).and_then(|source| source.downcast_ref());
    matches!(of_tls, Some(rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer)))
}

fn with_source(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    }
}

pub(super) fn of_database(place: &str, family: Option<Family>, server_error: &ServerError<'_>) -> Error {
    let (place, message) = (place.to_owned(), server_error.message);
    if server_error.code.starts_with(REFUSED) {
        let refusal = server_error.detail.and_then(|detail| serde_json::from_str(detail).ok());
        return match refusal {
            Some(refusal) => refused(place, family, &refusal, message),
            None => Error::Unreadable { place, why: message.into() },
        };
    }
    let class = server_error.code.get(..2).unwrap_or_default();
    match SqlState::from_code(server_error.code) {
        SqlState::UNDEFINED_TABLE | SqlState::UNDEFINED_FUNCTION | SqlState::INVALID_SCHEMA_NAME => {
            let why = format!("{message}; run `orchestrator migrate` to create or upgrade the ledger");
            Error::Unreadable { place, why }
        }
        SqlState::INSUFFICIENT_PRIVILEGE if message.ends_with("schema acta") || message.ends_with("table ledger") => {
            let why = format!(
                "{message}; connect as the ledger's owner, who can admit a role with SELECT acta.grant_to('ROLE')"
            );
            Error::misconfigured(place, why)
        }
        // Authentication, an unknown database, privileges and schema mismatches.
        _ if matches!(class, "28" | "3D" | "42") => Error::misconfigured(place, message),
        SqlState::NO_ACTIVE_SQL_TRANSACTION => {
            Error::misconfigured(place, "has no open transaction; begin one, and commit it after the step")
        }
        SqlState::LOCK_NOT_AVAILABLE | SqlState::T_R_DEADLOCK_DETECTED => {
            Error::Busy { place, why: format!("an open transaction holds a lock; see pg_stat_activity ({message})") }
        }
        // Constraints repeat the rules, so a violation means inconsistent data.
        SqlState::T_R_SERIALIZATION_FAILURE => Error::Busy { place, why: message.into() },
        _ if class == "23" => {
            Error::Unreadable { place, why: format!("the change violates a constraint of the ledger: {message}") }
        }
        SqlState::CHARACTER_NOT_IN_REPERTOIRE | SqlState::UNTRANSLATABLE_CHARACTER => {
            Error::invalid("text", message, "contains a character that PostgreSQL cannot store")
        }
        _ => Error::Unavailable { place, why: format!("{message} ({})", server_error.code) },
    }
}

fn refused(place: String, family: Option<Family>, refusal: &Refused, message: &str) -> Error {
    let error = match refusal.code.as_str() {
        "case" => Error::CaseDiffers {
            what: if refusal.what == "queue" { "queue" } else { "name" },
            given: refusal.given.clone(),
            existing: refusal.existing.clone(),
        },
        "missing" => Error::not_found(if refusal.what == "queue" { "queue" } else { "job" }, &refusal.given),
        "closed" => {
            let openness: Option<Openness> = serde_json::from_str(&refusal.given).ok();
            return match openness.map(|openness| openness.check(&place)) {
                Some(Err(closed)) => closed,
                _ => Error::Unavailable { place, why: message.into() },
            };
        }
        "full" => match (refusal.given.parse(), refusal.existing.parse()) {
            (Ok(queue), Ok(cap)) => Error::queue_full(&queue, cap),
            _ => Error::Busy { place, why: message.into() },
        },
        "format" => return Error::not_admitted(place, refusal.given.parse().unwrap_or(u32::MAX)),
        "cancelled" => Error::coded_conflict(crate::CANCELLED, message),
        "reused" => Error::conflict(message),
        "refused" if refusal.what == "job" => Error::conflict(message),
        "link" => {
            let what = LINK_FIELDS.into_iter().find(|field| *field == refusal.what);
            Error::invalid(what.unwrap_or("job"), &refusal.given, &refusal.existing)
        }
        "invalid" => {
            validation_error(family, refusal).unwrap_or_else(|| Error::invalid("job", &refusal.given, message))
        }
        _ => return Error::Unavailable { place, why: message.into() },
    };
    match refusal.index {
        Some(index) => error.at(index),
        None => error,
    }
}

/// Repeats the failed check in `acta-core`, so that every provider gives the same message.
fn validation_error(family: Option<Family>, refusal: &Refused) -> Option<Error> {
    let number: i64 = refusal.given.parse().ok()?;
    match refusal.what.as_str() {
        "priority" => check_priority(family?, u8::try_from(number).unwrap_or(u8::MAX)).err(),
        "maxAttempts" => check_budget(u32::try_from(number).ok()).err(),
        "cost" => Some(Error::invalid("cost", &refusal.given, &refusal.existing)),
        "lease" => check_lease(Some(Span::from_millis(number))).err(),
        _ => None,
    }
}
