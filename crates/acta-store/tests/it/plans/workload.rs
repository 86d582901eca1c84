//! Runs the producer and worker operations on a ledger with thousands of rows of each kind.

use std::sync::{Arc, OnceLock};

use acta_core::interface::{
    Action, Amendment, Amendments, Claim, ClaimOptions, ClaimOutcome, Claimant, Contact, Failure, Heartbeats, Hold,
    JobBatch, JobUpdate, LinkQuery, Operation, Outcome, Relation, Report, RequestKey, Restart, Settlement, Spawn, Wave,
    wait_for_children,
};
use acta_core::model::{Dedup, FailureKind, JobSpec};
use acta_core::{
    Clock, Job, Json, Label, ManualClock, Name, Namespace, QueueConfig, Seeded, Span, Store, StoreExt as _,
    SystemClock, Timestamp,
};
use acta_store::{PostgresStore, postgres};
use acta_testkit::postgres::{Database, Server, sql};
use acta_testkit::spec;
use acta_testkit::workflows;
use tokio_postgres::NoTls;

use super::capture::{self, Verb};
use crate::common::session::ledger;

const LANES: usize = 2_000;
/// Jobs with external ids, as an imported ledger may have.
const FOREIGN: &str = "
    INSERT INTO acta.jobs (job, created_at, ns, is_foreign, id, payload)
    SELECT nextval('acta.numbers'), 0, n.ns, true, 'theirs-' || i, '{}'
    FROM acta.namespaces n, generate_series(1, 3000) i;
    INSERT INTO acta.standing (job, place, ns, name, max_attempts, state, priority, flags, finished_at)
    SELECT j.job, j.job, j.ns, 0, 1, 6, 50, 0, 0 FROM acta.jobs j WHERE j.is_foreign";

/// A ledger that reports its query plans.
pub(crate) struct Stage {
    store: PostgresStore,
    clock: Arc<ManualClock>,
    database: Database,
}

fn queue() -> Namespace {
    "mail".parse().unwrap()
}

fn jobs(count: usize, of: impl Fn(usize) -> JobSpec) -> Vec<JobSpec> {
    (0..count).map(of).collect()
}

fn plain(_: usize) -> JobSpec {
    JobSpec::new(Json::new("{}").unwrap())
}

fn named(number: usize) -> JobSpec {
    spec! { name: Some(Name::new("name", "send").unwrap()), ..plain(number) }
}

fn in_lane(number: usize) -> JobSpec {
    spec! { lane: Some(Label::new("lane", &format!("lane {number}")).unwrap()), ..plain(number) }
}

fn with_key(number: usize) -> JobSpec {
    let key = Label::new("key", &format!("key {number}")).unwrap();
    spec! { dedup: Some(Dedup { key, while_live: number.is_multiple_of(2) }), ..plain(number) }
}

fn failure(kind: FailureKind) -> Outcome {
    Outcome::Failed(Failure::new(kind, "no"))
}

fn signal() -> Outcome {
    Outcome::Wait { until: None, signal: Some(Name::new("signal", "paid").unwrap()) }
}

/// The public SQL functions use the database's clock. It is an hour behind this time, so no job becomes due for them
/// during the test.
fn filled_at() -> Timestamp {
    static FILLED_AT: OnceLock<Timestamp> = OnceLock::new();
    *FILLED_AT.get_or_init(|| SystemClock.now().plus_ms(3_600_000))
}

/// A template database with a populated ledger.
fn filled() -> &'static Database {
    static FILLED: OnceLock<Database> = OnceLock::new();
    FILLED.get_or_init(|| {
        let stage = Stage::over(ledger(), filled_at());
        acta_testkit::block_on(stage.fill());
        stage.database
    })
}

impl Stage {
    /// A ledger with jobs in every state, after this script has been run on it.
    pub(crate) fn new(script: &str) -> Self {
        Self::after(Database::new(Server::shared_url(), Some(filled())), script)
    }

    /// A ledger without jobs that has been analysed.
    pub(crate) fn empty() -> Self {
        Self::after(ledger(), "VACUUM ANALYZE")
    }

