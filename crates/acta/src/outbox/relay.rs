//! The relay: look after look.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use acta_core::relay::{Found, HOLD, IDLE, Pace, Source, check_hold};
use acta_core::{Result, Span};
use acta_store::health::Health;
use acta_store::random::system_random;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::line::Line;
use crate::ledger::Ledger;

/// How long rows may stay undelivered, or a call unanswered, before that is logged.
const STALL: Duration = Duration::from_secs(5);

/// Carries rows from outboxes into a ledger.
///
/// Relays are peers: any number of them may work on one outbox. One has it to itself while it finds rows, the others stand by. Where it
/// dies, another one takes over in ten seconds, and what had arrived is not delivered again.
#[derive(Debug)]
pub struct Relay {
    ledger: Ledger,
    sources: Vec<Arc<dyn Source>>,
    hold: Span,
    until_idle: bool,
    look_every: Duration,
    woken: Waker,
}

impl Relay {
    /// A relay into this ledger, which has no source yet.
    pub fn new(ledger: &Ledger) -> Self {
        let woken = Waker::default();
        Self { ledger: ledger.clone(), sources: Vec::new(), hold: HOLD, until_idle: false, look_every: IDLE, woken }
    }

    /// One source more.
    pub fn source(mut self, source: Arc<dyn Source>) -> Self {
        self.sources.push(source);
        self
    }

    /// For how long a relay has an outbox to itself, instead of 10 s: so long its rows wait where it has died. 100 ms to 5 minutes.
    pub fn hold(mut self, hold: Span) -> Self {
        self.hold = hold;
        self
    }

    /// Ends when a look finds nothing that may be delivered now. Another relay's time is waited for.
    /// [`Relay::run`] then also returns a [permanent](acta_core::Error::is_permanent) error instead of retrying it.
    pub fn until_idle(mut self, until_idle: bool) -> Self {
        self.until_idle = until_idle;
        self
    }

    /// How often it looks where nobody wakes it, instead of every 50 ms: for a process that stages all rows itself.
    pub fn look_every(mut self, pause: Duration) -> Self {
        self.look_every = pause;
        self
    }

    /// What wakes it, for a process that stages rows itself.
    pub fn waker(&self) -> Waker {
        self.woken.clone()
    }

    /// Works until `shutdown` is ready, and then until what it has in hand is delivered.
    ///
    /// # Panics
    /// If the work on a source did: then that on the others is brought to its end first.
    pub async fn run(self, shutdown: impl Future<Output = ()>) -> Result<()> {
        check_hold(self.hold)?;
        let mut set = JoinSet::new();
        let ending = Arc::new(watch::Sender::new(false));
        for (index, source) in self.sources.iter().enumerate() {
            let health = Health::new(format!("relay of outbox {}", index + 1));
            let line = Line::new(Arc::clone(source), &self.ledger, self.hold, system_random()?);
            let pace = Pace::of(self.look_every);
            set.spawn(carry(line, health, pace, self.until_idle, self.woken.0.subscribe(), ending.subscribe()));
        }
        let mut shutdown = std::pin::pin!(shutdown);
        let mut result = Ok(());
        let (mut is_told, mut panicked) = (false, None);
        loop {
            tokio::select! {
                ended = set.join_next() => match ended {
                    None => break,
                    Some(Ok(ended)) => result = result.and(ended),
                    Some(Err(fault)) => {
                        panicked = fault.try_into_panic().ok();
                        ending.send_replace(true);
                    }
                },
                () = &mut shutdown, if !is_told => {
                    is_told = true;
                    ending.send_replace(true);
                }
            }
        }
        panicked.map_or(result, |panic| std::panic::resume_unwind(panic))
    }
}

/// Wakes a relay of the same process, once what it is to find has committed.
#[derive(Clone, Debug, Default)]
pub struct Waker(watch::Sender<()>);

impl Waker {
    /// Has it look at once at all of its sources; one that waits for a source or a ledger that does not answer is left to that.
    pub fn wake(&self) {
        self.0.send_replace(());
    }
}

/// Works on one source until it is told to end.
async fn carry(
    mut line: Line,
    mut health: Health,
    mut pace: Pace,
    until_idle: bool,
    mut woken: watch::Receiver<()>,
    mut ending: watch::Receiver<bool>,
) -> Result<()> {
    let (mut result, mut progressed) = (Ok(()), Instant::now());
    while !*ending.borrow_and_update() {
        woken.mark_unchanged();
        let round = watched_round(&mut line, &mut health, &ending).await;
        let queue_error = line.batches().borrow().clone();
        match round.as_ref().err().or(queue_error.as_ref()) {
            // Other queues are served until only the failing ones have rows left.
            Some(error) if until_idle && error.is_permanent() && round != Ok(Found::Something) => {
                result = Err(error.clone());
                break;
            }
            Some(error) => health.failed(error),
            None if !matches!(round, Ok(Found::Unmoved(_))) => {
                progressed = Instant::now();
                health.succeeded();
            }
            None if progressed.elapsed() >= STALL => {
                health.failed(&"pending rows are not being removed; check for row locks, triggers and row security");
            }
            None => {}
        }
        let pause_ms = match round {
            Ok(Found::Nothing) if until_idle => break,
            Ok(found) => pace.went_well(found),
            Err(_) => pace.failed(),
        };
        if pause_ms == 0 {
            continue;
        }
        tokio::select! {
            () = sleep(Duration::from_millis(pause_ms)) => {}
            Ok(()) = woken.changed(), if !pace.is_failing() => {}
            _ = ending.changed() => {}
        }
    }
    line.end().await;
    result
}

/// Runs one round, which lasts as long as rows keep coming, and logs when it hangs.
async fn watched_round(line: &mut Line, health: &mut Health, ending: &watch::Receiver<bool>) -> Result<Found> {
    let mut batches = line.batches();
    let mut round = std::pin::pin!(line.round(ending));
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
