//! Shows that a worker lives, and reports the deaths of the other workers on its machine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use acta_core::Result;
use acta_core::model::HolderId;
use acta_store::health::Health;
use tokio::time::{Instant, sleep};

use crate::Ledger;
use crate::identity::ledger_id;
use crate::signs::{ECHO, Sign, Signs};

const MAX_PER_REPORT: usize = 1_000;
const INTERVAL: Duration = Duration::from_millis(500);

/// A worker's own signs of life.
#[derive(Debug, Default)]
pub(crate) struct Life {
    /// They go up once the ledger has told its id.
    signs: Arc<OnceLock<Vec<Sign>>>,
    /// Whether the ledger may still have jobs under this worker's id.
    pub(crate) holds_jobs: bool,
}

impl Drop for Life {
    fn drop(&mut self) {
        if self.holds_jobs {
            // A handler may go on for as long as the process does. After that, the signs tell the next worker.
            std::mem::forget(Arc::clone(&self.signs));
        }
    }
}

/// The other workers that use the ledger on this machine.
pub(crate) struct Siblings {
    ledger: Ledger,
    id: HolderId,
    own: Weak<OnceLock<Vec<Sign>>>,
    signs: Option<Signs>,
    has_asked: bool,
    /// When each death was first reported.
    reported: BTreeMap<HolderId, Instant>,
    health: Health,
}

impl Siblings {
    pub(crate) fn join(ledger: &Ledger, id: HolderId, life: &Life) -> Self {
        let (own, health) = (Arc::downgrade(&life.signs), Health::new("looking for dead workers"));
        Self { ledger: ledger.clone(), id, own, signs: None, has_asked: false, reported: BTreeMap::new(), health }
    }

    /// Names the workers that can report each other's deaths, wherever they start and however they reach the ledger.
    async fn circle(&mut self) -> Result<Option<String>> {
        let Some(remote) = self.ledger.perform().remote else { return ledger_id(&self.ledger).await.map(Some) };
        if remote.transport.circle().is_none() && !self.has_asked {
            // Any answer has the ledger's id, if the server knows one.
            self.ledger.report_deaths(Vec::new()).await?;
            self.has_asked = true;
        }
        Ok(remote.transport.circle())
    }

    async fn put_up_signs(&mut self) {
        let circle = self.circle().await;
        let Some(Some(circle)) = self.health.observe(circle) else { return };
        let signs = self.signs.insert(Signs::of(&circle));
        self.own.upgrade().inspect(|own| _ = own.get_or_init(|| signs.put_up(self.id)));
    }

    pub(crate) async fn watch(mut self) {
        loop {
            sleep(INTERVAL).await;
            self.look().await;
        }
    }

    pub(crate) async fn look(&mut self) {
        if self.signs.is_none() {
            self.put_up_signs().await;
        }
        let Some(signs) = &self.signs else { return };
        let is_due = |id: &HolderId| self.reported.get(id).is_none_or(|at| at.elapsed() >= ECHO);
        let echoes = self.reported.keys().copied();
        let due: BTreeSet<_> = signs.dead().chain(echoes).filter(is_due).take(MAX_PER_REPORT).collect();
        if due.is_empty() {
            return;
        }
        if self.health.observe(self.ledger.report_deaths(due.iter().copied().collect()).await).is_none() {
            return;
        }
        for id in due {
            if self.reported.insert(id, Instant::now()).is_some() {
                self.reported.remove(&id);
                signs.take_down(id);
            }
        }
    }
}

impl Drop for Siblings {
    fn drop(&mut self) {
        if let Some(signs) = &self.signs {
            self.reported.keys().for_each(|id| signs.take_down(*id));
        }
    }
}
