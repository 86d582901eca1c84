//! A private ledger in memory, with a clock that only the reader moves.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use acta::Ledger;
use acta_core::StoreExt as _;
use acta_core::interface::{Action, JobBatch, JobQuery, Operation};
use acta_core::model::JobSpec;
use acta_core::{
    Backoff, Clock, Definition, Error, Job, JobId, Json, Label, ManualClock, Name, Namespace, QueueConfig, Result,
    Span, State, Store, Timestamp,
};
use acta_store::memory_store;

use super::moves::{JobMove, Move};
use super::scan::Scan;
use super::shop::Shop;
use super::tours::{Group, Lane, Topic, Tour};
use super::workers::Worker;

pub(super) const QUEUE: &str = "lab";
pub(super) const LEASE: Duration = Duration::from_secs(30);
const MAX_JOBS: usize = 24;
const MAX_ATTEMPTS: u32 = 3;
/// With its jitter, the first back-off stays under one 10 s move of the clock.
const BACKOFF: Backoff = Backoff::doubling(Duration::from_secs(8), Duration::from_mins(1));
const DELAY_MS: i64 = 20_000;

pub(super) struct Sandbox {
    pub(super) ledger: Ledger,
    pub(super) queue: Namespace,
    pub(super) clock: Arc<ManualClock>,
    /// All jobs as of the last move, oldest first.
    pub(super) jobs: Vec<Job>,
    pub(super) workers: Vec<Worker>,
    pub(super) scan: Option<Scan>,
    pub(super) shop: Option<Shop>,
    /// How often the example handler has called its payment service, by job name.
    pub(super) charges: BTreeMap<String, u32>,
    pub(super) events: Vec<Event>,
    names: Vec<String>,
}

pub(super) struct Event {
    pub(super) time: String,
    pub(super) text: String,
    pub(super) is_refusal: bool,
    /// Whether the event belongs to the latest step or move.
    pub(super) is_new: bool,
}

impl Sandbox {
    pub(super) async fn new(tour: &Tour) -> Result<Self> {
        let clock = Arc::new(ManualClock::new(Timestamp::MIN));
        let store = memory_store(clock.clone());
        let queue = Namespace::plain(QUEUE)?;
        let mut config = QueueConfig::default();
        config.lease = Some(Span::of(LEASE));
        store.swap_config(queue.clone(), QueueConfig::default(), config).await?;
        for group in tour.groups {
            let definition = Definition {
                lane: (group.lane == Lane::OnDefinition).then(|| Label::trusted(group.letter)),
                max_attempts: Some(MAX_ATTEMPTS),
                backoff: Some(BACKOFF),
                ..Definition::new(Name::trusted(group.job))
            };
            store.define(definition).await?;
        }
        let sandbox = Self {
            ledger: Ledger::by_clock(store, clock.clone()),
            queue,
            clock,
            jobs: Vec::new(),
            workers: (1..=tour.workers).map(Worker::new).collect(),
            scan: None,
            shop: (tour.topic == Topic::Outbox).then(Shop::create).transpose()?,
            charges: BTreeMap::new(),
            events: Vec::new(),
            names: Vec::new(),
        };
        if tour.topic == Topic::Limits {
            sandbox.set_limits(2).await?;
        }
        Ok(sandbox)
    }

    /// Plays moves as one step. A refused move is part of the lesson, so it becomes an event.
    pub(super) async fn play(&mut self, moves: &[Move]) -> Result<()> {
        for event in &mut self.events {
            event.is_new = false;
        }
        if let Some(scan) = &mut self.scan {
            scan.is_new = false;
        }
        for next in moves {
            match self.apply(next).await {
                Err(error) if error.is_unavailable() => return Err(error),
                Err(error) => self.record(self.with_names(format!("Refused: {error}.")), true),
                Ok(()) => {}
            }
            self.refresh().await?;
            self.follow_links().await?;
        }
        Ok(())
    }

    async fn apply(&mut self, next: &Move) -> Result<()> {
        match next {
            Move::Enqueue(group, priority) => self.enqueue(group, *priority).await,
            Move::Tick(seconds) => self.tick(*seconds).await,
            Move::Job(name, JobMove::Operate(verb, action)) => self.operate(name, verb, action.clone()).await,
            Move::Job(name, JobMove::Delay) => {
                self.operate(name, "delay", Action::Postpone(self.clock.now().plus_ms(DELAY_MS))).await
            }
            Move::Worker(index, action) => self.work(*index, *action).await,
            Move::Slots(slots) => {
                self.log(format!("You set the slots per tenant to {slots}."));
                self.set_limits(*slots).await
            }
            Move::Flow(action) => self.change_workflow(action).await,
            Move::Shop(action) => self.use_shop(*action).await,
        }
    }

