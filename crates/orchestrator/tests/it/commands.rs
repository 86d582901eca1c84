//! Snapshots of each command's output, which must be identical on all providers.

use std::fmt::Write;

use crate::common::{Ended, Fixture, steady};

/// The same command line on SQLite, on files, on PostgreSQL and through a server.
struct All {
    fixtures: [Fixture; 4],
    ids: [Vec<String>; 4],
    text: String,
}

impl All {
    fn new() -> Self {
        let fixtures = ["sqlite", "file", "postgres", "server"].map(Fixture::on);
        Self { fixtures, ids: Default::default(), text: String::new() }
    }

    fn write(&self, name: &str, text: &str) {
        for fixture in &self.fixtures {
            fixture.write(name, text);
        }
    }

    /// Runs a command, where `{0}` stands for the first id added. Outputs may differ only in ids and timestamps.
    fn run(&mut self, code: i32, arguments: &[&str]) {
        let mut printed = Vec::new();
        for (fixture, ids) in self.fixtures.iter().zip(&mut self.ids) {
            let fill = |argument: &&str| {
                let filled = |text: String, (index, id): (usize, &String)| text.replace(&format!("{{{index}}}"), id);
                ids.iter().enumerate().fold((*argument).to_owned(), filled)
            };
            let filled: Vec<String> = arguments.iter().map(fill).collect();
            let Ended { code: exit, out, err } = fixture.run(&filled.iter().map(String::as_str).collect::<Vec<_>>());
            assert!(!out.contains('\u{1b}') && !err.contains('\u{1b}'), "{arguments:?} moves the cursor: {out}{err}");
            assert_eq!(exit, Some(code), "{arguments:?}: {out}{err}");
            if arguments.starts_with(&["buildout", "add"]) && !arguments.contains(&"--json") {
                ids.extend(out.lines().map(ToOwned::to_owned));
            }
            printed.push(steady(&format!("code {code}\n-- stdout\n{out}-- stderr\n{err}"), fixture));
        }
        assert_eq!(printed[0], printed[1], "{arguments:?}");
        assert_eq!(printed[0], printed[2], "{arguments:?}");
        if Fixture::is_remote(arguments) {
            // A server has created its ledger at its start, and a usage line lists the options that were given.
            assert_eq!(
                printed[0].replace("there is no ledger at [ledger]\n", ""),
                printed[3].replace(" --server <URL>", ""),
                "{arguments:?}"
            );
        }
        let shown: String = arguments.join(" ").escape_debug().collect();
        writeln!(self.text, "$ orchestrator {shown}\n{}", printed[0]).unwrap();
    }

    /// Asserts that all providers have the same items in the same order.
    fn items_are_the_same(&self) {
        let items = |fixture: &Fixture| {
            let item = |found| serde_json::to_string_pretty(&acta_item(found)).unwrap();
            steady(&fixture.jobs().iter().map(item).collect::<Vec<_>>().join("\n"), fixture)
        };
        for other in &self.fixtures[1..] {
            assert_eq!(items(&self.fixtures[0]), items(other));
        }
    }
}

fn acta_item(found: &acta_core::interface::Found) -> acta_core::Item {
    acta_core::Item::new(&found.namespace, &found.job)
}

const HOSTILE: &str = r#"{"hostile": "\u001b[2J", "raw": "\u202e"}"#;

