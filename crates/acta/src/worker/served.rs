//! The queues that a worker serves, and the order in which it claims from them.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use acta_core::interface::Outcome;
use acta_core::loops::worker::Ticket;
use acta_core::model::failure_queue;
use acta_core::model::gate::alone_until;
use acta_core::rules::plan::Plan;
use acta_core::{Job, Name, Namespace, Result, Span};
use tokio::time::Instant;

use crate::context::QueueHandle;
use crate::handler::Handler;
use crate::ops::Claims;

/// How often a busy worker looks into a failure queue that was empty.
const FAILURES_INTERVAL: Duration = Duration::from_secs(1);
/// How long a worker leaves all jobs without a name alone, after it has met one that was not imported.
const FOREIGN_PAUSE: Duration = Duration::from_mins(1);
/// What one start adds to the pass of a queue of weight 1.
const STRIDE: u64 = 1_000_000;

/// One queue of a worker.
pub(crate) struct Served {
    pub(crate) queue: QueueHandle,
    /// Absent if the worker's queues are in strict order.
    pub(crate) weight: Option<u32>,
    pub(crate) handlers: BTreeMap<Name, Handler>,
    /// If these are on-failure handlers: the queue whose failures they get.
    pub(crate) source: Option<Namespace>,
    /// The time from which its only handler also runs the imported rows that have no name, if it ever does.
    pub(crate) unnamed_from: Mutex<Option<Instant>>,
}

impl Served {
    pub(crate) fn claims(&self) -> Claims {
        self.queue.ledger.queue_at(&self.queue.namespace).claims()
    }

    pub(crate) fn names(&self) -> Vec<Name> {
        self.handlers.keys().cloned().collect()
    }

    fn unnamed_from(&self) -> MutexGuard<'_, Option<Instant>> {
        self.unnamed_from.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn claimed_names(&self) -> Vec<Name> {
        let unnamed = self.unnamed_from().filter(|from| *from <= Instant::now()).map(|_| Name::trusted(""));
        self.handlers.keys().cloned().chain(unnamed).collect()
    }

    /// The claimed jobs that this worker may run. It settles the others.
    pub(crate) async fn admit(&self, mut jobs: Vec<Job>) -> Result<Vec<Job>> {
        let QueueHandle { ledger, namespace, .. } = &self.queue;
        let release_foreign = |job: &mut Job| {
            let is_foreign = job.identity.name.is_none() && job.identity.attributes.import().is_none();
            if is_foreign && self.unnamed_from().replace(Instant::now() + FOREIGN_PAUSE) <= Some(Instant::now()) {
                tracing::warn!(
                    queue = namespace.path(),
                    job = %job.identity.id,
                    "an item without a job name was not imported, and may be meant for another robot; the imported ones \
                     behind it wait until it is taken or cancelled"
                );
            }
            is_foreign.then_some(Outcome::Release)
        };
        ledger.withhold(namespace, &mut jobs, release_foreign).await;
        ledger.runnable(namespace, jobs).await
    }

    pub(crate) fn handler_of(&self, job: &Job) -> Option<&Handler> {
        match &job.identity.name {
            Some(name) => self.handlers.get(name),
            None => self.handlers.values().next(),
        }
    }

    /// The failure queue of this one, with these handlers.
    pub(crate) fn for_failures(&self, handlers: BTreeMap<Name, Handler>) -> Result<Self> {
        let QueueHandle { ledger, namespace, .. } = &self.queue;
        let queue = ledger.queue_handle(failure_queue::of(namespace)?);
        Ok(Self { queue, weight: None, handlers, source: Some(namespace.clone()), unnamed_from: Mutex::default() })
    }

    /// Has the ledger report the failures that these handlers are for.
    pub(crate) async fn subscribe(&self) -> Result<()> {
        let Some(source) = &self.source else { return Ok(()) };
        self.queue.ledger.queue_at(source).report_failures(Some(&self.names())).await
    }
}

