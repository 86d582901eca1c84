//! Every way to add a job, against each setting of a queue.

use acta::ops::{AddRequest, JobSpec};
use acta::{Json, Ledger, Name, State};
use acta_core::Job;
use acta_testkit::block_on;
use acta_testkit::postgres::sql;
use serde_json::json;

use super::Served;
use crate::common::{Fixture, Running, until};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Library,
    Http,
    Sql,
    Outbox,
    Schedule,
    Spawn,
    Import,
    Run,
}

const WAYS: [Way; 8] =
    [Way::Library, Way::Http, Way::Sql, Way::Outbox, Way::Schedule, Way::Spawn, Way::Import, Way::Run];
const SCHEMA: &str = r#"{"required": ["t"], "properties": {"t": {"type": "string"}}, "additionalProperties": false}"#;
const GOOD: &str = r#"{"t":"north"}"#;

/// What becomes of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// It has no job, either because the call failed or because its row or tick waits.
    NotAdded,
    /// It is failed at its claim, so no robot gets it.
    KeptFromRobots,
    HeldByLimit,
    Claimed,
}

/// A setting, the payload that meets it, and the fate of the job for each of [`WAYS`].
struct Case {
    setting: &'static str,
    payload: &'static str,
    fates: [Fate; 8],
}

const fn all(setting: &'static str, fate: Fate) -> Case {
    Case { setting, payload: GOOD, fates: [fate; 8] }
}

const CASES: [Case; 6] = {
    use Fate::{Claimed, HeldByLimit, KeptFromRobots, NotAdded};
    [
        all("queues set --max-attempts 7 --timeout 9m --lease 8m --retention 2h", Claimed),
        all("queues set --schema schema.json", Claimed),
        all("queues set --fair-by /t", Claimed),
        all("limits set api --by /t --concurrency 1", HeldByLimit),
        // SQL cannot check a schema. A relay and a parent do not, since no one is there to correct the payload.
        Case {
            setting: "queues set --schema schema.json",
            payload: r#"{"t":1}"#,
            fates: [NotAdded, NotAdded, KeptFromRobots, KeptFromRobots, NotAdded, KeptFromRobots, NotAdded, NotAdded],
        },
        // A parent must be able to finish.
        Case {
            setting: "queues set --max-backlog 1",
            payload: GOOD,
            fates: [NotAdded, NotAdded, NotAdded, NotAdded, NotAdded, Claimed, NotAdded, NotAdded],
        },
    ]
};

struct Bench {
    fixture: Fixture,
    server: Served,
    url: String,
}

