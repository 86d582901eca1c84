//! What a seed decides: the settings, the jobs and the faults. A supervisor replaces the processes that end.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use acta::ops::{AddRequest, JobSpec};
use acta::outbox::Relay;
use acta::{Clock as _, Encryption, Job as _, JobId, Ledger, Name, Schedule, Scheduler, Timestamp, Worker};
use acta_core::model::Dedup;
use acta_core::{OnDuplicate, Random as _, Seeded};
use acta_testkit::fixture::{Fixture, Provider, json, label};
use serde_json::json;
use tokio::runtime::{Builder, Runtime};

use super::handlers::{Act, Application, Batched, Elsewhere, Journal, Single};
use super::http::Client;
use super::operator::Cancel;
use super::outbox::Outbox;
use super::process::{Connection, Fault, Process, STEP_MS};

pub(super) const QUEUE: &str = "plain/q";
pub(super) const OTHER_QUEUE: &str = "plain/r";
pub(super) const GRACE_S: i64 = 20;
pub(super) const CONCURRENCY: usize = 3;
pub(super) const PER_MINUTE: usize = 20;
/// When a deploy brings the key to workers that began without it.
pub(super) const KEY_ARRIVES_S: i64 = 150;
/// The time between the steps of an idle process, while there are unfinished jobs and while there are none.
const NAPS: (Duration, Duration) = (Duration::from_secs(20), Duration::from_mins(5));
const TICK_MS: i64 = 15 * 60_000;
const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

/// What a seed can turn on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Feature {
    Retries,
    Timeout,
    ShortLease,
    Breaker,
    Concurrency,
    Rate,
    Turns,
    Lanes,
    HeldLanes,
    Batches,
    Prefetch,
    OnFailure,
    Encrypted,
    LateKey,
    SecondRobot,
    FixedNames,
    PausedRobot,
    Server,
    SecondQueue,
    /// The workers of the first queue serve the second, which otherwise has its own.
    SharedWorkers,
    /// They do so with a second worker in the same process.
    Siblings,
    /// The first robot uses the HTTP API.
    Http,
    /// A job may lose two leases instead of five.
    FewLosses,
    Debouncing,
    Cancels,
    SharedLimit,
    /// The second queue is paused for good.
    PausedQueue,
    Cap,
    Restarts,
    Regrouping,
    Kills,
    /// Another process on the machine notices each death.
    Proofs,
    Deploys,
    Faulty(Fault),
    Bad(Act),
}

#[allow(clippy::enum_glob_use)]
use Feature::*;

const FEATURES: [Feature; 42] = [
    Siblings,
    Http,
    FewLosses,
    Debouncing,
    Cancels,
    Retries,
    Timeout,
    ShortLease,
    Breaker,
    Concurrency,
    Rate,
    Turns,
    Lanes,
    HeldLanes,
    Batches,
    Prefetch,
    OnFailure,
    Encrypted,
    LateKey,
    SecondRobot,
    FixedNames,
    PausedRobot,
    Server,
    SecondQueue,
    SharedWorkers,
    SharedLimit,
    PausedQueue,
    Cap,
    Restarts,
    Regrouping,
    Kills,
    Deploys,
    Faulty(Fault::Freeze),
    Faulty(Fault::Outage),
    Faulty(Fault::Silence),
    Faulty(Fault::LostReplies),
    Bad(Act::Fail),
    Bad(Act::Hang),
    Bad(Act::Crash),
    Bad(Act::Terminate),
    Proofs,
    Faulty(Fault::Downtime),
];