    fn after(database: Database, script: &str) -> Self {
        let url = database.url();
        sql(&url, script).unwrap();
        let name = url.rsplit_once('/').unwrap().1;
        for setting in capture::SETTINGS {
            sql(&url, &format!("ALTER DATABASE {name} SET {setting}")).unwrap();
        }
        // By then the template's retries are due, and its leases have not expired.
        Self::over(database, filled_at().plus_ms(10_000))
    }

    fn over(database: Database, now: Timestamp) -> Self {
        let url = database.url();
        // Only the tests update planner statistics.
        let still = "SELECT format('ALTER TABLE %s SET (autovacuum_enabled = off)', c.oid::regclass) FROM pg_class c
                     WHERE c.relnamespace = 'acta'::regnamespace AND c.relkind = 'r'";
        sql(&url, &sql(&url, still).unwrap().join(";")).unwrap();
        let clock = Arc::new(ManualClock::new(now));
        let options = postgres::Options {
            clock: Some(Arc::clone(&clock) as _),
            random: Some(Box::new(Seeded::new(1))),
            ..postgres::Options::default()
        };
        let store = PostgresStore::new(&url.parse().unwrap(), options).unwrap();
        Self { store, clock, database }
    }

    pub(crate) fn url(&self) -> String {
        self.database.url()
    }

    fn later(&self, seconds: i64) -> Timestamp {
        self.clock.now().plus_ms(seconds * 1_000)
    }

    async fn fill(&self) {
        self.add(jobs(2_000, named)).await;
        self.add(jobs(2_000, with_key)).await;
        let ended = self.claim(3_000).await;
        let (done, rest) = ended.split_at(1_000);
        self.settle(done, |_| Outcome::Succeeded(None)).await;
        let (with_output, rest) = rest.split_at(500);
        self.settle(with_output, |_| Outcome::Succeeded(Some(Json::new("1").unwrap()))).await;
        let (failed, waiting) = rest.split_at(1_000);
        let kind = |number| if number % 2 == 0 { FailureKind::Business } else { FailureKind::System };
        self.settle(failed, |number| failure(kind(number))).await;
        self.settle(waiting, |_| signal()).await;
        self.add(jobs(6_000, |number| in_lane(number % LANES))).await;
        self.add(jobs(2_000, |number| spec! { run_at: Some(self.later(86_400 * 365)), ..named(number) })).await;
        self.claim(1_000).await;
        self.add(jobs(3_000, plain)).await;
        self.store.recover(queue(), Contact::unbroken()).await.unwrap();
        sql(&self.url(), FOREIGN).unwrap();
    }

    async fn add(&self, jobs: Vec<JobSpec>) {
        self.store.add(JobBatch::new(queue(), jobs)).await.unwrap();
    }

    fn asks(count: usize) -> Claim {
        Claim { count, ..Claim::one(queue(), Label::new("robot", "r").unwrap()) }
    }

    async fn claim(&self, count: usize) -> Vec<Job> {
        match self.store.claim(Self::asks(count)).await.unwrap().outcome {
            ClaimOutcome::Claimed(jobs) => jobs,
            other => panic!("{other:?}"),
        }
    }

    fn wave(jobs: &[Job], outcome: impl Fn(usize) -> Outcome) -> Wave {
        let settled = |(number, job): (usize, &Job)| Settlement {
            id: job.identity.id.clone(),
            claimant: Claimant::fence(job.standing.fence),
            outcome: outcome(number),
        };
        Wave { namespace: queue(), settlements: jobs.iter().enumerate().map(settled).collect() }
    }

    async fn settle(&self, jobs: &[Job], outcome: impl Fn(usize) -> Outcome) {
        for answer in self.store.settle(Self::wave(jobs, outcome)).await.unwrap() {
            answer.unwrap();
        }
    }

    /// Adds jobs at the front of the queue and claims the given number.
    async fn fresh(&self, count: usize, claimed: usize, of: impl Fn(usize) -> JobSpec) -> Vec<Job> {
        self.add(jobs(count, |number| spec! { priority: Some(100), ..of(number) })).await;
        self.claim(claimed).await
    }

