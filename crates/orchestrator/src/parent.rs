//! Ties a server's life to the client that has started it.

use std::io::BufRead as _;
use std::time::Duration;

use anyhow::Result;
use tokio_util::sync::CancellationToken;

use crate::exit::{CliError, Exit};
use crate::platform;

/// A client sets it to its process id, and holds the server's stdin open for as long as it lives.
const VARIABLE: &str = "ACTA_PARENT_PID";
/// How long a server may take to end after its parent.
const LAST_WORK: Duration = Duration::from_secs(5);

pub(crate) struct Parent {
    id: u32,
}

impl Parent {
    /// If a client has started this process, stop signals are ignored from now on. They may have been sent to the whole
    /// service, and the client needs its server until it has settled its jobs.
    pub(crate) fn adopt() -> Result<Option<Self>> {
        let Ok(id) = std::env::var(VARIABLE) else { return Ok(None) };
        let id = id.parse().map_err(|_| CliError::new(Exit::Usage, format!("{VARIABLE} must be a process id")))?;
        platform::ignore_interrupts()?;
        Ok(Some(Self { id }))
    }

    pub(crate) fn id(&self) -> u32 {
        self.id
    }

    /// Returns a token that is cancelled once the parent has ended. `on_line` gets the rest of stdin.
    pub(crate) fn watch(self, on_line: impl FnMut(Vec<u8>) + Send + 'static) -> Result<CancellationToken> {
        let ended = CancellationToken::new();
        end_after(&ended, || std::io::stdin().lock().split(b'\n').map_while(Result::ok).for_each(on_line))?;
        // A process that native code has forked keeps the pipe open. Behind a launcher script, the pipe has to do.
        if platform::parent_id() == Some(self.id) {
            end_after(&ended, move || {
                while platform::parent_id() == Some(self.id) {
                    std::thread::park_timeout(Duration::from_millis(250));
                }
            })?;
        }
        Ok(ended)
    }
}

/// It waits on a thread of its own, so that the process ends even if its runtime is stuck.
fn end_after(ended: &CancellationToken, wait: impl FnOnce() + Send + 'static) -> Result<()> {
    let ended = ended.clone();
    let watch = move || {
        wait();
        platform::INTERRUPTED.cancel();
        ended.cancel();
        #[expect(clippy::disallowed_methods, reason = "this thread has no runtime")]
        std::thread::sleep(LAST_WORK);
        std::process::exit(1);
    };
    std::thread::Builder::new().name("acta-parent".into()).spawn(watch)?;
    Ok(())
}
