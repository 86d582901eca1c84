//! Acknowledged writes survive a power failure or a full disk.
//!
//! The test binary runs as a child with `power/disk.c` preloaded, which traces file operations or limits disk space.
//! From the trace, the test reconstructs possible disk contents after a power failure at any point, opens the ledger on
//! them, and compares it with the writes acknowledged before that point.

#![cfg(all(target_os = "linux", target_env = "gnu"))]

mod acknowledged;
mod child;
mod disk;
mod stage;
mod trace;

use std::fs::File;
use std::path::{Path, PathBuf};

use acknowledged::Acknowledged;
use acta_core::Seeded;
use acta_store::sqlite::Synchronous;
use child::Kind;
use disk::{Disk, below};
use stage::{Stage, files_in, open_again};
use trace::{Act, Record};

/// The SQLite ledger's file name.
const LEDGER: &str = "acta.db";
/// The file ledger's directory name.
const FILES: &str = "ledger";
/// The acknowledgement log. When tracing, it is placed next to the ledger so that its writes appear in the trace.
const NOTES: &str = "acknowledged";

/// The entry point of the child process. Does nothing in a normal test run.
#[test]
fn child_workload() {
    match std::env::var("ACTA_POWER_CHILD").as_deref() {
        Ok("full") => child::work(Kind::Sqlite(Synchronous::Full)),
        Ok("normal") => child::work(Kind::Sqlite(Synchronous::Normal)),
        Ok("files") => child::work(Kind::Files),
        Ok("fill") => child::fill(Kind::Sqlite(Synchronous::Full)),
        Ok("fill files") => child::fill(Kind::Files),
        Ok(other) => panic!("unknown child role {other:?}"),
        Err(_) => {}
    }
}

