//! A server without tokens admits only the user who runs it.

use std::io::{BufRead, BufReader, Read};
use std::net::TcpListener;
use std::process::Stdio;

use acta_core::State;
use acta_testkit::postgres::sql;

use super::access::token;
use super::{CLOSED, Served};
use crate::common::{Ended, Fixture, Running, ended, until};

/// The server, and the secret in its link.
pub(crate) fn closed(fixture: &Fixture) -> (Served, String) {
    let mut process = Running(fixture.command(&CLOSED).stdout(Stdio::piped()).spawn().unwrap());
    let link = BufReader::new(process.0.stdout.take().unwrap()).lines().nth(1).unwrap().unwrap();
    let (url, secret) = link.strip_prefix("sign in at ").unwrap().split_once("/ui#token=").unwrap();
    (Served { process, url: url.into() }, secret.into())
}

/// Runs a command in a folder of its own, with only `ACTA_URL`.
fn with_url(url: &str, line: &str) -> Ended {
    let elsewhere = Fixture::on("sqlite");
    let mut command = elsewhere.command(&line.split(' ').collect::<Vec<_>>());
    let ended = ended(command.env_remove("TS_QUEUE_PROVIDER").env("ACTA_URL", url).output().unwrap());
    assert!(!elsewhere.path().join("root").exists());
    ended
}

#[test]
fn only_its_secret_is_admitted_until_there_is_a_token() {
    let fixture = Fixture::on("sqlite");
    let (server, secret) = closed(&fixture);
    let (bearer, cookie) = (format!("Bearer {secret}"), format!("acta_token={secret}"));
    let status = |line, headers: &[(&str, &str)]| server.send(line, headers, "{}").status;
    for header in [("host", "localhost"), ("authorization", "Bearer owner_0"), ("cookie", "acta_token=")] {
        assert_eq!([status("GET /queues", &[header]), status("POST /session", &[header])], [401, 401], "{header:?}");
    }
    assert_eq!(status("GET /queues", &[("authorization", &bearer), ("host", "jobs.example.com")]), 200);
    let session = server.send("POST /session", &[("authorization", &bearer)], "");
    assert!(session.headers["set-cookie"].to_str().unwrap().starts_with(&cookie));
    assert_eq!([status("GET /ui", &[("cookie", &cookie)]), status("POST Q/pause", &[("cookie", &cookie)])], [200, 403]);

    fixture.ok("tokens create admin --role operator");
    until("the secret is refused", || status("GET /queues", &[("authorization", &bearer)]) == 401);
}

#[test]
fn its_users_commands_find_the_secret() {
    let fixture = Fixture::on("sqlite");
    let (server, _) = closed(&fixture);
    for url in [server.url.clone(), server.url.replace("127.0.0.1", "localhost")] {
        let added = with_url(&url, "jobs add --queue plain/mail --payload 1");
        assert_eq!(added.code, Some(0), "{added:?}");
    }
    assert_eq!(fixture.jobs().len(), 2);
}

#[test]
fn the_secret_of_a_killed_server_does_not_go_to_the_next_listener_on_its_port() {
    let fixture = Fixture::on("sqlite");
    let (mut server, secret) = closed(&fixture);
    server.process.0.kill().unwrap();
    server.process.0.wait().unwrap();
    let listener = TcpListener::bind(server.url.trim_start_matches("http://")).unwrap();
    let listening = std::thread::spawn(move || {
        let mut head = [0; 2_048];
        let length = listener.accept().unwrap().0.read(&mut head).unwrap();
        String::from_utf8_lossy(&head[..length]).into_owned()
    });
    assert_ne!(with_url(&server.url, "queues list --server-wait 1s").code, None);
    let head = listening.join().unwrap();
    assert!(head.starts_with("POST") && !head.contains(&secret), "{head}");
}

