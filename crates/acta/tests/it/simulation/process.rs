//! A simulated process: a paused runtime of its own, and an unreliable connection to the ledger.
//!
//! A process runs only while it is stepped. Dropping it is a kill.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

#[allow(clippy::wildcard_imports, reason = "the generated methods use the types of every call")]
use acta_core::{
    explain::*, history::Entry, limit::*, memory::Common, rows::KeyRecord, store::*, trend::*, workflow::*, *,
};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

pub(super) const STEP_MS: i64 = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The process does not run.
    Freeze,
    /// Calls are refused.
    Outage,
    /// Calls wait until it ends.
    Silence,
    /// Calls take effect, and then fail.
    LostReplies,
}

#[derive(Debug, Default)]
pub(super) struct Condition {
    /// Each fault, with its start and its end.
    pub(super) faults: Vec<(Fault, Timestamp, Timestamp)>,
    pub(super) stopped_at: Option<Timestamp>,
    /// The number of the job that has crashed it.
    pub(super) crashed_by: Option<u64>,
    pub(super) is_killed: bool,
    pub(super) claimed_without_demand: bool,
}

/// The part of a process that its handlers and the judge see too.
pub(super) struct Connection {
    pub(super) name: String,
    pub(super) has_key: bool,
    pub(super) clock: Arc<ManualClock>,
    pub(super) store: Arc<dyn Store>,
    /// The runtime in real time, for a store that does I/O. Virtual time stands still during its calls.
    pub(super) io: Option<Handle>,
    pub(super) condition: Mutex<Condition>,
    pub(super) stop: Notify,
}

impl Connection {
    pub(super) fn condition(&self) -> MutexGuard<'_, Condition> {
        self.condition.lock().unwrap()
    }

    /// Sends SIGTERM.
    pub(super) fn terminate(&self) {
        self.condition().stopped_at.get_or_insert(self.clock.now());
        self.stop.notify_one();
    }

    /// Whether it had this fault, or any, at some time in this period.
    pub(super) fn had(&self, only: Option<Fault>, from: Timestamp, to: Timestamp) -> bool {
        let condition = self.condition();
        condition
            .faults
            .iter()
            .any(|(fault, start, end)| only.is_none_or(|only| only == *fault) && *start <= to && from <= *end)
    }

    fn has(&self, fault: Fault) -> bool {
        self.had(Some(fault), self.clock.now(), self.clock.now())
    }

    /// A process that has crashed does nothing more in the rest of its step.
    pub(super) async fn unless_crashed(&self) {
        if self.condition().crashed_by.is_some() {
            std::future::pending::<()>().await;
        }
    }

    /// Checks that a claim succeeds only in a queue that had demand.
    async fn exchange_on_demand(
        &self,
        wave: Option<Wave>,
        claim: Claim,
        options: ClaimOptions,
    ) -> Result<(Vec<Result<SettleAnswer>>, ClaimAnswer)> {
        let (queue, settles) =
            (claim.namespace.clone(), wave.as_ref().is_some_and(|wave| !wave.settlements.is_empty()));
        let has_demand = settles || self.store.demand(vec![queue.clone()]).await? != [0];
        let (settled, answer) = self.store.exchange_with(wave, claim, options).await?;
        let has_jobs = matches!(answer.outcome, ClaimOutcome::Claimed(_));
        self.condition().claimed_without_demand |= has_jobs && !has_demand;
        Ok((settled, answer))
    }

    async fn call<T: Send>(&self, call: impl Future<Output = Result<T>> + Send) -> Result<T> {
        tokio::task::yield_now().await;
        while self.has(Fault::Silence) {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        self.unless_crashed().await;
        if self.has(Fault::Outage) {
            return Err(Error::Unavailable { place: "the ledger".into(), why: "is out of reach".into() });
        }
        let answer = match &self.io {
            Some(io) => std::thread::scope(|scope| scope.spawn(|| io.block_on(call)).join().unwrap()),
            None => call.await,
        };
        if self.has(Fault::LostReplies) {
            Err(Error::outcome_unknown("the ledger", "the reply was lost"))
        } else {
            answer
        }
    }
}

macro_rules! unreliably {
    ($this:ident.exchange_with($wave:ident, $claim:ident, $options:ident)) => {
        $this.call($this.exchange_on_demand($wave, $claim, $options)).await
    };
    // Notifications in real time would not replay, so those workers only poll.
    ($this:ident.changed($queue:ident, $seen:ident)) => {
        if $this.io.is_some() { std::future::pending().await } else { $this.store.changed($queue, $seen).await }
    };
    ($this:ident.$method:ident($($argument:ident),*)) => { $this.call($this.store.$method($($argument),*)).await };
}

#[allow(deprecated)]
impl Store for Connection {
    forward_store!(unreliably);

    fn is_parallel(&self) -> bool {
        false
    }
}

pub(super) struct Process {
    pub(super) link: Arc<Connection>,
    runtime: Runtime,
    main: JoinHandle<Result<()>>,
    /// The time that has passed while it was frozen.
    missed: Duration,
}

impl Process {
    pub(super) fn start(link: Arc<Connection>, main: impl Future<Output = Result<()>> + Send + 'static) -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        Self { link, main: runtime.spawn(main), runtime, missed: Duration::ZERO }
    }

    /// Lets one step of time pass, and returns whether the process is still alive.
    pub(super) fn step(&mut self) -> bool {
        let step = Duration::from_millis(STEP_MS.cast_unsigned());
        if self.link.condition().is_killed {
            return false;
        } else if self.link.has(Fault::Freeze) {
            self.missed += step;
            return true;
        }
        let ended = self.runtime.block_on(async {
            if !self.missed.is_zero() {
                tokio::time::advance(std::mem::take(&mut self.missed)).await;
            }
            tokio::time::timeout(step, &mut self.main).await
        });
        ended.map(|ended| ended.unwrap().unwrap()).is_err() && self.link.condition().crashed_by.is_none()
    }
}
