//! The relay's polling loop.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use acta_core::loops::relay::{HOLD, IDLE, Pace, PollOutcome, Source, check_relay_lease};
use acta_core::{Result, Span};
use acta_store::health::Health;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::source_relay::SourceRelay;
use crate::ledger::Ledger;
use crate::maintenance::admission::Role;
use crate::shutdown::{Shutdown, run_with_shutdown};

/// How long rows may stay undelivered, or a call may hang, before that is logged.
const STALL: Duration = Duration::from_secs(5);

/// Delivers rows from outboxes to a ledger.
///
/// Any number of relays may serve one outbox. One holds an exclusive lease while it finds rows, and the others stand
/// by. If it crashes, another takes over within ten seconds without duplicating jobs.
#[derive(Debug)]
pub struct Relay {
    ledger: Ledger,
    sources: Vec<Arc<dyn Source>>,
    hold: Span,
    until_idle: bool,
    poll_interval: Duration,
    woken: Waker,
}

impl Relay {
    /// Creates a relay to `ledger`, with no sources.
    pub fn new(ledger: &Ledger) -> Self {
        let woken = Waker::default();
        Self { ledger: ledger.clone(), sources: Vec::new(), hold: HOLD, until_idle: false, poll_interval: IDLE, woken }
    }

    /// Adds a source.
    pub fn source(mut self, source: Arc<dyn Source>) -> Self {
        self.sources.push(source);
        self
    }

    /// Sets the duration of the exclusive lease, from 100 ms to 5 minutes (default 10 s). If the relay crashes,
    /// delivery stalls for up to this long.
    pub fn hold(mut self, hold: Span) -> Self {
        self.hold = hold;
        self
    }

    /// Stops when a poll finds no deliverable rows, after waiting out any other relay's lease. [`Relay::run`] then also
    /// returns a [permanent](acta_core::Error::is_permanent) error instead of retrying it.
    pub fn until_idle(mut self, until_idle: bool) -> Self {
        self.until_idle = until_idle;
        self
    }

    /// Sets the poll interval (default 50 ms). A process that stages all rows itself can use a long interval and a
    /// [`Waker`].
    pub fn poll_interval(mut self, pause: Duration) -> Self {
        self.poll_interval = pause;
        self
    }

    /// Returns a handle that wakes the relay, for a process that stages rows itself.
    pub fn waker(&self) -> Waker {
        self.woken.clone()
    }

    /// Runs until `shutdown` completes, then finishes the deliveries in flight. It also ends, with an error, if the
    /// ledger [stops admitting](acta_core::Error::is_not_admitted) this release.
    ///
    /// # Panics
    /// If the task of a source panics, stops the other sources gracefully and then resumes the panic.
    pub async fn run(self, shutdown: impl Future<Output = ()>) -> Result<()> {
        run_with_shutdown(shutdown, |shutdown| self.start(shutdown)).await
    }

    #[inline(never)]
    fn start(self, shutdown: Shutdown) -> BoxFuture<'static, Result<()>> {
        Box::pin(self.run_until(shutdown))
    }

    async fn run_until(self, shutdown: Shutdown) -> Result<()> {
        check_relay_lease(self.hold)?;
        let role = Role::new(&self.ledger, "relay");
        let shutdown = role.refused_or(shutdown);
        role.run(self.relay_sources(shutdown)).await?
    }

    async fn relay_sources(self, shutdown: impl Future<Output = ()>) -> Result<()> {
        let mut set = JoinSet::new();
        let ending = Arc::new(watch::Sender::new(false));
        for (index, source) in self.sources.iter().enumerate() {
            let health = Health::new(format!("relay of outbox {}", index + 1));
            let relay = SourceRelay::new(Arc::clone(source), &self.ledger, self.hold, self.ledger.random()?);
            let pace = Pace::of(self.poll_interval);
            set.spawn(run_source(relay, health, pace, self.until_idle, self.woken.0.subscribe(), ending.subscribe()));
        }
        let mut shutdown = std::pin::pin!(shutdown);
        let mut result = Ok(());
        let (mut is_stopping, mut panicked) = (false, None);
        loop {
            tokio::select! {
                biased;
                ended = set.join_next() => match ended {
                    None => break,
                    Some(Ok(ended)) => result = result.and(ended),
                    Some(Err(error)) => {
                        panicked = error.try_into_panic().ok();
                        ending.send_replace(true);
                    }
                },
                () = &mut shutdown, if !is_stopping => {
                    is_stopping = true;
                    ending.send_replace(true);
                }
            }
        }
        panicked.map_or(result, |panic| std::panic::resume_unwind(panic))
    }
}

/// Wakes a relay in the same process. Use it after committing staged rows.
#[derive(Clone, Debug, Default)]
pub struct Waker(watch::Sender<()>);

impl Waker {
    /// Makes the relay poll all its sources now. Does not shorten the back-off after a failure.
    pub fn wake(&self) {
        self.0.send_replace(());
    }
}

/// Relays one source until shutdown.
async fn run_source(
    mut relay: SourceRelay,
    mut health: Health,
    mut pace: Pace,
    until_idle: bool,
    mut woken: watch::Receiver<()>,
    mut ending: watch::Receiver<bool>,
) -> Result<()> {
    let (mut result, mut progressed) = (Ok(()), Instant::now());
    while !*ending.borrow_and_update() {
        woken.mark_unchanged();
        let round = watched_round(&mut relay, &mut health, &ending).await;
        let queue_error = relay.batches().borrow().clone();
        match round.as_ref().err().or(queue_error.as_ref()) {
            // Other queues are served until only the failing ones have rows left.
            Some(error) if until_idle && error.is_permanent() && round != Ok(PollOutcome::Something) => {
                result = Err(error.clone());
                break;
            }
            Some(error) => health.failed(error),
            None if !matches!(round, Ok(PollOutcome::Unmoved(_))) => {
                progressed = Instant::now();
                health.succeeded();
            }
            None if progressed.elapsed() >= STALL => {
                health.failed(&"pending rows are not being removed; check for row locks, triggers and row security");
            }
            None => {}
        }
        let pause_ms = match round {
            Ok(PollOutcome::Nothing) if until_idle => break,
            Ok(found) => pace.record_success(found),
            Err(_) => pace.failed(),
        };
        if pause_ms == 0 {
            continue;
        }
        tokio::select! {
            biased;
            () = sleep(Duration::from_millis(pause_ms)) => {}
            Ok(()) = woken.changed(), if !pace.is_failing() => {}
            _ = ending.changed() => {}
        }
    }
    relay.end().await;
    result
}

/// Runs one round, which lasts as long as rows keep coming, and logs when it hangs.
async fn watched_round(
    relay: &mut SourceRelay,
    health: &mut Health,
    ending: &watch::Receiver<bool>,
) -> Result<PollOutcome> {
    let mut batches = relay.batches();
    let mut round = std::pin::pin!(relay.round(ending));
    loop {
        if let Ok(found) = timeout(STALL, &mut round).await {
            return found;
        }
        let batch = batches.borrow_and_update();
        match &*batch {
            _ if !batch.has_changed() => {
                health.failed(&"the outbox or the ledger is not answering; check for table locks");
            }
            Some(error) => health.failed(error),
            None => health.succeeded(),
        }
    }
}