pub(super) struct World {
    pub(super) processes: Vec<Process>,
    /// Those of all processes so far.
    pub(super) links: Vec<Arc<Connection>>,
    server: Option<axum::Router>,
    /// The ledger of the producer and the operator, which has no faults.
    pub(super) ledger: Ledger,
    pub(super) fixture: Fixture,
    pub(super) io: Runtime,
    does_io: bool,
    random: Seeded,
    features: Vec<Feature>,
    pub(super) title: String,
    pub(super) journal: Arc<Mutex<Journal>>,
    outbox: Arc<Outbox>,
    pub(super) slots: usize,
    /// The number of jobs that were acknowledged.
    pub(super) added: u64,
    /// The latest number of each job that was added directly, and the numbers that debouncing has replaced.
    numbers: BTreeMap<JobId, u64>,
    pub(super) replaced: Vec<u64>,
    pub(super) signalled: BTreeSet<JobId>,
    pub(super) cancels: BTreeMap<JobId, Cancel>,
    /// Whether any process has had the key.
    pub(super) has_key_arrived: bool,
    /// The period in which the first robot is paused.
    pub(super) pause: Option<(Timestamp, Timestamp)>,
    pub(super) restarts: BTreeMap<JobId, Timestamp>,
    /// Whether each downtime is only the proxy's, what calls do meanwhile, its start and its end.
    downtimes: Vec<(bool, Fault, Timestamp, Timestamp)>,
}

impl World {
    pub(super) fn new(provider: Provider, does_io: bool, seed: u64) -> Self {
        let (fixture, mut random) = (Fixture::open(provider), Seeded::new(seed));
        let features: Vec<_> = FEATURES.into_iter().filter(|_| random.next_u64() % 5 < 2).collect();
        let mut ledger = Ledger::seeded(Arc::clone(&fixture.store), fixture.clock.clone(), !seed);
        let of_server = Ledger::seeded(Arc::clone(&fixture.store), fixture.clock.clone(), seed);
        let server =
            features.contains(&Http).then(|| acta_server::Server::new(&of_server).allow_anonymous(true).router());
        if features.contains(&Encrypted) {
            ledger = ledger.middleware(Encryption::new(KEY).unwrap().readable("/tenant").unwrap());
        }
        let slots = if random.next_u64().is_multiple_of(2) { 2 } else { 8 };
        Self {
            title: format!("seed {seed}, {slots} slots, {features:?}"),
            outbox: Arc::new(Outbox { clock: Arc::clone(&fixture.clock), rows: Mutex::default() }),
            io: Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap(),
            processes: Vec::new(),
            journal: Arc::default(),
            added: 0,
            links: Vec::new(),
            server,
            numbers: BTreeMap::new(),
            replaced: Vec::new(),
            signalled: BTreeSet::new(),
            cancels: BTreeMap::new(),
            has_key_arrived: false,
            pause: None,
            restarts: BTreeMap::new(),
            downtimes: Vec::new(),
            ledger,
            fixture,
            does_io,
            random,
            features,
            slots,
        }
    }

    pub(super) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    pub(super) fn now(&self) -> Timestamp {
        self.fixture.clock.now()
    }

    pub(super) fn attempts(&self) -> usize {
        if self.has(Retries) { 3 } else { 1 }
    }

    pub(super) fn lost_leases(&self) -> usize {
        if self.has(FewLosses) { 2 } else { 5 }
    }

    pub(super) fn shares_limit(&self) -> bool {
        self.has(SecondQueue) && self.has(SharedLimit) && (self.has(Concurrency) || self.has(Rate))
    }