#[test]
#[ignore = "needs PostgreSQL"]
fn items_are_added_claimed_and_settled() {
    let mut all = All::new();
    let inv = ["--queue", "inv"];
    let mut run = |code, arguments: &[&str]| all.run(code, arguments);
    run(0, &["buildout", "add", inv[0], inv[1], "--payload", HOSTILE, "--lane", "north", "--key", "INV-1042"]);
    run(0, &["buildout", "add", inv[0], inv[1], "--lane", "north", "--max-attempts", "3", "--lease", "30m"]);
    run(0, &["buildout", "add", inv[0], inv[1], "--run-at", "2h", "--retryable", "false"]);
    run(0, &["buildout", "add", inv[0], inv[1], "--key", "K", "--unique", "--payload", "1"]);
    run(0, &["buildout", "add", inv[0], inv[1], "--key", "K", "--unique", "--payload", "2"]);
    run(0, &["buildout", "add", inv[0], inv[1], "--key", "K", "--unique", "--payload", "1", "--json"]);
    run(0, &["buildout", "list", inv[0], inv[1]]);
    run(3, &["buildout", "claim", inv[0], inv[1], "--robot", "r1", "--expect", "{1}"]);
    run(0, &["buildout", "claim", inv[0], inv[1], "--robot", "r1", "--expect", "{0}"]);
    run(0, &["buildout", "claim", inv[0], inv[1], "--robot", "o'brien \"2\"", "--count", "5", "--lease", "1h"]);
    run(4, &["buildout", "claim", inv[0], inv[1], "--robot", "r1"]);
    run(4, &["buildout", "claim", "--queue", "nobody", "--robot", "r1"]);
    run(0, &["buildout", "start", "{0}", "--robot", "r1"]);
    run(0, &["buildout", "progress", "{0}", "--robot", "r1", "half \u{1b}[2J way"]);
    run(0, &["buildout", "heartbeat", "{0}", "--robot", "r1", "--lease", "1h"]);
    run(0, &["buildout", "heartbeat", "{0}", "--fence", "1", "--json"]);
    run(0, &["jobs", "explain", "{1}"]);
    run(0, &["jobs", "show", "{0}"]);
    run(3, &["buildout", "complete", "{0}", "--robot", "zombie"]);
    run(3, &["buildout", "complete", "{0}", "--robot", "r1", "--fence", "7"]);
    run(0, &["buildout", "complete", "{0}", "--robot", "r1", "--output", "{ \"pages\":\t1e400 }"]);
    run(0, &["buildout", "complete", "{0}", "--robot", "r1", "--output", "{ \"pages\":\t1e400 }"]);
    run(5, &["buildout", "fail", "{0}", "--robot", "r1", "--reason", "too late"]);
    run(0, &["jobs", "show", "{0}", "--json"]);
    run(0, &["buildout", "claim", inv[0], inv[1], "--robot", "r2"]);
    run(
        0,
        &[
            "buildout",
            "fail",
            "{1}",
            "--robot",
            "r2",
            "--reason",
            "no \u{1b}[31mluck",
            "--code",
            "E7",
            "--retry-after",
            "1h",
        ],
    );
    run(0, &["jobs", "show", "{1}"]);
    run(0, &["buildout", "fail", "{3}", "--robot", "o'brien \"2\"", "--reason", "rejected", "--business", "--json"]);
    run(5, &["buildout", "release", "{2}", "--robot", "r1"]);
    run(6, &["buildout", "complete", "nobody-item-x-1", "--robot", "r1"]);
    run(6, &["jobs", "logs", "{0}"]);
    run(0, &["buildout", "add", inv[0], inv[1]]);
    run(0, &["buildout", "claim", inv[0], inv[1], "--robot", "r3", "--json"]);
    run(0, &["buildout", "start", "{5}", "--robot", "r3", "--json"]);
    run(0, &["buildout", "progress", "{5}", "--robot", "r3", "half", "--json"]);
    run(0, &["jobs", "cancel", "{5}", "--json"]);
    run(0, &["jobs", "list", "--status", "claimed"]);
    run(0, &["buildout", "heartbeat", "{5}", "--robot", "r3"]);
    run(0, &["jobs", "explain", "{5}", "--json"]);
    run(0, &["buildout", "complete", "{5}", "--robot", "r3", "--json"]);
    run(0, &["buildout", "list", inv[0], inv[1], "--json", "--limit", "1"]);
    all.items_are_the_same();
    insta::assert_snapshot!("buildout", all.text);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn operators_inspect_and_manage_jobs_lanes_and_queues() {
    let mut all = All::new();
    all.write("rows.csv", "id,amount,lane,key,runAt\n1,\"1,50\",a,K1,\n2,,a,K2,\n3,7,b,,2h\n");
    let mut run = |code, arguments: &[&str]| all.run(code, arguments);
    run(0, &["queues", "list"]);
    run(
        0,
        &[
            "buildout",
            "add",
            "--queue",
            "transactions/t",
            "--from",
            "rows.csv",
            "--map",
            "lane=lane",
            "--take",
            "keyless",
        ],
    );
    run(0, &["buildout", "add", "--queue", "plain/plain", "--priority", "80", "--payload", "[1]"]);
    run(0, &["queues", "list"]);
    run(0, &["queues", "list", "--json"]);
    run(0, &["queues", "show", "--queue", "transactions/t"]);
    run(6, &["queues", "show", "--queue", "t"]);
    run(2, &["queues", "show"]);
    run(0, &["lanes", "list", "--queue", "transactions/t"]);
    run(0, &["lanes", "list", "--queue", "transactions/t", "--json"]);
    run(0, &["lanes", "list", "--queue", "transactions/t", "--limit", "1"]);
    run(6, &["lanes", "list", "--queue", "t"]);
    run(0, &["lanes", "show", "a", "--queue", "transactions/t"]);
    run(6, &["lanes", "show", "z", "--queue", "transactions/t"]);
    run(0, &["lanes", "pause", "a", "--queue", "transactions/t", "--reason", "audit"]);
    run(0, &["lanes", "pause", "a", "--queue", "transactions/t", "--json"]);
    run(0, &["jobs", "explain", "{0}"]);
    run(0, &["jobs", "explain", "{1}"]);
    run(0, &["jobs", "explain", "{2}"]);
    run(4, &["buildout", "claim", "--queue", "transactions/t", "--robot", "r"]);
    run(0, &["lanes", "resume", "a", "--queue", "transactions/t"]);
    run(6, &["lanes", "resume", "z", "--queue", "transactions/t"]);
    run(0, &["lanes", "skip", "a", "--queue", "transactions/t", "--dry-run"]);
    run(0, &["lanes", "skip", "a", "--queue", "transactions/t", "--reason", "broken"]);
    run(0, &["lanes", "show", "a", "--queue", "transactions/t", "--json"]);
    run(0, &["queues", "pause", "--queue", "plain/plain"]);
    run(4, &["buildout", "claim", "--queue", "plain/plain", "--robot", "r"]);
    run(0, &["jobs", "explain", "{3}"]);
    run(1, &["doctor"]);
    run(0, &["queues", "resume", "--queue", "plain/plain", "--json"]);
    run(0, &["doctor"]);
    run(0, &["jobs", "pause", "--queue", "transactions/t", "--dry-run"]);
    run(2, &["jobs", "pause", "--queue", "transactions/t"]);
    run(2, &["jobs", "pause"]);
    run(2, &["jobs", "pause", "{1}", "--lane", "a"]);
    run(0, &["jobs", "pause", "--queue", "transactions/t", "--yes", "--reason", "night"]);
    run(0, &["jobs", "resume", "{1}", "{2}", "{1}"]);
    run(6, &["jobs", "resume", "{1}", "nobody"]);
    run(0, &["jobs", "cancel", "--lane", "b", "--yes"]);
    run(
        0,
        &["jobs", "restart", "--queue", "transactions/t", "--status", "cancelled", "--since", "1h", "--yes", "--json"],
    );
    run(0, &["jobs", "cancel", "--key", "nothing", "--yes"]);
    run(0, &["jobs", "signal", "{1}", "--name", "go"]);
    run(0, &["jobs", "list", "--status", "pending", "--json"]);
    run(0, &["jobs", "list", "--queue", "transactions/t", "--lane", "a"]);
    all.items_are_the_same();
    insta::assert_snapshot!("operators", all.text);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn settings_limits_failures_and_workflows_are_alike_everywhere() {
    let mut all = All::new();
    for (code, line) in [
        (0, "buildout add --queue transactions/t --key a --payload {\"tenant\":1} --timeout 1h"),
        (0, "buildout add --queue transactions/t --key b --payload {\"tenant\":1}"),
        (0, "buildout add --queue transactions/t --key c --after {0}"),
        (2, "buildout add --queue transactions/t --after t-item-absent-1"),
        (0, "buildout add --queue transactions/t --key a --dry-run"),
        (0, "limits set one --queue transactions/t --by /tenant --concurrency 1"),
        (0, "buildout claim --queue transactions/t --robot r --count 9"),
        (4, "buildout claim --queue transactions/t --robot r"),
        (0, "limits list --json"),
        (0, "jobs explain {1} --json"),
        (0, "buildout fail {0} --robot r --business --code E1 --reason wrong --details [1e400]"),
        (0, "buildout claim --queue transactions/t --robot r"),
        (0, "jobs failures --json"),
        (0, "jobs list --search wrong --json"),
        (0, "jobs graph {2} --json"),
        (0, "jobs children {0}"),
        (0, "jobs handle {0} --reason done"),
        (0, "jobs show {0} --json"),
        (0, "jobs reopen {0}"),
        (0, "jobs retry {0} --json"),
        (0, "jobs cancel {0}"),
        (0, "jobs restart {0} --payload null"),
        (0, "jobs show {0}"),
        (0, "jobs signal {0} --name go --idempotency-key k"),
        (6, "limits delete two --queue transactions/t"),
        (0, "limits delete one --queue transactions/t"),
        (0, "queues set --queue other --retention 1h --backoff none --apply-retention"),
        (2, "queues set --queue other --fair-by tenant"),
        (6, "schedules pause nightly"),
        (0, "schedules list"),
        (5, "queues delete --queue transactions/t"),
        (0, "queues delete --queue transactions/t --force"),
    ] {
        all.run(code, &line.split(' ').collect::<Vec<_>>());
    }
    let actions = |fixture: &Fixture| {
        steady(&fixture.ok("audit --json"), fixture)
            .lines()
            .map(String::from)
            .collect::<std::collections::BTreeSet<_>>()
    };
    assert_eq!(actions(&all.fixtures[0]), actions(&all.fixtures[3]));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn bad_items_are_named_by_line_and_column_and_add_nothing() {
    let mut all = All::new();
    for (name, text) in [
        ("syntax.jsonl", "{\"payload\": 1}\n\n{\"payload\": }\n"),
        ("unknown.jsonl", "{\"payload\": 1}\n{\"payload\": 2, \"prio\": 1}\n"),
        ("type.jsonl", "{\"payload\": 1, \"maxAttempts\": \"three\"}\n"),
        ("lane.jsonl", "{\"payload\": 1}\n{\"payload\": 1, \"lane\": \"\"}\n"),
        ("unique.jsonl", "{\"payload\": 1, \"unique\": true}\n"),
        ("when.jsonl", "{\"payload\": 1, \"runAt\": \"soon\"}\n"),
        ("priority.jsonl", "{\"payload\": 1}\n{\"payload\": 1, \"priority\": 7}\n"),
        ("attempts.jsonl", "{\"payload\": 1}\n{\"payload\": 1, \"maxAttempts\": 0}\n"),
        ("empty.jsonl", "\n"),
        ("short.csv", "a,b\n1,2\n3\n"),
        ("twice.csv", "key,key\n1,2\n"),
        ("cell.csv", "a,retryable\n1,true\n2,maybe\n"),
        ("all.csv", "payload,other\n1,2\n"),
        ("what.txt", "1\n"),
    ] {
        all.write(name, text);
        let code = if name == "empty.jsonl" { 0 } else { 2 };
        all.run(code, &["buildout", "add", "--queue", "q", "--from", name]);
    }
    all.run(2, &["buildout", "add", "--queue", "q", "--from", "nowhere.csv"]);
    all.run(2, &["buildout", "add", "--queue", "q", "--payload", "{\"a\":"]);
    all.run(2, &["buildout", "add", "--queue", "q", "--payload", "1", "--from", "what.txt"]);
    all.run(2, &["buildout", "add", "--queue", "q", "--priority", "7"]);
    all.run(2, &["buildout", "add", "--payload", "1"]);
    all.run(2, &["buildout", "claim", "--queue", "q"]);
    all.run(2, &["buildout", "claim", "--queue", "q", "--robot", "r", "--lease", "0s"]);
    all.run(2, &["buildout", "claim", "--queue", "q", "--robot", "r", "--count", "0"]);
    all.run(2, &["buildout", "complete", "x", "--output", "1"]);
    all.run(2, &["buildout", "fail", "x", "--robot", "r"]);
    all.run(2, &["buildout", "finish", "x"]);
    all.run(2, &["lanes", "pause", "--queue", "q"]);
    all.run(2, &["lanes", "pause", "", "--queue", "q"]);
    all.run(2, &["copy", "--from", "acta.db", "--to", "file:x"]);
    all.run(2, &["copy", "--from", "file:x", "--to", "file:./x"]);
    all.run(6, &["copy", "--from", "file:x", "--to", "sqlite:y"]);
    all.run(2, &["completions", "cmd"]);
    for fixture in &all.fixtures {
        assert!(!fixture.path().join("root").exists() || fixture.jobs().is_empty(), "nothing was added");
    }
    insta::assert_snapshot!("bad_items", all.text);
}

#[test]
fn settings_come_from_flags_then_environment_then_file() {
    let fixture = Fixture::on("sqlite");
    let printed = |arguments: &[&str], environment: &[(&str, &str)]| {
        let mut command = fixture.command(arguments);
        command.env_remove("ORCHESTRATOR_ROOT").env_remove("TS_QUEUE_PROVIDER").envs(environment.iter().copied());
        let output = command.output().unwrap();
        let (out, err) = (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap());
        steady(&format!("$ {environment:?} {arguments:?}\n{:?}\n{out}{err}\n", output.status.code()), &fixture)
    };
    let show = ["config", "show"];
    let mut text = printed(&show, &[]);
    fixture.write("orchestrator.toml", "root = \"ledger\"\nprovider = \"file\"\n");
    text += &printed(&show, &[]);
    text += &printed(&show, &[("TS_QUEUE_PROVIDER", "sqlite")]);
    text += &printed(&["config", "show", "--root", "elsewhere", "--json"], &[("ORCHESTRATOR_ROOT", "x")]);
    for wrong in ["root = 1\n", "root = \"a\"\nprovder = \"file\"\n", "root = \"a\n", "provider = \"oracle\"\n"] {
        fixture.write("orchestrator.toml", wrong);
        text += &printed(&show, &[]);
    }
    insta::assert_snapshot!("settings", text);
}

#[test]
fn a_ledger_is_copied_backed_up_and_checked() {
    let fixture = Fixture::on("file");
    fixture.put("inv", "1");
    let mut text = String::new();
    let mut run = |code: i32, arguments: &[&str]| {
        let Ended { code: exit, out, err } = fixture.run(arguments);
        assert_eq!(exit, Some(code), "{arguments:?}: {out}{err}");
        let printed =
            format!("$ orchestrator {}\ncode {code}\n-- stdout\n{out}-- stderr\n{err}\n", arguments.join(" "));
        text.push_str(&steady(&printed, &fixture));
        out
    };
    run(0, &["backup", "before"]);
    run(2, &["backup", "before"]);
    run(6, &["backup", "other", "--root", "nowhere"]);
    let id = run(0, &["buildout", "claim", "--queue", "inv", "--robot", "r"]);
    run(5, &["copy", "--from", "file:root", "--to", "sqlite:new.db"]);
    let id = id.split('"').nth(3).unwrap();
    run(0, &["buildout", "release", id, "--robot", "r"]);
    run(0, &["copy", "--from", "file:root", "--to", "sqlite:new/acta.db"]);
    run(5, &["buildout", "claim", "--queue", "inv", "--robot", "r"]);
    run(1, &["doctor"]);
    run(0, &["jobs", "list", "--root", "new", "--provider", "sqlite"]);
    run(0, &["copy", "--from", "file:root", "--to", "sqlite:new/acta.db", "--json"]);
    run(5, &["copy", "--from", "file:root", "--to", "sqlite:new/acta.db", "--give-up"]);
    run(0, &["jobs", "list", "--root", "typo"]);
    run(0, &["queues", "list", "--root", "new"]);
    assert!(!fixture.path().join("typo").exists(), "looking makes nothing");
    run(5, &["copy", "--from", "file:before", "--to", "sqlite:new/acta.db"]);
    run(1, &["doctor", "--root", "nowhere"]);
    std::fs::write(fixture.path().join("before/queues/hand.json"), "{\"items\": [{\"id\": \"x\", \"payload\": 1}]}")
        .unwrap();
    run(1, &["doctor", "--root", "before"]);
    std::fs::remove_file(fixture.path().join("before/queues/hand.json")).unwrap();
    let broken = fixture.path().join("before/queues/inv.json");
    std::fs::write(&broken, "{\"items\": [\n  {\"id\": 7}]}").unwrap();
    run(1, &["doctor", "--root", "before"]);
    run(7, &["jobs", "list", "--root", "before"]);
    run(7, &["jobs", "cancel", "--status", "queued", "--dry-run", "--root", "before"]);
    run(7, &["jobs", "cancel", "--status", "queued", "--yes", "--root", "before"]);
    run(7, &["queues", "list", "--root", "before"]);
    run(7, &["queues", "show", "--root", "before", "--queue", "inv"]);
    run(7, &["buildout", "claim", "--root", "before", "--queue", "inv", "--robot", "r"]);
    std::fs::write(fixture.path().join("new/acta.db"), "no ledger at all, but long enough to have a header".repeat(50))
        .unwrap();
    for name in ["acta.db-wal", "acta.db-shm"] {
        let _ = std::fs::remove_file(fixture.path().join("new").join(name));
    }
    run(1, &["doctor", "--root", "new", "--provider", "sqlite", "--json"]);
    insta::assert_snapshot!("whole", text);
}

#[test]
fn completions_and_manual_pages_cover_every_command() {
    let fixture = Fixture::new();
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let script = fixture.run(&["completions", shell]).out;
        for word in ["buildout", "heartbeat", "completions", "dry-run"] {
            assert!(script.contains(word), "{shell}: {word}");
        }
    }
    assert_eq!(fixture.run(&["man", "pages"]).code, Some(0));
    for page in ["orchestrator.1", "orchestrator-buildout-add.1", "orchestrator-lanes-skip.1"] {
        let text = std::fs::read_to_string(fixture.path().join("pages").join(page)).unwrap();
        assert!(text.contains(".SH SYNOPSIS"), "{page}");
    }
}

#[test]
fn output_without_a_terminal_is_plain_text() {
    let fixture = Fixture::new();
    fixture.put("inv", r#"{"hostile": "\u001b[2J"}"#);
    for (name, value) in [("NO_COLOR", "1"), ("COLUMNS", "20"), ("TERM", "dumb")] {
        for arguments in [&["jobs", "list"][..], &["queues", "list"], &["jobs", "lst"], &["--help"]] {
            let output = fixture.command(arguments).env(name, value).output().unwrap();
            let is_plain = |bytes: &[u8]| !bytes.contains(&0x1b);
            assert!(is_plain(&output.stdout) && is_plain(&output.stderr), "{name} {arguments:?}");
        }
    }
}

/// A table wider than the terminal is neither truncated nor wrapped.
#[test]
fn a_narrow_terminal_gets_one_block_per_row() {
    let fixture = Fixture::new();
    let id = fixture.put("inv", r#"{"hostile": "\u001b[2J"}"#);
    let binary = env!("CARGO_BIN_EXE_orchestrator");
    let line = format!("stty rows 24 cols 40; {binary} --root root --provider {} jobs list", fixture.provider());
    let mut script = std::process::Command::new("script");
    let output = script.args(["-qec", &line, "/dev/null"]).current_dir(fixture.path()).output();
    let text = String::from_utf8_lossy(&output.unwrap().stdout).replace('\r', "");
    assert!(text.contains(&format!("ID          {id}\nSTATUS      queued\n")), "{text}");
    // On a terminal, colour follows the user's setting.
    for (no_color, is_coloured) in [("", true), ("NO_COLOR=1 ", false)] {
        let line = format!("TERM=xterm {no_color}{binary} jobs lst");
        let mut script = std::process::Command::new("script");
        let output = script.args(["-qec", &line, "/dev/null"]).env_remove("NO_COLOR").output().unwrap();
        assert_eq!(output.stdout.contains(&0x1b), is_coloured, "{line}");
    }
}

/// The command is killed while adding 100,000 items.
#[test]
#[ignore = "slow; runs in ./test full"]
fn a_killed_import_adds_all_items_or_none() {
    let total: usize = acta_testkit::scaled(8_000, 100_000);
    let mut rows = String::new();
    for row in 0..total {
        writeln!(rows, r#"{{"payload": {{"n": {row}}}, "lane": "lane {}", "key": "K{row}"}}"#, row % 200).unwrap();
    }
    let mut outcomes = std::collections::BTreeSet::new();
    for provider in ["sqlite", "file"] {
        let whole = {
            let fixture = Fixture::on(provider);
            fixture.write("rows.jsonl", &rows);
            let start = std::time::Instant::now();
            let ended = fixture.run(&["buildout", "add", "--queue", "big", "--from", "rows.jsonl"]);
            assert_eq!((ended.code, ended.out.lines().count()), (Some(0), total));
            start.elapsed()
        };
        for part in 1..=6 {
            let fixture = Fixture::on(provider);
            fixture.write("rows.jsonl", &rows);
            let mut child = fixture.start(&["buildout", "add", "--queue", "big", "--from", "rows.jsonl"]);
            std::thread::park_timeout(whole * part / 6);
            child.kill().unwrap();
            child.wait().unwrap();
            let overview =
                acta_testkit::block_on(fixture.store().queues(acta_core::interface::QueueFilter::default())).unwrap();
            let count: u64 = overview.queues.iter().flat_map(|(_, tallies)| tallies.values()).sum();
            assert!(count == 0 || count == total as u64, "{provider}, after {part} of 6 parts: {count}");
            outcomes.insert((provider, count));
        }
    }
    println!("{outcomes:?}");
    for provider in ["sqlite", "file"] {
        assert!(outcomes.contains(&(provider, 0)), "a kill came before the end");
    }
}
