//! What differs between operating systems: signals and groups of processes.

#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod system;

pub(crate) use system::{Group, INHERITED_VARIABLES, Interrupts, signal_of};