/// What decides a queue's place in the claim order.
#[derive(Clone, Copy)]
enum Turn {
    Fixed,
    /// Stride scheduling: the lowest pass goes first, and each start adds the stride.
    Weighted {
        pass: u64,
        stride: u64,
    },
    /// A failure queue goes first from this time on, and last before it.
    Due(Instant),
}

/// Orders a worker's queues, which it knows by their indexes, and remembers where each claimed job is from.
pub(crate) struct QueueOrder {
    turns: Vec<Turn>,
    /// The queues of the jobs that are not from the first one.
    homes: HashMap<Ticket, usize>,
    /// The running job that is suspected of crashing its workers, and the end of its probation if it has one. During
    /// a probation, the ledger keeps it apart only from the jobs of its own queue.
    suspect: Option<(Ticket, Option<Instant>)>,
}

impl QueueOrder {
    pub(crate) fn new(queues: &[Served]) -> Self {
        let turn = |served: &Served| match served.weight {
            _ if served.source.is_some() => Turn::Due(Instant::now()),
            Some(weight) => Turn::Weighted { pass: 0, stride: STRIDE / u64::from(weight) },
            None => Turn::Fixed,
        };
        Self { turns: queues.iter().map(turn).collect(), homes: HashMap::new(), suspect: None }
    }

    /// The queues to claim from, in order.
    pub(crate) fn order(&self) -> Vec<usize> {
        if let Some(suspect) = self.suspect() {
            return vec![self.home(suspect)];
        }
        let (mut order, now) = ((0..self.turns.len()).collect::<Vec<_>>(), Instant::now());
        order.sort_by_key(|queue| match self.turns[*queue] {
            Turn::Due(at) if at <= now => (0, 0),
            Turn::Fixed => (1, 0),
            Turn::Weighted { pass, .. } => (1, pass),
            Turn::Due(_) => (2, 0),
        });
        order
    }

    /// Notes that a queue has given these jobs. For a claim in [`QueueOrder::order`], `empty` are the queues before it.
    pub(crate) fn claimed(&mut self, queue: usize, jobs: &[Job], empty: impl Iterator<Item = usize>) {
        let mut reached = 0;
        match &mut self.turns[queue] {
            Turn::Weighted { pass, stride } => (reached, *pass) = (*pass, *pass + *stride * jobs.len() as u64),
            Turn::Due(at) => *at = Instant::now(),
            Turn::Fixed => {}
        }
        for other in empty {
            match &mut self.turns[other] {
                // An empty queue earns no credit.
                Turn::Weighted { pass, .. } => *pass = reached.max(*pass),
                Turn::Due(at) => *at = Instant::now() + FAILURES_INTERVAL,
                Turn::Fixed => {}
            }
        }
        if queue > 0 {
            self.homes.extend(jobs.iter().map(|job| (Ticket::of(job), queue)));
        }
        if let Some(suspect) = jobs.iter().find(|job| Plan::of(job).alone) {
            let probation = alone_until(&suspect.standing).zip(suspect.standing.claimed_at);
            let until =
                probation.map(|(until, from)| Instant::now() + Span::from_millis(until.since_ms(from)).to_std());
            self.suspect = Some((Ticket::of(suspect), until));
        }
    }

    /// The suspect that keeps the worker from its other queues.
    pub(crate) fn suspect(&self) -> Option<&Ticket> {
        let (suspect, until) = self.suspect.as_ref()?;
        until.is_none_or(|until| Instant::now() < until).then_some(suspect)
    }

    pub(crate) fn home(&self, ticket: &Ticket) -> usize {
        self.homes.get(ticket).copied().unwrap_or(0)
    }

    /// Forgets a claim that has ended. Returns whether it kept the worker from its other queues.
    pub(crate) fn forget(&mut self, ticket: &Ticket) -> bool {
        self.homes.remove(ticket);
        self.suspect.take_if(|(suspect, _)| suspect == ticket).is_some()
    }
}
