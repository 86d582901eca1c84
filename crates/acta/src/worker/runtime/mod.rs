//! The worker runtime: performs the state machine's store calls, handlers and timers.

mod ahead;
mod calls;
mod directed;
mod notes;
mod requests;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::future::Future;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use acta_core::interface::Outcome;
use acta_core::loops::worker::{Action, Event, Note, Settings, StopReason, Ticket, Worker};
use acta_core::model::HolderId;
use acta_core::rules::plan::Plan;
use acta_core::{JobId, Label, Random, Result, Span};
use futures_util::future::join_all;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::ahead::Doubts;
use self::requests::Watch;
use super::blocking::BlockingGuard;
use super::directed::Director;
use super::exchange::{Ask, Tried};
use super::prefetch::Prefetched;
use super::presence::Registration;
use super::probe::Pulse;
use super::served::{QueueOrder, Served};
use super::siblings::{Life, Siblings};
use super::stuck::Stuck;
use crate::context::stop_signal::StopSignal;
use crate::handler::{Handler, died, panicked};
use crate::ledger::Ledger;
use crate::maintenance;

/// The result of a spawned task.
enum TaskOutput {
    Event(Event),
    /// The outcomes of a handler's jobs.
    Handled(Vec<Outcome>),
    Exchanged(Event, Tried),
    HeldBack(HashSet<Ticket>),
    Refunded,
    /// A queue's index and its current change token.
    Seen(usize, Result<u64>),
}

/// A task's purpose, needed to report its failure if it panics.
enum TaskKind {
    Handler {
        jobs: Vec<(Ticket, Plan)>,
        /// Whether the handler ends its own work at a timeout or the loss of its job.
        stops_itself: bool,
    },
    Exchange(u64),
    Heartbeat,
    HeldBack {
        /// Whether the waiting jobs wait for the answer.
        is_awaited: bool,
    },
    /// These jobs are released when it ends.
    Refund(Vec<Ticket>),
    Watch(usize),
}

/// How long results are held for handlers that have not started, unless those handlers occupy every thread.
const BATCH_DELAY: Duration = Duration::from_millis(5);
/// From this many slots on, two half batches on two connections are faster than one batch.
const PARALLEL_FROM_SLOTS: usize = 64;

/// How often the loop checks for stuck handlers, and updates the health probe.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long the first claim waits for the report of a dead predecessor.
const FIRST_LOOK: Duration = Duration::from_secs(2);

/// A callback for worker events.
pub(crate) type Listener = Arc<dyn Fn(&Note) + Send + Sync>;

/// Whether these actions give up on a result.
fn leaves_jobs(actions: &[Action]) -> bool {
    actions.iter().any(|action| matches!(action, Action::Note(Note::Dropped(..))))
}

/// A running worker.
pub(crate) struct WorkerLoop {
    ledger: Ledger,
    queues: Arc<[Served]>,
    /// One for each queue, as are the watches. A worker that is not listed has none.
    registrations: Arc<[Registration]>,
    watches: Vec<Watch>,
    queue_order: QueueOrder,
    robot: Label,
    id: HolderId,
    director: Option<Arc<dyn Director>>,
    /// The outcomes that a director gives while its call goes on.
    answers: (mpsc::UnboundedSender<Event>, mpsc::UnboundedReceiver<Event>),
    /// The lease that heartbeats ask for, instead of the job's own.
    lease: Option<Span>,
    concurrency: usize,
    prefetch: usize,
    has_batches: bool,
    until_idle: bool,
    /// Longer than any pause between two polls.
    horizon: acta_core::Span,
    /// How often each job whose key is missing has come back since a job last started.
    returns: HashMap<JobId, u32>,
    /// The number of running handlers.
    calls: usize,
    /// The claims that have been answered since the state machine's last step.
    answered: Vec<Ask>,
    worker: Worker,
    prefetched: Prefetched,
    doubts: Doubts,
    listener: Option<Listener>,
    random: Box<dyn Random>,
    tasks: JoinSet<TaskOutput>,
    task_kinds: HashMap<Id, (TaskKind, AbortHandle)>,
    /// The stop signals of running handlers.
    stop_signal: HashMap<Ticket, Arc<StopSignal>>,
    /// The handlers that completed their job in a transaction and have returned since the state machine's last step.
    completed: Vec<Ticket>,
    /// Tasks whose results the loop does not need.
    background: JoinSet<()>,
    blocking_guard: BlockingGuard,
    stuck: Stuck,
    /// Whether a running job has been lost since the last check.
    has_losses: bool,
    pulse: Arc<Mutex<Pulse>>,
    /// When the stuck handlers are reported again, and when a held-back claim is next explained.
    report_at: Instant,
    explain_at: Instant,
    /// Each handler holds a receiver until it has started.
    beginning: watch::Sender<()>,
    /// The time from which an empty claim asks for its reason; `None` if it always does.
    reason_from: Option<Instant>,
    /// The origin of the state machine's clock.
    start: Instant,
}

