//! The commands that a new user guesses, and their defaults.

use std::path::{Path, PathBuf};

use crate::common::{Ended, Fixture, PROVIDERS, repository, until};
use crate::server::Served;

fn run(fixture: &Fixture, line: &str) -> Ended {
    fixture.run(&line.split(' ').collect::<Vec<_>>())
}

#[track_caller]
fn refused(fixture: &Fixture, line: &str, code: i32, message: &str) {
    let ended = run(fixture, line);
    assert!(ended.code == Some(code) && ended.err.contains(message), "{line}: {ended:?}");
}

fn everywhere() -> impl Iterator<Item = Fixture> {
    PROVIDERS.into_iter().chain(["server"]).map(Fixture::on)
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = folder.read_dir().unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[test]
fn init_writes_each_template_whole() {
    let fixture = Fixture::on("sqlite");
    for template in ["python", "typescript", "rust", "spreadsheet"] {
        assert!(fixture.ok(&format!("init {template} {template}")).contains(&format!("  cd {template}\n  ")));
        let written = files(&fixture.path().join(template));
        assert_eq!(written.len(), files(&repository(&format!("crates/orchestrator/templates/{template}"))).len());
        for text in written.iter().map(|path| std::fs::read_to_string(path).unwrap()) {
            assert!(!text.contains("{{version}}") && !text.contains("{{packages}}"), "{text}");
        }
    }
}

#[test]
fn init_finds_the_packages_and_overwrites_nothing() {
    let fixture = Fixture::on("sqlite");
    fixture.write("test_jobs.py", "mine");
    refused(&fixture, "init python", 5, "test_jobs.py exists; nothing was written");
    refused(&fixture, "init python app --packages .", 2, "has no packages");
    assert_eq!((files(fixture.path()).len(), fixture.read("test_jobs.py")), (1, "mine".into()));
    for name in ["README.md", ".gitignore"] {
        fixture.write(name, "mine");
    }
    assert!(fixture.ok("init spreadsheet").contains("ACTA.md") && fixture.read("ACTA.md").contains("drain"));
    assert_eq!([fixture.read("README.md"), fixture.read(".gitignore")], ["mine"; 2]);
    std::fs::create_dir(fixture.path().join("dist")).unwrap();
    fixture.write(concat!("dist/acta-rust-", env!("CARGO_PKG_VERSION"), ".tar.gz"), "");
    assert!(fixture.ok("init rust app").contains(fixture.path().join("dist").to_str().unwrap()));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_row_is_imported_run_and_found_by_its_key() {
    for fixture in everywhere() {
        fixture.shell("echo done", r#", "queue": "inv""#);
        fixture.write("orchestrator.toml", "jobdefs = ['job.json']");
        fixture.write("rows.csv", "key,amount\nINV-20261,1\n2026/7,2\n");
        let ids = fixture.ok("jobs import rows.csv --queue transactions/inv --job-name work");
        fixture.ok("worker --once");
        for (key, id) in ["INV-20261", "2026/7"].into_iter().zip(ids.lines()) {
            assert_eq!(fixture.json(&format!("jobs show {key}"))[0]["id"], id);
        }
        let titles: Vec<_> = fixture.json("jobs history 2026/7").iter().map(|event| event["title"].clone()).collect();
        assert_eq!(titles, ["Enqueued", "Claimed", "Started", "Succeeded"]);
        let other = fixture.ok("jobs add --queue other --key INV-20261");
        refused(&fixture, "jobs logs INV-20261", 5, &format!("{} (ready in jobs/other)", other.trim()));
        assert!(fixture.ok("jobs logs INV-20261 --queue transactions/inv").contains("done"));
        refused(&fixture, "jobs cancel INV-20261", 5, "several jobs have the key");
        refused(&fixture, &format!("jobs cancel {} --queue transactions/inv", other.trim()), 2, "is in jobs/other");
        fixture.ok("jobs cancel INV-20261 --queue other");
        fixture.ok("jobs add --queue other.on-failure --key 2026/8");
        fixture.ok("jobs add --queue other --key 2026/8");
        for line in ["jobs edit 2026/8 --payload 1", "jobs cancel 2026/8", "jobs restart 2026/8 --payload 2"] {
            fixture.ok(line);
        }
        assert_eq!(fixture.json("jobs show 2026/8")[0]["payload"], 2);
        refused(&fixture, "jobs show INV-9", 6, "there is no job");
        fixture.ok("jobs add --queue other --key gone-item-mgabcdef-12345");
        refused(&fixture, "jobs show gone-item-mgabcdef-12345", 6, "there is no job");
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_queue_is_named_by_position_and_its_namesake_is_pointed_out() {
    for fixture in everywhere() {
        fixture.ok("queues create transactions/inv --max-attempts 4");
        refused(&fixture, "queues create transactions/inv --max-attempts 9", 5, "exists");
        refused(&fixture, "queues pause inv", 6, "did you mean transactions/inv?");
        refused(&fixture, "queues pause inv --queue other", 2, "cannot be used with");
        fixture.ok("queues pause transactions/inv");
        let shown = fixture.json("queues show transactions/inv").remove(0);
        assert!(shown["paused"] == true && shown["settings"]["maxAttempts"] == 4, "{shown}");
        for line in
            ["jobs add --queue jobs/inv", "queues set jobs/inv", "limits set a --queue jobs/inv --concurrency 1"]
        {
            assert!(
                run(&fixture, line).err.contains("warning: jobs/inv is a new queue; did you mean transactions/inv?")
            );
            assert!(!run(&fixture, line).err.contains("new queue"));
            assert_eq!(fixture.ok("queues delete inv --force"), "deleted jobs/inv\n");
        }
    }
}

#[test]
fn people_read_the_qualified_name_and_programs_the_stored_one() {
    let fixture = Fixture::on("sqlite");
    fixture.ok("jobs add --queue mail --key k --lane l");
    for line in [
        "limits set a --queue mail --job-name send --concurrency 1",
        "queues pause mail",
        "queues list",
        "queues show mail",
        "queues show mails",
        "queues delete mail",
        "jobs show k",
        "jobs explain k",
        "buildout claim --queue mail --robot r",
        "alerts",
        "doctor",
        "audit",
    ] {
        let text = format!("{:?}", run(&fixture, line));
        assert!(text.contains("jobs/mail") && !text.contains("queues/"), "{line}: {text}");
    }
    assert_eq!(fixture.json("queues show mail")[0]["namespace"], "queues/mail");
    assert!(fixture.json("limits delete a --queue mail").is_empty());
}

#[test]
fn a_worker_serves_the_queues_of_its_jobdefs_in_equal_shares() {
    let fixture = Fixture::new();
    for name in ["a", "b"] {
        let jobdef = serde_json::json!({ "name": name, "command": ["sh", "-c", format!("printf {name} >> order")] });
        fixture.write(&format!("{name}.json"), &jobdef.to_string());
        fixture.write("rows.jsonl", &"{\"payload\": 1}\n".repeat(6));
        fixture.ok(&format!("jobs import rows.jsonl --queue {name} --job-name {name}"));
    }
    fixture.ok("worker --jobdefs . --once");
    let order = fixture.read("order");
    assert!(order.len() == 12 && order[..6].contains('a') && order[..6].contains('b'), "{order}");
}

#[test]
fn a_drain_takes_the_only_jobdef_that_fits() {
    let fixture = Fixture::on("sqlite");
    fixture.write("a.json", r#"{"name": "a", "command": ["true"], "queue": "transactions/a"}"#);
    fixture.write("b.json", r#"{"name": "b", "command": ["true"]}"#);
    for (queue, line) in [
        ("transactions/a", "drain --jobdefs a.json"),
        ("transactions/a", "drain --jobdefs . --queue transactions/a"),
        ("transactions/b", "drain --jobdefs b.json"),
    ] {
        fixture.ok(&format!("jobs add --queue {queue} --max-attempts 1"));
        assert_eq!(fixture.json(line)[0]["successful"], 1);
    }
    refused(&fixture, "drain --jobdefs .", 2, "several jobdefs could process the items: a, b");
    refused(&fixture, "drain --jobdefs b.json --queue transactions/a", 2, "no jobdef is meant");
}

#[test]
fn workers_and_drains_of_a_server_are_listed() {
    let fixture = Fixture::on("sqlite");
    fixture.shell("true", "");
    fixture.ok("queues create work");
    fixture.ok("jobs add --queue transactions/t");
    fixture.ok("queues pause transactions/t");
    let server = Served::start(&fixture, &["--jobdefs", "job.json"]);
    until("the worker is listed", || fixture.json("workers").iter().any(|worker| worker["queue"] == "jobs/work"));
    assert!(fixture.json("workers list --queue transactions/t").is_empty());
    let start = ureq::post(format!("{}/queues/transactions/t/drains", server.url));
    start.content_type("application/json").send(r#"{"processor": "work"}"#).unwrap();
    let id = fixture.json("drains")[0]["id"].as_str().unwrap().to_owned();
    assert!(fixture.json("drains list --queue work").is_empty());
    assert!(fixture.ok(&format!("drains show {id}")).contains("state        running"));
    assert_eq!(fixture.json(&format!("drains cancel {id}"))[0]["state"], "cancelled");
    refused(&fixture, "drains show nothing", 6, "there is no drain");
}

#[test]
fn a_missing_name_is_pointed_out() {
    let fixture = Fixture::on("sqlite");
    assert!(run(&fixture, "jobs add --queue work").err.contains("the job has no name"));
    fixture.ok("queues set work --job-name work");
    assert_eq!(run(&fixture, "jobs add --queue work").err, "");
}

#[test]
fn a_key_selects_nothing_while_a_queue_is_unreadable() {
    let fixture = Fixture::on("file");
    fixture.ok("jobs add --queue a --key 1/2");
    fixture.write("root/queues/b.json", "{");
    refused(&fixture, "jobs cancel 1/2", 7, "b.json");
}

#[test]
fn wrong_guesses_are_answered() {
    let fixture = Fixture::on("sqlite");
    fixture.ok("jobs add --queue transactions/inv --key k --run-at 1h");
    refused(&fixture, "logs k", 2, "try 'jobs logs'");
    refused(&fixture, "jobs list --failed", 2, "try '--status failed'");
    refused(&fixture, "jobs list --queue inv", 6, "did you mean transactions/inv?");
    refused(&fixture, "jobs restart k", 5, "`jobs run-now`");
    refused(&fixture, "jobs retry k", 0, "is scheduled, and nothing in its workflow has failed");
    fixture.ok("init spreadsheet");
    for (folder, is_refused) in [(".", false), ("jobdefs", true)] {
        let mut command = fixture.command(&["jobs", "list"]);
        command.env_remove("TS_QUEUE_PROVIDER");
        let output = command.env_remove("ORCHESTRATOR_ROOT").current_dir(fixture.path().join(folder)).output().unwrap();
        assert_eq!(String::from_utf8(output.stderr).unwrap().contains("run the command there"), is_refused);
    }
}
