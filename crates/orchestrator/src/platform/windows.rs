//! Windows.

use std::io::{Error, ErrorKind, Result};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

use tokio::process::{Child, Command};
use tokio::signal::windows::{CtrlBreak, CtrlC, ctrl_break, ctrl_c};
use win32job::{ExtendedLimitInfo, Job};

/// The environment variables that a job's process inherits.
pub(crate) const INHERITED_VARIABLES: &[&str] = &[
    "APPDATA",
    "CommonProgramFiles",
    "COMPUTERNAME",
    "ComSpec",
    "HOMEDRIVE",
    "HOMEPATH",
    "LOCALAPPDATA",
    "NUMBER_OF_PROCESSORS",
    "OS",
    "PATH",
    "PATHEXT",
    "PROCESSOR_ARCHITECTURE",
    "ProgramData",
    "ProgramFiles",
    "ProgramFiles(x86)",
    "PSModulePath",
    "SystemDrive",
    "SystemRoot",
    "TEMP",
    "TMP",
    "USERDOMAIN",
    "USERNAME",
    "USERPROFILE",
    "windir",
];

/// Makes a path absolute. `canonicalize` would add the prefix `\\?\`, which many programs reject.
pub(crate) fn full_path(path: &Path) -> Result<PathBuf> {
    std::path::absolute(path)
}

/// Starts a program in a new process group. `found` yields the program's matches on the `PATH`.
pub(crate) fn spawn(
    program: &str,
    mut found: impl Iterator<Item = PathBuf>,
    prepare: impl Fn(&mut Command),
) -> Result<(Child, Group)> {
    let ends_in = |file: &Path, extensions: &[&str]| {
        file.extension().is_some_and(|given| extensions.iter().any(|wanted| given.eq_ignore_ascii_case(wanted)))
    };
    let named = Path::new(program);
    // `PATHEXT` also lists scripts such as `.js`, which only a shell can open.
    let can_start =
        |file: &PathBuf| file.file_name() == named.file_name() || ends_in(file, &["exe", "com", "bat", "cmd"]);
    let mut command = match found.find(can_start) {
        Some(file) => Command::new(full_path(&file)?),
        // Windows would look in this process's folder, or start `cmd.exe` for a batch file that does not exist.
        None if program.contains(std::path::is_separator) || ends_in(named, &["bat", "cmd"]) => {
            return Err(Error::new(ErrorKind::NotFound, "there is no such program"));
        }
        None => Command::new(program),
    };
    prepare(&mut command);
    Group::spawn(&mut command)
}

/// The console events that ask this process to stop.
pub(crate) struct Interrupts(CtrlC, CtrlBreak);

impl Interrupts {
    pub(crate) fn listen() -> Result<Self> {
        Ok(Self(ctrl_c()?, ctrl_break()?))
    }

    pub(crate) async fn next(&mut self) {
        tokio::select! {
            _ = self.0.recv() => {}
            _ = self.1.recv() => {}
        }
        super::INTERRUPTED.cancel();
    }
}

/// Does nothing, because a client starts its server without the console from which they come.
#[expect(clippy::unnecessary_wraps, reason = "it can fail on Unix")]
pub(crate) fn ignore_interrupts() -> Result<()> {
    Ok(())
}

/// Windows keeps the id of a parent that has ended, so it tells nothing.
pub(crate) fn parent_id() -> Option<u32> {
    None
}

/// Always false, because a job's process group does not get the console's Ctrl+C.
pub(crate) fn shares_interrupt(_status: ExitStatus) -> impl Future<Output = bool> {
    std::future::ready(false)
}

/// Does nothing, because Windows has no open-file limit on sockets.
pub(crate) fn raise_open_file_limit() {}

pub(crate) fn signal_of(_status: ExitStatus) -> Option<i32> {
    None
}

/// A job object. Its processes are killed when its handle closes, including when this process dies.
#[derive(Debug)]
pub(crate) struct Group(Option<Job>);

impl Group {
    fn spawn(command: &mut Command) -> Result<(Child, Self)> {
        const CREATE_NEW_PROCESS_GROUP: u32 = 0x200;
        let job =
            Job::create_with_limit_info(ExtendedLimitInfo::new().limit_kill_on_job_close()).map_err(Error::other)?;
        let mut child = command.creation_flags(CREATE_NEW_PROCESS_GROUP).spawn()?;
        let assigned = child.raw_handle().map(|handle| job.assign_process(handle as isize));
        // A process that has already ended cannot be assigned.
        if let Some(Err(error)) = assigned
            && child.try_wait()?.is_none()
        {
            return Err(Error::other(error));
        }
        Ok((child, Self(Some(job))))
    }

    /// Windows has no equivalent of SIGTERM.
    pub(crate) fn terminate(&mut self) {
        self.kill();
    }

    pub(crate) fn kill(&mut self) {
        self.0 = None;
    }

    pub(crate) fn is_alive(&self) -> bool {
        self.0.as_ref().is_some_and(|job| job.query_process_id_list().is_ok_and(|ids| !ids.is_empty()))
    }
}

/// Leaves the remaining processes running.
impl Drop for Group {
    fn drop(&mut self) {
        let _ = self.0.as_ref().map(|job| job.set_extended_limit_info(&ExtendedLimitInfo::new()));
    }
}

/// The errors for too many open files, no system resources and a full paging file.
pub(super) const SHORTAGES: [i32; 3] = [4, 1450, 1455];