    fn outcome(&self, number: usize) -> Outcome {
        match number % 7 {
            0 => Outcome::Succeeded(Some(Json::new("1").unwrap())),
            1 => failure(FailureKind::Business),
            2 => failure(FailureKind::System),
            3 => Outcome::Wait { until: Some(self.later(30)), signal: None },
            4 => signal(),
            5 => Outcome::Snooze(self.later(30)),
            _ => Outcome::Release,
        }
    }

    /// Runs the hot operations and collects their plans.
    pub(crate) async fn hot_verbs(&self) -> Vec<Verb> {
        let mut verbs = Vec::new();
        let mut record_plans = |name| verbs.push(Verb { name, plans: capture::take() });
        capture::take();

        self.add(jobs(100, named)).await;
        record_plans("enqueue");
        self.add(jobs(100, |number| spec! { priority: Some(90), ..in_lane(number) })).await;
        record_plans("enqueue, in lanes");
        self.add(jobs(100, |number| with_key(number + 1_950))).await;
        record_plans("enqueue, with keys");
        self.add(jobs(50, |number| spec! { run_at: Some(self.later(60)), ..named(number) })).await;
        record_plans("enqueue, scheduled");
        self.add(jobs(50, |number| spec! { expires_at: Some(self.later(60)), ..plain(number) })).await;
        record_plans("enqueue, expiring");

        self.claim(100).await;
        record_plans("claim");
        let names = Some(vec![Name::new("name", "send").unwrap()]);
        self.store.claim(Claim { names, ..Self::asks(10) }).await.unwrap();
        record_plans("claim, by name");

        let plain_ones = self.fresh(100, 100, plain).await;
        let exchanged = self.fresh(100, 100, plain).await;
        // Some lanes advance and others become empty.
        let heads = self.fresh(100, 60, |number| in_lane(LANES + number % 60)).await;
        let keyed = self.fresh(50, 50, |number| with_key(2 * number + 10_000)).await;
        capture::take();
        self.settle(&plain_ones, |_| Outcome::Succeeded(None)).await;
        record_plans("settle, plain successes");
        self.settle(&heads, |_| Outcome::Succeeded(None)).await;
        record_plans("settle, plain successes in lanes");
        self.settle(&keyed, |_| Outcome::Succeeded(None)).await;
        record_plans("settle, keys that hold while their jobs live");
        let special = self.claim(40).await;
        capture::take();
        self.settle(&special, |number| self.outcome(number)).await;
        record_plans("settle, of all kinds");
        let wave = Self::wave(&exchanged, |_| Outcome::Succeeded(None));
        let (_, answer) = self.store.exchange(Some(wave), Self::asks(100), ClaimOptions::default()).await.unwrap();
        record_plans("exchange");
        let ClaimOutcome::Claimed(claimed) = answer.outcome else { panic!("{answer:?}") };
        let beats = claimed.iter().map(|job| (job.identity.id.clone(), Claimant::fence(job.standing.fence))).collect();
        let lease = Some(Span::from_millis(600_000));
        self.store.heartbeat(Heartbeats { namespace: queue(), beats, lease, worker: None }).await.unwrap();
        record_plans("heartbeat");

        self.in_sql().await;
        record_plans("by the functions for all languages");
        self.store
            .exchange(
                Some(Self::wave(&[], |_| Outcome::Release)),
                Self::asks(100),
                ClaimOptions::new(Some("key".into()), false),
            )
            .await
            .unwrap();
        record_plans("claim, with a receipt");
        self.read_and_operate(&claimed[0], &heads[0]).await;
        record_plans("reports, reads and operator actions");
        self.store.apply_retention(queue(), acta_testkit::fixture::ids(&plain_ones)).await.unwrap();
        record_plans("apply the retention");
        let limits = r#"{"limits": [{"name": "tenants", "by": "/tenant", "rate": "5/1s", "concurrency": 5000}]}"#;
        self.store.swap_config(queue(), QueueConfig::default(), serde_json::from_str(limits).unwrap()).await.unwrap();
        capture::take();
        self.claim(1).await;
        self.store.claim(Claim { why: true, ..Self::asks(1) }).await.unwrap();
        record_plans("claim under a limit, and the reason for an empty one");
        self.clock.advance_ms(700_000);
        self.store.recover(queue(), Contact::unbroken()).await.unwrap();
        record_plans("recover and tend: schedules, leases, expiries, waits");
        self.clock.advance_ms(31 * 86_400_000);
        self.store.prune(queue(), 100).await.unwrap();
        record_plans("prune");
        self.clock.advance_ms(100 * 86_400_000);
        self.store.prune(queue(), 1_000).await.unwrap();
        record_plans("prune, keys as well");
        self.workflow().await;
        record_plans("a workflow, from its enqueue to its pruning");
        self.quota().await;
        record_plans("costs, windows and a hold under a shared limit; a capped add; a failure's notice");
        verbs
    }

