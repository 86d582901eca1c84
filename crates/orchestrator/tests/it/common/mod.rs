//! Runs the binary in a temporary root for each test.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use acta_core::interface::{Found, JobBatch, JobQuery};
use acta_core::model::JobSpec;
use acta_core::{Clock, JobId, Json, ManualClock, Namespace, Store, SystemClock, Timestamp};
use acta_store::postgres::Options;
use acta_store::{Address, PostgresStore};
use acta_testkit::block_on;
use acta_testkit::postgres::{Database, Server};

use crate::server::Served;

/// The commands that work through `--server`.
const REMOTE_COMMANDS: [&str; 8] = ["worker", "buildout", "jobs", "imports", "queues", "lanes", "limits", "schedules"];

/// A folder with a ledger and job definitions.
pub(crate) struct Fixture {
    /// The server through which commands reach the ledger, if they can.
    server: Option<Served>,
    folder: tempfile::TempDir,
    provider: &'static str,
    database: Option<Database>,
}

/// A command's exit code and output.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl Fixture {
    /// Uses the provider in `ACTA_TEST_PROVIDER`, or SQLite.
    pub(crate) fn new() -> Self {
        Self::on(match std::env::var("ACTA_TEST_PROVIDER").as_deref() {
            Ok("file") => "file",
            Ok("postgres") => "postgres",
            Ok("server") => "server",
            _ => "sqlite",
        })
    }

    /// Uses the given provider, or for `server` a SQLite ledger behind a server.
    pub(crate) fn on(provider: &'static str) -> Self {
        if provider == "server" {
            let local = Self::on("sqlite");
            return Self { server: Some(Served::start(&local, &["--robots", "0"])), ..local };
        }
        let database = (provider == "postgres").then(|| Database::new(Server::shared_url(), None));
        Self { server: None, folder: private_folder(), provider, database }
    }

    /// Uses a database on the given PostgreSQL server.
    pub(crate) fn on_server(url: &str) -> Self {
        let database = Some(Database::new(url, None));
        Self { server: None, folder: tempfile::tempdir().unwrap(), provider: "postgres", database }
    }

    pub(crate) fn provider(&self) -> &str {
        self.provider
    }

    /// The database of a ledger in PostgreSQL.
    pub(crate) fn database_url(&self) -> Option<String> {
        self.database.as_ref().map(Database::url)
    }

    /// The ledger as `copy` names it.
    pub(crate) fn location(&self) -> String {
        match self.provider() {
            "sqlite" => format!("sqlite:{}/root/acta.db", self.path().display()),
            "file" => format!("file:{}/root", self.path().display()),
            _ => self.database_url().unwrap(),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        self.folder.path()
    }

    pub(crate) fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, text).unwrap();
        path
    }

    /// A file's text; empty if it does not exist.
    pub(crate) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path().join(name)).unwrap_or_default()
    }

    /// Writes a job definition for a shell command, with extra fields.
    pub(crate) fn shell(&self, script: &str, more: &str) -> PathBuf {
        let script = serde_json::to_string(script).unwrap();
        let text = format!(r#"{{"name": "work", "command": ["sh", "-c", {script}]{more}}}"#);
        self.write("job.json", &text)
    }

    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_orchestrator"));
        command
            .args(arguments)
            .current_dir(self.path())
            .env("ORCHESTRATOR_ROOT", self.path().join("root"))
            .env("USER", "operator")
            .env("TS_QUEUE_PROVIDER", self.provider)
            .env("DATABASE_URL", self.database.as_ref().map_or_default(Database::url))
            .env_remove("ACTA_FAILPOINT")
            .env_remove("ORCHESTRATOR_SERVER")
            .env_remove("ACTA_URL")
            .env_remove("ACTA_TOKEN")
            .stdin(Stdio::null());
        if let Some(server) = self.server.as_ref().filter(|_| Self::is_remote(arguments)) {
            // With this provider and no database, a command that opened a ledger itself would fail.
            command.env("ORCHESTRATOR_SERVER", &server.url).env("TS_QUEUE_PROVIDER", "postgres");
        }
        command
    }

    pub(crate) fn is_remote(arguments: &[&str]) -> bool {
        arguments.first().is_some_and(|command| REMOTE_COMMANDS.contains(command))
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> Ended {
        ended(self.command(arguments).output().unwrap())
    }

    /// Runs a command whose arguments contain no spaces and that must succeed. Returns its stdout.
    #[track_caller]
    pub(crate) fn ok(&self, line: &str) -> String {
        let ended = self.run(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(ended.code, Some(0), "{line} on {}: {ended:?}", self.provider);
        ended.out
    }

    /// The same with `--json`. Returns the printed values.
    #[track_caller]
    pub(crate) fn json(&self, line: &str) -> Vec<serde_json::Value> {
        self.ok(&format!("{line} --json")).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Starts a command without waiting for it.
    pub(crate) fn start(&self, arguments: &[&str]) -> Child {
        self.command(arguments).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    }

    fn address(&self) -> Address {
        let root = self.path().join("root");
        match (&self.database, self.provider) {
            (Some(database), _) => database.url().parse().unwrap(),
            (None, "file") => Address::File(root),
            (None, _) => Address::Sqlite(root.join("acta.db")),
        }
    }

    pub(crate) fn store(&self) -> Arc<dyn Store> {
        block_on(self.address().open(Arc::new(SystemClock))).unwrap()
    }

    /// The ledger as a client sees it whose clock stands still at `now`.
    pub(crate) fn store_at(&self, now: Timestamp) -> Arc<dyn Store> {
        let clock: Arc<dyn Clock> = Arc::new(ManualClock::new(now));
        let Some(url) = self.database_url() else { return block_on(self.address().open(clock)).unwrap() };
        let options = Options { clock: Some(clock), ..Options::default() };
        Arc::new(block_on(async { PostgresStore::new(&url.parse().unwrap(), options) }).unwrap())
    }

    /// All jobs, oldest first.
    pub(crate) fn jobs(&self) -> Vec<Found> {
        let filter = JobQuery::new().limit(1_000);
        let mut jobs = block_on(self.store().search(filter)).unwrap().jobs;
        jobs.reverse();
        jobs
    }

    /// Enqueues a job directly through the store.
    pub(crate) fn put(&self, queue: &str, payload: &str) -> JobId {
        let namespace = Namespace::parse_as(queue, acta_core::Family::JobQueue).unwrap();
        let jobs = vec![JobSpec::new(Json::new(payload).unwrap())];
        block_on(self.store().add(JobBatch::new(namespace, jobs))).unwrap().remove(0).id
    }
}

/// Waits for a command that was started.
/// Other users cannot read a ledger that a test copies into it.
fn private_folder() -> tempfile::TempDir {
    tempfile::Builder::new().permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700)).tempdir().unwrap()
}

