//! The jobs of earlier imports that a file counts on, because it has corrected them or has the same rows.

use std::collections::{BTreeMap, HashMap};

use acta::Ledger;
use acta::internal::Records;
use acta::internal::grants::Right;
use acta_core::interface::RecordKind;
use acta_core::{JobId, Label, Name, Namespace, Result, Timestamp};
use serde::{Deserialize, Serialize};

use super::{Import, KEPT_MS};
use crate::{Conflict, ImportOps, Importer};

/// By `ties`, the queue, the import and a number. An import that has done nothing has no other record, and is kept by
/// its file's digest, so that sending a file again and again does not fill the ledger.
const TIES: Records<(Import, Vec<Tie>)> = Records::of(RecordKind::Conflicts);
const PAGE: usize = 5_000;

/// A row, and the job that stands for it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Tie {
    pub(crate) index: usize,
    pub(crate) line: Option<u64>,
    pub(crate) job: JobId,
    /// The job runs only because of this row, so it is cancelled with the row's import.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_own: bool,
}

/// The ties of a queue, by import.
pub(super) struct Ties(BTreeMap<Name, (Import, Vec<Tie>)>);

impl Ties {
    pub(super) async fn read(ledger: &Ledger, queue: &Namespace) -> Result<Self> {
        let mut ties = BTreeMap::new();
        for stored in TIES.all(ledger, &format!("ties {queue} ")).await? {
            let (import, page) = stored.value;
            ties.entry(import.id.clone()).or_insert((import, Vec::new())).1.extend(page);
        }
        Ok(Self(ties))
    }

    /// The jobs of other imports that are cancelled with this one.
    pub(super) fn own_jobs(&self, import: &Name) -> Vec<JobId> {
        self.0
            .get(import)
            .into_iter()
            .flat_map(|(_, ties)| ties)
            .filter(|tie| tie.is_own)
            .map(|tie| tie.job.clone())
            .collect()
    }
}

impl Importer {
    /// The jobs whose correction was cancelled, each with the time at which the first such file was sent.
    pub(crate) async fn undone_corrections(&self) -> Result<HashMap<JobId, Timestamp>> {
        let (ties, mut undone) = (Ties::read(&self.ledger, &self.namespace).await?, HashMap::new());
        for import in self.latest_imports().await? {
            if import.cancelled_at.is_some() && import.replaced > 0 {
                undone.extend(ties.own_jobs(&import.id).into_iter().map(|job| (job, import.sent_at)));
            }
        }
        Ok(undone)
    }
}

impl Import {
    pub(super) async fn keep_ties(&self, ledger: &Ledger, ties: &[Tie]) -> Result<()> {
        let name = if self.has_done_nothing() { &self.sha256 } else { self.id.as_str() };
        for (number, page) in ties.chunks(PAGE).enumerate() {
            let key = format!("ties {} {name} {number}", self.queue);
            let read = TIES.get(ledger, &key).await?.map(|stored| stored.version);
            TIES.put(ledger, &key, read, &(self.clone(), page.to_vec()), self.sent_at.plus_ms(KEPT_MS)).await?;
        }
        Ok(())
    }
}

impl ImportOps<'_> {
    /// Gives a conflict to each row of another file that counts on one of these jobs, which are given with their keys.
    pub(super) async fn break_ties(
        &self,
        cancelled: &Import,
        Ties(ties): Ties,
        jobs: &HashMap<JobId, Option<Label>>,
    ) -> Result<()> {
        for (as_sent, ties) in ties.into_values().filter(|(import, _)| import.sha256 != cancelled.sha256) {
            let broken: Vec<_> =
                ties.iter().filter_map(|tie| Some(Conflict::of_tie(tie, jobs.get(&tie.job)?.clone()))).collect();
            if broken.is_empty() {
                continue;
            }
            // This does nothing if the import has a record.
            as_sent.save(&self.ledger, None).await?;
            let mut import = self.stored_import(as_sent.id.as_str(), Right::Operate).await?.value;
            if import.cancelled_at.is_none() {
                import.keep_conflicts(&self.ledger, &broken).await?;
                let count = |saved: &mut Import| (saved.conflicts, saved.handled) = (import.conflicts, None);
                self.change_import(import.id.as_str(), count).await?;
            }
        }
        Ok(())
    }
}