    async fn quota(&self) {
        let (store, own) = (&self.store, "quota".parse::<Namespace>().unwrap());
        let limit = serde_json::json!({
            "name": "tenants", "rate": "1/1s", "burst": 3, "windows": ["9/1m"], "concurrency": 9_000, "sharedWith": [queue()],
        });
        let config = serde_json::json!({ "limits": [limit], "maxBacklog": 9, "onFailure": ["*"], "maxLostLeases": 0 });
        store.swap_config(own.clone(), QueueConfig::default(), serde_json::from_value(config).unwrap()).await.unwrap();
        capture::take();
        let mut job = acta_testkit::fixture::new_job();
        job.attributes.cost = Some(2);
        store.add(JobBatch::new(own.clone(), vec![job; 2])).await.unwrap();
        for pause_ms in [0, 0, 700_000] {
            self.clock.advance_ms(pause_ms);
            store.claim(Claim { namespace: own.clone(), names: None, ..Self::asks(2) }).await.unwrap();
        }
        store.hold_limit(own, "tenants:".into(), None).await.unwrap();
    }

    /// The statistics are those of a ledger that has no links yet.
    async fn workflow(&self) {
        let (store, flows) = (&self.store, "flows".parse::<Namespace>().unwrap());
        let claim = async |count| match store
            .claim(Claim { namespace: flows.clone(), ..Self::asks(count) })
            .await
            .unwrap()
            .outcome
        {
            ClaimOutcome::Claimed(jobs) => jobs,
            other => panic!("{other:?}"),
        };
        let settle = async |jobs: &[Job], outcome: Outcome| {
            let wave = Wave { namespace: flows.clone(), ..Self::wave(jobs, |_| outcome.clone()) };
            assert!(store.settle(wave).await.unwrap().iter().all(Result::is_ok));
        };
        let add = async |job| store.add(JobBatch::new(flows.clone(), vec![job])).await.unwrap().remove(0).id;
        let id = add(workflows::plain()).await;
        add(workflows::after(&[&id])).await;
        let parent = claim(1).await;
        let children = JobBatch::new(flows.clone(), vec![workflows::plain(); 20]);
        store.spawn(Spawn::new(flows.clone(), id.clone(), Claimant::fence(1), "all", children)).await.unwrap();
        settle(&parent, wait_for_children()).await;
        settle(&claim(10).await, Outcome::Succeeded(None)).await;
        store.diagnose(id.clone()).await.unwrap();
        store.child_counts(id.clone(), None).await.unwrap();
        for relation in [Relation::Children, Relation::Dependencies, Relation::Dependents] {
            store.links(LinkQuery::new(id.clone(), relation)).await.unwrap();
        }
        for action in [Action::Cancel { force: false }, Action::Restart, Action::Cancel { force: false }] {
            let is_restart = action == Action::Restart;
            let operation =
                Operation { namespace: flows.clone(), ids: vec![id.clone()], action, actor: None, reason: None };
            // The restart needs a choice, because children have been cancelled.
            assert_eq!(store.operate(operation).await.unwrap().remove(0).is_err(), is_restart);
            if is_restart {
                let resume = vec![(id.clone(), Amendment::Restart(Restart::default().keeping_steps(true)))];
                store.amend(Amendments::new(flows.clone(), resume)).await.unwrap().remove(0).unwrap();
            }
            store.notified_queues().await.unwrap();
            store.recover(flows.clone(), Contact::unbroken()).await.unwrap();
        }
        self.clock.advance_ms(100 * 86_400_000);
        assert!(store.prune(flows, 100).await.unwrap().0 > 0);
    }

