//! Runs a child process on the simulated disk.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use acta_core::Result;
use acta_core::interface::{Found, JobBatch};
use acta_testkit::fixture::{in_lane, namespace};
use acta_testkit::{block_on, invariants};
use tempfile::TempDir;

use super::child::{self, Kind};
use super::disk::Files;

/// The working directory of one child.
pub(super) struct Stage {
    folder: TempDir,
}

/// A running child process.
pub(super) struct Running<'s> {
    stage: &'s Stage,
    process: Child,
    output: BufReader<ChildStdout>,
}

impl Stage {
    /// Creates the directory and compiles `disk.c`.
    pub(super) fn new() -> Self {
        let stage = Self { folder: tempfile::tempdir().unwrap() };
        std::fs::create_dir(stage.ledgers()).unwrap();
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/power/disk.c");
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-O1", "-o"]).arg(stage.path("libdisk.so"));
        let built = compiler.args([source, "-ldl", "-lpthread"]).status().expect("a C compiler named cc");
        assert!(built.success(), "{source} does not compile");
        stage
    }

    /// A path in the working directory, with symbolic links resolved as SQLite resolves them.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().canonicalize().unwrap().join(name)
    }

    /// The directory that the simulated disk covers.
    pub(super) fn ledgers(&self) -> PathBuf {
        self.path("ledgers")
    }

    /// Keeps the directory for inspection.
    pub(super) fn keep(self) {
        let _ = self.folder.keep();
    }

    /// Starts the test binary as a child with the simulated disk preloaded.
    pub(super) fn start(&self, role: &str, environment: &[(&str, PathBuf)]) -> Running<'_> {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["power::child_workload", "--exact", "--nocapture"]).env("ACTA_POWER_CHILD", role);
        command.env("LD_PRELOAD", self.path("libdisk.so")).env("DISK_FOLDER", self.ledgers());
        command.envs(environment.iter().map(|(name, value)| (name, value)));
        let faults = File::create(self.path("faults")).unwrap();
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(faults).spawn().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        Running { stage: self, process, output }
    }
}

impl Running<'_> {
    /// Waits until the child prints `line`.
    pub(super) fn wait_for(&mut self, line: &str) {
        let mut output = String::new();
        while !output.contains(line) {
            output.clear();
            let length = self.output.read_line(&mut output).unwrap();
            assert!(length > 0, "the child ended early: {}", self.faults());
        }
    }

    /// Tells the child to continue.
    pub(super) fn go_on(&mut self) {
        self.process.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
    }

    /// Waits for the child to exit successfully, without a panic on any thread.
    pub(super) fn finish(mut self) {
        self.output.read_to_end(&mut Vec::new()).unwrap();
        let status = self.process.wait().unwrap();
        let faults = self.faults();
        assert!(status.success() && !faults.contains("panicked"), "the child ended with {status}: {faults}");
    }

    fn faults(&self) -> String {
        std::fs::read_to_string(self.stage.path("faults")).unwrap()
    }
}

/// Reads all files under `folder`, except the shared memory and lock files, which are recreated on open.
pub(super) fn files_in(folder: &Path) -> Files {
    let mut files = Files::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().into_string().unwrap();
        if entry.path().is_dir() {
            files.extend(
                files_in(&entry.path()).into_iter().map(|(below, content)| (format!("{name}/{below}"), content)),
            );
        } else if !name.ends_with("-shm") && !name.ends_with("-turn") {
            files.insert(name, std::fs::read(entry.path()).unwrap());
        }
    }
    files
}

/// Opens a ledger from `files`, as a new process would. Returns its jobs and invariant violations.
pub(super) fn open_again(kind: Kind, files: &Files) -> Result<(Vec<Found>, Vec<String>)> {
    let folder = tempfile::tempdir().unwrap();
    for (name, content) in files {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }
    let store = &*child::open(kind, folder.path())?;
    let jobs = block_on(invariants::all_jobs(store))?;
    // The ledger must also accept writes.
    let enqueue = JobBatch::new(namespace("queues/q"), vec![in_lane("lane-1")]);
    block_on(store.add(enqueue))?;
    Ok((jobs, block_on(invariants::violations(store))?))
}
