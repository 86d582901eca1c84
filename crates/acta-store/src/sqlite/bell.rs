//! Tells other processes of a commit at once, so that their workers need not wait for the next poll.
//!
//! Ringing opens and closes the turnstile's file, which writes nothing. Only Linux reports that to a listener.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::turnstile::Turnstile;

#[derive(Debug)]
pub(super) struct Bell {
    file: PathBuf,
    listener: OnceLock<Option<listener::Listener>>,
}

impl Bell {
    pub(super) fn of(ledger: &Path) -> Self {
        Self { file: Turnstile::path_of(ledger), listener: OnceLock::new() }
    }

    /// Ignores a failure, because the next poll finds the commit anyway.
    pub(super) fn ring(&self) {
        if cfg!(target_os = "linux") {
            drop(File::open(&self.file));
        }
    }

    /// Calls `on_ring` at each ring from now on. Later calls do nothing.
    pub(super) fn listen(&self, on_ring: impl Fn() + Send + 'static) {
        self.listener.get_or_init(|| {
            let started = listener::Listener::start(&self.file, on_ring);
            started.inspect_err(|error| tracing::debug!(%error, "other processes' commits are found by polling")).ok()
        });
    }

    pub(super) fn stop_listening(&mut self) {
        self.listener.take();
    }
}

#[cfg(target_os = "linux")]
mod listener {
    use std::mem::MaybeUninit;
    use std::os::fd::OwnedFd;
    use std::path::Path;
    use std::sync::Arc;
    use std::time::Duration;

    use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
    use rustix::io::Errno;

    /// Rings that come closer together than this are heard as one.
    const PAUSE: Duration = Duration::from_millis(2);

    #[derive(Debug)]
    pub(super) struct Listener {
        events: Arc<OwnedFd>,
        watch: i32,
    }

    impl Listener {
        pub(super) fn start(file: &Path, on_ring: impl Fn() + Send + 'static) -> std::io::Result<Self> {
            let events = Arc::new(inotify::init(CreateFlags::CLOEXEC)?);
            let watch = inotify::add_watch(&events, file, WatchFlags::CLOSE_NOWRITE)?;
            let listener = Self { events: Arc::clone(&events), watch };
            std::thread::Builder::new().name("acta-bell".into()).spawn(move || listen(&events, on_ring))?;
            Ok(listener)
        }
    }

    fn listen(events: &OwnedFd, on_ring: impl Fn()) {
        let mut buffer = [MaybeUninit::uninit(); 256];
        let mut reader = inotify::Reader::new(events, &mut buffer);
        loop {
            match reader.next() {
                Ok(event) if event.events().contains(ReadFlags::IGNORED) => return,
                Ok(_) => on_ring(),
                Err(Errno::INTR) => {}
                Err(error) => return tracing::warn!(%error, "other processes' commits are now found by polling"),
            }
            std::thread::park_timeout(PAUSE);
        }
    }

    impl Drop for Listener {
        fn drop(&mut self) {
            // This sends the thread its last event. It fails only if the watch has ended already.
            let _ = inotify::remove_watch(&self.events, self.watch);
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod listener {
    #[derive(Debug)]
    pub(super) enum Listener {}

    impl Listener {
        pub(super) fn start(_file: &std::path::Path, _on_ring: impl Fn()) -> std::io::Result<Self> {
            Err(std::io::ErrorKind::Unsupported.into())
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;

    #[test]
    fn a_listener_hears_another_bell_until_it_is_dropped() {
        let folder = tempfile::tempdir().unwrap();
        let ledger = folder.path().join("acta.db");
        let _turnstile = Turnstile::of(&ledger).unwrap();
        let (listening, (heard, rings)) = (Bell::of(&ledger), channel());
        listening.listen(move || heard.send(()).unwrap());
        Bell::of(&ledger).ring();
        rings.recv().unwrap();
        drop(listening);
        assert!(rings.recv().is_err(), "the thread has ended");
    }
}