    async fn enqueue(&mut self, group: &Group, priority: u8) -> Result<()> {
        let name = self.next_name(group)?;
        let mut job = JobSpec::new(Json::new(serde_json::json!({ "tenant": group.letter }).to_string())?);
        job.name = Some(Name::trusted(group.job));
        job.key = Some(Label::trusted(name.as_str()));
        job.lane = group.explicit_lane().map(Label::trusted);
        job.priority = Some(priority);
        for added in self.store().add(JobBatch::new(self.queue.clone(), vec![job])).await? {
            self.log(format!("{name} is enqueued as {}.", added.state));
        }
        Ok(())
    }

    async fn operate(&mut self, name: &str, verb: &str, action: Action) -> Result<()> {
        let ids = vec![self.named(name)?.identity.id.clone()];
        let operation = Operation { namespace: self.queue.clone(), ids, action, actor: None, reason: None };
        for result in self.store().operate(operation).await? {
            let request = if result?.cancel_requested { " Its worker will be asked to stop." } else { "" };
            self.log(format!("You {verb} {name}.{request}"));
        }
        Ok(())
    }

    /// Reloads the jobs, and logs those that have become the head of their lane.
    pub(super) async fn refresh(&mut self) -> Result<()> {
        let page = self.store().search(JobQuery::new().limit(MAX_JOBS)).await?;
        let jobs: Vec<Job> = page.jobs.into_iter().rev().map(|found| found.job).collect();
        for (before, after) in std::mem::take(&mut self.jobs).iter().zip(&jobs) {
            if before.standing.state == State::Blocked && after.standing.state.is_head() {
                self.log(format!("The same transaction makes {} the head of its lane.", name_of(after)));
            }
        }
        self.jobs = jobs;
        Ok(())
    }

    /// Reserves the next name in a group, such as `A3`.
    pub(super) fn next_name(&mut self, group: &Group) -> Result<String> {
        if self.names.len() >= MAX_JOBS {
            return Err(Error::conflict(format!(
                "the sandbox holds at most {MAX_JOBS} jobs; clear the board to add more"
            )));
        }
        let number = self.names.iter().filter(|name| name.starts_with(group.letter)).count() + 1;
        let name = format!("{}{number}", group.letter);
        self.names.push(name.clone());
        Ok(name)
    }

    pub(super) fn store(&self) -> &dyn Store {
        &**self.ledger.store()
    }

    pub(super) fn named(&self, name: &str) -> Result<&Job> {
        self.jobs.iter().find(|job| name_of(job) == name).ok_or_else(|| Error::not_found("job", name))
    }

    pub(super) fn job(&self, id: &JobId) -> Result<&Job> {
        self.jobs.iter().find(|job| job.identity.id == *id).ok_or_else(|| Error::not_found("job", id.as_str()))
    }

    /// The clock as minutes and seconds.
    pub(super) fn time(&self) -> String {
        let seconds = self.clock.now().as_millis() / 1000;
        format!("{}:{:02}", seconds / 60, seconds % 60)
    }

    /// The seconds until `time`, rounded up; zero for a time that is past or absent.
    pub(super) fn seconds_until(&self, time: Option<Timestamp>) -> u64 {
        time.and_then(|time| u64::try_from(time.since_ms(self.clock.now())).ok()).unwrap_or_default().div_ceil(1000)
    }

    pub(super) fn log(&mut self, text: impl Into<String>) {
        self.record(text.into(), false);
    }

    fn record(&mut self, text: String, is_refusal: bool) {
        self.events.push(Event { time: self.time(), text, is_refusal, is_new: true });
    }

    /// The engine's message, with the names on the board in place of ids.
    pub(super) fn with_names(&self, text: String) -> String {
        self.jobs.iter().fold(text, |text, job| text.replace(job.identity.id.as_str(), name_of(job)))
    }
}

/// The name on the board, which is the job's business key.
pub(super) fn name_of(job: &Job) -> &str {
    job.identity.key.as_ref().map_or("", Label::as_str)
}
