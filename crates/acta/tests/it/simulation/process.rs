//! A simulated process: a paused runtime of its own, and an unreliable connection to the ledger.
//!
//! A process runs only while it is stepped. Dropping it is a kill.
//!
//! Most seconds are idle, so a process without jobs is stepped only now and then, and most maintenance calls are skipped.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use acta_core::StoreExt as _;
use acta_core::model::HolderId;
#[allow(clippy::wildcard_imports, reason = "the generated methods use the types of every call")]
use acta_core::{forward_store, interface::*, model::*, value::*};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::http::Client;
use super::slots::probation_end;

pub(super) const STEP_MS: i64 = 500;
/// How long a process is stepped after it has had something to do. This covers a poll, and a retry's back-off.
const AWAKE_MS: i64 = 7_000;
/// The time between the maintenance calls of one kind that reach the ledger.
const MAINTENANCE_MS: i64 = 20_000;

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
    /// Every process that takes this way to the ledger has an outage or a silence too.
    Downtime,
}

#[derive(Debug, Default)]
pub(super) struct Condition {
    /// Each fault, with its start and its end.
    pub(super) faults: Vec<(Fault, Timestamp, Timestamp)>,
    pub(super) stopped_at: Option<Timestamp>,
    /// The number of the job that has crashed it.
    pub(super) crashed_by: Option<u64>,
    pub(super) is_killed: bool,
    pub(super) died_at: Option<Timestamp>,
    /// The ids of its workers.
    pub(super) holders: BTreeSet<HolderId>,
    /// A job that it has claimed from a queue without demand.
    pub(super) claimed_without_demand: Option<Box<Job>>,
    /// The claims that the ledger has granted it, with the times at which they were requested and granted.
    pub(super) claims: BTreeMap<acta::Ticket, (Timestamp, Timestamp)>,
    /// When the probations of those claims are over, even if their replies were lost.
    pub(super) probation_ends_at: Option<Timestamp>,
    pub(super) running_calls: usize,
    /// How many of its requests with settlements have begun, and how many have ended.
    settles_begun: u64,
    settles_ended: u64,
    active_at: Option<Timestamp>,
    maintained_at: BTreeMap<&'static str, Timestamp>,
    /// How many claims of each queue were answered. A claim that was not is repeated under the same key.
    answered: BTreeMap<Namespace, u64>,
}

/// The part of a process that its handlers and the judge see too.
pub(super) struct Connection {
    pub(super) name: String,
    pub(super) number: usize,
    pub(super) has_key: bool,
    pub(super) client: Option<Client>,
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

