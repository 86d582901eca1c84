//! Runs a job definition's command for a claimed job.

mod heartbeat;
mod input;
mod log;
mod outcome;
mod process;
mod spawn_file;
mod watch;
mod wave;
mod work;
mod workflow;

use acta_core::Label;
use anyhow::Result;

pub(crate) use crate::platform::Interrupts;
pub(crate) use heartbeat::{Heartbeat, HeartbeatEvent};
pub(crate) use input::JobInput;
pub(crate) use watch::{Order, Orders, STOPPING, Stop};
pub(crate) use wave::run_wave;
pub(crate) use work::{Scratch, Work, Worked};

/// The robot name, which defaults to the host name and process id.
pub(crate) fn robot_name(given: Option<&str>) -> Result<Label> {
    if let Some(name) = given {
        return Ok(Label::new("robot", name)?);
    }
    Ok(Label::new("robot", &format!("{}-{}", acta_store::internal::host_name(), std::process::id()))?)
}

/// Whether an attempt could not start because this machine lacks something for the moment.
pub(crate) fn is_shortage(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(crate::platform::is_shortage)
}
