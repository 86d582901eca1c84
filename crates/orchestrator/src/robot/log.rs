//! Sends a process's output to the ledger, a few times a second.

use std::time::Duration;

use acta::ops::Jobs;
use acta_core::JobId;
use acta_core::internal::log::MAX_BYTES;
use acta_store::internal::health::Health;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

const FLUSH_INTERVAL: Duration = Duration::from_millis(300);
/// How long a job's result waits for the end of its log.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct JobLog {
    lines: mpsc::UnboundedSender<String>,
    bytes: u64,
    finished: CancellationToken,
    writer: JoinHandle<()>,
}

impl JobLog {
    pub(super) fn open(jobs: Jobs, id: &JobId) -> Self {
        let ((lines, receiver), finished) = (mpsc::unbounded_channel(), CancellationToken::new());
        Self { lines, bytes: 0, writer: tokio::spawn(write(jobs, id.clone(), receiver, finished.clone())), finished }
    }

    pub(super) fn line(&mut self, line: &str) {
        // The ledger marks the cut. This only bounds memory.
        if self.bytes <= MAX_BYTES {
            self.bytes += line.len() as u64 + 1;
            let _ = self.lines.send(format!("{line}\n"));
        }
    }

    /// Waits briefly for the rest to be written. During an outage the writer continues in the background.
    pub(super) async fn finish(self) {
        drop(self.lines);
        self.finished.cancel();
        let _ = timeout(FINISH_TIMEOUT, self.writer).await;
    }
}

async fn write(jobs: Jobs, id: JobId, mut lines: mpsc::UnboundedReceiver<String>, finished: CancellationToken) {
    let mut health = Health::new(format!("writing the log of {id}"));
    while let Some(mut text) = lines.recv().await {
        finished.run_until_cancelled(sleep(FLUSH_INTERVAL)).await;
        text.extend(std::iter::from_fn(|| lines.try_recv().ok()));
        while let Err(error) = jobs.append_log(&id, text.clone()).await {
            if error.is_permanent() || !error.is_unavailable() {
                return tracing::warn!(%id, %error, "dropping the rest of a log");
            }
            health.failed(&error);
            sleep(Duration::from_secs(1)).await;
        }
        health.succeeded();
    }
}
