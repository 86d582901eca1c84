//! Enqueueing through the library, on any provider.

use std::time::{Duration, Instant};

use acta::{Job, Ledger};
use anyhow::Result;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

/// A job that does nothing.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Nothing {
    filling: String,
    #[serde(skip)]
    lane: Option<String>,
}

impl Job for Nothing {
    const NAME: &'static str = "nothing";
    const QUEUE: &'static str = "bench";

    fn lane(&self) -> Option<String> {
        self.lane.clone()
    }
}

impl Nothing {
    /// A job of about 200 bytes, optionally in a lane.
    pub fn new(number: usize, lanes: usize) -> Self {
        Self { filling: "x".repeat(185), lane: (lanes > 0).then(|| format!("lane {}", number % lanes)) }
    }
}

/// Times enqueueing `total` jobs in calls of `batch`.
pub async fn insert(ledger: &Ledger, total: usize, batch: usize, lanes: usize) -> Result<Duration> {
    ledger.define::<Nothing>().await?;
    let start = Instant::now();
    for first in (0..total).step_by(batch) {
        let jobs: Vec<Nothing> = (first..first + batch).map(|number| Nothing::new(number, lanes)).collect();
        ledger.enqueue_many(&jobs).await?;
    }
    Ok(start.elapsed())
}

/// Times enqueueing jobs one by one from concurrent tasks.
pub async fn insert_singly(ledger: &Ledger, total: usize, tasks: usize) -> Result<Duration> {
    ledger.define::<Nothing>().await?;
    let start = Instant::now();
    let mut set = JoinSet::new();
    for _ in 0..tasks {
        let ledger = ledger.clone();
        set.spawn(async move {
            for number in 0..total / tasks {
                ledger.enqueue(&Nothing::new(number, 0)).await?;
            }
            Ok::<_, acta::Error>(())
        });
    }
    while let Some(done) = set.join_next().await {
        done??;
    }
    Ok(start.elapsed())
}
