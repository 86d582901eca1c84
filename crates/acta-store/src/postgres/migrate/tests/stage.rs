//! A ledger of this release with an application on it, and the releases to migrate it to.

use std::process::Command;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use acta_core::interface::{
    Claim, ClaimOutcome, Claimant, Contact, Heartbeats, Hold, JobBatch, JobQuery, JobUpdate, Outcome, QueueFilter,
    Report, Settlement, Wave,
};
use acta_core::model::JobSpec;
use acta_core::{Format, Job, Json, Label, Namespace, Result, State, Store as _, StoreExt as _};
use acta_testkit::postgres::{Database, Server, program, sql};

use super::super::plan::Plan;
use super::super::{RELEASE, Release};
use super::NOW;
use crate::migration::{MigrateOptions, Migration};
use crate::postgres::{Options, PostgresStore};

pub(super) const OLD_JOBS: usize = 1_500;

/// A simulated next release. It has the rehearsal's migration, and gives `acta.enqueue` another optional parameter.
pub(super) static NEXT: LazyLock<Release> = LazyLock::new(|| {
    let mut functions = RELEASE.functions.concat();
    for (start, end, more) in [
        ("REPLACE FUNCTION acta.enqueue(", "\n) RETURNS", ", rehearsed integer DEFAULT NULL"),
        ("ON FUNCTION acta.enqueue(", ")", ", integer"),
    ] {
        let start = functions.find(start).unwrap();
        functions.insert_str(start + functions[start..].find(end).unwrap(), more);
    }
    let sql = include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/upgrade/next/postgres.sql"));
    Release { functions: vec![&*functions.leak()].leak(), ..successor(&RELEASE, sql) }
});

pub(super) static AFTER_NEXT: LazyLock<Release> = LazyLock::new(|| successor(&NEXT, ""));

fn successor(release: &Release, sql: &'static str) -> Release {
    let earlier = release.migrations.iter().map(|migration| Migration { ..*migration });
    let added = Migration { version: release.newest() + 1, name: "later", sql };
    Release {
        format: Format::of(release.format.version + 1, release.format.version),
        migrations: earlier.chain([added]).collect::<Vec<_>>().leak(),
        functions: release.functions,
    }
}

pub(super) fn store(url: &str) -> PostgresStore {
    PostgresStore::new(&url.parse().unwrap(), Options::default()).unwrap()
}

