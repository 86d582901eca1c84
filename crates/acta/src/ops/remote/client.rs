//! Sends calls, and retries them while the server is unreachable.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use acta_core::wire::Wire;
use acta_core::{Clock, Error, Label, Namespace, Result};
use async_trait::async_trait;
use tokio::time::{Instant, sleep};

use super::api::MAX_REQUEST_BYTES;
use super::calls::{Call, LONGEST_WAIT, Request, frame, unframe};
use crate::Ledger;
use crate::ops::Author;

const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));
/// The extra timeout for each byte of a request, which suits a connection of 0.4 Mbit/s.
const PER_BYTE: Duration = Duration::from_micros(20);

/// After this many short tries without a response, a worker takes its server for slow rather than frozen.
const SHORT_TRIES: u32 = 4;

/// Carries messages to a server and back.
#[async_trait]
pub trait Transport: Send + Sync {
    /// The server's address, for errors.
    fn place(&self) -> &str;

    /// Names the workers that can report each other's deaths, once the server has answered. That is the ledger's id, and
    /// after a space the token, because a token can report only its own workers.
    fn circle(&self) -> Option<String> {
        None
    }

    /// Sends a message once and returns the response, which must begin within `timeout`.
    async fn send(&self, message: Arc<[u8]>, timeout: Duration) -> Result<Vec<u8>, Undelivered>;
}

/// Why a message got no response.
#[derive(Debug)]
pub enum Undelivered {
    /// The server has not acted on it.
    NotSent(String),
    /// The server may have acted on it.
    Unanswered(String),
    /// Sending it again would not help.
    Refused(Error),
}

/// The store of a ledger behind a server.
pub(crate) struct Remote {
    pub(crate) transport: Box<dyn Transport>,
    patience: Duration,
    /// How many heartbeats, and how many other calls, have timed out since their last quick response.
    silences: [AtomicU32; 2],
    /// This process's worker name, if it is a worker.
    pub(super) worker: Option<Label>,
    /// The idempotency key of a claim whose response was lost. Its queue's next claim reuses it to get the same jobs.
    pub(super) unanswered: Mutex<BTreeMap<Namespace, Label>>,
    /// For each queue, the latest change token of each server process behind the address.
    pub(super) seen: Mutex<BTreeMap<Namespace, BTreeMap<String, u64>>>,
}

/// Opens the ledger behind a server. Calls retry for up to `patience`, except those that a `worker` retries itself.
pub fn connect(
    transport: Box<dyn Transport>,
    clock: Arc<dyn Clock>,
    patience: Duration,
    worker: Option<Label>,
) -> Ledger {
    let (silences, unanswered, seen) = Default::default();
    let remote = Remote { transport, patience, silences, worker, unanswered, seen };
    Ledger::behind(Arc::new(remote), clock)
}

impl Remote {
    pub(super) async fn call<T: Wire>(&self, call: Call) -> Result<T> {
        Ok(self.send(Request { call, author: None, chunk: Vec::new() }).await?.0)
    }

    /// A call that is recorded with the ledger's actor and reason.
    pub(super) async fn act<T: Wire>(&self, ledger: &Ledger, call: Call) -> Result<T> {
        Ok(self.send(Request { call, author: Some(Author::clone(ledger.author())), chunk: Vec::new() }).await?.0)
    }

    /// Returns the response, and the chunk that follows it.
    pub(super) async fn send<T: Wire>(&self, request: Request) -> Result<(T, Vec<u8>)> {
        self.read(&self.exchange_messages(request).await?)
    }

    fn read<T: Wire>(&self, answer: &[u8]) -> Result<(T, Vec<u8>)> {
        let (result, chunk) = unframe::<Result<T>>(answer)
            .map_err(|error| Error::misconfigured(self.transport.place(), format!("its {error}")))?;
        Ok((result?, chunk.to_vec()))
    }

    async fn exchange_messages(&self, request: Request) -> Result<Vec<u8>> {
        let (is_repeatable, timeout) = (request.call.is_repeatable(), request.call.timeout());
        let is_impatient = self.worker.is_some() && request.call.is_of_worker_loop();
        let silences = &self.silences[usize::from(matches!(request.call, Call::Heartbeat { .. }))];
        let short = request.call.short_timeout().filter(|_| self.worker.is_some());
        let message: Arc<[u8]> = request.encode().into();
        let transfer = transfer_time(&message)?;
        let send = || async {
            let (start, is_short) = (Instant::now(), silences.load(Relaxed) < SHORT_TRIES);
            let limit = short.filter(|_| is_short).unwrap_or(timeout) + transfer;
            let answer = self.transport.send(Arc::clone(&message), limit).await;
            match short.map(|short| start.elapsed() >= short) {
                Some(true) if answer.is_err() => _ = silences.fetch_add(1, Relaxed),
                Some(false) if answer.is_ok() => silences.store(0, Relaxed),
                _ => {}
            }
            answer
        };
        let patience = if is_impatient { Duration::ZERO } else { self.patience };
        self.deliver(send, patience, is_repeatable).await
    }

    async fn deliver<F: Future<Output = Result<Vec<u8>, Undelivered>>>(
        &self,
        send: impl Fn() -> F,
        patience: Duration,
        is_repeatable: bool,
    ) -> Result<Vec<u8>> {
        let (place, end) = (self.transport.place(), Instant::now() + patience);
        let (mut pause, mut may_have_arrived) = (PAUSES.0, false);
        loop {
            let why = match send().await {
                Ok(answer) => return Ok(answer),
                Err(Undelivered::Refused(error)) => return Err(error),
                Err(Undelivered::NotSent(why)) => why,
                Err(Undelivered::Unanswered(why)) => {
                    may_have_arrived = true;
                    why
                }
            };
            if Instant::now() + pause > end || (may_have_arrived && !is_repeatable) {
                return Err(if may_have_arrived {
                    Error::outcome_unknown(place, &why)
                } else {
                    Error::Unavailable { place: place.into(), why }
                });
            }
            if pause == PAUSES.0 {
                tracing::warn!("{place}: {why}; trying again for up to {} s", patience.as_secs());
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSES.1);
        }
    }
}

/// Refuses a message that no server would take.
fn transfer_time(message: &[u8]) -> Result<Duration> {
    if message.len() > MAX_REQUEST_BYTES {
        let why = format!("is more than the {} MiB that a server takes; split the input", MAX_REQUEST_BYTES >> 20);
        return Err(Error::invalid("request size", &format!("{} MiB", message.len().div_ceil(1 << 20)), why));
    }
    Ok(PER_BYTE * u32::try_from(message.len()).unwrap_or(u32::MAX))
}

/// Sends a call that another crate has declared to the ledger's server.
pub async fn call<T: Wire>(ledger: &Ledger, call: impl Wire, is_repeatable: bool) -> Result<T> {
    let remote = ledger.perform().remote.ok_or_else(|| Error::conflict("this ledger is not behind a server"))?;
    let message: Arc<[u8]> = frame(&(call, Author::clone(ledger.author())), &[]).into();
    let timeout = LONGEST_WAIT + transfer_time(&message)?;
    let send = || remote.transport.send(Arc::clone(&message), timeout);
    Ok(remote.read(&remote.deliver(send, remote.patience, is_repeatable).await?)?.0)
}
