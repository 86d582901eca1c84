//! A temporary PostgreSQL server, started from the installed binaries and removed after the test.

#![expect(clippy::disallowed_methods, reason = "a process that starts or stops tells nobody when it is ready")]

use std::fs::{self, Permissions};
use std::io::Read;
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use tokio_postgres::NoTls;

/// The oldest version that is supported.
const OLDEST: u32 = 14;
/// How long a server may take to start.
const START_TIMEOUT: Duration = Duration::from_mins(1);

/// A running server, or one that a test has stopped.
///
/// A watchdog shell stops the server and removes its directory when the test process exits, even after a crash.
#[derive(Debug)]
pub struct Server {
    folder: PathBuf,
    binaries: PathBuf,
    port: u16,
    settings: Vec<String>,
    /// The command that runs the server, such as a profiler.
    wrapper: Vec<String>,
    watched: Mutex<Option<(Child, ChildStdin)>>,
}

/// A shutdown mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// A clean shutdown that ends sessions and flushes all data.
    Fast,
    /// As if it had crashed.
    Immediate,
}

impl Server {
    /// The server shared by this process's tests: `ACTA_TEST_POSTGRES` if set, otherwise a new one. Its files are on a
    /// RAM disk if possible, which still preserves them when a process is killed.
    pub fn shared_url() -> &'static str {
        static URL: OnceLock<String> = OnceLock::new();
        static SERVER: OnceLock<Server> = OnceLock::new();
        URL.get_or_init(|| match std::env::var("ACTA_TEST_POSTGRES") {
            Ok(url) => url,
            Err(_) => SERVER.get_or_init(|| Self::start_in(&in_memory(), &["max_connections=300"])).url("postgres"),
        })
    }

    /// Starts a server with these settings, each `name=value`, over its defaults.
    pub fn start(settings: &[&str]) -> Self {
        Self::start_in(&std::env::temp_dir(), settings)
    }

    /// Starts a TLS server with this PEM certificate and key.
    pub fn start_encrypted(certificate: &str, key: &str) -> Self {
        let settings = ["ssl=on", "ssl_cert_file=../server.crt", "ssl_key_file=../server.key"];
        Self::start_with(&std::env::temp_dir(), &settings, &[("server.crt", certificate), ("server.key", key)])
    }

    /// Restarts the server under another program, given with its arguments.
    pub fn restart_under(&mut self, wrapper: Vec<String>) {
        self.stop(Stop::Fast);
        self.wrapper = wrapper;
        self.resume();
    }

    /// Starts a streaming standby of this server.
    #[must_use]
    pub fn standby(&self) -> Self {
        let standby = Self::start(&[]);
        standby.stop(Stop::Immediate);
        assert!(fs::remove_dir_all(standby.data()).is_ok());
        let copied = self
            .command("pg_basebackup")
            .args(["-R", "--no-sync", "-c", "fast", "-d", &self.url("postgres"), "-D"])
            .arg(standby.data())
            .status();
        assert!(copied.is_ok_and(|status| status.success()), "pg_basebackup");
        standby.resume();
        standby
    }

    fn start_in(parent: &Path, settings: &[&str]) -> Self {
        Self::start_with(parent, settings, &[])
    }

    /// Starts a server with extra files that only its user can read.
    fn start_with(parent: &Path, settings: &[&str], files: &[(&str, &str)]) -> Self {
        let binaries = binaries().unwrap_or_else(|why| panic!("no PostgreSQL: {why}"));
        let folder = parent.join(format!("acta-postgres-{}-{}", std::process::id(), next()));
        fs::create_dir_all(&folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
        let server = Self {
            folder,
            binaries,
            port: free_port(),
            settings: settings.iter().map(ToString::to_string).collect(),
            wrapper: Vec::new(),
            watched: Mutex::new(None),
        };
        for (name, text) in files {
            let path = server.folder.join(name);
            let written =
                fs::write(&path, text).and_then(|()| fs::set_permissions(&path, Permissions::from_mode(0o600)));
            written.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        }
        server.own();
        let made = server
            .command("initdb")
            .args(["--auth=trust", "--username=postgres", "--encoding=UTF8", "--locale=C", "--no-sync", "-D"])
            .arg(server.data())
            .output();
        let made = made.unwrap_or_else(|error| panic!("initdb: {error}"));
        assert!(made.status.success(), "initdb: {}", String::from_utf8_lossy(&made.stderr));
        server.resume();
        server
    }

    /// The URL of a database of this server.
    pub fn url(&self, database: &str) -> String {
        format!("postgres://postgres@127.0.0.1:{}/{database}", self.port)
    }

    /// Its port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Restarts a stopped server and waits until it accepts connections.
    pub fn resume(&self) {
        let script = r#""$@" & cat > /dev/null; [ -f "$ACTA_DATA/postmaster.pid" ] && kill -QUIT "$(head -n 1 "$ACTA_DATA/postmaster.pid")"; wait; [ -n "$(ls "$ACTA_FOLDER/keep" 2> /dev/null)" ] || rm -rf "$ACTA_FOLDER""#;
        let mut postgres = not_root(Path::new("env"));
        postgres.args(&self.wrapper).arg(self.binaries.join("postgres"));
        let mut shell = Command::new("sh");
        shell.args(["-c", script, "sh"]).arg(postgres.get_program()).args(postgres.get_args());
        shell.arg("-D").arg(self.data());
        let fixed = [
            format!("port={}", self.port),
            "listen_addresses=127.0.0.1".into(),
            format!("unix_socket_directories={}", self.folder.display()),
        ];
        for setting in fixed.iter().chain(&self.settings) {
            shell.args(["-c", setting]);
        }
        shell.env("ACTA_DATA", self.data()).env("ACTA_FOLDER", &self.folder);
        let log = fs::OpenOptions::new().create(true).append(true).open(self.folder.join("log"));
        let log = log.unwrap_or_else(|error| panic!("{}: {error}", self.folder.display()));
        let mut child = shell
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .unwrap_or_else(|error| panic!("sh: {error}"));
        let stdin = child.stdin.take().unwrap_or_else(|| panic!("sh has no stdin"));
        *self.watched.lock().unwrap_or_else(std::sync::PoisonError::into_inner) = Some((child, stdin));
        self.wait();
    }

    /// Stops the server and waits for it to exit.
    pub fn stop(&self, how: Stop) {
        let pid = fs::read_to_string(self.data().join("postmaster.pid")).unwrap_or_default();
        let Some(pid) = pid.lines().next() else { return };
        let signal = match how {
            Stop::Fast => "-INT",
            Stop::Immediate => "-QUIT",
        };
        crate::process::kill(signal, &[pid]);
        let began = Instant::now();
        while self.data().join("postmaster.pid").exists() && Path::new("/proc").join(pid).exists() {
            assert!(began.elapsed() < START_TIMEOUT, "the server does not stop");
            std::thread::sleep(Duration::from_millis(5));
        }
        // The watchdog shell keeps running until it reads another line or this process exits.
        let keep = self.folder.join("keep");
        let _ = fs::create_dir_all(&keep).and_then(|()| fs::write(keep.join("it"), ""));
        let watched = self.watched.lock().unwrap_or_else(std::sync::PoisonError::into_inner).take();
        if let Some((mut child, stdin)) = watched {
            drop(stdin);
            let _ = child.wait();
        }
        let _ = fs::remove_dir_all(keep);
    }

    fn wait(&self) {
        let began = Instant::now();
        while let Err(error) = sql(&self.url("postgres"), "SELECT 1") {
            if began.elapsed() > START_TIMEOUT {
                let mut log = String::new();
                let _ = fs::File::open(self.folder.join("log")).and_then(|mut file| file.read_to_string(&mut log));
                panic!("the server does not start: {error}\n{log}");
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    fn command(&self, program: &str) -> Command {
        not_root(&self.binaries.join(program))
    }

    fn own(&self) {
        if is_root() {
            let owned = Command::new("chown").arg("-R").arg(user()).arg(&self.folder).status();
            assert!(owned.is_ok_and(|status| status.success()), "chown {}", self.folder.display());
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop(Stop::Immediate);
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// A database that is dropped with this value.
#[derive(Debug)]
pub struct Database {
    server: String,
    name: String,
}

impl Database {
    /// Creates an empty database or a copy of `template`. `server` is the URL of any database on the server.
    pub fn new(server: &str, template: Option<&Self>) -> Self {
        Self::made(server, &format!("TEMPLATE {}", template.map_or("template0", |template| &template.name)))
    }

    /// A template that all test processes of one run share. The first that needs it calls `fill` with its URL.
    ///
    /// It stays until the shared server stops. One for each process would leave hundreds for autovacuum to visit.
    pub fn shared_template(fill: impl FnOnce(&str)) -> &'static Self {
        static TEMPLATE: OnceLock<Database> = OnceLock::new();
        TEMPLATE.get_or_init(|| {
            let server = Server::shared_url();
            let run = std::env::var("NEXTEST_RUN_ID").map_or_else(|_| unique_name(), |id| id.replace('-', "_"));
            let name = format!("template_{run}");
            let find = format!("SELECT 1 FROM pg_database WHERE datname = '{name}'");
            let exists = || sql(server, &find).is_ok_and(|rows| !rows.is_empty());
            if !exists() {
                let draft = Self::new(server, None);
                fill(&draft.url());
                // The rename fails if another process was faster.
                let renamed = sql(server, &format!("ALTER DATABASE {} RENAME TO {name}", draft.name));
                assert!(exists(), "{renamed:?}");
            }
            Self { server: server.to_owned(), name }
        })
    }

    /// Creates an empty database with these `CREATE DATABASE` encoding and locale options.
    pub fn speaking(server: &str, options: &str) -> Self {
        Self::made(server, &format!("TEMPLATE template0 {options}"))
    }

    fn made(server: &str, options: &str) -> Self {
        let name = unique_name();
        let create = format!("CREATE DATABASE {name} {options}");
        let began = Instant::now();
        // Another connection to the template may still be closing.
        while let Err(error) = sql(server, &create) {
            assert!(began.elapsed() < START_TIMEOUT, "{create}: {error}");
            std::thread::sleep(Duration::from_millis(10));
        }
        Self { server: server.to_owned(), name }
    }

    /// Its URL.
    pub fn url(&self) -> String {
        let base = self.server.rsplit_once('/').map_or(self.server.as_str(), |(base, _)| base);
        format!("{base}/{}", self.name)
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        let _ = sql(&self.server, &format!("DROP DATABASE IF EXISTS {} WITH (FORCE)", self.name));
    }
}

/// Process ids repeat, and a killed test leaves its database behind.
fn unique_name() -> String {
    let seconds = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    format!("acta_{}_{}_{seconds}", std::process::id(), next())
}

/// Runs a script on a new connection and returns the first column as text.
pub fn sql(url: &str, script: &str) -> Result<Vec<String>, String> {
    let (url, script) = (url.to_owned(), script.to_owned());
    // On a thread of its own: the caller may be on a runtime already.
    let run = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.map_err(|error| error.to_string())?.block_on(async {
            let (client, connection) =
                tokio_postgres::connect(&url, NoTls).await.map_err(|error| error_text(&error))?;
            let driven = tokio::spawn(connection);
            let messages = client.simple_query(&script).await.map_err(|error| error_text(&error))?;
            drop(client);
            let _ = driven.await;
            let first = |message| match message {
                tokio_postgres::SimpleQueryMessage::Row(row) => Some(row.get(0).unwrap_or_default().to_owned()),
                _ => None,
            };
            Ok(messages.into_iter().filter_map(first).collect())
        })
    };
    std::thread::spawn(run).join().unwrap_or_else(|_| Err("the thread panicked".into()))
}

/// A transaction that keeps its locks until it is committed or dropped.
#[derive(Debug)]
pub struct OpenTransaction {
    commit: std::sync::mpsc::Sender<()>,
    thread: std::thread::JoinHandle<()>,
}

impl OpenTransaction {
    /// `connect` returns a function that runs scripts in one session.
    pub(crate) fn begin<R: FnMut(&str)>(
        script: &str,
        connect: impl FnOnce(tokio::runtime::Runtime) -> R + Send + 'static,
    ) -> Self {
        let script = format!("BEGIN; {script}");
        let (begun, has_begun) = std::sync::mpsc::channel();
        let (commit, may_commit) = std::sync::mpsc::channel();
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let mut run = connect(runtime.expect("a runtime starts"));
            run(&script);
            if begun.send(()).is_ok() && may_commit.recv().is_ok() {
                run("COMMIT");
            }
        });
        has_begun.recv().expect("the transaction begins");
        Self { commit, thread }
    }

    /// Commits, and waits for the answer.
    pub fn commit(self) {
        assert!(self.commit.send(()).is_ok() && self.thread.join().is_ok(), "the commit failed");
    }
}

/// Runs a script in a transaction, and leaves that open.
pub fn begin(url: &str, script: &str) -> OpenTransaction {
    let url = url.to_owned();
    OpenTransaction::begin(script, move |runtime| {
        let (client, connection) = runtime.block_on(tokio_postgres::connect(&url, NoTls)).expect("the server answers");
        runtime.spawn(connection);
        move |script: &str| runtime.block_on(client.batch_execute(script)).expect(script)
    })
}

fn error_text(error: &tokio_postgres::Error) -> String {
    error.as_db_error().map_or_else(|| error.to_string(), |said| said.message().to_owned())
}

/// One of PostgreSQL's programs, like `psql`.
pub fn program(name: &str) -> PathBuf {
    binaries().unwrap_or_else(|why| panic!("no PostgreSQL: {why}")).join(name)
}

/// A command for a program that refuses to run as root. Under root it runs as Debian's PostgreSQL user, or as `nobody`.
pub fn not_root(program: &Path) -> Command {
    if !is_root() {
        return Command::new(program);
    }
    let mut command = Command::new("setpriv");
    command.args([format!("--reuid={}", user()), "--clear-groups".into(), "--".into()]).arg(program);
    command
}

/// A port on 127.0.0.1 that no other test gets while this process runs, even while no server listens on it.
///
/// An open connection holds it. Linux then gives it to nobody who asks for any free port, but lets a server name it.
pub fn free_port() -> u16 {
    static HELD: Mutex<Vec<[TcpStream; 2]>> = Mutex::new(Vec::new());
    let reserve = || {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?;
        let ends = [TcpStream::connect(address)?, listener.accept()?.0];
        HELD.lock().unwrap_or_else(std::sync::PoisonError::into_inner).push(ends);
        Ok(address.port())
    };
    reserve().unwrap_or_else(|error: std::io::Error| panic!("no free port: {error}"))
}

/// A directory on a RAM disk, if one has enough space.
pub(crate) fn in_memory() -> PathBuf {
    let shared = Path::new("/dev/shm");
    let free = Command::new("df").args(["--output=avail", "-k"]).arg(shared).output();
    let free = free.ok().and_then(|said| String::from_utf8_lossy(&said.stdout).lines().nth(1)?.trim().parse().ok());
    if free.is_some_and(|kilobytes: u64| kilobytes > 2_000_000) { shared.into() } else { std::env::temp_dir() }
}

pub(crate) fn next() -> u32 {
    static NEXT: AtomicU32 = AtomicU32::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

pub(crate) fn is_root() -> bool {
    let said = Command::new("id").arg("-u").output();
    said.is_ok_and(|said| said.stdout.trim_ascii() == b"0")
}

fn user() -> &'static str {
    let exists = Command::new("id").args(["-u", "postgres"]).output().is_ok_and(|said| said.status.success());
    if exists { "postgres" } else { "nobody" }
}

/// The directory of the server binaries: that of `initdb` on the `PATH`, or else the newest Debian package.
fn binaries() -> Result<PathBuf, String> {
    let installed = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let versions = installed.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let mut versions: Vec<_> = versions.filter(|version| *version >= OLDEST).collect();
    versions.sort_unstable();
    let folders: Vec<_> =
        versions.iter().rev().map(|version| format!("/usr/lib/postgresql/{version}/bin").into()).collect();
    let found = crate::find_program("initdb", &folders).and_then(|initdb| initdb.parent().map(PathBuf::from));
    found.ok_or_else(|| format!("install version {OLDEST} or later, and name the test's tier in #[ignore]"))
}
