//! What differs between operating systems: paths, signals and groups of processes.

#[cfg(target_os = "linux")]
mod descendants;
#[cfg_attr(not(target_os = "linux"), path = "no_programs.rs")]
pub(crate) mod programs;
#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod system;

use std::sync::LazyLock;

use tokio_util::sync::CancellationToken;

pub(crate) use system::{
    Group, INHERITED_VARIABLES, Interrupts, full_path, ignore_interrupts, parent_id, raise_open_file_limit,
    shares_interrupt, signal_of, spawn,
};

/// Cancelled once this process has been told to stop.
pub(crate) static INTERRUPTED: LazyLock<CancellationToken> = LazyLock::new(CancellationToken::new);

/// Whether an error is temporary and not the job's fault: the machine lacks file descriptors, processes, memory or disk
/// space, or the program is being replaced.
pub(crate) fn is_shortage(error: &std::io::Error) -> bool {
    use std::io::ErrorKind::{ExecutableFileBusy, OutOfMemory, QuotaExceeded, StorageFull, WouldBlock};
    // Compare the text, because `tempfile` wraps errors in a way that hides their OS error code.
    let has_code = |code: &i32| error.to_string().contains(&std::io::Error::from_raw_os_error(*code).to_string());
    matches!(error.kind(), WouldBlock | OutOfMemory | StorageFull | QuotaExceeded | ExecutableFileBusy)
        || system::SHORTAGES.iter().any(has_code)
}
