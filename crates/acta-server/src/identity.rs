//! The header `Acta-Ledger`, by which a client that has used one ledger never silently gets another.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use acta::Ledger;
use acta::internal::ledger_id;
use axum::http::{HeaderMap, HeaderValue, StatusCode};

use crate::headers::header;
use crate::problem::Problem;

pub(crate) const HEADER: &str = "acta-ledger";
/// What a client sends until it has been told the id.
const UNKNOWN: &str = "unknown";

/// A schema may be dropped and created again under an open connection. A read for each request would cost a round trip.
const MAX_AGE: Duration = Duration::from_secs(30);

/// The ledger's id, and when it was read.
#[derive(Default)]
pub(crate) struct KnownId(Mutex<Option<(String, Instant)>>);

impl KnownId {
    /// Refuses a request for another ledger. Returns the id if the client has asked for it.
    pub(crate) async fn check(&self, ledger: &Ledger, headers: &HeaderMap) -> Result<Option<HeaderValue>, Problem> {
        if headers.contains_key(HEADER) { self.require(ledger, expected(headers)).await } else { Ok(None) }
    }

    /// Returns the ledger's id, unless the client expects another.
    pub(crate) async fn require(
        &self,
        ledger: &Ledger,
        expected: Option<&str>,
    ) -> Result<Option<HeaderValue>, Problem> {
        match (self.get(ledger).await, expected) {
            (Ok(id), Some(expected)) if id != expected => Err(replaced()),
            (Ok(id), _) => Ok(HeaderValue::from_str(&id).ok()),
            (Err(error), Some(_)) => Err(error.into()),
            // A ledger that takes no writes may have no id. After any other fault, the request reports its own.
            (Err(_), None) => Ok(None),
        }
    }

    async fn get(&self, ledger: &Ledger) -> acta::Result<String> {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some((id, _)) = known.filter(|(_, read_at)| read_at.elapsed() < MAX_AGE) {
            return Ok(id);
        }
        let id = ledger_id(ledger).await?;
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some((id.clone(), Instant::now()));
        Ok(id)
    }
}

/// The id of the ledger that the client has used before.
pub(crate) fn expected(headers: &HeaderMap) -> Option<&str> {
    header(headers, HEADER).filter(|id| *id != UNKNOWN)
}

pub(crate) fn replaced() -> Problem {
    let detail = "the ledger that this client has used was deleted or replaced, with its jobs and keys; put it back, or \
        restart the application to go on without them";
    Problem::new(StatusCode::FAILED_DEPENDENCY, detail).coded("other-ledger")
}
