//! Windows.

use std::io::{Error, Result};
use std::process::ExitStatus;

use tokio::process::{Child, Command};
use tokio::signal::windows::{CtrlBreak, CtrlC, ctrl_break, ctrl_c};
use win32job::{ExtendedLimitInfo, Job};

/// The environment variables that a job's process inherits.
pub(crate) const INHERITED_VARIABLES: &[&str] =
    &["PATH", "PATHEXT", "SystemRoot", "ComSpec", "TEMP", "TMP", "USERNAME", "USERPROFILE", "APPDATA", "LOCALAPPDATA"];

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
    }
}

/// Windows has no such limit on sockets.
pub(crate) fn raise_open_file_limit() {}

pub(crate) fn signal_of(_status: ExitStatus) -> Option<i32> {
    None
}

/// A job object. Its processes are killed when its handle closes, also when this process dies.
#[derive(Debug)]
pub(crate) struct Group(Option<Job>);

impl Group {
    pub(crate) fn spawn(command: &mut Command) -> Result<(Child, Self)> {
        const CREATE_NEW_PROCESS_GROUP: u32 = 0x200;
        let job =
            Job::create_with_limit_info(ExtendedLimitInfo::new().limit_kill_on_job_close()).map_err(Error::other)?;
        let child = command.creation_flags(CREATE_NEW_PROCESS_GROUP).spawn()?;
        if let Some(handle) = child.raw_handle() {
            job.assign_process(handle as isize).map_err(Error::other)?;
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

/// Lets the remaining processes live on.
impl Drop for Group {
    fn drop(&mut self) {
        let _ = self.0.as_ref().map(|job| job.set_extended_limit_info(&ExtendedLimitInfo::new()));
    }
}

/// The errors for too many open files, no system resources and a full paging file.
pub(super) const SHORTAGES: [i32; 3] = [4, 1450, 1455];
