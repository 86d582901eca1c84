//! Robots: what runs the command of a job definition under a claim.

mod ending;
mod given;
mod heartbeat;
mod log;
mod process;
mod watch;
mod wave;
mod work;

use acta_core::Label;
use anyhow::Result;

pub(crate) use crate::platform::Interrupts;
pub(crate) use given::Given;
pub(crate) use heartbeat::{Heartbeat, HeartbeatEvent};
pub(crate) use watch::{Order, Orders, STOPPING, Stop};
pub(crate) use wave::run_wave;
pub(crate) use work::{Scratch, Work, Worked};

/// The name to claim under: the one that was given, or the machine's name and the process's number.
pub(crate) fn robot_name(given: Option<&str>) -> Result<Label> {
    if let Some(name) = given {
        return Ok(Label::new("robot", name)?);
    }
    Ok(Label::new("robot", &format!("{}-{}", acta_store::host_name(), std::process::id()))?)
}