impl WorkerLoop {
    pub(crate) fn new(
        ledger: &Ledger,
        queues: Vec<Served>,
        (robot, version): (Label, &Label),
        settings: Settings,
        prefetch: usize,
        listener: Option<Listener>,
    ) -> Result<Self> {
        let mut random: Box<dyn Random> = Box::new(ledger.random()?);
        let id = HolderId::random(random.as_mut());
        let register = |served: &Served| {
            let queue = ledger.queue_at(&served.queue.namespace);
            Registration::new(queue, robot.clone(), version.clone(), &served.names(), settings.slots, id)
        };
        let registrations = queues.iter().map(register).collect::<Result<_>>()?;
        let handlers = queues.iter().flat_map(|served| served.handlers.values());
        let batch_size = handlers.filter_map(Handler::batching).map(|batching| batching.size).max();
        let concurrency = settings.slots.max(1);
        let mut with_prefetch =
            settings.with_slots(concurrency.saturating_add(prefetch).saturating_mul(batch_size.unwrap_or(1)));
        if queues.len() > 1 || batch_size.is_some() {
            // Send one claim at a time, because each depends on what the previous one found.
            with_prefetch.flights = 1;
        } else if ledger.store().is_parallel() && with_prefetch.slots >= PARALLEL_FROM_SLOTS {
            with_prefetch.flights = 2;
        }
        Ok(Self {
            ledger: ledger.clone(),
            registrations,
            watches: vec![Watch::default(); queues.len()],
            queue_order: QueueOrder::new(&queues),
            queues: queues.into(),
            robot,
            id,
            director: None,
            answers: mpsc::unbounded_channel(),
            lease: None,
            concurrency,
            prefetch,
            has_batches: batch_size.is_some(),
            until_idle: settings.until_idle,
            horizon: acta_core::Span::of(Duration::from_millis(settings.poll_ms.saturating_mul(2))),
            returns: HashMap::new(),
            calls: 0,
            answered: Vec::new(),
            prefetched: Prefetched::default(),
            doubts: Doubts::default(),
            worker: Worker::new(with_prefetch),
            listener,
            random,
            tasks: JoinSet::new(),
            task_kinds: HashMap::new(),
            stop_signal: HashMap::new(),
            completed: Vec::new(),
            background: JoinSet::new(),
            blocking_guard: BlockingGuard::start(),
            stuck: Stuck::default(),
            has_losses: false,
            pulse: Arc::new(Mutex::new(Pulse { at: std::time::Instant::now(), stuck: 0, concurrency })),
            report_at: Instant::now(),
            explain_at: Instant::now(),
            beginning: watch::Sender::default(),
            reason_from: (ledger.store().is_parallel() && !settings.until_idle).then(Instant::now),
            start: Instant::now(),
        })
    }

    pub(crate) fn pulse(&self) -> &Arc<Mutex<Pulse>> {
        &self.pulse
    }

