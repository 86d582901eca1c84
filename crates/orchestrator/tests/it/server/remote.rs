//! Commands and robots that have only a URL and a token.

use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use acta_testkit::postgres::free_port;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use super::Served;
use crate::attaching::document;
use crate::common::{Ended, Fixture, Running, ended, until, wait};

/// Another machine: a folder without a ledger.
pub(super) struct Desktop {
    pub(super) folder: Fixture,
    url: String,
    pub(super) token: String,
}

impl Desktop {
    pub(super) fn anonymous(url: &str) -> Self {
        Self { folder: Fixture::on("sqlite"), url: url.into(), token: String::new() }
    }

    /// `token` has the arguments of `tokens create`.
    pub(super) fn new(office: &Fixture, url: &str, token: &str) -> Self {
        Self { token: office.ok(&format!("tokens create {token}")).trim().into(), ..Self::anonymous(url) }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.folder.command(&line.split(' ').collect::<Vec<_>>());
        command.env("ORCHESTRATOR_SERVER", &self.url).env("ACTA_TOKEN", &self.token).env_remove("TS_QUEUE_PROVIDER");
        command
    }

    pub(super) fn run(&self, line: &str) -> Ended {
        ended(self.command(line).output().unwrap())
    }

    #[track_caller]
    pub(super) fn expect(&self, code: i32, line: &str) -> String {
        let ended = self.run(line);
        assert_eq!(ended.code, Some(code), "{line}: {ended:?}");
        assert!(!self.folder.path().join("root").exists() && !ended.err.contains("acta_"), "{line}: {ended:?}");
        if code == 0 { ended.out.trim().into() } else { ended.err }
    }
}

/// Writes the server's certificate and key, and returns the certificate of the authority that has signed it.
fn issue_certificate(office: &Fixture) -> String {
    let mut parameters = CertificateParams::default();
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    parameters.distinguished_name.push(DnType::CommonName, "private authority");
    let (authority, key) =
        (CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap(), KeyPair::generate().unwrap());
    office.write(
        "cert.pem",
        &CertificateParams::new(["127.0.0.1".into()]).unwrap().signed_by(&key, &authority).unwrap().pem(),
    );
    office.write("key.pem", &key.serialize_pem());
    authority.pem()
}

