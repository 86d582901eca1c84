//! Whether this process has been sent SIGTERM or SIGINT.
//!
//! A service manager signals a worker just before its children. A job's program can end, and its handler fail, before
//! the runtime has woken the task that waits for that signal, so this asks the system.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};

/// Exists once the process listens.
static RECEIVED: OnceLock<Arc<AtomicBool>> = OnceLock::new();

/// Records the signals from now on. They no longer end the process, so the caller must wait for them too.
pub fn listen() {
    RECEIVED.get_or_init(|| {
        let received = Arc::default();
        #[cfg(unix)]
        for signal in [signal_hook::consts::SIGINT, signal_hook::consts::SIGTERM] {
            if let Err(error) = signal_hook::flag::register(signal, Arc::clone(&received)) {
                tracing::warn!(%error, "a job may be blamed for a failure that a stop signal causes");
            }
        }
        received
    });
}

/// Records a signal that the runtime has delivered.
pub(crate) fn note() {
    RECEIVED.get().inspect(|received| received.store(true, SeqCst));
}

/// Whether a signal has been handled.
pub(crate) fn was_handled() -> bool {
    RECEIVED.get().is_some_and(|received| received.load(SeqCst))
}

/// Whether a signal has been sent, even if no thread has handled it yet.
pub fn was_sent() -> bool {
    RECEIVED.get().is_some() && (is_pending() || was_handled())
}

/// Only Linux tells.
fn is_pending() -> bool {
    const SIGINT_OR_SIGTERM: u64 = 1 << 1 | 1 << 14;
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("ShdPnd:")?.trim(), 16).ok());
    mask.is_some_and(|mask| mask & SIGINT_OR_SIGTERM != 0)
}
