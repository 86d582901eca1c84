//! What a token that may only consume can do through `--server`, with calls that our own client would not make too.

use acta::internal::remote::MEDIA_TYPE;
use acta_core::value::sha256;
use serde_json::{Value, json};

use super::Served;
use super::remote::Desktop;
use crate::common::{Fixture, PROVIDERS};

const QUEUE: &str = "queues/work";

/// A server with a job, and the token of a robot.
struct Office {
    server: Served,
    robot: Desktop,
    id: String,
    fixture: Fixture,
}

impl Office {
    fn new(fixture: Fixture) -> Self {
        let id = fixture.ok("buildout add --queue work --job-name work").trim().to_owned();
        let server = Served::start(&fixture, &[]);
        let robot = Desktop::new(&fixture, &server.url, "desk --grant consume=jobs/work");
        Self { server, robot, id, fixture }
    }

    /// The error of a call, as text. It is empty for a success.
    fn call(&self, call: &Value, chunk: &str) -> String {
        let headers = [("content-type", MEDIA_TYPE), ("authorization", &format!("Bearer {}", self.robot.token))];
        let answer = self.server.send("POST /remote/1", &headers, &format!("{}{chunk}", json!([call, null])));
        assert!(answer.json.is_object(), "{answer:?}");
        answer.json.get("error").map_or_default(Value::to_string)
    }

    fn upload(&self, file: usize, step: &Value, chunk: &str) -> String {
        self.call(&json!({ "is": "WriteFile", "queue": QUEUE, "file": format!("{file:032x}"), "step": step }), chunk)
    }

    /// Begins an upload for the job's first claim.
    fn begin(&self, file: usize) -> String {
        let (step, claim) = (json!({ "is": "Begin", "name": "f" }), json!([self.id, { "fence": 1 }]));
        let file = format!("{file:032x}");
        self.call(&json!({ "is": "WriteFile", "queue": QUEUE, "file": file, "step": step, "claim": claim }), "")
    }

    fn claim(&self) {
        self.robot.expect(0, "buildout claim --queue work --robot r");
    }
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn an_upload_needs_a_claim_and_counts_against_a_quota() {
    let (office, begin) = (Office::new(Fixture::on("sqlite")), json!({ "is": "Begin", "name": "f" }));
    assert!(office.upload(0, &begin, "").contains("lacks the add right"));
    office.claim();
    for file in 0..1_000 {
        assert_eq!(office.begin(file), "");
    }
    assert!(office.begin(1_000).contains("1000 uploads"));
    let token = format!("Bearer {}", office.robot.token);
    let line = format!("POST /jobs/{}/attachments?name=f&robot=r&fence=1", office.id);
    let attach = || office.server.send(&line, &[("authorization", &token)], "x").status;
    assert_eq!(attach(), 403);
    assert_eq!(office.upload(0, &json!({ "is": "Discard" }), ""), "");
    assert_eq!([attach(), attach()], [200, 200], "a result that is attached no longer counts");
}

#[test]
fn a_token_that_only_adds_learns_nothing_of_a_claim_that_its_upload_names() {
    let mut office = Office::new(Fixture::new());
    office.claim();
    office.robot = Desktop::new(&office.fixture, &office.server.url, "shop --grant add=jobs/work");
    for (file, id) in [office.id.as_str(), "missing"].into_iter().enumerate() {
        let (step, claim) = (json!({ "is": "Begin", "name": "f" }), json!([id, { "fence": 7 }]));
        let file = format!("{file:032x}");
        let call = json!({ "is": "WriteFile", "queue": QUEUE, "file": file, "step": step, "claim": claim });
        assert_eq!(office.call(&call, ""), "");
    }
}

#[test]
fn a_result_is_accepted_after_its_claim_has_settled() {
    let office = Office::new(Fixture::new());
    office.claim();
    office.robot.folder.write("shot", "x");
    office.robot.expect(0, &format!("buildout complete {} --fence 1", office.id));
    office.robot.expect(0, &format!("buildout attach {} --fence 1 shot", office.id));
    let without_claim = office.upload(0, &json!({ "is": "Begin", "name": "f" }), "");
    assert!(without_claim.contains("lacks the add right"), "{without_claim}");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_server_checks_the_digest_of_an_upload() {
    for office in PROVIDERS.map(Fixture::on).map(Office::new) {
        office.claim();
        assert_eq!(office.begin(1), "");
        office.upload(1, &json!({ "is": "Chunk", "nth": 0 }), "text");
        let finish = |text| office.upload(1, &json!({ "is": "Finish", "size": 4, "sha256": sha256(text) }), "");
        assert!(finish("else").contains("is not the digest"));
        assert_eq!(finish("text"), "");
    }
}

#[test]
fn an_earlier_claim_cannot_append_to_the_log() {
    let office = Office::new(Fixture::new());
    office.claim();
    office.robot.expect(0, &format!("buildout release {} --robot r", office.id));
    office.claim();
    let append = |fence: u64| {
        office.call(&json!({ "is": "AppendLog", "id": office.id, "text": fence.to_string(), "fence": fence }), "")
    };
    assert!(append(1).contains("LeaseLost") && append(2).is_empty());
    assert_eq!(office.fixture.ok(&format!("jobs logs {}", office.id)).trim(), "2");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn its_jobdef_applies_to_its_own_queue_where_that_has_no_setting() {
    for Office { robot, fixture, server: _server, .. } in PROVIDERS.map(Fixture::on).map(Office::new) {
        let worker = "worker --queue work --jobdefs job.json --robots 1 --once";
        robot.folder.shell("true", r#", "maxAttempts": 4, "lease": "77s""#);
        robot.expect(0, worker);
        let options = |queue: &str| {
            fixture.ok(&format!("buildout add --queue {queue} --job-name work"));
            let id = fixture.json(&format!("buildout claim --queue {queue} --robot r"))[0]["id"].take();
            let job =
                fixture.jobs().into_iter().find(|found| id == found.job.identity.id.as_str()).unwrap().job.standing;
            (job.max_attempts, job.lease_expires_at.unwrap().since_ms(job.claimed_at.unwrap()) / 1_000)
        };
        assert_eq!(options("work"), (4, 77));
        assert_eq!(options("other").1, 600);
        assert!(!fixture.ok("queues show --queue work --json").contains("jobdefs"));

        fixture.ok("queues set --queue work --max-attempts 9");
        assert_eq!(options("work"), (9, 77));
        assert!(robot.run(worker).err.contains("override those of the jobdef work"));

        fixture.shell("true", r#", "maxAttempts": 2, "lease": "50s""#);
        fixture.run(&worker.split(' ').collect::<Vec<_>>());
        assert_eq!([options("work"), options("other")], [(2, 50); 2]);
    }
}