#[test]
fn power_failure_keeps_acknowledged_writes_on_sqlite() {
    fail_power("full", Kind::Sqlite(Synchronous::Normal), |losses| losses == 0);
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn power_failure_keeps_acknowledged_writes_on_files() {
    fail_power("files", Kind::Files, |losses| losses == 0);
}

/// The negative control: without a sync per commit, the checker must detect losses. The ledger must still be consistent
/// and lack only the latest commits.
#[test]
#[ignore = "slow; runs in ./test full"]
fn power_failure_loses_unsynced_commits() {
    fail_power("normal", Kind::Sqlite(Synchronous::Normal), |losses| losses > 0);
}

#[test]
fn full_disk_fails_whole_commit_groups_and_recovers() {
    // The first limit is reached while writing the WAL, the second during a checkpoint.
    for space in [1_000_000, 5_500_000] {
        fill_disk("fill", Kind::Sqlite(Synchronous::Normal), space);
    }
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn full_disk_leaves_files_intact_and_recovers() {
    fill_disk("fill files", Kind::Files, 1_000_000);
}

/// Simulates power failures at many points. `is_expected` checks how many of them lost data.
fn fail_power(role: &str, kind: Kind, is_expected: fn(usize) -> bool) {
    let stage = Stage::new();
    let replay = std::env::var_os("ACTA_POWER_TRACE").map(PathBuf::from);
    let trace = replay.clone().unwrap_or_else(|| stage.path("trace"));
    if replay.is_none() {
        let notes = stage.ledgers().join(NOTES);
        stage.start(role, &[("DISK_TRACE", trace.clone()), ("ACTA_POWER_NOTES", notes)]).finish();
    }
    let records = trace::read(&trace);
    if replay.is_none() {
        assert_trace_is_complete(&records, &stage.ledgers());
    }
    let seed = std::env::var("ACTA_SEED").ok().and_then(|seed| seed.parse().ok());
    let seed: u64 = seed.unwrap_or_else(|| u64::from(std::process::id()) ^ 0x5eed);
    println!("seed {seed}: ACTA_SEED={seed} repeats the same random choices");
    let Findings { points, losses, violations } = check_crash_points(kind, &records, &mut Seeded::new(seed));
    println!("{role}: {} records, {points} power failures, {} with losses", records.len(), losses.len());
    if !violations.is_empty() || !is_expected(losses.len()) {
        stage.keep();
        panic!(
            "ACTA_POWER_TRACE={} ACTA_SEED={seed} reproduces this for {role:?}: of {points} power failures, {} lost data: \
             {losses:#?}; violations: {violations:#?}",
            trace.display(),
            losses.len(),
        );
    }
}

/// Replaying the whole trace must reproduce the real files. An incomplete trace would prove nothing.
fn assert_trace_is_complete(records: &[Record], folder: &Path) {
    let mut disk = Disk::default();
    for record in records {
        disk.play(record);
    }
    let (played, real) = (disk.as_seen(), files_in(folder));
    assert!(played.keys().eq(real.keys()), "{:?} are not {:?}", played.keys(), real.keys());
    for (name, content) in &played {
        assert!(*content == real[name], "{name} differs from its replayed trace");
    }
}

/// The results of the simulated power failures.
#[derive(Default)]
struct Findings {
    points: usize,
    /// One entry per power failure that lost an acknowledged write.
    losses: Vec<String>,
    /// Inconsistencies, which no durability setting permits.
    violations: Vec<String>,
}

fn check_crash_points(kind: Kind, records: &[Record], random: &mut Seeded) -> Findings {
    let mut findings = Findings::default();
    let (mut disk, mut promises, mut played) = (Disk::default(), Acknowledged::default(), 0);
    for point in points(records.len(), random) {
        for record in &records[played..point] {
            disk.play(record);
            if let (NOTES, Act::Write(_, line)) = (record.path.as_str(), &record.act) {
                promises.note(std::str::from_utf8(line).unwrap().trim_end());
            }
        }
        played = point;
        findings.points += 1;
        match open_again(kind, &disk.after_power_failure(random)) {
            Ok((jobs, violations)) => {
                let violations = violations.into_iter().chain(promises.out_of_order(&jobs));
                findings.violations.extend(violations.map(|what| format!("after {point} records: {what}")));
                let lost = promises.lost(&jobs);
                if let Some(first) = lost.first() {
                    findings.losses.push(format!("after {point} records {}, like: {first}", lost.len()));
                }
            }
            Err(error) => findings.violations.push(format!("cannot open the ledger after {point} records: {error}")),
        }
    }
    findings
}

/// The sorted trace offsets at which power fails: all of a short trace, or a random sample of a long one.
fn points(records: usize, random: &mut Seeded) -> Vec<usize> {
    let limit = acta_testkit::scaled(60, 3_000);
    if records <= limit {
        return (0..=records).collect();
    }
    let mut points: Vec<usize> = (0..limit).map(|_| below(random, records + 1)).collect();
    points.sort_unstable();
    points
}

/// Has a child fill a disk of `space` bytes, and checks the ledger before and after freeing space.
fn fill_disk(role: &str, kind: Kind, space: u64) {
    let stage = Stage::new();
    let (freed, notes) = (stage.path("freed"), stage.path(NOTES));
    let environment = [
        ("DISK_SPACE", PathBuf::from(space.to_string())),
        ("DISK_FREED", freed.clone()),
        ("ACTA_POWER_NOTES", notes.clone()),
    ];
    let mut child = stage.start(role, &environment);
    child.wait_for(child::FULL);
    // Check the state that a new process would find if the child were killed now.
    let before = assert_exact(kind, &stage.ledgers(), &notes);
    File::create(freed).unwrap();
    child.go_on();
    child.finish();
    let after = assert_exact(kind, &stage.ledgers(), &notes);
    println!("{space} bytes: {before} jobs, then {after}");
    assert!(before > 0 && after > before, "{before} jobs, then {after}");
}

/// Asserts that the ledger contains exactly the acknowledged writes. Returns the number of jobs.
fn assert_exact(kind: Kind, folder: &Path, notes: &Path) -> usize {
    let promises = Acknowledged::read(&std::fs::read_to_string(notes).unwrap());
    let (jobs, mut violations) = open_again(kind, &files_in(folder)).unwrap();
    violations.extend(promises.lost(&jobs));
    violations.extend(promises.surplus(&jobs));
    assert!(violations.is_empty(), "{violations:#?}");
    jobs.len()
}