    /// Runs until the shutdown completes, then aborts any remaining tasks.
    pub(crate) async fn run(mut self, shutdown: impl Future<Output = ()>) -> Result<()> {
        let (mut shutdown, mut check) = (pin!(shutdown), pin!(sleep(CHECK_INTERVAL)));
        let (mut is_shutting_down, mut fault) = (false, None);
        let mut life = self.join_siblings().await;
        self.start_background();
        let mut events = vec![Event::Tick];
        loop {
            let (now, now_ms) = (Instant::now(), self.now_ms());
            self.update_room();
            let actions = self.worker.step(now_ms, events.drain(..), self.random.as_mut());
            // Mark claims as answered only after the step, or a batch would start before the jobs that were claimed for
            // it have joined it.
            let answered = std::mem::take(&mut self.answered);
            self.set_asked(&answered, true);
            life.holds_jobs = self.worker.may_hold_jobs() || leaves_jobs(&actions);
            for action in actions {
                if matches!(action, Action::End) {
                    self.await_director().await;
                    join_all(self.registrations.iter().zip(&*self.queues).map(|(own, served)| own.end(&served.queue)))
                        .await;
                    return fault.map_or(Ok(()), Err);
                }
                self.act(action, &mut events);
            }
            self.completed.clear();
            self.resolve_doubts();
            self.start_handlers();
            let timed = self.prefetched.remove_timed(self.free_slots());
            events.extend(timed.into_iter().map(|ticket| Event::Returned(ticket, Outcome::Release)));
            if !events.is_empty() {
                continue;
            }
            self.update_room();
            if self.worker.awaits_changes() {
                self.watch();
            }
            let alarm = self.worker.alarm_ms().and_then(|at_ms| self.start.checked_add(Duration::from_millis(at_ms)));
            let alarm = alarm.into_iter().chain(self.prefetched.alarm(self.free_slots(), now)).min();
            tokio::select! {
                biased;
                () = &mut check => {
                    check.as_mut().reset(Instant::now() + CHECK_INTERVAL);
                    if let Some(error) = self.check(&mut events).filter(|_| fault.is_none()) {
                        tracing::error!(namespace = %self.queues[0].queue.namespace, "{error}");
                        fault = Some(error);
                        self.shut_down(&mut events);
                    }
                }
                () = &mut shutdown, if !is_shutting_down => {
                    is_shutting_down = true;
                    self.shut_down(&mut events);
                }
                Some(output) = self.tasks.join_next_with_id() => {
                    self.take(output, &mut events);
                    self.gather(&mut events).await;
                }
                Some(answer) = self.answers.1.recv(), if self.director.is_some() => {
                    events.push(answer);
                    self.take_answers(&mut events);
                }
                () = sleep_until(alarm.unwrap_or(self.start)), if alarm.is_some() => {
                    events.push(Event::Tick);
                    self.gather(&mut events).await;
                }
            }
        }
    }

    /// A predecessor's jobs come back before the first claim, so that a worker which runs until idle finds them.
    async fn join_siblings(&mut self) -> Life {
        let life = Life::default();
        if !self.ledger.has_signs() {
            return life;
        }
        let mut siblings = Siblings::join(&self.ledger, self.id, &life);
        // The watch repeats a report that has taken too long.
        let _ = timeout(FIRST_LOOK, siblings.look()).await;
        self.background.spawn(siblings.watch());
        life
    }

    fn start_background(&mut self) {
        let mut maintained = Vec::new();
        for (served, registration) in self.queues.iter().zip(&*self.registrations) {
            // A server maintains its own ledger, and a remote worker has registered what its token allows.
            if !self.ledger.is_remote() && self.director.is_none() {
                // An on-failure handler has the name of the failed job, whose definition it must not replace.
                if served.source.is_none() {
                    let definitions = served.handlers.values().map(|handler| handler.definition.clone()).collect();
                    self.background.spawn(maintenance::register(self.ledger.clone(), definitions));
                }
                // Jobs must expire and time out even if only their on-failure handlers have a worker.
                let is_unserved = |source: &&_| self.queues.iter().all(|other| other.queue.namespace != **source);
                maintained.extend(served.source.iter().filter(is_unserved).chain([&served.queue.namespace]).cloned());
            }
            self.background.spawn(registration.clone().keep(served.queue.clone()));
        }
        if !maintained.is_empty() {
            let pace = maintenance::Pace::new(self.random.next_u64());
            self.background.spawn(maintenance::maintain(self.ledger.clone(), maintained, pace));
        }
    }

    fn free_slots(&self) -> usize {
        self.concurrency.saturating_sub(self.calls)
    }

    fn shut_down(&mut self, events: &mut Vec<Event>) {
        if self.director.is_none() {
            let running = self.worker.running();
            tracing::info!(namespace = %self.queues[0].queue.namespace, running, "shutting down");
        }
        events.push(Event::ShutDown);
        let waiting = self.prefetched.drain().flat_map(|call| call.jobs);
        events.extend(waiting.map(|job| Event::Returned(Ticket::of(&job), Outcome::Release)));
    }

