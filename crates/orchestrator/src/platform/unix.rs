//! Unix.

use std::collections::BTreeSet;
use std::io::{Result, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use futures_util::future::select_all;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};

use super::INTERRUPTED;

/// The variable that marks a job's processes, so that they are found after their parent has ended.
const MARK: &str = "ACTA_PROCESS_MARK";

/// The environment variables that a job's process inherits.
pub(crate) const INHERITED_VARIABLES: &[&str] = &["PATH", "HOME", "USER", "LANG", "LC_ALL", "TZ", "TMPDIR", "SHELL"];

/// The errors for too many open files, in the process and in the system.
pub(super) const SHORTAGES: [i32; 2] = [Errno::MFILE.raw_os_error(), Errno::NFILE.raw_os_error()];

fn shell(script: &str) -> std::process::Command {
    let mut command = std::process::Command::new("/bin/sh");
    command.args(["-c", script]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command
}

pub(crate) fn full_path(path: &Path) -> Result<PathBuf> {
    path.canonicalize()
}

/// Starts a program in a new process group. `found` yields the program's matches on the `PATH`.
pub(crate) fn spawn(
    program: &str,
    mut found: impl Iterator<Item = PathBuf>,
    prepare: impl Fn(&mut Command),
) -> Result<(Child, Group)> {
    let start = |file: &Path| {
        let mut command = Command::new(file);
        prepare(command.arg0(program));
        Group::spawn(&mut command)
    };
    // With a bare name, the standard library forks this whole process in order to search the PATH.
    let file = if program.contains('/') { None } else { found.next() };
    match file.map(|file| start(&file)) {
        // Retry by name: only that search runs a script without `#!` in the shell, and skips files that cannot run.
        Some(Err(error))
            if matches!(Errno::from_io_error(&error), Some(Errno::NOEXEC | Errno::NOENT | Errno::ACCESS)) =>
        {
            start(program.as_ref())
        }
        Some(started) => started,
        None => start(program.as_ref()),
    }
}

/// The signals that ask this process to stop.
pub(crate) struct Interrupts(Vec<tokio::signal::unix::Signal>);

impl Interrupts {
    pub(crate) fn listen() -> Result<Self> {
        // A handler would undo `nohup`. There is no safe call to read a signal's disposition, but children inherit it.
        let ignores_hangup = shell("kill -HUP $$").status().is_ok_and(|status| status.success());
        acta::internal::record_stop_signals();
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::quit()];
        kinds.into_iter().chain((!ignores_hangup).then(SignalKind::hangup)).map(signal).collect::<Result<_>>().map(Self)
    }

    pub(crate) async fn next(&mut self) {
        select_all(self.0.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
        INTERRUPTED.cancel();
    }
}

/// Tokio never removes a handler. Unlike a signal that is really ignored, no child inherits it.
pub(crate) fn ignore_interrupts() -> Result<()> {
    let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::quit(), SignalKind::hangup()];
    kinds.into_iter().try_for_each(|kind| signal(kind).map(drop))
}

/// It changes when the parent ends.
#[expect(clippy::unnecessary_wraps, reason = "Windows has none")]
pub(crate) fn parent_id() -> Option<u32> {
    Some(std::os::unix::process::parent_id())
}

/// How much later than its child this process may get a signal that was sent to both.
const SIGNAL_SPREAD: Duration = Duration::from_secs(2);

/// Whether a child was ended by a signal that also stops this process, as when systemd signals a whole service.
pub(crate) async fn shares_interrupt(status: ExitStatus) -> bool {
    // Shells and the JVM exit with 128 plus the signal's number.
    let number = status.signal().or(status.code().map(|code| code - 128));
    let signals = [Signal::INT, Signal::TERM, Signal::QUIT, Signal::HUP];
    signals.iter().any(|signal| Some(signal.as_raw()) == number)
        && tokio::time::timeout(SIGNAL_SPREAD, INTERRUPTED.cancelled()).await.is_ok()
}

/// Raises the open-file limit. Each long poll holds a socket, and the server admits more than the usual 1,024.
pub(crate) fn raise_open_file_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    const WANTED: u64 = 10_240;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let allowed = maximum.unwrap_or(WANTED).min(WANTED);
    if current.is_some_and(|current| current < WANTED)
        && (setrlimit(Resource::Nofile, Rlimit { current: Some(allowed), maximum }).is_err() || allowed < 4_096)
    {
        tracing::warn!("many long polls could exhaust the open-file limit; raise it to {WANTED}");
    }
}

pub(crate) fn signal_of(status: ExitStatus) -> Option<i32> {
    status.signal()
}

/// A script that reads a group's id and its marker variable from a pipe, and kills the job's processes when the pipe
/// closes. That happens even if this process gets SIGKILL.
const WATCHDOG: &str = r#"
    trap '' INT TERM HUP QUIT
    read -r group variable || exit
    read -r _
    kill -s KILL -- "-$group"
    kill -s KILL $(grep -lsF "$variable" /proc/[0-9]*/environ | cut -d/ -f3)"#;

/// A job's process group, which is killed if this process dies.
///
/// The watchdog learns the group's id just after the job has started, so a SIGKILL in between leaves the job running.
#[derive(Debug)]
pub(crate) struct Group {
    id: Option<Pid>,
    /// Its own id, and those of the groups that its descendants were found in.
    groups: BTreeSet<i32>,
    mark: String,
    watchdog: Option<std::process::Child>,
}

impl Group {
    fn spawn(command: &mut Command) -> Result<(Child, Self)> {
        let watchdog = match shell(WATCHDOG).stdin(Stdio::piped()).process_group(0).spawn() {
            Err(error) if super::is_shortage(&error) => return Err(error),
            watchdog => watchdog,
        };
        let watchdog =
            watchdog.inspect_err(|error| tracing::warn!(%error, "without /bin/sh, a job can outlive a killed worker"));
        let mark = acta::internal::random_hex::<8>().map_err(std::io::Error::other)?;
        let mut group = Self { id: None, groups: BTreeSet::new(), mark, watchdog: watchdog.ok() };
        let child = command.process_group(0).env(MARK, &group.mark).spawn()?;
        group.groups.extend(child.id().map(u32::cast_signed));
        group.id = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        if let Some((id, pipe)) = child.id().zip(group.watchdog.as_mut().and_then(|watchdog| watchdog.stdin.as_mut())) {
            pipe.write_all(format!("{id} {MARK}={}\n", group.mark).as_bytes())?;
        }
        Ok((child, group))
    }

    pub(crate) fn terminate(&mut self) {
        self.signal(Signal::TERM);
    }

    pub(crate) fn kill(&mut self) {
        self.signal(Signal::KILL);
    }

    pub(crate) fn is_alive(&self) -> bool {
        self.id.is_some_and(|id| test_kill_process_group(id).is_ok())
    }

    fn signal(&mut self, signal: Signal) {
        #[cfg(target_os = "linux")]
        super::descendants::add_groups(&mut self.groups, &format!("{MARK}={}", self.mark));
        // A group that is gone is forgotten, because its id may be used again.
        self.groups.retain(|id| Pid::from_raw(*id).is_some_and(|id| kill_process_group(id, signal).is_ok()));
    }
}

/// Leaves the remaining processes running.
impl Drop for Group {
    fn drop(&mut self) {
        if let Some(watchdog) = &mut self.watchdog {
            let _ = watchdog.kill().and_then(|()| watchdog.wait());
        }
    }
}
