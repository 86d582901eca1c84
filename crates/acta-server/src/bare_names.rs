//! The header `Acta-Bare-Names`, which lists the transaction queues that a client's user has named without their kind.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use acta::Ledger;
use acta::internal::BareName;
use acta_core::{Family, Namespace};
use axum::http::{HeaderMap, StatusCode};

use crate::headers::header;
use crate::problem::Problem;

/// Each name may cost a read.
const MAX_NAMES: usize = 100;

/// The names whose queues have been seen to exist. They need no further look.
#[derive(Default)]
pub(crate) struct ClearNames(Mutex<BTreeSet<String>>);

impl ClearNames {
    /// Refuses the request if one of the names may mean a queue of another kind.
    pub(crate) async fn check(
        &self,
        ledger: &Ledger,
        headers: &HeaderMap,
        sees: impl Fn(&Namespace) -> bool + Sync,
    ) -> Result<(), Problem> {
        let Some(names) = header(headers, "acta-bare-names") else { return Ok(()) };
        for name in names.split(',').map(str::trim).take(MAX_NAMES) {
            if self.lock().contains(name) {
                continue;
            }
            let namespace = Namespace::parse_as(name, Family::TransactionQueue)?;
            if !sees(&namespace) {
                continue;
            }
            match Box::pin(BareName::of(&ledger.queue_at(&namespace), &sees)).await? {
                BareName::Existing => drop(self.lock().insert(name.to_owned())),
                BareName::New => {}
                BareName::Doubtful { message, hint } => {
                    return Err(Problem::new(StatusCode::BAD_REQUEST, format!("{message}; {hint}")));
                }
            }
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
