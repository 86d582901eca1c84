//! The worker runtime: performs the state machine's store calls, handlers and timers.

use std::collections::HashMap;
use std::future::Future;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use acta_core::policy::WORKER_PAUSE;
use acta_core::store::{Claimant, EmptyClaim, EmptyReason, Heartbeats, Outcome};
use acta_core::worker::{Action, Event, Note, Settings, StopReason, Ticket, Worker};
use acta_core::{Error, Label, Name, Namespace, Random, Result};
use tokio::sync::watch;
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};
use tokio::time::{Instant, sleep, sleep_until};

use crate::blocking::Spare;
use crate::context::QueueHandle;
use crate::exchange::exchange;
use crate::handler::{Handlers, died, panicked};
use crate::internal::admission;
use crate::ledger::Ledger;
use crate::maintenance;
use crate::prefetch::Prefetched;
use crate::presence::Registration;
use crate::probe::{Pulse, lock};
use crate::stop_signal::StopSignal;
use crate::stuck::Stuck;

/// The result of a spawned task.
enum TaskOutput {
    Event(Event),
    /// An exchange whose claim may have been held back by a pause or a suspension.
    Held(Event, EmptyClaim),
    /// The namespace's current change token.
    Seen(Result<u64>),
}

/// A task's purpose, needed to report its failure if it panics.
enum TaskKind {
    Handler(Ticket),
    Exchange(u64),
    Heartbeat,
    Watch,
}

/// The delay before a failed watch is retried. The worker polls in the meantime.
const WATCH_PAUSE: Duration = Duration::from_secs(1);
/// How long results are held for handlers that have not started, unless those handlers occupy every thread.
const BATCH_DELAY: Duration = Duration::from_millis(5);
/// From this many slots on, two half batches on two connections are faster than one batch.
const PARALLEL_FROM_SLOTS: usize = 64;

/// On a remote store, finding the reason for an empty claim costs several round trips. A busy worker is soon woken
/// anyway, so it asks only after this long without a job, and at most this often.
const REASON_INTERVAL: Duration = Duration::from_millis(50);

/// How often the loop checks for stuck handlers, and updates the health probe.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often a worker logs that it is paused or suspended.
const EXPLAIN_INTERVAL: Duration = Duration::from_mins(1);

/// A callback for worker events.
pub(crate) type Listener = Arc<dyn Fn(&Note) + Send + Sync>;

/// A running worker.
pub(crate) struct WorkerLoop {
    ledger: Ledger,
    queue: QueueHandle,
    robot: Label,
    registration: Registration,
    names: Vec<Name>,
    handlers: Handlers,
    worker: Worker,
    prefetched: Prefetched,
    listener: Option<Listener>,
    random: Box<dyn Random>,
    tasks: JoinSet<TaskOutput>,
    task_kinds: HashMap<Id, TaskKind>,
    /// The stop signals of running handlers.
    stop_signal: HashMap<Ticket, Arc<StopSignal>>,
    /// The handlers that completed their job in a transaction and have returned since the state machine's last step.
    completed: Vec<Ticket>,
    /// Tasks whose results the loop does not need.
    background: JoinSet<()>,
    spare: Spare,
    stuck: Stuck,
    pulse: Arc<Mutex<Pulse>>,
    /// When the stuck handlers are reported again, and when a held-back claim is next explained.
    report_at: Instant,
    explain_at: Instant,
    /// Each handler holds a receiver until it has started.
    beginning: watch::Sender<()>,
    /// The last change token. The next fields record whether a watch is running and whether the last one failed.
    seen: Option<u64>,
    is_watching: bool,
    has_failed: bool,
    /// The time from which an empty claim asks for its reason; `None` if it always does.
    reason_from: Option<Instant>,
    /// The origin of the state machine's clock.
    start: Instant,
}