#[test]
fn a_client_of_one_ledger_is_refused_by_another() {
    let fixtures = [Fixture::on("sqlite"), Fixture::on("file")];
    let servers = fixtures.each_ref().map(|fixture| Served::start(fixture, &[]));
    let ask = |server: &Served, id: &str| {
        server.send("POST Q/items", &[("acta-ledger", id)], r#"{"items": [{"payload": 1}]}"#)
    };
    let id = ask(&servers[0], "unknown").headers["acta-ledger"].to_str().unwrap().to_owned();
    let refusal = ask(&servers[1], &id);
    assert_eq!((refusal.status, refusal.json["code"].as_str()), (424, Some("other-ledger")));
    assert!(fixtures[1].jobs().is_empty());

    fixtures[0].ok("backup copy");
    assert!(ask(&Served::start(&fixtures[0], &["--root", "copy"]), &id).status < 300);
}

#[test]
fn a_worker_does_not_go_on_with_another_ledger() {
    let fixtures = [Fixture::on("sqlite"), Fixture::on("sqlite")];
    for fixture in &fixtures {
        fixture.ok("jobs add --queue jobs/work --job-name work --payload 1");
    }
    let [first, second] = &fixtures;
    let server = Served::start(first, &[]);
    first.shell("true", "");
    let mut worker = Running(first.start(&["worker", "--jobdefs", "job.json", "--server", &server.url]));
    until("the job has run", || first.jobs()[0].job.standing.state == State::Succeeded);

    let address = server.url.replace("http://", "");
    drop(server);
    let _server = Served::spawn(&mut second.command(&["serve", "--allow-anonymous", "--listen", &address]));
    let mut lines = BufReader::new(worker.0.stderr.take().unwrap()).lines().map(Result::unwrap).skip(1);
    let reaction = lines.find(|line| line.contains("deleted or replaced") || line.contains(" started ")).unwrap();
    assert!(reaction.contains("deleted or replaced"), "{reaction}");
    assert_eq!(second.jobs()[0].job.standing.state, State::Ready);
}

#[test]
fn a_server_whose_ledger_is_deleted_accepts_no_job() {
    for provider in ["sqlite", "file"] {
        let fixture = Fixture::on(provider);
        let server = Served::start(&fixture, &[]);
        server.add();
        std::fs::rename(fixture.path().join("root"), fixture.path().join("gone")).unwrap();
        assert_eq!(server.send("POST Q/items", &[], r#"{"items": [{"payload": 1}]}"#).status, 503, "{provider}");
        assert!(!fixture.path().join("root").exists());
        std::fs::rename(fixture.path().join("gone"), fixture.path().join("root")).unwrap();
        server.add();
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_server_whose_database_is_created_again_accepts_no_job() {
    let fixture = Fixture::on("postgres");
    let server = Served::logged(&fixture, &[]);
    server.add();
    let run = |script: &str| {
        let disconnect = "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity \
            WHERE datname = current_database() AND pid <> pg_backend_pid()";
        sql(&fixture.location(), script).unwrap();
        sql(&fixture.location(), disconnect).unwrap();
    };
    run("ALTER SCHEMA acta RENAME TO former");
    fixture.ok("migrate");
    let add = || server.send("POST Q/items", &[], r#"{"items": [{"payload": 1}]}"#);
    // Once it cannot read its tokens, the server tells a caller only to see the log.
    let log = || std::fs::read_to_string(fixture.path().join("log")).unwrap();
    until("the server names the cause", || add().status == 503 && log().contains("deleted or replaced"));
    assert!(fixture.jobs().is_empty());

    run("DROP SCHEMA acta CASCADE; ALTER SCHEMA former RENAME TO acta");
    until("the server uses its ledger again", || add().status < 300);
}

#[test]
fn a_bare_name_is_refused_if_the_caller_sees_only_a_queue_of_another_kind() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    fixture.put("jobs/t", "1");
    let add = |token: &str, names: &str| {
        let headers = [("authorization", token), ("acta-bare-names", names)];
        server.send("POST Q/items", &headers, r#"{"items": [{"payload": 1}]}"#)
    };
    let operator = token(&fixture, "admin --role operator");
    let refusal = add(&operator, "other, t");
    assert!(refusal.status == 400 && refusal.text.contains("did you mean jobs/t?"), "{refusal:?}");
    assert_eq!(fixture.json("queues list").len(), 1);

    assert!(add(&token(&fixture, "shop --grant add=transactions/t"), "t").status < 300);
    assert!(add(&operator, "other, t").status < 300);
}

#[test]
fn an_id_is_refused_with_the_name_of_another_queue() {
    let fixture = Fixture::on("sqlite");
    let server = Served::start(&fixture, &[]);
    let cancel = format!("POST /jobs/{}/cancel", server.add());
    let refusal = server.send(&cancel, &[("acta-queue", "jobs/t")], "{}");
    assert!(refusal.status == 400 && refusal.text.contains("transactions/t"), "{refusal:?}");
    assert_eq!(server.send(&cancel, &[("acta-queue", "transactions/t")], "{}").json["changed"], true);
}