    async fn read_and_operate(&self, held: &Job, finished: &Job) {
        let (store, id) = (&self.store, || held.identity.id.clone());
        let step = JobUpdate::Step { name: "step".into(), value: Json::null() };
        for news in [JobUpdate::Started, step] {
            let claimant = Claimant::fence(held.standing.fence);
            store.report(Report { namespace: queue(), id: id(), claimant, news }, None).await.unwrap();
        }
        store.append_log(id(), "text".into(), Some((queue(), Claimant::fence(held.standing.fence)))).await.unwrap();
        store.read_log(id(), 0).await.unwrap();
        for action in [Action::Cancel { force: true }, Action::Restart, Action::Pause, Action::Resume] {
            let operation = Operation { namespace: queue(), ids: vec![id()], action, actor: None, reason: None };
            store.operate(operation).await.unwrap().remove(0).unwrap();
        }
        for paused in [true, false] {
            let lane = finished.identity.lane.clone();
            store.hold(Hold { namespace: queue(), lane, paused, actor: None, reason: None }).await.unwrap();
        }
        store.job(id()).await.unwrap();
        store.history(id()).await.unwrap();
        store.life(id(), acta_core::interface::LifeParts::Signals).await.unwrap();
        store.steps(id()).await.unwrap();
        store.diagnose(id()).await.unwrap();
        store.key_records(queue(), vec![Label::trusted("key 7")]).await.unwrap();
        store.newest_by_key(queue(), vec![(Label::trusted("key 7"), None)]).await.unwrap();
        store.keys_after(queue(), "key 7".into(), 10).await.unwrap();
        let key = RequestKey::new(&queue(), "key", "content", self.clock.now()).unwrap();
        store.add_request(JobBatch::new(queue(), jobs(2, plain)), key).await.unwrap();
        store.check_writable().await.unwrap();
        for descending in [false, true] {
            let mut query = acta_core::interface::RecordQuery::new(acta_core::interface::RecordKind::Receipt, 10);
            query.descending = descending;
            store.record_page(query).await.unwrap();
        }
    }

    /// Calls the public SQL functions, as a client in another language would.
    async fn in_sql(&self) {
        let (client, connection) = tokio_postgres::connect(&self.url(), NoTls).await.unwrap();
        tokio::spawn(connection);
        client
            .batch_execute(
                "BEGIN;
                 SELECT * FROM acta.enqueue('mail', '{}', lane => 'lane 7');
                 SELECT * FROM acta.enqueue('mail', '{}', dedup_key => 'key 7');
                 SELECT * FROM acta.enqueue_many('mail', '[{\"payload\": 1}, {\"payload\": 2, \"lane\": \"new\"}]');
                 COMMIT",
            )
            .await
            .unwrap();
        let held = client.query("SELECT id, fence FROM acta.claim('mail', 'r', 20)", &[]).await.unwrap();
        let ids: Vec<String> = held.iter().map(|row| row.get(0)).collect();
        let fences: Vec<i64> = held.iter().map(|row| row.get(1)).collect();
        client.query("SELECT acta.heartbeat('mail', $1, $2)", &[&ids, &fences]).await.unwrap();
        client.query("SELECT acta.complete('mail', $1, $2)", &[&ids[0], &fences[0]]).await.unwrap();
        client.query("SELECT acta.fail('mail', $1, $2, 'no')", &[&ids[1], &fences[1]]).await.unwrap();
    }
}
