//! Failure cases reported for other products, tested through the CLI on SQLite and files.

use std::fmt::Write;

use crate::common::{Ended, Fixture};
use acta_core::StoreExt as _;
use acta_testkit::block_on;

const PROVIDERS: [&str; 2] = ["sqlite", "file"];

fn run(fixture: &Fixture, code: i32, arguments: &[&str]) -> Ended {
    let ended = fixture.run(arguments);
    assert_eq!(ended.code, Some(code), "{arguments:?}: {ended:?}");
    ended
}

fn add(fixture: &Fixture, more: &[&str]) -> String {
    let arguments = [&["buildout", "add", "--queue", "transactions/t"], more].concat();
    run(fixture, 0, &arguments).out.trim_end().to_owned()
}

fn claim(fixture: &Fixture, code: i32) -> String {
    let out = run(fixture, code, &["buildout", "claim", "--queue", "transactions/t", "--robot", "r"]).out;
    out.split('"').nth(3).unwrap_or_default().to_owned()
}

/// A job scheduled far in the future never runs early, and invalid times are rejected.
#[test]
fn distant_times_are_accepted_and_invalid_ones_rejected() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        for later in ["2147483647ms", "2147483648ms", "30d", "3650d", "9999-12-30T00:00:00Z"] {
            let id = add(&fixture, &["--run-at", later]);
            assert!(run(&fixture, 0, &["jobs", "show", &id]).out.contains("(scheduled)"), "{later}");
        }
        claim(&fixture, 4);
        for wrong in ["10000-01-01T00:00:00Z", "9223372036854775807d", "-1s", "NaN", "1e30", "1e30s", ""] {
            run(&fixture, 2, &["buildout", "add", "--queue", "transactions/t", &format!("--run-at={wrong}")]);
        }
        let past = add(&fixture, &["--run-at", "1970-01-01T00:00:00Z"]);
        assert_eq!(claim(&fixture, 0), past);
    }
}

/// Loading a batch again adds only the missing items and reports the duplicates.
#[test]
fn reloading_a_batch_adds_no_duplicates() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        let rows = |count: usize| {
            let mut rows = String::from("key,amount\n");
            for row in 0..count {
                writeln!(rows, "INV-{row},{row}").unwrap();
            }
            rows
        };
        fixture.write("wave.csv", &rows(300));
        let load = ["buildout", "add", "--queue", "transactions/t", "--from", "wave.csv", "--unique"];
        assert_eq!(run(&fixture, 0, &load).out.lines().count(), 300);
        fixture.write("wave.csv", &rows(800));
        let again = run(&fixture, 0, &load);
        assert_eq!(again.out.lines().count(), 800);
        assert_eq!(
            crate::common::steady(&again.err, &fixture),
            "fields: key from the column \"key\"\nskipped as duplicate keys: 300 of 800\nto follow it: orchestrator imports show imp-[id]\n"
        );
        assert_eq!(fixture.jobs().len(), 800);
    }
}

/// A unique key allows retries and restarts of its item. Adding another item returns the existing id.
#[test]
fn unique_key_does_not_block_retries() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        let id = add(&fixture, &["--key", "INV-1", "--unique"]);
        assert_eq!(claim(&fixture, 0), id);
        let fail = ["buildout", "fail", &id, "--robot", "r", "--reason", "down", "--retry-after", "0s"];
        run(&fixture, 0, &fail);
        assert_eq!(claim(&fixture, 0), id, "automatic retry");
        run(&fixture, 0, &["buildout", "fail", &id, "--robot", "r", "--reason", "rejected", "--business"]);
        claim(&fixture, 4);
        run(&fixture, 0, &["jobs", "restart", &id]);
        assert_eq!(claim(&fixture, 0), id, "manual restart");
        assert_eq!(add(&fixture, &["--key", "INV-1", "--unique"]), id, "a duplicate returns the existing id");
    }
}

#[test]
fn finished_item_keeps_its_outcome() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        let id = add(&fixture, &[]);
        claim(&fixture, 0);
        run(&fixture, 0, &["buildout", "complete", &id, "--robot", "r", "--output", "1"]);
        let shown = run(&fixture, 0, &["jobs", "show", &id, "--json"]).out;
        run(&fixture, 5, &["buildout", "complete", &id, "--robot", "r", "--output", "2"]);
        run(&fixture, 5, &["buildout", "fail", &id, "--robot", "r", "--reason", "x", "--business"]);
        run(&fixture, 5, &["buildout", "release", &id, "--robot", "r"]);
        run(&fixture, 3, &["buildout", "heartbeat", &id, "--robot", "r"]);
        run(&fixture, 3, &["buildout", "complete", &id, "--robot", "other"]);
        assert_eq!(run(&fixture, 0, &["jobs", "show", &id, "--json"]).out, shown);
    }
}

/// A pause applies to existing and new processes, and shows its actor and reason.
#[test]
fn pause_applies_to_all_processes_and_names_the_actor() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        let id = add(&fixture, &["--lane", "north"]);
        add(&fixture, &["--run-at", "1970-01-01T00:00:00Z"]);
        let other = fixture.store();
        run(&fixture, 0, &["queues", "pause", "--queue", "transactions/t", "--actor", "ann", "--reason", "audit"]);
        run(&fixture, 0, &["lanes", "pause", "north", "--queue", "transactions/t", "--actor", "bob"]);
        claim(&fixture, 4);
        let namespace = acta_core::Namespace::transaction_queue("t").unwrap();
        let robot = acta_core::Label::new("robot", "r").unwrap();
        let answer = block_on(other.claim(acta_core::interface::Claim::one(namespace, robot))).unwrap();
        assert!(matches!(answer.outcome, acta_core::interface::ClaimOutcome::Nothing(_)));
        let output = |arguments: &[&str]| {
            let Ended { out, err, .. } = run(&fixture, 0, arguments);
            format!("{out}{err}")
        };
        assert!(output(&["queues", "show", "--queue", "transactions/t"]).contains("by ann (audit)"));
        assert!(output(&["lanes", "show", "north", "--queue", "transactions/t"]).contains("by bob"));
        assert!(output(&["jobs", "explain", &id]).contains("by bob; `lanes resume north --queue transactions/t`"));
        run(&fixture, 0, &["lanes", "resume", "north", "--queue", "transactions/t"]);
        assert!(output(&["jobs", "explain", &id]).contains("by ann (audit); `queues resume transactions/t`"));
        run(&fixture, 0, &["queues", "resume", "--queue", "transactions/t"]);
        assert!(!output(&["queues", "show", "--queue", "transactions/t"]).contains("ann"));
        claim(&fixture, 0);
    }
}

#[test]
fn missing_timestamps_are_not_shown_as_the_epoch() {
    for provider in PROVIDERS {
        let fixture = Fixture::on(provider);
        let id = add(&fixture, &[]);
        for arguments in [&["jobs", "show", &id][..], &["jobs", "list"], &["jobs", "show", &id, "--json"]] {
            let out = run(&fixture, 0, arguments).out;
            assert!(!out.contains("1970-") && !out.contains("null,\"claimedAt\""), "{out}");
        }
        assert!(!run(&fixture, 0, &["jobs", "show", &id]).out.contains("claimed"));
    }
}