    /// Collects all ready events, so that their results share one store call. Briefly waits for handlers that have not
    /// started, since they may finish just as quickly.
    async fn gather(&mut self, events: &mut Vec<Event>) {
        let over = Instant::now() + BATCH_DELAY;
        loop {
            let have_begun = self.beginning.is_closed();
            while let Some(output) = self.tasks.try_join_next_with_id() {
                self.take(output, events);
            }
            // Quick handlers work through the prefetched jobs before their results are sent, which keeps batches large.
            let running = self.calls;
            self.start_handlers();
            if have_begun && self.calls == running {
                return;
            }
            if Instant::now() >= over {
                // A handler that blocks must not delay every later batch too.
                self.beginning = watch::Sender::default();
                return;
            }
            tokio::select! {
                biased;
                Some(output) = self.tasks.join_next_with_id() => self.take(output, events),
                () = self.beginning.closed() => {}
                () = sleep_until(over) => {}
            }
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn spawn(&mut self, kind: TaskKind, task: impl Future<Output = TaskOutput> + Send + 'static) -> AbortHandle {
        let task = self.tasks.spawn(task);
        self.task_kinds.insert(task.id(), (kind, task.clone()));
        task
    }

    /// Converts a task's result or panic to an event.
    fn take(&mut self, output: Result<(Id, TaskOutput), JoinError>, events: &mut Vec<Event>) {
        let id = match &output {
            Ok((id, _)) => *id,
            Err(task) => task.id(),
        };
        let kind = self.task_kinds.remove(&id).map(|(kind, _)| kind);
        if self.stuck.end(id) {
            return;
        }
        match (output.map(|(_, output)| output), kind) {
            (Ok(TaskOutput::Event(event)), _) => events.push(event),
            (Ok(TaskOutput::Exchanged(event, tried)), _) => self.take_exchanged(event, tried, events),
            (Ok(TaskOutput::Seen(queue, token)), _) => events.extend(self.watches[queue].end(token.ok())),
            (Ok(TaskOutput::Handled(outcomes)), Some(TaskKind::Handler { jobs, .. })) => {
                self.end_call(jobs, outcomes, events);
            }
            (Err(task), Some(TaskKind::Handler { jobs, .. })) => self.fail_call(jobs, &panicked(task), None, events),
            (Err(task), Some(TaskKind::Exchange(number))) => {
                events.push(Event::Exchanged { number, answer: Err(died(&task)) });
            }
            (Err(task), Some(TaskKind::Heartbeat)) => events.push(Event::Beaten(Err(died(&task)))),
            (Err(_), Some(TaskKind::Watch(queue))) => events.extend(self.watches[queue].end(None)),
            (Ok(TaskOutput::HeldBack(tickets)), Some(TaskKind::HeldBack { is_awaited })) => {
                self.give_back(&tickets, is_awaited);
            }
            (Err(_), Some(TaskKind::HeldBack { is_awaited })) => self.give_back(&HashSet::new(), is_awaited),
            (_, Some(TaskKind::Refund(tickets))) => {
                events.extend(tickets.into_iter().map(|ticket| Event::Returned(ticket, Outcome::Release)));
            }
            (Ok(TaskOutput::Handled(_) | TaskOutput::HeldBack(_) | TaskOutput::Refunded), _) | (Err(_), None) => {}
        }
    }

    fn act(&mut self, action: Action, events: &mut Vec<Event>) {
        match action {
            Action::Exchange { number, settlements, wanted } => self.exchange(number, settlements, wanted),
            Action::Start(job) if self.director.is_some() => self.prefetched.join(*job),
            Action::Start(job) => {
                self.postpone_reason();
                self.returns.clear();
                let ticket = Ticket::of(&job);
                let queue = self.queue_order.home(&ticket);
                match self.queues[queue].handler_of(&job) {
                    Some(handler) => self.prefetched.push(queue, *job, handler.batching()),
                    // Not expected: a worker claims only jobs that it has handlers for.
                    None => events.push(Event::Returned(ticket, Outcome::Release)),
                }
            }
            Action::Tell(ticket, reason) => {
                if let Some(stop_signal) = self.stop_signal.get(&ticket) {
                    stop_signal.tell(reason);
                    self.has_losses |= reason == StopReason::Lost;
                } else if self.prefetched.remove(&ticket) {
                    // The ledger turns this into a cancellation if one was requested.
                    events.push(Event::Returned(ticket, Outcome::Release));
                }
            }
            Action::Heartbeat(tickets) => {
                self.heartbeat(tickets);
                self.ask_about_waiting(BTreeMap::new());
            }
            Action::Note(note) => self.take_note(&note, events),
            Action::End => {}
        }
    }
}
