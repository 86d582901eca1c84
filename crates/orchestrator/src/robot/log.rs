//! Sends a process's output to the ledger, a few times a second.

use std::time::Duration;

use acta::Ledger;
use acta::ops::{Claims, Jobs};
use acta_core::interface::Claimant;
use acta_core::model::log::{MAX_BYTES, fit};
use acta_core::{Job, JobId, Namespace, Result};
use acta_store::health::Health;
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

const FLUSH_INTERVAL: Duration = Duration::from_millis(300);
/// The most bytes that one call sends. A larger call would hold up the heartbeats of the worker's other jobs.
const PIECE_BYTES: usize = 256 << 10;
/// How long a job's result waits for the end of its log.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct JobLog {
    lines: mpsc::UnboundedSender<String>,
    bytes: u64,
    finished: CancellationToken,
    writer: JoinHandle<()>,
}

impl JobLog {
    pub(super) fn open(ledger: &Ledger, queue: &Namespace, job: &Job) -> Self {
        let ((lines, receiver), finished) = (mpsc::unbounded_channel(), CancellationToken::new());
        let writer = Writer {
            claims: ledger.queue_at(queue).claims(),
            jobs: ledger.jobs(),
            id: job.identity.id.clone(),
            claimant: Claimant::fence(job.standing.fence),
            length: 0,
            digest: Sha256::new(),
        };
        Self { lines, bytes: 0, writer: tokio::spawn(writer.run(receiver, finished.clone())), finished }
    }

    pub(super) fn line(&mut self, line: &str) {
        // The ledger marks the truncation. This check only bounds memory.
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

struct Writer {
    claims: Claims,
    jobs: Jobs,
    id: JobId,
    claimant: Claimant,
    /// The length and the digest of this attempt's part of the log, including the text that is being sent.
    length: usize,
    digest: Sha256,
}

impl Writer {
    async fn run(mut self, mut lines: mpsc::UnboundedReceiver<String>, finished: CancellationToken) {
        let mut health = Health::new(format!("writing the log of {}", self.id));
        while let Some(mut text) = lines.recv().await {
            finished.run_until_cancelled(sleep(FLUSH_INTERVAL)).await;
            text.extend(std::iter::from_fn(|| lines.try_recv().ok()));
            let mut rest = text.as_str();
            while !rest.is_empty() {
                let piece;
                (piece, rest) = rest.split_at(rest.floor_char_boundary(PIECE_BYTES));
                if let Err(error) = self.send(&fit(0, piece), &mut health).await {
                    return tracing::warn!(id = %self.id, %error, "dropping the rest of a log");
                }
            }
        }
    }

    /// Appends text to the log, retrying through an outage.
    async fn send(&mut self, text: &str, health: &mut Health) -> Result<()> {
        self.length += text.len();
        self.digest.update(text);
        let mut may_have_arrived = false;
        while let Err(error) = self.append(text, may_have_arrived).await {
            if error.is_permanent() || !error.is_unavailable() {
                return Err(error);
            }
            may_have_arrived |= error.is_outcome_unknown();
            health.failed(&error);
            sleep(Duration::from_secs(1)).await;
        }
        health.succeeded();
        Ok(())
    }

    async fn append(&self, text: &str, may_have_arrived: bool) -> Result<()> {
        if may_have_arrived {
            let log = self.jobs.log(&self.id, 0).await?;
            if Sha256::digest(&log.as_bytes()[log.len().saturating_sub(self.length)..])
                == self.digest.clone().finalize()
            {
                return Ok(());
            }
        }
        self.claims.append_log(&self.id, &self.claimant, text.into()).await
    }
}
