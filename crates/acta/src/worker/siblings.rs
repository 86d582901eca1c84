//! Shows that a worker lives, and reports the deaths of the other workers on its machine.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use acta_core::model::HolderId;
use acta_store::health::Health;
use tokio::time::{Instant, sleep};

use crate::Ledger;
use crate::signs::{ECHO, Sign, Signs};

const MAX_PER_REPORT: usize = 1_000;
const INTERVAL: Duration = Duration::from_millis(500);

/// A worker's own signs of life.
#[derive(Debug, Default)]
pub(crate) struct Life {
    signs: Vec<Sign>,
    /// Whether the ledger may still have jobs under this worker's id.
    pub(crate) holds_jobs: bool,
}

impl Drop for Life {
    fn drop(&mut self) {
        if self.holds_jobs {
            // A handler may go on for as long as the process does. After that, the signs tell the next worker.
            std::mem::forget(std::mem::take(&mut self.signs));
        }
    }
}

/// The other workers that use the ledger on this machine.
pub(crate) struct Siblings {
    ledger: Ledger,
    signs: Signs,
    /// When each death was first reported.
    reported: BTreeMap<HolderId, Instant>,
    health: Health,
}

impl Siblings {
    pub(crate) fn join(ledger: &Ledger, id: HolderId) -> Option<(Life, Self)> {
        let (signs, health) = (Signs::of(ledger.place()?), Health::new("reporting a dead worker"));
        let life = Life { signs: signs.put_up(id), holds_jobs: false };
        Some((life, Self { ledger: ledger.clone(), signs, reported: BTreeMap::new(), health }))
    }

    pub(crate) async fn watch(mut self) {
        loop {
            sleep(INTERVAL).await;
            self.look().await;
        }
    }

    pub(crate) async fn look(&mut self) {
        let is_due = |id: &HolderId| self.reported.get(id).is_none_or(|at| at.elapsed() >= ECHO);
        let echoes = self.reported.keys().copied();
        let due: BTreeSet<_> = self.signs.dead().chain(echoes).filter(is_due).take(MAX_PER_REPORT).collect();
        if due.is_empty() {
            return;
        }
        if self.health.observe(self.ledger.report_deaths(due.iter().copied().collect()).await).is_none() {
            return;
        }
        for id in due {
            if self.reported.insert(id, Instant::now()).is_some() {
                self.reported.remove(&id);
                self.signs.take_down(id);
            }
        }
    }
}

impl Drop for Siblings {
    fn drop(&mut self) {
        self.reported.keys().for_each(|id| self.signs.take_down(*id));
    }
}