    pub(super) fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[usize::try_from(self.random.next_u64() % choices.len() as u64).unwrap()].clone()
    }

    pub(super) fn one_in(&mut self, count: i64) -> bool {
        self.random.next_u64().is_multiple_of(count.cast_unsigned())
    }

    pub(super) fn tell(&self, news: &str) {
        self.journal.lock().unwrap().story.push(format!("{} {news}", self.now()));
    }

    pub(super) fn run(mut self, faulty_s: i64) -> Vec<String> {
        self.configure();
        let (mut has_work, mut readers) = (true, super::streams::Readers::new());
        for second in 0.. {
            self.supervise(second, second < faulty_s);
            if second < faulty_s {
                if second == 0 || self.one_in(faulty_s / 3) {
                    self.add_jobs();
                    has_work = true;
                }
                if self.has(Server) && self.now().as_millis() % TICK_MS == 0 {
                    self.wake_all();
                }
                // Most faults are spent on busy workers.
                let is_busy = self.journal.lock().unwrap().runs.iter().any(|run| run.ended_at.is_none());
                if self.one_in(if is_busy { 25 } else { 100 }) {
                    self.disturb();
                }
            }
            self.operate(second, faulty_s);
            self.follow_streams(&mut readers, false);
            for _ in 0..1_000 / STEP_MS {
                self.fixture.clock.advance_ms(STEP_MS);
                let nap = if has_work { NAPS.0 } else { NAPS.1 };
                for ended in self.processes.extract_if(.., |process| !process.step(nap)).collect::<Vec<_>>() {
                    self.prove_death(&ended.link);
                }
            }
            if second % 30 == 29 {
                has_work = !self.inspect(second - faulty_s) || !self.outbox.rows.lock().unwrap().is_empty();
                if !has_work && second >= faulty_s {
                    break;
                }
            }
        }
        self.judge();
        self.follow_streams(&mut readers, true);
        std::mem::take(&mut self.journal.lock().unwrap().story)
    }

    fn configure(&self) {
        let limit = json!({
            "name": "api",
            "concurrency": self.has(Concurrency).then_some(CONCURRENCY),
            "rate": self.has(Rate).then(|| format!("{PER_MINUTE}/1m")),
        });
        let mut settings = json!({
            "maxAttempts": self.attempts(),
            "timeout": self.has(Timeout).then_some("60s"),
            "lease": self.has(ShortLease).then_some("20s"),
            "maxLostLeases": self.lost_leases(),
            "breaker": self.has(Breaker).then_some(3),
            "fairBy": self.has(Turns).then_some("/tenant"),
            "onLaneFailure": self.has(HeldLanes).then_some("hold"),
            "limits": Vec::from_iter((self.has(Concurrency) || self.has(Rate)).then_some(limit)),
        });
        if self.has(SecondQueue) {
            self.io.block_on(self.fixture.configure(OTHER_QUEUE, &settings.to_string()));
        }
        // Held lanes would keep the queue full for ever.
        settings["maxBacklog"] = json!((self.has(Cap) && !self.has(HeldLanes)).then_some(5));
        self.io.block_on(self.fixture.configure(QUEUE, &settings.to_string()));
        if self.shares_limit() {
            self.join(OTHER_QUEUE, QUEUE);
        }
    }

    /// Starts what is missing. A deploy is rolling, unless the new process has the name of the old one.
    fn supervise(&mut self, second: i64, is_faulty: bool) {
        let needs_server = self.has(Server) && (is_faulty || !self.outbox.rows.lock().unwrap().is_empty());
        let needs_other = self.has(SecondQueue) && !self.has(SharedWorkers);
        let robots =
            [("desk", true), ("spare", self.has(SecondRobot)), ("other", needs_other), ("server", needs_server)];
        for (robot, is_needed) in robots {
            let mut own =
                self.processes.iter().map(|process| &process.link).filter(|link| link.name.starts_with(robot));
            if !is_needed {
                own.for_each(|link| link.terminate());
            } else if !own.any(|link| link.condition().stopped_at.is_none() || self.has(FixedNames)) {
                self.start(robot, !self.has(Encrypted) || !self.has(LateKey) || second > KEY_ARRIVES_S);
            }
        }
    }

    fn start(&mut self, robot: &str, has_key: bool) {
        let number = self.links.len() + 1;
        let server = self.server.clone().filter(|_| robot == "desk");
        self.has_key_arrived |= has_key;
        let link = Arc::new(Connection {
            name: if self.has(FixedNames) { robot.into() } else { format!("{robot}~{number}") },
            number,
            client: server.map(|server| Client {
                server,
                store: Arc::clone(&self.fixture.store),
                robots: Mutex::default(),
            }),
            has_key,
            clock: Arc::clone(&self.fixture.clock),
            store: Arc::clone(&self.fixture.store),
            io: self.does_io.then(|| self.io.handle().clone()),
            condition: Mutex::default(),
            stop: tokio::sync::Notify::new(),
        });
        self.links.push(Arc::clone(&link));
        self.downtimes.iter().for_each(|downtime| share(&link, *downtime));
        let mut ledger = Ledger::seeded(link.clone(), link.clock.clone(), self.random.next_u64());
        if self.has(Encrypted) && has_key {
            ledger = ledger.middleware(Encryption::new(KEY).unwrap());
        }
        let signalled = Arc::clone(&link);
        let stop = futures_util::FutureExt::shared(async move { signalled.stop.notified().await });
        let process = if robot == "server" {
            let tick = Single { number: 0, tenant: 0, act: Act::Work, seconds: 1 };
            let scheduler = Scheduler::new(&ledger).schedule(Schedule::new("tick", "*/15 * * * *", &tick).unwrap());
            let relay = Relay::new(&ledger).source(self.outbox.clone()).poll_interval(Duration::from_secs(5));
            let both = futures_util::future::try_join(scheduler.run(stop.clone()), relay.run(stop));
            Process::start(link, async { both.await.map(drop) })
        } else {
            let running = self.workers(&ledger, &link).into_iter().map(|worker| worker.run(stop.clone()));
            let all = futures_util::future::try_join_all(running);
            Process::start(link, async { all.await.map(drop) })
        };
        self.processes.push(process);
    }

    fn workers(&self, ledger: &Ledger, link: &Arc<Connection>) -> Vec<Worker> {
        let new = |queue, number: u8| {
            Worker::new(ledger, queue)
                .named(&if self.has(FixedNames) { link.name.clone() } else { format!("{}-{number}", link.name) })
                .concurrency(self.slots)
                .prefetch(if self.has(Prefetch) { 3 } else { 0 })
                .poll(Duration::from_secs(5))
                .grace(Duration::from_secs(GRACE_S.cast_unsigned()))
        };
        let application = Application { process: Arc::clone(link), journal: Arc::clone(&self.journal) };
        if link.name.starts_with("other") {
            return vec![application.handle_elsewhere(new(OTHER_QUEUE, 1))];
        }
        let first = application.clone().handle(new(QUEUE, 1), self.has(OnFailure), self.has(Timeout));
        match (self.has(SecondQueue) && self.has(SharedWorkers), self.has(Siblings)) {
            (false, _) => vec![first],
            (true, false) => vec![application.handle_elsewhere(first.queue(OTHER_QUEUE))],
            (true, true) => vec![first, application.handle_elsewhere(new(OTHER_QUEUE, 2))],
        }
    }

    fn wake_all(&self) {
        self.processes.iter().for_each(|process| process.link.wake());
    }

    fn add_jobs(&mut self) {
        self.wake_all();
        let (is_batched, is_staged) = (self.has(Batches) && self.one_in(2), self.has(Server) && self.one_in(2));
        let (queue, name) = if self.has(SecondQueue) && !is_batched && self.one_in(2) {
            (OTHER_QUEUE, Elsewhere::NAME)
        } else {
            (QUEUE, if is_batched { Batched::NAME } else { Single::NAME })
        };
        let (bad, bad_one_in) = (
            self.pick(&[Act::Fail, Act::Fail, Act::Hang, Act::Crash, Act::Crash, Act::Terminate]),
            self.pick(&[1, 4, 4]),
        );
        let may_be_bad = self.has(Bad(bad)) && (bad != Act::Hang || self.has(Timeout));
        let longest = self.pick(if self.has(Timeout) { &[10, 40] } else { &[40, 300] });
        for _ in 0..self.pick(&[2, 4, 7]) {
            let (act, seconds) = if may_be_bad && self.one_in(bad_one_in) {
                (bad, 1)
            } else if is_batched {
                (self.pick(&[Act::Work, Act::Listen, Act::HoldLimit]), 1)
            } else if self.has(Rate) && self.one_in(4) {
                (Act::Pace, 1)
            } else {
                let act = self.pick(&Act::USUAL);
                let waits = matches!(act, Act::Sleep | Act::HoldLimit | Act::AwaitSignal | Act::Spawn);
                (act, if waits { 2 } else { self.pick(&[3, longest, longest]) })
            };
            self.added += 1;
            let task = Single { number: self.added, tenant: self.pick(&[1, 2]), act, seconds };
            let lane = (self.has(Lanes) && self.one_in(2)).then(|| format!("{queue} {is_staged} {}", task.tenant));
            let payload = json!(task).to_string();
            if is_staged {
                self.outbox.stage(task.number, (queue, name), lane, payload);
            } else {
                let mut job = JobSpec::new(json(&payload));
                (job.name, job.lane) = (Some(Name::trusted(name)), lane.as_deref().map(label));
                if self.has(Debouncing) && lane.is_none() && self.one_in(2) {
                    job.dedup = Some(Dedup { key: label(&format!("{name} {}", task.tenant)), while_live: true });
                    (job.attributes.on_duplicate, job.run_at) =
                        (Some(OnDuplicate::Replace), Some(self.now().plus_ms(5_000)));
                }
                self.add(queue, job);
            }
        }
    }

    fn add(&mut self, queue: &str, job: JobSpec) {
        match self.io.block_on(self.ledger.queue(queue).unwrap().add(AddRequest::new(vec![job]))) {
            Err(error) if error.is_queue_full() => self.added -= 1,
            added => self.replaced.extend(self.numbers.insert(added.unwrap().items.remove(0).id, self.added)),
        }
    }

    fn prove_death(&self, link: &Connection) {
        if self.has(Proofs) && link.condition().died_at.is_some() {
            let holders = link.condition().holders.iter().copied().collect();
            self.io.block_on(self.ledger.report_deaths(holders)).unwrap();
            self.wake_all();
        }
    }

    /// Some of the lengths end just before or after the short lease.
    fn take_down(&mut self) {
        let (is_proxy, fault) = (self.has(Http) && self.one_in(2), self.pick(&[Fault::Outage, Fault::Silence]));
        // A directly connected worker waits only five minutes for a proxy.
        let seconds = self.pick(&[2, 14, 17, 19, 23, 65, 170, 200, if is_proxy { 250 } else { 700 }]);
        self.tell(&format!("downtime of the {}: {fault:?}, {seconds} s", if is_proxy { "proxy" } else { "ledger" }));
        let downtime = (is_proxy, fault, self.now(), self.now().plus_ms(seconds * 1_000));
        self.processes.iter().for_each(|process| share(&process.link, downtime));
        self.downtimes.push(downtime);
    }

    fn disturb(&mut self) {
        let has_recovered = self.downtimes.last().is_none_or(|(.., end)| end.plus_ms(6_000) < self.now());
        if self.has(Faulty(Fault::Downtime)) && has_recovered && self.one_in(4) {
            return self.take_down();
        }
        let all: Vec<_> = self.processes.iter().map(|process| Arc::clone(&process.link)).collect();
        let victims = if self.one_in(3) { all } else { vec![self.pick(&all)] };
        let fault = self.pick(&[Fault::Freeze, Fault::Outage, Fault::Silence, Fault::LostReplies]);
        let (feature, seconds) =
            (self.pick(&[Kills, Deploys, Faulty(fault), Faulty(fault)]), self.pick(&[1, 14, 65, 200]));
        for link in victims.iter().filter(|_| self.has(feature)) {
            self.tell(&format!("{}: {feature:?}, {seconds} s", link.name));
            match feature {
                Kills => link.condition().is_killed = true,
                Deploys => link.terminate(),
                _ => link.condition().faults.push((fault, self.now(), self.now().plus_ms(seconds * 1_000))),
            }
        }
    }
}

fn share(link: &Connection, (is_proxy, fault, start, end): (bool, Fault, Timestamp, Timestamp)) {
    if !is_proxy || link.client.is_some() {
        link.condition().faults.extend([(fault, start, end), (Fault::Downtime, start, end)]);
    }
}
