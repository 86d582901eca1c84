//! The conflicts that imports have had, from when they are found until someone marks them as handled.

use acta::Ledger;
use acta::internal::Records;
use acta::internal::grants::Right;
use acta::internal::text::CountExt;
use acta::ops::{Alert, AlertKind, BATCH, QueueSummary};
use acta_core::interface::RecordKind;
use acta_core::model::mark_handled;
use acta_core::{Label, Name, Namespace, Result};
use serde::{Deserialize, Serialize};

use super::{Import, KEPT_MS};
use crate::remote::perform;
use crate::{Conflict, ImportOps};

/// By `rows`, the queue, the import and a number.
const PAGES: Records<Vec<Conflict>> = Records::of(RecordKind::Conflicts);
/// By `open`, the queue and the import, so that alerts need not read all imports.
const OPEN: Records<OpenConflicts> = Records::of(RecordKind::Conflicts);
const PAGE: usize = 100;
/// An import counts all of its conflicts, and keeps the first so many.
const MAX_KEPT: usize = 10_000;

/// An import whose conflicts nobody has dealt with.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct OpenConflicts {
    pub(crate) import: Name,
    pub(crate) queue: Namespace,
    pub(crate) file: Label,
    pub(crate) count: u64,
}

fn pages_of(import: &Import) -> String {
    format!("rows {} {} ", import.queue, import.id)
}

impl Import {
    /// Whether it has conflicts, and was neither cancelled nor marked as handled.
    pub fn has_open_conflicts(&self) -> bool {
        self.conflicts > 0 && self.handled.is_none() && self.cancelled_at.is_none()
    }

    fn open_key(&self) -> String {
        format!("open {} {}", self.queue, self.id)
    }

    /// Adds conflicts and raises their alert. The caller saves the import.
    pub(super) async fn keep_conflicts(&mut self, ledger: &Ledger, conflicts: &[Conflict]) -> Result<()> {
        if conflicts.is_empty() {
            return Ok(());
        }
        let (earlier, expires_at) =
            (usize::try_from(self.conflicts).unwrap_or(usize::MAX), self.sent_at.plus_ms(KEPT_MS));
        for (first, page) in (earlier..MAX_KEPT).step_by(PAGE).zip(conflicts.chunks(PAGE)) {
            PAGES.put(ledger, &format!("{}{first:05}", pages_of(self)), None, &page.to_vec(), expires_at).await?;
        }
        self.conflicts += conflicts.len() as u64;
        let (import, queue, file) = (self.id.clone(), self.queue.clone(), self.file.clone());
        let read = OPEN.get(ledger, &self.open_key()).await?.map(|stored| stored.version);
        let open = OpenConflicts { import, queue, file, count: self.conflicts };
        OPEN.put(ledger, &self.open_key(), read, &open, expires_at).await.map(drop)
    }

    pub(super) async fn end_alert(&self, ledger: &Ledger) -> Result<()> {
        while let Some(stored) = OPEN.get(ledger, &self.open_key()).await? {
            OPEN.remove(ledger, &stored.key, stored.version).await?;
        }
        Ok(())
    }
}

pub(crate) async fn alerts(ledger: &Ledger, queues: &[QueueSummary]) -> Result<Vec<Alert>> {
    let all = perform(ledger).open_conflicts().await?;
    let alert = |queue: &QueueSummary| {
        let own: Vec<_> = all.iter().filter(|open| open.queue == queue.namespace).collect();
        let (oldest, later) = own.split_first()?;
        let others =
            if later.is_empty() { String::new() } else { format!(" and {}", (later.len() as u64).of("later file")) };
        let rows = own.iter().map(|open| open.count).sum::<u64>().of("row");
        let detail = format!(
            "Left out with other values than the queue has: {rows} of {} ({}){others}.",
            oldest.file, oldest.import
        );
        let mut alert = Alert::of_queue(AlertKind::ImportConflicts, &queue.namespace, detail);
        alert.import = Some(oldest.import.clone());
        Some(alert)
    };
    Ok(queues.iter().filter_map(alert).collect())
}

impl ImportOps<'_> {
    pub(crate) async fn open_conflicts(&self) -> Result<Vec<OpenConflicts>> {
        let all = OPEN.first(&self.ledger, "open ", BATCH).await?.into_iter();
        Ok(all.map(|stored| stored.value).filter(|open| self.rights.sees(&open.queue)).collect())
    }

    /// [`Imports::conflicts`](super::Imports::conflicts) for the caller.
    pub async fn import_conflicts(&self, id: String) -> Result<Vec<Conflict>> {
        let import = self.stored_import(&id, Right::Read).await?.value;
        Ok(PAGES.all(&self.ledger, &pages_of(&import)).await?.into_iter().flat_map(|page| page.value).collect())
    }

    /// [`Imports::mark_handled`](super::Imports::mark_handled) for the caller.
    pub async fn handle_import(&self, id: String) -> Result<Import> {
        let author = self.ledger.author().clone();
        let mark = mark_handled(self.ledger.clock().now(), author.actor, author.reason);
        let handle = |import: &mut Import| {
            if import.conflicts > 0 {
                import.handled.get_or_insert_with(|| mark.clone());
            }
        };
        let import = self.change_import(&id, handle).await?;
        import.end_alert(&self.ledger).await?;
        if import.handled == Some(mark) {
            let Import { file, queue, conflicts, .. } = &import;
            let count = conflicts.of("conflict");
            self.ledger.audit(format!("mark as handled {count} of import {id} ({file}) in {queue:#}")).await;
        }
        Ok(import)
    }
}