#[test]
fn a_robot_with_a_least_token_processes_a_document_over_tls_through_a_server_kill() {
    let (office, address) = (Fixture::new(), format!("127.0.0.1:{}", free_port()));
    let (authority, url) = (issue_certificate(&office), format!("https://{address}"));
    let serve = || {
        Served::spawn(&mut office.command(&[
            "serve",
            "--listen",
            &address,
            "--tls-cert",
            "cert.pem",
            "--tls-key",
            "key.pem",
        ]))
    };
    let (clerk, mut robot) = (
        Desktop::new(&office, &url, "clerk --grant add=transactions/t --grant read=transactions/t"),
        Desktop::new(&office, &url, "desk --grant consume=transactions/t"),
    );
    robot.folder.write("token", &std::mem::take(&mut robot.token));
    robot.folder.write("orchestrator.toml", "token_file = 'token'\nca_file = 'ca.pem'");
    let script = r#"touch started; until [ -e go ]; do sleep 0.05; done; echo stamped
        cat "$ACTA_INPUT_DIR/in.pdf" "$ACTA_INPUT_DIR/in.pdf" > "$ACTA_OUTPUT_DIR/out.pdf"; touch finished"#;
    robot.folder.shell(script, r#", "queue": "transactions/t""#);
    for desktop in [&clerk, &robot] {
        desktop.folder.write("ca.pem", &authority);
    }
    std::fs::write(clerk.folder.path().join("in.pdf"), document()).unwrap();
    let log = std::fs::File::create(robot.folder.path().join("log")).unwrap();
    let mut worker =
        robot.command("worker --queue transactions/t --jobdefs job.json --robots 1 --robot r --server-wait 0s");
    let _worker = Running(worker.stdout(Stdio::null()).stderr(log).spawn().unwrap());
    until("the robot waits for its server", || robot.folder.read("log").contains("waiting for the server"));
    let server = serve();
    assert!(clerk.expect(7, "queues list").contains("--ca-file"));
    let id = clerk.expect(0, "buildout add --ca-file ca.pem --queue transactions/t --job-name work --attach in.pdf");
    until("the program runs", || robot.folder.path().join("started").exists());
    drop(server);
    robot.folder.write("go", "");
    until("the program ends", || robot.folder.path().join("finished").exists());
    let _server = serve();
    until("the job succeeds", || robot.folder.read("log").contains("succeeded"));
    clerk.expect(0, &format!("jobs attachments {id} --ca-file ca.pem --save . out.pdf"));
    assert!(std::fs::read(clerk.folder.path().join("out.pdf")).unwrap() == document().repeat(2));
    let job = &office.json(&format!("jobs show {id}"))[0];
    assert_eq!((job["claimedBy"].as_str(), job["attempts"].as_u64()), (Some("desk/r"), Some(1)), "{job}");
    until("the log arrives", || office.run(&["jobs", "logs", &id]).out == "stamped\n");
}

#[test]
#[ignore = "slow, and needs openssl; runs in ./test full"]
fn the_certificate_that_openssl_makes_for_a_server_can_be_trusted_as_it_is() {
    let office = Fixture::new();
    let make = |name: &str| {
        let line = format!("req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout {name}.key -out {name}.pem");
        assert!(
            Command::new("openssl").args(line.split(' ')).current_dir(office.path()).output().unwrap().status.success()
        );
        office.path().join(format!("{name}.pem")).display().to_string()
    };
    let (own, other) = (make("own"), make("other"));
    let server = Served::start(&office, &["--tls-cert", "own.pem", "--tls-key", "own.key"]);
    let desktop = Desktop::anonymous(&server.url.replace("127.0.0.1", "localhost"));
    desktop.expect(0, &format!("queues list --ca-file {own}"));
    for variable in ["CURL_CA_BUNDLE", "SSL_CERT_FILE"] {
        let status = desktop.command("queues list").env_remove("CURL_CA_BUNDLE").env(variable, &own).status().unwrap();
        assert!(status.success(), "{variable}");
    }
    assert!(desktop.expect(7, &format!("queues list --ca-file {other}")).contains("certificate"));
    assert!(desktop.expect(7, &format!("queues list --ca-file {own} --server {}", server.url)).contains("host name"));
}

#[test]
fn each_right_opens_only_its_commands_and_shows_no_payload() {
    let office = Fixture::new();
    office.write("job.json", r#"{"name": "t", "queue": "transactions/t", "command": ["true"], "schedule": "@yearly"}"#);
    let id = office
        .ok(r#"buildout add --queue transactions/t --lane a --key confidential --run-at 1h --payload "confidential""#);
    let server = Served::start(&office, &["--jobdefs", "job.json", "--robots", "0"]);
    until("the schedule is registered", || !office.json("schedules list").is_empty());
    let lines = [
        "buildout add Q --lane a --run-at 1h",
        "buildout add Q --dry-run --replace-failed --payload 1",
        "buildout claim Q --robot r",
        "buildout release ID --robot r",
        "buildout list Q",
        "jobs list",
        "jobs export --output report.csv",
        "jobs failures",
        "jobs show ID",
        "jobs logs ID",
        "jobs attachments ID",
        "jobs explain ID",
        "jobs graph ID",
        "jobs children ID",
        "jobs signal ID --name go",
        "jobs pause ID",
        "jobs handle ID",
        "jobs retry ID",
        "queues list",
        "queues show Q",
        "queues set Q --lease 1m",
        "queues pause Q",
        "queues delete Q",
        "lanes list Q",
        "lanes show a Q",
        "lanes pause a Q",
        "lanes skip a Q",
        "limits set l Q --concurrency 1",
        "limits list Q",
        "schedules list",
        "schedules trigger t",
    ];
    let grants = [
        ("add=transactions/t", "buildout add"),
        ("signal=transactions/t", "jobs signal"),
        ("metrics", ""),
        ("consume=transactions/t", "buildout claim, buildout release, queues show"),
        (
            "operate=jobs/t --grant operate=transactions/other",
            "jobs list, jobs export, jobs failures, queues list, schedules list",
        ),
    ];
    for (index, (grant, expected)) in grants.into_iter().enumerate() {
        let (desktop, mut opened) =
            (Desktop::new(&office, &server.url, &format!("t{index} --grant {grant}")), Vec::new());
        for line in lines {
            let ended = desktop.run(&line.replace(" Q", " --queue transactions/t").replace("ID", id.trim()));
            let shown = format!("{}{}{}", ended.out, ended.err, desktop.folder.read("report.csv"));
            assert!(
                !shown.contains("confidential") && !shown.contains("@yearly") && ended.code != Some(2),
                "{grant}: {line}: {shown}"
            );
            if ended.code != Some(5) || !shown.contains("lacks the") {
                opened.push(line.splitn(3, ' ').take(2).collect::<Vec<_>>().join(" "));
            }
        }
        assert_eq!(opened.join(", "), expected, "{grant}");
    }
}

#[test]
fn a_token_acts_only_for_itself_and_its_revocation_stops_its_worker() {
    let office = Fixture::new();
    let id = office.ok("buildout add --queue work --job-name work").trim().to_owned();
    let server = Served::start(&office, &[]);
    let [one, two] =
        ["one", "two"].map(|name| Desktop::new(&office, &server.url, &format!("{name} --grant consume=jobs/work")));
    one.expect(0, "buildout claim --queue work --robot r");
    two.folder.write("shot", "");
    for holder in ["--fence 1", "--robot r", "--robot one/r"] {
        for verb in ["complete", "heartbeat", "start", "attach"] {
            two.expect(3, &format!("buildout {verb} {id} {holder}{}", if verb == "attach" { " shot" } else { "" }));
        }
    }
    one.expect(0, &format!("buildout complete {id} --fence 1"));
    Desktop::new(&office, &server.url, "ops --role operator").expect(0, "queues pause --queue work --reason night");
    let entry = &office.json("audit")[0];
    assert_eq!((entry["actor"].as_str(), entry["reason"].as_str()), (Some("ops/operator"), Some("night")));
    one.folder.shell("true", "");
    let worker =
        one.command("worker --queue work --jobdefs job.json --robots 1").stderr(Stdio::piped()).spawn().unwrap();
    until("the worker is listed", || office.json("queues show --queue work")[0]["workers"][0]["names"][0] == "work");
    one.expect(0, "queues show --queue work");
    office.ok("tokens revoke one");
    let Ended { code, err, .. } = wait(worker);
    assert!(code == Some(5) && err.contains("revoked"), "{err}");
}

#[test]
fn the_proxy_of_the_environment_is_used_for_all_but_this_machine() {
    let (office, runtime) = (Fixture::on("sqlite"), tokio::runtime::Runtime::new().unwrap());
    // The server also answers requests that are addressed to a proxy.
    let server = acta_server::Server::new(&acta::Ledger::over(office.store())).allow_anonymous(true);
    let router: axum::Router = server.allow_host("acta.invalid").router();
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let (open, closed) =
        (format!("http://{}", listener.local_addr().unwrap()), format!("http://127.0.0.1:{}", free_port()));
    runtime.spawn(async { axum::serve(listener, router).await });
    for (url, proxy) in [("http://acta.invalid", &open), (open.as_str(), &closed)] {
        let desktop = Desktop::anonymous(url);
        let mut command = desktop.command("buildout add --queue work");
        let added = ended(command.envs(["HTTP_PROXY", "http_proxy"].map(|name| (name, proxy))).output().unwrap());
        assert_eq!(added.code, Some(0), "{url}: {added:?}");
    }
    assert_eq!(office.jobs().len(), 2);
}

/// Serves the office's ledger behind a proxy that loses every other answer.
fn behind_a_lossy_proxy(office: &Fixture, runtime: &tokio::runtime::Runtime) -> Desktop {
    let (ledger, calls) = (acta::Ledger::over(office.store()), Arc::new(AtomicUsize::new(0)));
    let lose_every_other = move |request: Request, next: Next| {
        let is_lost = calls.fetch_add(1, Ordering::Relaxed).is_multiple_of(2);
        async move {
            let response = next.run(request).await;
            if is_lost { StatusCode::BAD_GATEWAY.into_response() } else { response }
        }
    };
    let router = acta_server::Server::new(&ledger).allow_anonymous(true).router();
    let router = axum::Router::new().nest("/tools/acta", router).layer(from_fn(lose_every_other));
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let desktop = Desktop::anonymous(&format!("http://{}/tools/acta/", listener.local_addr().unwrap()));
    runtime.spawn(async { axum::serve(listener, router).await });
    desktop
}

#[test]
fn after_a_lost_answer_an_add_tells_which_jobs_it_has_created() {
    let (office, runtime) = (Fixture::on("sqlite"), tokio::runtime::Runtime::new().unwrap());
    let desktop = behind_a_lossy_proxy(&office, &runtime);
    let members = |lines: String, name: &str| -> Vec<serde_json::Value> {
        lines.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()[name].clone()).collect()
    };
    for is_new in [true, false] {
        let added = desktop.expect(0, "jobs add --queue work --key old --unique --payload 1 --json");
        assert_eq!(members(added, "created"), [is_new]);
    }
    let rows = [r#"{"payload":1,"key":"old","unique":true}"#, r#"{"payload":1,"key":"new","unique":true}"#, "{}"];
    desktop.folder.write("rows.jsonl", &rows.join("\n"));
    let added = desktop.expect(0, "jobs import rows.jsonl --queue work --json");
    assert_eq!(members(added, "created"), [false, true, true]);
    assert_eq!(members(office.ok("imports list --json"), "added"), [2]);
    assert_eq!(office.jobs().len(), 3);
}

#[test]
fn behind_a_proxy_that_loses_answers_nothing_happens_twice() {
    let (office, runtime) = (Fixture::on("sqlite"), tokio::runtime::Runtime::new().unwrap());
    let desktop = behind_a_lossy_proxy(&office, &runtime);
    desktop.folder.write("in.txt", "x");
    let ids = [(); 3].map(|()| {
        let added = desktop.expect(0, "buildout add --queue work --job-name work --attach in.txt --json");
        let added: serde_json::Value = serde_json::from_str(&added).unwrap();
        assert_eq!(added["created"], true);
        added["id"].as_str().unwrap().to_owned()
    });
    assert!(desktop.expect(0, "buildout claim --queue work --robot r").contains(&ids[0]));
    desktop.expect(0, &format!("buildout complete {} --robot r --attach in.txt", ids[0]));
    assert!(desktop.expect(7, &format!("jobs cancel {}", ids[1])).contains("the outcome is unknown"));
    let states: Vec<_> =
        office.jobs().iter().map(|found| (found.job.standing.state.word(), found.job.standing.fence)).collect();
    assert_eq!(states, [("succeeded", 1), ("cancelled", 0), ("ready", 0)]);
    desktop.folder.shell("for line in 1 2 3; do echo same; sleep 0.4; done", "");
    desktop.expect(0, "worker --queue work --jobdefs job.json --robots 1 --once");
    assert_eq!(office.ok(&format!("jobs logs {}", ids[2])), "same\n".repeat(3));
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn results_that_pile_up_during_a_restart_may_exceed_one_request() {
    const JOBS: usize = 20;
    let (office, address) = (Fixture::new(), format!("127.0.0.1:{}", free_port()));
    let serve = || Served::spawn(&mut office.command(&["serve", "--listen", &address]));
    office.write("items.jsonl", &"{}\n".repeat(JOBS));
    office.ok("buildout add --queue work --job-name work --from items.jsonl");
    let (server, robot) = (serve(), Desktop::anonymous(&format!("http://{address}")));
    // Each backslash doubles on its way.
    robot.folder.write("result", &serde_json::to_string(&"\\".repeat(500_000)).unwrap());
    robot.folder.shell(
        r#"echo >> started; until [ -e go ]; do sleep 0.1; done; cp result "$ACTA_RESULT_FILE"; echo >> ended"#,
        "",
    );
    let mut worker = robot.command(&format!("worker --queue work --jobdefs job.json --robots {JOBS}"));
    let _worker = Running(worker.stderr(Stdio::null()).spawn().unwrap());
    until("all run", || robot.folder.read("started").len() == JOBS);
    drop(server);
    robot.folder.write("go", "");
    until("all have ended", || robot.folder.read("ended").len() == JOBS);
    let _server = serve();
    until("all are settled", || office.json("queues list")[0]["states"]["succeeded"] == JOBS);
}

#[test]
fn a_robot_that_may_only_consume_gets_the_results_of_dependencies_and_children() {
    let office = Fixture::new();
    let first = office.ok("buildout add --queue other --payload 1").trim().to_owned();
    office.ok("buildout claim --queue other --robot r");
    office.ok(&format!("buildout complete {first} --robot r --output 42"));
    office.ok(&format!("buildout add --queue work --job-name work --payload 0 --after {first}"));
    let server = Served::start(&office, &[]);
    let robot = Desktop::new(&office, &server.url, "desk --grant consume=jobs/work --grant add=jobs/work");
    let script = r#"case $(cat)$ACTA_PHASE in
        01) cp "$ACTA_DEPENDENCIES_FILE" dependencies; echo '{"name": "work", "payload": 7}' > "$ACTA_SPAWN_FILE";;
        02) cp "$ACTA_CHILDREN_FILE" children;;
        *) echo 43 > "$ACTA_RESULT_FILE";; esac"#;
    robot.folder.shell(script, "");
    robot.expect(0, "worker --queue work --jobdefs job.json --robots 1 --once");
    let output = |name| serde_json::from_str::<serde_json::Value>(&robot.folder.read(name)).unwrap()["output"].take();
    assert_eq!([output("dependencies"), output("children")], [42, 43]);
}

#[test]
fn a_wrong_set_up_names_its_fix() {
    let office = Fixture::new();
    office.ok("tokens create some --role reader");
    let server = Served::start(&office, &[]);
    let (desktop, url) = (Desktop::anonymous(&server.url), &server.url);
    desktop.folder.write("notes", "not a token or a certificate");
    for (code, line, fix) in [
        (5, "queues list".into(), "set ACTA_TOKEN"),
        (2, "queues list --token-file notes".into(), "notes: is not a token"),
        (2, "queues list --ca-file notes".into(), "notes: holds no certificate"),
        (2, "queues list --server localhost:7878".into(), "https://HOST"),
        (2, "queues list --server https://me:acta_secret@localhost".into(), "put the token in ACTA_TOKEN"),
        (2, format!("queues list --server {url} --provider sqlite"), "two ledgers"),
        (2, "queues list --root elsewhere".into(), "two ledgers"),
        (7, format!("queues list --server {url}/ui"), "check the URL"),
        (7, format!("queues list --server {}", url.replace("http", "https")), "start with http://"),
        (
            7,
            format!("queues list --server http://127.0.0.1:{} --server-wait 200ms", free_port()),
            "nothing was changed",
        ),
    ] {
        let said = desktop.expect(code, &line);
        assert!(said.contains(fix), "{line}: {said}");
    }
    for line in ["serve", "run job.json", "doctor", "migrate", "backup b", "tokens list", "audit"] {
        assert!(desktop.expect(2, line).contains("needs the ledger itself"), "{line}");
    }
    assert!(desktop.expect(0, "config show").contains(url));
    assert!(desktop.run("queues list --provider sqlite").err.contains("there is no ledger"));
    let empty =
        ["ORCHESTRATOR_SERVER", "ORCHESTRATOR_SERVER_WAIT", "ACTA_TOKEN_FILE", "ACTA_CA_FILE"].map(|name| (name, ""));
    assert!(office.command(&["queues", "list"]).envs(empty).status().unwrap().success());
}
