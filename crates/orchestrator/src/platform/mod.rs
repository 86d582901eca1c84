//! What differs between operating systems: paths, signals and groups of processes.

#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod system;

pub(crate) use system::{
    Group, INHERITED_VARIABLES, Interrupts, full_path, raise_open_file_limit, shares_interrupt, signal_of, spawn,
};

/// Whether this machine lacks something for the moment: file descriptors, processes, memory or disk space, or a program
/// that is being replaced. That is no fault of the job.
pub(crate) fn is_shortage(error: &std::io::Error) -> bool {
    use std::io::ErrorKind::{ExecutableFileBusy, OutOfMemory, QuotaExceeded, StorageFull, WouldBlock};
    // By its text, because `tempfile` wraps errors in a way that hides their number.
    let has_code = |code: &i32| error.to_string().contains(&std::io::Error::from_raw_os_error(*code).to_string());
    matches!(error.kind(), WouldBlock | OutOfMemory | StorageFull | QuotaExceeded | ExecutableFileBusy)
        || system::SHORTAGES.iter().any(has_code)
}