    /// Whether it had a fault in this period that the others did not share.
    pub(super) fn had_own_fault(&self, from: Timestamp, to: Timestamp) -> bool {
        let faults = &self.condition().faults;
        let is_shared = |start, end| faults.contains(&(Fault::Downtime, start, end));
        faults.iter().any(|(_, start, end)| !is_shared(*start, *end) && *start <= to && from <= *end)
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

    pub(super) fn wake(&self) {
        self.condition().active_at = Some(self.clock.now());
    }

    fn is_idle(&self) -> bool {
        let (condition, since) = (self.condition(), self.clock.now().plus_ms(-AWAKE_MS));
        condition.running_calls == 0 && condition.stopped_at.is_none() && condition.active_at < Some(since)
    }

    /// Makes a maintenance call, unless it was made in a recent pass.
    async fn now_and_then<T: Default + Send>(
        &self,
        kind: &'static str,
        call: impl Future<Output = Result<T>> + Send,
    ) -> Result<T> {
        let (now, last) = (self.clock.now(), self.condition().maintained_at.get(kind).copied());
        if last.is_some_and(|at| (1..MAINTENANCE_MS).contains(&now.since_ms(at))) && !self.had(None, now, now) {
            return Ok(T::default());
        }
        self.condition().maintained_at.insert(kind, now);
        self.call(call).await
    }

    async fn counted<T>(&self, settles: bool, request: impl Future<Output = T>) -> T {
        self.condition().settles_begun += u64::from(settles);
        let answer = request.await;
        self.condition().settles_ended += u64::from(settles);
        answer
    }

    /// Records the claims, and checks that they succeed only in a queue that had demand.
    async fn watched_exchange(
        &self,
        requested_at: Timestamp,
        wave: Option<Wave>,
        claim: Claim,
        options: ClaimOptions,
    ) -> Result<(Vec<Result<SettleAnswer>>, ClaimAnswer)> {
        let (queue, settles) =
            (claim.namespace.clone(), wave.as_ref().is_some_and(|wave| !wave.settlements.is_empty()));
        let settles_before = self.condition().settles_ended;
        let saw_work = settles || self.store.demand(vec![queue.clone()]).await? != [0];
        let key = format!("{}-{}", self.number, self.condition().answered.entry(queue.clone()).or_default());
        let holder = options.holder.unwrap().id;
        self.condition().holders.insert(holder);
        let (settled, answer) = match &self.client {
            Some(client) => self.counted(settles, client.exchange(wave, (claim, holder), &key)).await?,
            None => self.store.exchange(wave, claim, options).await?,
        };
        // Another request may have freed a limit or a lane while this one was on its way.
        let has_demand = saw_work || self.condition().settles_begun > settles_before;
        let is_answered = !self.has(Fault::LostReplies);
        *self.condition().answered.entry(queue).or_default() += u64::from(is_answered);
        if let ClaimOutcome::Claimed(jobs) = &answer.outcome {
            self.wake();
            let earlier_end = self.condition().probation_ends_at;
            self.condition().probation_ends_at = jobs.iter().filter_map(probation_end).chain(earlier_end).max();
            for job in jobs {
                let claimed_at = job.standing.claimed_at.unwrap();
                let times = (requested_at.min(claimed_at), claimed_at);
                let earlier = self.condition().claims.insert(acta::Ticket::of(job), times);
                if earlier.is_none() && !has_demand && !self.needs_no_demand(job).await? {
                    self.condition().claimed_without_demand = Some(Box::new(job.clone()));
                }
            }
        }
        Ok((settled, answer))
    }

    /// A parent is waiting until a claim or a maintenance pass has seen that its children have ended. And a maintenance
    /// pass can add an on-failure job while the request for a claim is on its way.
    async fn needs_no_demand(&self, job: &Job) -> Result<bool> {
        let is_new_report =
            job.identity.attributes.failure.is_some() && Some(job.identity.created_at) == job.standing.claimed_at;
        Ok(is_new_report || self.store.child_counts(job.identity.id.clone(), None).await? != ChildCounts::default())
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
    ($this:ident.exchange($wave:ident, $claim:ident, $options:ident)) => {
        $this.call($this.watched_exchange($this.clock.now(), $wave, $claim, $options)).await
    };
    ($this:ident.settle($wave:ident)) => { unreliably!(by either way $this.settle($wave), true) };
    ($this:ident.heartbeat($beats:ident)) => { unreliably!(by either way $this.heartbeat($beats), false) };
    (by either way $this:ident.$method:ident($argument:ident), $settles:literal) => {
        match &$this.client {
            Some(client) => $this.call($this.counted($settles, client.$method($argument))).await,
            None => $this.call($this.store.$method($argument)).await,
        }
    };
    ($this:ident.recover($queue:ident, $contact:ident)) => {
        $this.now_and_then("recover", $this.store.recover($queue, $contact)).await
    };
    ($this:ident.due_queues($queues:ident)) => { $this.now_and_then("due", $this.store.due_queues($queues)).await };
    ($this:ident.prune($queue:ident, $most:ident)) => {
        $this.now_and_then("prune", $this.store.prune($queue, $most)).await
    };
    // Notifications in real time would not replay, so those workers only poll.
    ($this:ident.changed($queue:ident, $seen:ident)) => {
        if $this.io.is_some() { std::future::pending().await } else { $this.store.changed($queue, $seen).await }
    };
    ($this:ident.$method:ident($($argument:ident),*)) => { $this.call($this.store.$method($($argument),*)).await };
}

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
    /// The time that has passed while it was frozen or idle.
    missed: Duration,
}

impl Process {
    pub(super) fn start(link: Arc<Connection>, main: impl Future<Output = Result<()>> + Send + 'static) -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        link.wake();
        Self { link, main: runtime.spawn(main), runtime, missed: Duration::ZERO }
    }

    /// Lets one step of time pass, and returns whether the process is still alive. If it is idle, it runs once in a `nap`.
    pub(super) fn step(&mut self, nap: Duration) -> bool {
        let step = Duration::from_millis(STEP_MS.cast_unsigned());
        if self.link.condition().is_killed {
            self.link.condition().died_at = Some(self.link.clock.now());
            return false;
        }
        let (is_idle, now) = (self.link.is_idle(), self.link.clock.now());
        if !is_idle && self.link.had(None, now, now) {
            // It may have results to settle once the fault is over.
            self.link.wake();
        }
        if (is_idle && self.missed < nap) || self.link.has(Fault::Freeze) {
            self.missed += step;
            return true;
        }
        let ended = self.runtime.block_on(async {
            if !self.missed.is_zero() {
                tokio::time::advance(std::mem::take(&mut self.missed)).await;
            }
            tokio::time::timeout(step, &mut self.main).await
        });
        let mut condition = self.link.condition();
        condition.died_at = condition.crashed_by.map(|_| now);
        ended.map(|ended| ended.unwrap().unwrap()).is_err() && condition.died_at.is_none()
    }
}