pub(super) async fn until(holds: impl Fn() -> bool) {
    while !holds() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn queue() -> Namespace {
    "q".parse().unwrap()
}

pub(super) struct Stage {
    pub(super) owner: PostgresStore,
    /// The application's store. It connects as `role`, which has only the privileges that `acta.grant_to` gives.
    pub(super) application: PostgresStore,
    /// Also the name of the database.
    pub(super) role: String,
    database: Database,
}

impl Stage {
    pub(super) async fn new() -> Self {
        let database = Database::new(Server::shared_url(), None);
        let url = database.url();
        let role = url.rsplit_once('/').unwrap().1.to_owned();
        let application = store(&format!("{url}?user={role}"));
        let stage = Self { owner: store(&url), application, role, database };
        stage.owner.create_or_accept().await.unwrap();
        stage.one(&format!(
            "CREATE ROLE {0} LOGIN; REVOKE ALL ON ALL FUNCTIONS IN SCHEMA acta FROM PUBLIC; SELECT acta.grant_to('{0}')",
            stage.role
        ));
        let jobs = vec![JobSpec::new(Json::null()); OLD_JOBS];
        stage.owner.add(JobBatch::new("old".parse().unwrap(), jobs)).await.unwrap();
        stage.application.db.may_prepare();
        stage.work().await;
        stage
    }

    pub(super) fn one(&self, script: &str) -> String {
        sql(&self.database.url(), script).unwrap().concat()
    }

    pub(super) async fn connect(&self) -> tokio_postgres::Client {
        let url = format!("{}?user={}", self.database.url(), self.role);
        let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
        tokio::spawn(connection);
        client
    }

    pub(super) fn psql(&self, script: &str) {
        self.try_psql(script).unwrap();
    }

    pub(super) fn try_psql(&self, script: &str) -> Result<(), String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, script).unwrap();
        let mut psql = Command::new(program("psql"));
        let output =
            psql.args(["-qX", "-v", "ON_ERROR_STOP=1", &self.database.url(), "-f"]).arg(file.path()).output().unwrap();
        if output.status.success() { Ok(()) } else { Err(String::from_utf8(output.stderr).unwrap()) }
    }

    pub(super) async fn plan(&self, release: &'static Release) -> Plan {
        Plan::new(release, super::super::found(&self.owner.db, release).await.unwrap())
    }

    /// Returns the number of migrations applied.
    pub(super) async fn migrate(&self, release: &'static Release) -> Result<usize> {
        Ok(Box::pin(super::super::migrate(&self.owner.db, release, &MigrateOptions::default())).await?.len())
    }

    pub(super) fn end_migrating_sessions(&self) {
        self.one(
            "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity
             WHERE datname = current_database() AND application_name = 'acta (migrating)'",
        );
    }

    /// Adds two jobs to a lane, and claims what is ready.
    pub(super) async fn claim(&self) -> Result<Vec<Job>> {
        let mut job = JobSpec::new(Json::null());
        job.lane = Some(Label::trusted("lane"));
        self.application.add(JobBatch::new(queue(), vec![job; 2])).await?;
        self.claim_ready().await
    }

    async fn claim_ready(&self) -> Result<Vec<Job>> {
        let claim = Claim { count: 100, why: true, ..Claim::one(queue(), Label::trusted("robot")) };
        Ok(match self.application.claim(claim).await?.outcome {
            ClaimOutcome::Claimed(jobs) => jobs,
            ClaimOutcome::Nothing(_) | ClaimOutcome::Mismatch { .. } => Vec::new(),
        })
    }

    pub(super) async fn settle(&self, jobs: Vec<Job>) {
        let beats: Vec<_> =
            jobs.into_iter().map(|job| (job.identity.id, Claimant::fence(job.standing.fence))).collect();
        let heartbeats = Heartbeats { namespace: queue(), beats: beats.clone(), lease: None, worker: None };
        assert!(self.application.heartbeat(heartbeats).await.unwrap().iter().all(Result::is_ok));
        for (id, claimant) in beats.clone() {
            let report = Report { namespace: queue(), id, claimant, news: JobUpdate::Started };
            self.application.report(report, None).await.unwrap();
        }
        let settle = |(id, claimant)| Settlement { id, claimant, outcome: Outcome::Succeeded(None) };
        let wave = Wave { namespace: queue(), settlements: beats.into_iter().map(settle).collect() };
        for answer in self.application.settle(wave).await.unwrap() {
            assert_eq!(answer.unwrap().state, State::Succeeded);
        }
    }

    /// Runs jobs until none is left, and makes the usual other calls.
    pub(super) async fn work(&self) {
        let mut jobs = self.claim().await.unwrap();
        assert!(!jobs.is_empty(), "the lane is stuck");
        while let Some(id) = jobs.first().map(|job| job.identity.id.clone()) {
            assert_eq!(self.application.job(id.clone()).await.unwrap().job.identity.id, id);
            self.settle(jobs).await;
            jobs = self.claim_ready().await.unwrap();
        }
        for paused in [true, false] {
            let hold = Hold { namespace: queue(), lane: None, paused, actor: None, reason: None };
            self.application.hold(hold).await.unwrap();
        }
        self.application.due_queues(None).await.unwrap();
        self.application.recover(queue(), Contact::unbroken()).await.unwrap();
        self.application.prune(queue(), 10).await.unwrap();
        self.application.search(JobQuery::new().limit(2)).await.unwrap();
        self.application.queues(QueueFilter::default()).await.unwrap();
    }

    /// Awaits `change` while jobs are run by the library and by prepared SQL statements. No call may fail.
    pub(super) async fn under_load<T>(&self, change: impl Future<Output = T>) -> T {
        let (is_over, client) = (AtomicBool::new(false), self.connect().await);
        let enqueue =
            client.prepare("SELECT * FROM acta.enqueue('sql', '1', lane => 'a', priority => 3)").await.unwrap();
        let claim = client.prepare("SELECT * FROM acta.claim('sql', 'robot')").await.unwrap();
        let complete = client.prepare("SELECT * FROM acta.complete('sql', $1, $2)").await.unwrap();
        let run_in_sql = async || {
            client.query_one(&enqueue, &[]).await.unwrap();
            let job = client.query_one(&claim, &[]).await.unwrap();
            client.query_one(&complete, &[&job.get::<_, &str>("id"), &job.get::<_, i64>("fence")]).await.unwrap();
        };
        let changing = async {
            let output = change.await;
            is_over.store(true, Ordering::Relaxed);
            output
        };
        let enqueuing = async {
            while !is_over.load(Ordering::Relaxed) {
                run_in_sql().await;
            }
            run_in_sql().await;
        };
        let working = async {
            while !is_over.load(Ordering::Relaxed) {
                self.work().await;
            }
            self.work().await;
        };
        tokio::join!(Box::pin(changing), enqueuing, Box::pin(working)).0
    }

    /// Every step of [`NEXT`] has run exactly once, and this release still works.
    pub(super) async fn assert_is_next(&self) {
        assert_eq!(self.owner.format().await, Ok(Format::of(NOW + 1, NOW)));
        assert!(self.plan(&NEXT).await.is_empty());
        for (query, expected) in [
            ("count(*) FROM acta.migration_steps", 0),
            ("count(*) FROM acta.standing WHERE rehearsed = 1 AND ns = 1", OLD_JOBS),
            ("count(*) FROM acta.standing WHERE rehearsed > 1", 0),
            ("count(*) FROM pg_index WHERE indexrelid = 'acta.jobs_rehearsed'::regclass AND indisvalid", 1),
            ("count(*) FROM pg_attribute WHERE attname = 'obsolete'", 0),
            ("count(*) FROM acta.enqueue('sql', '1', rehearsed => 1)", 1),
            ("count(*) FROM acta.enqueue('sql', '1')", 1),
        ] {
            assert_eq!(self.one(&format!("SELECT {query}")), expected.to_string(), "{query}");
        }
        self.application.search(JobQuery::new().limit(2)).await.unwrap();
    }
}