impl WorkerLoop {
    pub(crate) fn new(
        ledger: &Ledger,
        namespace: Namespace,
        (robot, version): (Label, Label),
        handlers: Handlers,
        settings: Settings,
        prefetch: usize,
        listener: Option<Listener>,
    ) -> Result<Self> {
        let mut random: Box<dyn Random> = Box::new(acta_store::random::system_random()?);
        let registration = Registration::new(
            ledger.queue_at(&namespace),
            robot.clone(),
            version,
            &handlers.names(),
            settings.slots,
            random.as_mut(),
        )?;
        let mut with_prefetch = settings.with_slots(settings.slots.saturating_add(prefetch));
        if ledger.store().is_parallel() && with_prefetch.slots >= PARALLEL_FROM_SLOTS {
            with_prefetch.flights = 2;
        }
        Ok(Self {
            registration,
            ledger: ledger.clone(),
            queue: ledger.queue_handle(namespace),
            robot,
            names: handlers.names(),
            handlers,
            prefetched: Prefetched::new(settings.slots.max(1)),
            worker: Worker::new(with_prefetch),
            listener,
            random,
            tasks: JoinSet::new(),
            task_kinds: HashMap::new(),
            stop_signal: HashMap::new(),
            completed: Vec::new(),
            background: JoinSet::new(),
            spare: Spare::start(),
            stuck: Stuck::default(),
            pulse: Arc::new(Mutex::new(Pulse {
                at: std::time::Instant::now(),
                stuck: 0,
                concurrency: settings.slots.max(1),
            })),
            report_at: Instant::now(),
            explain_at: Instant::now(),
            beginning: watch::Sender::default(),
            seen: None,
            is_watching: false,
            has_failed: false,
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
        let background = &mut self.background;
        // A server maintains its own ledger, and a remote worker has registered what its token allows.
        if !self.ledger.is_remote() {
            let definitions = self.handlers.definitions().cloned().collect();
            background.spawn(maintenance::register(self.ledger.clone(), definitions));
            background.spawn(maintenance::maintain(self.queue.clone(), maintenance::Pace::new(self.random.next_u64())));
        }
        background.spawn(self.registration.clone().keep(self.queue.clone()));
        let mut events = vec![Event::Tick];
        loop {
            let now_ms = self.now_ms();
            let actions = self.worker.step(now_ms, events.drain(..), self.random.as_mut());
            for action in actions {
                if matches!(action, Action::End) {
                    self.registration.end(&self.queue).await;
                    return fault.map_or(Ok(()), Err);
                }
                self.act(action, &mut events);
            }
            self.completed.clear();
            self.start_handlers();
            let timed = self.prefetched.remove_timed(self.stop_signal.len());
            events.extend(timed.into_iter().map(|ticket| Event::Returned(ticket, Outcome::Release)));
            if !events.is_empty() {
                continue;
            }
            if self.worker.awaits_changes() && !self.is_watching {
                self.watch();
            }
            let alarm = self.worker.alarm_ms().map(|at_ms| self.start + Duration::from_millis(at_ms));
            tokio::select! {
                Some(output) = self.tasks.join_next_with_id() => {
                    self.take(output, &mut events);
                    self.gather(&mut events).await;
                }
                () = sleep_until(alarm.unwrap_or(self.start)), if alarm.is_some() => {
                    events.push(Event::Tick);
                    self.gather(&mut events).await;
                }
                () = &mut check => {
                    check.as_mut().reset(Instant::now() + CHECK_INTERVAL);
                    if let Some(error) = self.check(&mut events).filter(|_| fault.is_none()) {
                        tracing::error!(namespace = %self.queue.namespace, "{error}");
                        fault = Some(error);
                        self.shut_down(&mut events);
                    }
                }
                () = &mut shutdown, if !is_shutting_down => {
                    is_shutting_down = true;
                    self.shut_down(&mut events);
                }
            }
        }
    }

    fn shut_down(&mut self, events: &mut Vec<Event>) {
        tracing::info!(namespace = %self.queue.namespace, running = self.worker.running(), "shutting down");
        events.push(Event::ShutDown);
        events.extend(self.prefetched.remove_all().map(|ticket| Event::Returned(ticket, Outcome::Release)));
    }

    /// Frees the slots of stuck handlers, and reports them. Returns an error if there are too many.
    fn check(&mut self, events: &mut Vec<Event>) -> Option<Error> {
        while self.background.try_join_next().is_some() {}
        for ticket in self.stuck.abandon() {
            let namespace = &self.queue.namespace;
            tracing::error!(%namespace, job = %ticket.id, "the handler blocks its thread, so its slot goes to other jobs");
            self.stop_signal.remove(&ticket).inspect(|signal| signal.tell(StopReason::Lost));
            events.push(Event::Returned(ticket, acta_core::internal::timed_out()));
        }
        let (mut pulse, count) = (lock(&self.pulse), self.stuck.count());
        if count != pulse.stuck || (count > 0 && self.report_at <= Instant::now()) {
            self.report_at = Instant::now() + WORKER_PAUSE.to_std();
            self.background.spawn(self.registration.clone().keep_stuck(count));
        }
        (pulse.at, pulse.stuck) = (std::time::Instant::now(), count);
        self.stuck.overflow(pulse.concurrency)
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
            let running = self.stop_signal.len();
            self.start_handlers();
            if have_begun && self.stop_signal.len() == running {
                return;
            }
            if Instant::now() >= over {
                // A handler that blocks must not delay every later batch too.
                self.beginning = watch::Sender::default();
                return;
            }
            tokio::select! {
                Some(output) = self.tasks.join_next_with_id() => self.take(output, events),
                () = self.beginning.closed() => {}
                () = sleep_until(over) => {}
            }
        }
    }

    /// Starts handlers for claimed jobs, as far as the concurrency allows.
    fn start_handlers(&mut self) {
        let now_ms = self.now_ms();
        while let Some(job) =
            self.prefetched.next(self.stop_signal.len(), |ticket| self.worker.has_lease(ticket, now_ms))
        {
            let ticket = Ticket::of(&job);
            let stop_signal = Arc::<StopSignal>::default();
            self.stop_signal.insert(ticket.clone(), Arc::clone(&stop_signal));
            let timed =
                job.standing.timeout().filter(|_| !self.handlers.outlast_timeouts).map(|of| (ticket.clone(), of));
            let running = self.handlers.run(self.queue.clone(), job, stop_signal);
            let running = self.spare.guard(running, self.beginning.subscribe());
            let task = self.spawn(TaskKind::Handler(ticket.clone()), async move {
                TaskOutput::Event(Event::Returned(ticket, running.await))
            });
            if let Some((ticket, timeout)) = timed {
                self.stuck.watch(task, ticket, timeout);
            }
        }
        self.registration.set_running(self.stop_signal.len());
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn spawn(&mut self, kind: TaskKind, task: impl Future<Output = TaskOutput> + Send + 'static) -> AbortHandle {
        let task = self.tasks.spawn(task);
        self.task_kinds.insert(task.id(), kind);
        task
    }

    /// Converts a task's result or panic to an event.
    fn take(&mut self, output: Result<(Id, TaskOutput), JoinError>, events: &mut Vec<Event>) {
        let id = match &output {
            Ok((id, _)) => *id,
            Err(task) => task.id(),
        };
        let kind = self.task_kinds.remove(&id);
        if self.stuck.end(id) {
            return;
        }
        let output = match (output, kind) {
            (Ok((_, output)), _) => output,
            (Err(task), Some(TaskKind::Handler(ticket))) => TaskOutput::Event(Event::Returned(ticket, panicked(task))),
            (Err(task), Some(TaskKind::Exchange(number))) => {
                TaskOutput::Event(Event::Exchanged { number, answer: Err(died(&task)) })
            }
            (Err(task), Some(TaskKind::Heartbeat)) => TaskOutput::Event(Event::Beaten(Err(died(&task)))),
            (Err(task), Some(TaskKind::Watch)) => TaskOutput::Seen(Err(died(&task))),
            (Err(_), None) => return,
        };
        match output {
            TaskOutput::Event(event) => {
                if let Event::Returned(ticket, _) = &event
                    && self.stop_signal.remove(ticket).is_some_and(|signal| signal.completion().is_some())
                {
                    self.completed.push(ticket.clone());
                }
                events.push(event);
            }
            TaskOutput::Held(event, empty) => {
                if self.explain_at <= Instant::now() {
                    self.explain_at = Instant::now() + EXPLAIN_INTERVAL;
                    self.background.spawn(self.registration.clone().explain(empty));
                }
                events.push(event);
            }
            TaskOutput::Seen(answer) => {
                self.is_watching = false;
                self.has_failed = answer.is_err();
                if let Ok(number) = answer {
                    self.seen = Some(number);
                    events.push(Event::Changed);
                }
            }
        }
    }

    /// Waits for a change after the last token seen.
    fn watch(&mut self) {
        self.is_watching = true;
        let (queue, seen, has_failed) = (self.queue.clone(), self.seen, self.has_failed);
        self.spawn(TaskKind::Watch, async move {
            if has_failed {
                sleep(WATCH_PAUSE).await;
            }
            TaskOutput::Seen(queue.store.changed(queue.namespace, seen).await)
        });
    }

    fn act(&mut self, action: Action, events: &mut Vec<Event>) {
        match action {
            Action::Exchange { number, settlements, wanted } => {
                let (queue, robot, names) = (self.queue.clone(), self.robot.clone(), self.names.clone());
                let (is_idle, reason_in) = (self.worker.running() == 0, self.reason_in(wanted));
                self.spawn(TaskKind::Exchange(number), async move {
                    let answer = exchange(&queue, robot, names, settlements, wanted, is_idle, reason_in).await;
                    let empty = answer.as_ref().ok().and_then(|(_, empty)| *empty);
                    let event = Event::Exchanged { number, answer: answer.map(|(exchanged, _)| exchanged) };
                    match empty {
                        Some(empty) if empty.why == EmptyReason::Held => TaskOutput::Held(event, empty),
                        _ => TaskOutput::Event(event),
                    }
                });
            }
            Action::Start(job) => {
                self.postpone_reason();
                self.prefetched.push(*job);
                if let Some(slots) = self.prefetched.reduced_slots() {
                    self.worker.reduce_slots(slots);
                }
            }
            Action::Tell(ticket, reason) => {
                if let Some(stop_signal) = self.stop_signal.get(&ticket) {
                    stop_signal.tell(reason);
                } else if self.prefetched.remove(&ticket) {
                    // The ledger turns this into a cancellation if one was requested.
                    events.push(Event::Returned(ticket, Outcome::Release));
                }
            }
            Action::Heartbeat(tickets) => {
                let queue = self.queue.clone();
                let beats = tickets.into_iter().map(|ticket| (ticket.id, Claimant::fence(ticket.fence))).collect();
                let (namespace, registration) = (queue.namespace.clone(), self.registration.clone());
                let heartbeats = Heartbeats { namespace, beats, lease: None, worker: Some(registration.presence()) };
                self.spawn(TaskKind::Heartbeat, async move {
                    TaskOutput::Event(Event::Beaten(registration.send(&queue, heartbeats).await))
                });
            }
            Action::Note(Note::Failing(error, _)) if admission::is_refusal(&error) => {
                admission::notice(&self.ledger, &error);
            }
            Action::Note(Note::Lost(ticket, _))
                if self.completed.contains(&ticket)
                    || self.stop_signal.get(&ticket).is_some_and(|signal| signal.completion().is_some()) => {}
            Action::Note(note) => {
                self.tell(&note);
                if let Some(listener) = &self.listener {
                    listener(&note);
                }
            }
            Action::End => {}
        }
    }

    /// The time until a claim may ask why it is empty; zero if the claim about to be sent may.
    fn reason_in(&mut self, wanted: usize) -> Duration {
        let left = self.reason_from.map(|from| from.saturating_duration_since(Instant::now())).unwrap_or_default();
        if left.is_zero() && wanted > 0 {
            self.postpone_reason();
        }
        left
    }

    fn postpone_reason(&mut self) {
        self.reason_from = self.reason_from.map(|_| Instant::now() + REASON_INTERVAL);
    }

    fn tell(&self, note: &Note) {
        let namespace = &self.queue.namespace;
        match note {
            // Normal completions are counted in metrics but not logged.
            Note::Settled(..) => {}
            // The ledger already timed the attempt out itself, and the job has run again since.
            Note::Dropped(_, outcome, fault)
                if fault.is_lease_lost() && *outcome == acta_core::internal::timed_out() => {}
            Note::Lost(ticket, fault) => {
                tracing::warn!(%namespace, job = %ticket.id, fence = ticket.fence, %fault, "lease lost while running");
            }
            Note::Dropped(ticket, outcome, fault) => {
                tracing::error!(
                    %namespace, job = %ticket.id, fence = ticket.fence, ?outcome, %fault,
                    "a result could not be settled and is dropped"
                );
                metrics::counter!("acta_results_dropped_total", &crate::observed::labels(namespace)).increment(1);
            }
            Note::Failing(fault, again_in_ms) => {
                tracing::warn!(%namespace, %fault, again_in_ms, "the ledger is unavailable; retrying");
            }
            Note::Recovered => tracing::info!(%namespace, "the ledger is available again"),
            Note::Abandoned(ticket) => {
                tracing::warn!(%namespace, job = %ticket.id, "the handler did not stop in time; its lease will expire");
            }
        }
    }
}