pub(crate) fn wait(child: Child) -> Ended {
    ended(child.wait_with_output().unwrap())
}

pub(crate) fn ended(output: Output) -> Ended {
    Ended {
        code: output.status.code(),
        out: String::from_utf8(output.stdout).unwrap(),
        err: String::from_utf8(output.stderr).unwrap(),
    }
}

/// Masks values that vary between runs: ids, timestamps, durations, the host name and paths.
pub(crate) fn steady(text: &str, fixture: &Fixture) -> String {
    let text = text.replace(fixture.path().to_str().unwrap(), "[folder]");
    let text = text.replace("sqlite:[folder]/root/acta.db", "[ledger]").replace("file:[folder]/root", "[ledger]");
    let text = match &fixture.database {
        Some(database) => text.replace(&database.url().replace("postgres@", ""), "[ledger]"),
        None => text,
    };
    let text: String = without_timestamps(&text).split_inclusive('\n').map(without_minutes).collect();
    let mut words = Vec::new();
    for word in text.split_inclusive([' ', '\n', '"', ',', ':', '`', '}']) {
        let end = word.trim_end_matches([' ', '\n', '"', ',', ':', '`', '}']);
        words.push(word.replacen(end, &steady_word(end), usize::from(!end.is_empty())));
    }
    words.concat()
}

/// Masks per-minute counts, because a test may cross a minute boundary.
fn without_minutes(line: &str) -> String {
    match line.split_once(" minute ") {
        Some((which @ ("this" | "last"), _)) => format!("{which} minute  [counts]\n"),
        _ => line.to_owned(),
    }
}

/// Replaces each timestamp with a placeholder.
fn without_timestamps(text: &str) -> String {
    const SHAPE: &str = "0000-00-00T00:00:00.000Z";
    let is_one = |part: &str| {
        let fits = |(real, shape): (u8, u8)| if shape == b'0' { real.is_ascii_digit() } else { real == shape };
        part.bytes().zip(SHAPE.bytes()).all(fits)
    };
    let mut out = String::new();
    let mut rest = text;
    while let Some(character) = rest.chars().next() {
        if rest.get(..SHAPE.len()).is_some_and(is_one) {
            out.push_str("[instant]");
            rest = &rest[SHAPE.len()..];
        } else {
            out.push(character);
            rest = &rest[character.len_utf8()..];
        }
    }
    out
}

fn steady_word(word: &str) -> String {
    if let Some((queue, _)) = word.split_once("-item-") {
        return format!("{queue}-item-[id]");
    }
    if word.starts_with("imp-") {
        return "imp-[id]".into();
    }
    if word.starts_with("job-") && word.matches('-').count() >= 3 {
        return "job-[id]".into();
    }
    word.to_owned()
}

/// Polls until a condition holds, for at most a minute.
pub(crate) fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let patience = Instant::now() + Duration::from_mins(1);
    let mut pause = Duration::from_millis(20);
    while !holds() {
        assert!(Instant::now() < patience, "it never came to this: {what}");
        std::thread::park_timeout(pause);
        // Many conditions start a process, so a long wait would otherwise take half a core from the other tests.
        pause = pause.mul_f32(1.25).min(Duration::from_millis(250));
    }
}

pub(crate) const PROVIDERS: [&str; 3] = ["sqlite", "file", "postgres"];

/// A path in the repository.
pub(crate) fn repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

/// Sets a soft limit of a running process, such as `nofile=20`.
pub(crate) fn limit_resource(process: &Running, limit: &str) {
    let arguments = [format!("--pid={}", process.0.id()), format!("--{limit}:")];
    assert!(Command::new("prlimit").args(arguments).status().unwrap().success());
}

/// A process that is killed when the test ends.
pub(crate) struct Running(pub(crate) Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
