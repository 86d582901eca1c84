//! A disposable MariaDB server, run from the installed binaries in a temporary directory.

#![expect(clippy::disallowed_methods, reason = "server readiness can only be polled")]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, Opts, Row, from_value_opt};

use crate::postgres::{OpenTransaction, free_port, in_memory, is_root, next};

const START_TIMEOUT: Duration = Duration::from_mins(1);
/// Settings for a small server. Commits survive a server crash but not a power failure.
const SETTINGS: [&str; 8] = [
    "bind-address=127.0.0.1",
    "skip-name-resolve",
    "performance-schema=OFF",
    "innodb-buffer-pool-size=64M",
    "innodb-log-file-size=16M",
    "innodb-flush-log-at-trx-commit=2",
    "max-connections=300",
    "skip-log-bin",
];

/// A running server, or one that a test has stopped.
///
/// A supervising shell stops the server and removes its directory when the test process exits, even abnormally.
#[derive(Debug)]
pub struct Server {
    folder: PathBuf,
    port: u16,
    settings: Vec<String>,
    supervisor: Mutex<Option<(Child, ChildStdin)>>,
}

impl Server {
    /// The URL of the server shared by this process: `ACTA_TEST_MYSQL` if set, otherwise one started on first use.
    pub fn shared_url() -> &'static str {
        static URL: OnceLock<String> = OnceLock::new();
        static SERVER: OnceLock<Server> = OnceLock::new();
        URL.get_or_init(|| match std::env::var("ACTA_TEST_MYSQL") {
            Ok(url) => url,
            Err(_) => SERVER.get_or_init(|| Self::start(&[])).url("mysql"),
        })
    }

    /// Starts a server with `name=value` settings that override the defaults.
    pub fn start(settings: &[&str]) -> Self {
        Self::start_beside(settings, &[])
    }

    /// Like [`Server::start`], but first writes `files` to the server's directory, which settings can name as
    /// `{folder}`.
    pub fn start_beside(settings: &[&str], files: &[(&str, &str)]) -> Self {
        let folder = in_memory().join(format!("acta-mariadb-{}-{}", std::process::id(), next()));
        fs::create_dir_all(&folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
        for (name, text) in files {
            fs::write(folder.join(name), text).unwrap_or_else(|error| panic!("{name}: {error}"));
        }
        let settings =
            settings.iter().map(|setting| setting.replace("{folder}", &folder.display().to_string())).collect();
        let server = Self { folder, port: free_port(), settings, supervisor: Mutex::new(None) };
        if is_root() {
            let owned = Command::new("chown").arg("-R").arg(user()).arg(&server.folder).status();
            assert!(owned.is_ok_and(|status| status.success()), "chown {}", server.folder.display());
        }
        let made = not_root(&program("mariadb-install-db"))
            .args(["--no-defaults", "--auth-root-authentication-method=normal", "--skip-test-db"])
            .arg(format!("--datadir={}", server.data().display()))
            // Concurrent installations would collide in the default temporary directory.
            .env("TMPDIR", &server.folder)
            .output();
        let made = made.unwrap_or_else(|error| panic!("mariadb-install-db: {error}"));
        assert!(made.status.success(), "mariadb-install-db: {}", String::from_utf8_lossy(&made.stderr));
        server.resume();
        server
    }

    /// The URL of a database of this server.
    pub fn url(&self, database: &str) -> String {
        format!("mysql://root@127.0.0.1:{}/{database}", self.port)
    }

    /// Restarts a stopped server and waits until it accepts connections.
    pub fn resume(&self) {
        let script = r#""$@" & cat > /dev/null; [ -f "$ACTA_FOLDER/pid" ] && kill -KILL "$(cat "$ACTA_FOLDER/pid")"; wait; [ -f "$ACTA_FOLDER/keep" ] || rm -rf "$ACTA_FOLDER""#;
        let _ = fs::remove_file(self.folder.join("keep"));
        let server = not_root(&program("mariadbd"));
        let mut shell = Command::new("sh");
        shell.args(["-c", script, "sh"]).arg(server.get_program()).args(server.get_args());
        shell
            .arg("--no-defaults")
            .arg(format!("--datadir={}", self.data().display()))
            .arg(format!("--port={}", self.port));
        for (setting, name) in [("socket", "socket"), ("pid-file", "pid"), ("log-error", "log.err")] {
            shell.arg(format!("--{setting}={}", self.folder.join(name).display()));
        }
        shell.args(SETTINGS.iter().map(|setting| format!("--{setting}")));
        shell.args(self.settings.iter().map(|setting| format!("--{setting}")));
        let mut child = shell
            .env("ACTA_FOLDER", &self.folder)
            .env("TMPDIR", &self.folder)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap_or_else(|error| panic!("sh: {error}"));
        let stdin = child.stdin.take().unwrap_or_else(|| panic!("sh has no stdin"));
        *self.supervisor.lock().unwrap_or_else(PoisonError::into_inner) = Some((child, stdin));
        let began = Instant::now();
        while let Err(error) = sql(&self.url("mysql"), "SELECT 1") {
            let log = || fs::read_to_string(self.folder.join("log.err")).unwrap_or_default();
            assert!(began.elapsed() < START_TIMEOUT, "the server does not start: {error}\n{}", log());
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Kills the server to simulate a crash, and waits for it to exit.
    pub fn kill(&self) {
        let _ = fs::write(self.folder.join("keep"), "");
        // The shell kills the server when its stdin closes.
        if let Some((mut child, stdin)) = self.supervisor.lock().unwrap_or_else(PoisonError::into_inner).take() {
            drop(stdin);
            let _ = child.wait();
        }
    }

    fn data(&self) -> PathBuf {
        self.folder.join("data")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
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
    /// Creates a database. `server` is the URL of any existing database on the server.
    pub fn new(server: &str) -> Self {
        let name = format!("acta_{}_{}", std::process::id(), next());
        sql(server, &format!("CREATE DATABASE {name}")).unwrap_or_else(|error| panic!("{name}: {error}"));
        Self { server: server.to_owned(), name }
    }

    /// The database's URL.
    pub fn url(&self) -> String {
        let base = self.server.rsplit_once('/').map_or(self.server.as_str(), |(base, _)| base);
        format!("{base}/{}", self.name)
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        let _ = sql(&self.server, &format!("DROP DATABASE IF EXISTS {}", self.name));
    }
}

/// Runs a script on a new connection and returns the first column of each row as text.
pub fn sql(url: &str, script: &str) -> Result<Vec<String>, String> {
    let (url, script) = (url.to_owned(), script.to_owned());
    // Use a separate thread, because the caller may already be inside a runtime.
    let run = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.map_err(|error| error.to_string())?.block_on(async {
            let opts = Opts::from_url(&format!("{url}?prefer_socket=false")).map_err(|error| error.to_string())?;
            let mut conn = Conn::new(opts).await.map_err(|error| error.to_string())?;
            let mut answer = conn.query_iter(script).await.map_err(|error| error.to_string())?;
            let mut all = Vec::new();
            while !answer.is_empty() {
                let rows: Vec<Row> = answer.collect().await.map_err(|error| error.to_string())?;
                all.extend(rows.into_iter().map(first));
            }
            drop(answer);
            let _ = conn.disconnect().await;
            Ok(all)
        })
    };
    std::thread::spawn(run).join().unwrap_or_else(|_| Err("the thread panicked".into()))
}

/// Runs a script in a transaction, and leaves that open.
pub fn begin(url: &str, script: &str) -> OpenTransaction {
    let opts = Opts::from_url(&format!("{url}?prefer_socket=false")).expect("the URL is valid");
    OpenTransaction::begin(script, move |runtime| {
        let mut conn = runtime.block_on(Conn::new(opts)).expect("the server answers");
        move |script: &str| runtime.block_on(conn.query_drop(script)).expect(script)
    })
}

fn first(row: Row) -> String {
    let value = row.unwrap().swap_remove(0);
    from_value_opt(value).unwrap_or_default()
}

/// Locates a MariaDB program. The `mysql*` aliases are not tried, because they may belong to MySQL.
fn program(name: &str) -> PathBuf {
    crate::server_program(name, "mariadb-server")
}

/// MariaDB refuses to run as root, so root runs it as Debian's `mysql` user or as `nobody`.
fn not_root(program: &Path) -> Command {
    if !is_root() {
        return Command::new(program);
    }
    let mut command = Command::new("setpriv");
    command.args([format!("--reuid={}", user()), "--clear-groups".into(), "--".into()]).arg(program);
    command
}

fn user() -> &'static str {
    let exists = Command::new("id").args(["-u", "mysql"]).output().is_ok_and(|result| result.status.success());
    if exists { "mysql" } else { "nobody" }
}
