//! The conflicts that imports have had, from when they are found until someone marks them as handled.

use std::collections::HashMap;

use acta::Ledger;
use acta::internal::Records;
use acta::internal::grants::Right;
use acta::internal::text::{CountExt, TextExt};
use acta::ops::{Alert, AlertKind, BATCH, QueueSummary};
use acta_core::interface::RecordKind;
use acta_core::model::mark_handled;
use acta_core::{JobId, Json, Label, Name, Namespace, Result};
use serde::{Deserialize, Serialize};

use super::table::Cells;
use super::{IMPORTS, Import, KEPT_MS};
use crate::remote::perform;
use crate::spelling::values_by_notation;
use crate::{Conflict, Difference, ImportOps, Importer};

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
    /// Whether it has unresolved conflicts, and was neither cancelled nor marked as handled.
    pub fn has_open_conflicts(&self) -> bool {
        self.conflicts > self.resolved && self.handled.is_none() && self.cancelled_at.is_none()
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
        self.update_alert(ledger).await
    }

    async fn update_alert(&self, ledger: &Ledger) -> Result<()> {
        if self.conflicts == self.resolved {
            return self.end_alert(ledger).await;
        }
        let (import, queue, file) = (self.id.clone(), self.queue.clone(), self.file.clone());
        let read = OPEN.get(ledger, &self.open_key()).await?.map(|stored| stored.version);
        let open = OpenConflicts { import, queue, file, count: self.conflicts - self.resolved };
        OPEN.put(ledger, &self.open_key(), read, &open, self.sent_at.plus_ms(KEPT_MS)).await.map(drop)
    }

    pub(super) async fn end_alert(&self, ledger: &Ledger) -> Result<()> {
        while let Some(stored) = OPEN.get(ledger, &self.open_key()).await? {
            OPEN.remove(ledger, &stored.key, stored.version).await?;
        }
        Ok(())
    }
}

impl Conflict {
    fn is_resolved_by(&self, payload: &Json) -> bool {
        let cells = Cells::of(payload);
        let has_value = |Difference { column, in_file, .. }: &Difference| {
            let value = cells.text(column).excerpt();
            value == *in_file || values_by_notation(&value) == values_by_notation(in_file)
        };
        !self.differences.is_empty() && self.differences.iter().all(has_value)
    }
}

impl Importer {
    async fn with_open_conflicts(&self) -> Result<Vec<Import>> {
        let mut imports = Vec::new();
        for open in OPEN.all(&self.ledger, &format!("open {} ", self.namespace)).await? {
            imports.extend(IMPORTS.get(&self.ledger, open.value.import.as_str()).await?.map(|stored| stored.value));
        }
        Ok(imports)
    }

    /// Ends the conflicts of earlier imports of the same table. The new import records those that remain. Only an
    /// operator can end them by choosing other key columns.
    pub(super) async fn supersede_conflicts(&self, new: &Import, is_operator: bool) -> Result<()> {
        let sheet = |import: &Import| import.table.as_ref().and_then(|table| table.sheet.clone());
        for earlier in self.with_open_conflicts().await? {
            let is_same = (&earlier.sha256, earlier.rows, sheet(&earlier)) == (&new.sha256, new.rows, sheet(new));
            if is_same && earlier.id != new.id && (is_operator || earlier.table == new.table) {
                let mark = mark_handled(new.sent_at, new.actor.clone(), Some("the file was imported again".into()));
                Import::change(&self.ledger, &earlier.id, |import| _ = import.handled.get_or_insert(mark.clone()))
                    .await?;
                earlier.end_alert(&self.ledger).await?;
            }
        }
        Ok(())
    }

    /// Ends the conflicts whose jobs have just been given these payloads, if those have the values of their rows.
    pub(crate) async fn resolve_conflicts(&self, payloads: &HashMap<&JobId, &Json>) -> Result<()> {
        for import in self.with_open_conflicts().await? {
            let mut count = 0;
            for mut page in PAGES.all(&self.ledger, &pages_of(&import)).await? {
                let mut resolved = 0;
                for conflict in page.value.iter_mut().filter(|conflict| !conflict.resolved) {
                    let payload = conflict.job.as_ref().and_then(|job| payloads.get(job));
                    conflict.resolved = payload.is_some_and(|payload| conflict.is_resolved_by(payload));
                    resolved += u64::from(conflict.resolved);
                }
                if resolved > 0
                    && PAGES.put(&self.ledger, &page.key, Some(page.version), &page.value, page.expires_at).await?
                {
                    count += resolved;
                }
            }
            if count > 0 {
                let import = Import::change(&self.ledger, &import.id, |import| import.resolved += count).await?;
                import.update_alert(&self.ledger).await?;
            }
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
