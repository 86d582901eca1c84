//! What a process has seen of outages. The ledger counts a worker's silence only outside them.

use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use acta_core::interface::{ClaimOptions, Contact};
use acta_core::model::{Holder, HolderId};
use acta_core::{Namespace, Result, Timestamp};

use crate::Ledger;

/// A longer gap may have been an outage. Maintenance runs every second, and an idle client asks every two.
const MAX_GAP_MS: i64 = 3_000;
/// The state that the handles of a ledger share.
#[derive(Default)]
pub(crate) struct Contacts {
    /// From the first to the last of an unbroken series of successful calls.
    direct: Option<Range<Timestamp>>,
    /// The same for the requests that workers have sent to this process.
    served: Option<Range<Timestamp>>,
    pub(crate) callers: crate::ops::claims::deaths::Callers,
}

fn if_recent(period: Option<&Range<Timestamp>>, now: Timestamp) -> Option<Range<Timestamp>> {
    period.filter(|period| now.since_ms(period.end) <= MAX_GAP_MS).cloned()
}

fn extend(period: &mut Option<Range<Timestamp>>, now: Timestamp) {
    *period = Some(if_recent(period.as_ref(), now).map_or(now, |period| period.start)..now);
}

pub(crate) fn lock(contacts: &Mutex<Contacts>) -> MutexGuard<'_, Contacts> {
    contacts.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Ledger {
    /// Notes whether a call has reached the ledger.
    pub(crate) fn note_call<T>(&self, answer: Result<T>) -> Result<T> {
        match &answer {
            Err(error) if error.is_unavailable() && !error.is_busy() => lock(self.contacts()).direct = None,
            _ => extend(&mut lock(self.contacts()).direct, self.clock().now()),
        }
        answer
    }

    /// Notes that a worker's request has reached this server.
    #[doc(hidden)]
    pub fn note_request(&self) {
        extend(&mut lock(self.contacts()).served, self.clock().now());
    }

    fn contact(&self) -> Contact {
        let (contacts, now, mut contact) = (lock(self.contacts()), self.clock().now(), Contact::default());
        let since = if_recent(contacts.direct.as_ref(), now).map_or(now, |period| period.start);
        contact.direct = Some(since..now);
        contact.served = if_recent(contacts.served.as_ref(), now).map(|period| period.start.max(since)..period.end);
        contact
    }

    /// Processes a queue's due jobs.
    pub(crate) async fn recover(&self, queue: Namespace) -> Result<usize> {
        if !self.knows_holders() {
            return self.store().recover(queue, Contact::unbroken()).await;
        }
        self.note_call(self.store().recover(queue, self.contact()).await)
    }

    /// Completes the options of a claim by this worker, or by another kind of claimer.
    pub(crate) fn identify(&self, mut options: ClaimOptions, id: Option<HolderId>) -> ClaimOptions {
        options.holder = id.filter(|_| self.knows_holders()).map(|id| Holder::new(id, self.is_serving()));
        options.contact = self.contact();
        options.contact.is_direct_worker = id.is_some() && !self.is_serving();
        options
    }
}
