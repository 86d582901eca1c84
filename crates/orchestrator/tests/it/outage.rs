//! A ledger that is unavailable when a job finishes.
#![cfg(all(target_os = "linux", target_env = "gnu"))]

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::common::{Fixture, wait};
use acta_core::State;

/// Compiles the simulated disk from the store's tests.
fn disk(folder: &Path) -> PathBuf {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../acta-store/tests/it/power/disk.c");
    let library = folder.join("libdisk.so");
    let built = Command::new("cc")
        .args(["-shared", "-fPIC", "-O1", "-o"])
        .arg(&library)
        .arg(source)
        .args(["-ldl", "-lpthread"])
        .status();
    assert!(built.unwrap().success());
    library
}

/// Runs a job that waits for the file `go`, on a disk with `space` free bytes.
fn start(fixture: &Fixture, library: &Path, space: u64) -> Child {
    fixture.shell("echo started; until test -e go; do sleep 0.02; done; echo done", "");
    let mut command = fixture.command(&["run", "job.json"]);
    command
        .env("LD_PRELOAD", library)
        .env("DISK_FOLDER", fixture.path().join("root"))
        .env("DISK_SPACE", space.to_string())
        .env("DISK_FREED", fixture.path().join("freed"));
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// Whether the child prints `text` to stderr before exiting.
fn prints(child: &mut Child, text: &str) -> bool {
    BufReader::new(child.stderr.as_mut().unwrap()).lines().any(|line| line.unwrap().contains(text))
}

/// Starts a job on a disk that has too little space left for the settle.
fn start_on_nearly_full_disk(library: &Path) -> (Fixture, Child) {
    for space in (100_000..2_000_000).step_by(6_000) {
        let fixture = Fixture::new();
        let mut child = start(&fixture, library, space);
        if prints(&mut child, "started") {
            return (fixture, child);
        }
        assert_eq!(wait(child).code, Some(7), "a full disk should exit with 7");
    }
    panic!("the job never started");
}

/// The job neither runs twice nor stays claimed.
#[test]
#[ignore = "slow; runs in ./test full"]
fn settle_is_retried_until_the_ledger_is_writable() {
    let folder = tempfile::tempdir().unwrap();
    let (fixture, mut child) = start_on_nearly_full_disk(&disk(folder.path()));
    fixture.write("go", "");
    assert!(prints(&mut child, "result not saved yet"));
    fixture.write("freed", "");
    let ended = wait(child);
    assert!(ended.code == Some(0) && ended.out.starts_with("completed work-item-"), "{ended:?}");
    let job = &fixture.jobs()[0].job;
    assert_eq!((job.standing.state, job.standing.fence), (State::Succeeded, 1));
}
