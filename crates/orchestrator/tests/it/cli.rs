//! The command line: exit code, stdout and stderr together.

use crate::common::{Ended, Fixture, steady};

fn transcript(fixture: &Fixture, arguments: &[&str]) -> String {
    let Ended { code, out, err } = fixture.run(arguments);
    let shown: String = arguments.join(" ").escape_debug().collect();
    assert!(!out.contains('\u{1b}') && !err.contains('\u{1b}'), "nothing moves the cursor");
    let text = format!("$ orchestrator {shown}\ncode {code:?}\n-- stdout\n{out}-- stderr\n{err}");
    steady(&text, fixture)
}

/// The subcommands listed on a help page.
fn commands_of(help: &str) -> Vec<String> {
    let after_usage = help.lines().skip_while(|line| !(line.starts_with("Usage:") && line.contains("COMMAND")));
    let listed = after_usage.take_while(|line| *line != "Options:");
    let name =
        |line: &str| line.strip_prefix("  ")?.split(' ').next().filter(|name| !name.is_empty()).map(ToOwned::to_owned);
    listed.filter_map(name).collect()
}

#[test]
fn help_pages_match_the_snapshot() {
    let fixture = Fixture::new();
    let mut text = String::new();
    let mut waiting: std::collections::VecDeque<Vec<String>> = [Vec::new()].into();
    let mut pages = 0;
    while let Some(path) = waiting.pop_front() {
        let arguments: Vec<&str> = path.iter().map(String::as_str).chain(["--help"]).collect();
        let page = transcript(&fixture, &arguments).replace(&format!("{}/root", "[folder]"), "[root]");
        waiting.extend(commands_of(&page).into_iter().map(|command| [path.clone(), vec![command]].concat()));
        text.push_str(&page);
        text.push('\n');
        pages += 1;
    }
    assert!(pages >= 40, "{pages}");
    insta::assert_snapshot!("help", text);
}

#[test]
fn usage_errors_exit_2_with_a_hint() {
    let fixture = Fixture::new();
    let mut text = String::new();
    let long = "x".repeat(10_000);
    fixture.shell("true", "");
    for arguments in [
        &["jobs", "lst"][..],
        &["jobs", "list", "--stauts", "failed"],
        &["jobs", "list", "--status", "broken"],
        &["jobs", "list", "--queue", "../x"],
        &["jobs", "list", "--queue", "a b"],
        &["jobs", "list", "--queue", "o'brien"],
        &["jobs", "list", "--queue", "名前"],
        &["jobs", "list", "--queue", ""],
        &["jobs", "list", "--lane", ""],
        &["jobs", "list", "--lane", "a\u{1b}[2J"],
        &["jobs", "list", "--since", "yesterday"],
        &["jobs", "list", "--limit", "0"],
        &["jobs", "list", "--limit", "1e309"],
        &["jobs", "show", "../../etc/passwd"],
        &["jobs", "show", "a", "--root", "root", "--provider", "oracle"],
        &["jobs", "signal", "a", "--name", "go", "--payload", "{"],
        &["run", "job.json", "--robot", "a\nb"],
    ] {
        let transcript = transcript(&fixture, arguments);
        assert!(transcript.contains("code Some(2)"), "{transcript}");
        text.push_str(&transcript);
        text.push('\n');
    }
    let ended = fixture.run(&["jobs", "list", "--queue", &long]);
    assert!(ended.code == Some(2) && ended.err.len() < 1_000, "{ended:?}");
    insta::assert_snapshot!("usage", text);
    let files: Vec<_> = std::fs::read_dir(fixture.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(files, ["job.json"], "nothing was made");
}

#[test]
fn not_found_exits_6_and_an_unreadable_ledger_7() {
    let fixture = Fixture::new();
    let mut text = String::new();
    for arguments in [
        &["jobs", "show", "nobody"][..],
        &["jobs", "logs", "nobody"],
        &["jobs", "explain", "nobody-item-abc-12345"],
        &["jobs", "cancel", "job-nobody-abc-12345"],
        &["jobs", "list", "--queue", "nobody"],
        &["jobs", "list"],
    ] {
        text.push_str(&transcript(&fixture, arguments));
        text.push('\n');
    }
    fixture.put("Mail", "1");
    text.push_str(&transcript(&fixture, &["jobs", "list", "--queue", "mail"]));
    std::fs::write(
        fixture.path().join("root/acta.db"),
        "no ledger at all, but long enough to have a header".repeat(50),
    )
    .unwrap();
    for name in ["acta.db-wal", "acta.db-shm"] {
        let _ = std::fs::remove_file(fixture.path().join("root").join(name));
    }
    text.push_str(&transcript(&fixture, &["jobs", "list"]));
    insta::assert_snapshot!("absent", text);
}

#[test]
fn operator_actions_are_printed_and_recorded() {
    let fixture = Fixture::new();
    let id = fixture.put("work", r#"{"hostile": "\u001b[2J"}"#);
    let id = id.as_str();
    let mut text = String::new();
    for arguments in [
        &["jobs", "pause", id, "--reason", "wait for \u{1b}[2J the auditor"][..],
        &["jobs", "pause", id],
        &["jobs", "explain", id],
        &["jobs", "resume", id],
        &["jobs", "signal", id, "--name", "go", "--payload", "[1]"],
        &["jobs", "restart", id],
        &["jobs", "cancel", id, "--json"],
        &["jobs", "cancel", id],
        &["jobs", "restart", id, "--actor", "night shift"],
        &["jobs", "explain", id, "--json"],
    ] {
        text.push_str(&transcript(&fixture, arguments));
        text.push('\n');
    }
    let shown = fixture.run(&["jobs", "show", id]).out;
    assert!(!shown.contains('\u{1b}'));
    for part in
        ["paused, by operator, because wait for \\u{1b}[2J the auditor", "restarted, by night shift", "signalled"]
    {
        assert!(shown.contains(part), "{part}: {shown}");
    }
    insta::assert_snapshot!("acts", text);
}