impl Bench {
    /// Returns once the job was added or refused.
    fn add(&self, way: Way, queue: &str, payload: &str) {
        let (fixture, url, name) = (&self.fixture, &self.url, queue.replace('/', "-"));
        let run = |line: &str| drop(fixture.run(&line.split(' ').collect::<Vec<_>>()));
        let item = format!(r#"{{"name": "work", "payload": {payload}}}"#);
        match way {
            Way::Library => block_on(async {
                let mut job = JobSpec::new(Json::new(payload).unwrap());
                job.name = Some(Name::trusted("work"));
                let _ = Ledger::open(url).await.unwrap().queue(queue).unwrap().add(AddRequest::new(vec![job])).await;
            }),
            Way::Http => drop(self.server.send(
                &format!("POST /queues/{queue}/items"),
                &[],
                &format!(r#"{{"items": [{item}]}}"#),
            )),
            Way::Sql => drop(sql(url, &format!("SELECT acta.enqueue('{queue}', '{payload}', 'work')"))),
            Way::Outbox => {
                let row = format!(
                    "INSERT INTO acta_outbox (namespace, name, payload) VALUES ('{queue}', 'work', '{payload}')"
                );
                sql(url, &row).unwrap();
                let mut relay = fixture.command(&["outbox", "relay", "--source", url, "--until-idle"]);
                let log = std::fs::File::create(fixture.path().join("relay.log")).unwrap();
                let mut relay = Running(relay.stderr(log).spawn().unwrap());
                until("the relay has ended, or waits for room", || {
                    relay.0.try_wait().unwrap().is_some() || fixture.read("relay.log").contains("the queue is full")
                });
                sql(url, "DELETE FROM acta_outbox").unwrap();
            }
            Way::Schedule => {
                let body = format!(r#"{{"schedule": "@yearly", "job": "work", "payload": {payload}}}"#);
                self.server.send(&format!("PUT /queues/{queue}/schedules/{name}"), &[], &body);
                run(&format!("schedules trigger {name}"));
            }
            Way::Spawn => {
                let child =
                    format!(r#"{{"queue": "{queue}", "name": "work", "payload": {payload}, "detached": true}}"#);
                let command = json!(["sh", "-c", format!("echo '{child}' >$ACTA_SPAWN_FILE")]);
                fixture.write("parent.json", &json!({ "name": "parent", "queue": format!("{name}-parent"), "command": command, "retryable": false }).to_string());
                run("run parent.json");
            }
            Way::Import => {
                fixture.write("rows.jsonl", &item);
                run(&format!("jobs import rows.jsonl --queue {queue}"));
            }
            Way::Run => {
                // A jobdef always has attempts of its own.
                fixture.write(
                    "job.json",
                    &format!(r#"{{"name": "work", "queue": "{queue}", "command": ["true"], "maxAttempts": 7, "input": {payload}}}"#),
                );
                // The job stays queued, because its robot is paused.
                fixture.ok(&format!("queues pause --queue {queue} --robot runner"));
                run("run job.json --robot runner");
            }
        }
    }

    /// Claims the job that has been added, if there is one.
    fn fate(&self, queue: &str) -> (Fate, Option<Job>) {
        let job = || {
            self.fixture
                .jobs()
                .into_iter()
                .rfind(|found| found.namespace.path() == queue && found.job.identity.name.is_some())
        };
        if job().is_none() {
            return (Fate::NotAdded, None);
        }
        self.server.send(&format!("POST /queues/{queue}/claim"), &[], r#"{"robot": "r", "names": ["work"]}"#);
        let job = job().unwrap().job;
        let fate = match (job.standing.state, job.standing.fence) {
            (State::Claimed, _) => Fate::Claimed,
            (_, 0) => Fate::HeldByLimit,
            _ => Fate::KeptFromRobots,
        };
        (fate, Some(job))
    }
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn every_way_in_obeys_the_settings_of_its_queue() {
    let fixture = Fixture::on("postgres");
    fixture.write("schema.json", SCHEMA);
    fixture.ok("queues set plain/marker");
    let bench = Bench { url: fixture.database_url().unwrap(), server: Served::start(&fixture, &[]), fixture };
    sql(&bench.url, &bench.fixture.ok("outbox ddl --for postgres")).unwrap();
    for (number, case) in CASES.iter().enumerate() {
        let fates = WAYS.map(|way| {
            let queue = format!("jobs/{way:?}-{number}").to_lowercase();
            bench.fixture.ok(&format!("{} --queue {queue}", case.setting));
            // This job fills the backlog, and holds its tenant's slot.
            bench.fixture.put(&queue, GOOD);
            bench.fixture.ok(&format!("buildout claim --queue {queue} --robot first"));
            bench.add(way, &queue, case.payload);
            let (fate, job) = bench.fate(&queue);
            if let Some(job) = job.filter(|_| number == 0) {
                let ends = [job.standing.lease_expires_at, job.standing.timeout_at()];
                let minutes = ends.map(|end| end.unwrap().since_ms(job.standing.claimed_at.unwrap()) / 60_000);
                assert_eq!((job.standing.max_attempts, minutes), (7, [8, 9]), "{way:?}");
            }
            fate
        });
        assert_eq!(fates, case.fates, "{} with {}", case.setting, case.payload);
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_setting_that_stops_a_way_in_gives_a_warning() {
    let fixture = Fixture::on("postgres");
    let server = Served::start(&fixture, &[]);
    let schedule = r#"{"schedule": "@daily", "job": "work", "payload": {"t": 1}, "cost": 3}"#;
    server.ok("PUT Q/schedules/costly", schedule);
    for queue in ["--queue=transactions/t", "--queue=transactions/other --share-with=t"] {
        let limited = fixture.run(&format!("limits set api --rate=100/1s {queue}").split(' ').collect::<Vec<_>>());
        assert!(limited.err.contains("the schedule costly will not run: cost \"3\""), "{limited:?}");
    }
    assert!(server.send("PUT Q/schedules/another", &[], schedule).text.contains("raise its burst"));
    assert!(server.ok("PUT Q/limits/api", r#"{"rate": "100/1s", "burst": 3}"#)["items"][0]["warning"].is_null());
    let warnings = server.ok("PATCH Q", &format!(r#"{{"schema": {SCHEMA}}}"#))["warnings"].to_string();
    assert!(warnings.contains("`acta.claim` in SQL refuses") && warnings.contains("does not fit"), "{warnings}");
}
