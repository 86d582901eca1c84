//! Writes what an operation has changed.

use std::collections::BTreeMap;

use acta_core::interface::Contents;
use acta_core::model::LaneNumber;
use acta_core::rules::Rows;
use acta_core::{Detail, Job, Json, MemoryQueue, Name, Result};

use super::load::{Snapshot, lane};
use super::values::{SqlExecutor, number, one, unreadable};
use crate::sqlite::codec::{self, Cell};
use crate::sqlite::connection::statement;
use crate::sqlite::links::sources;
use crate::sqlite::state_cache::Added;
use crate::sqlite::stats::{flow_cells, measure_cells};

impl Snapshot {
    pub(super) async fn save(mut self, executor: &mut impl SqlExecutor, mut memory: MemoryQueue) -> Result<()> {
        let (ns, last) = (Cell::Integer(self.ns), memory.common().last_number);
        if last != self.common.last_number {
            executor.ask(statement!("save_last_number"), &[Cell::Integer(last.cast_signed())]).await?;
        }
        self.save_names(executor, &memory).await?;
        self.save_counts(executor, &mut memory).await?;
        let contents = memory.into_contents();
        let numbers = self.save_lanes(executor, &contents).await?;
        self.save_signals(executor, &contents).await?;
        // A lane has one head at any time, so a head that has ended is written before its successor.
        let mut jobs: Vec<_> = contents.jobs.into_values().collect();
        jobs.sort_by_key(|job| !job.standing.state.is_final());
        for mut job in jobs {
            job.standing.lane = job.standing.lane.and_then(|number| numbers.get(&number).copied());
            match self.contents.jobs.get(&job.row) {
                Some(before) => update(executor, before, &job).await?,
                None => insert(executor, job, self.ns, &self.names).await?,
            }
        }
        for (key, record) in contents.keys.iter().filter(|(key, record)| self.contents.keys.get(*key) != Some(record)) {
            executor.ask(statement!("save_key"), &codec::key_cells(self.ns, key, record)).await?;
        }
        for key in self.contents.keys.keys().filter(|key| !contents.keys.contains_key(key)) {
            executor.ask(statement!("remove_key"), &[ns, Cell::Text(key.as_str())]).await?;
        }
        Ok(())
    }

    /// For a job whose steps were loaded: the signal that it has got, as a stored one or as an entry, and its history.
    async fn save_signals(&self, executor: &mut impl SqlExecutor, contents: &Contents) -> Result<()> {
        for (row, loaded) in &self.contents.steps {
            let job = Cell::Integer(row.cast_signed());
            for step in contents.timed_steps(*row).into_iter().skip(loaded.len()) {
                executor
                    .ask(statement!("save_step"), &codec::step_cells(*row, &step.name, &step.value, step.times))
                    .await?;
            }
            for (name, payload) in contents.signals.get(row).into_iter().flatten() {
                let cells = [job, Cell::Text(name.as_str()), Cell::Text(payload.as_str())];
                executor.ask(statement!("push_signal"), &cells).await?;
            }
            for entry in &contents.history {
                let (at, name) = (Cell::Integer(entry.at.as_millis()), entry.reason.as_deref().unwrap_or_default());
                executor.ask(statement!("record_signal"), &[Cell::Integer(self.ns), job, at, Cell::Text(name)]).await?;
            }
        }
        Ok(())
    }

    async fn save_names(&mut self, executor: &mut impl SqlExecutor, memory: &MemoryQueue) -> Result<()> {
        let new: Vec<Name> = memory.common().names().filter(|name| !self.names.contains_key(*name)).cloned().collect();
        for name in new {
            let text = [Cell::Text(name.as_str())];
            executor.ask(statement!("add_name"), &text).await?;
            let row = one(executor, statement!("name"), &text).await?;
            self.names.insert(name, number(&row, 0)?);
        }
        if let Some(definition) = &self.definition {
            let encoded = serde_json::to_string(definition).map_err(|error| unreadable("a definition", error))?;
            let of = self.names.get(&definition.name).copied().unwrap_or_default();
            executor.ask(statement!("save_definition"), &[Cell::Integer(of), Cell::Text(&encoded)]).await?;
        }
        Ok(())
    }

    async fn save_counts(&self, executor: &mut impl SqlExecutor, memory: &mut MemoryQueue) -> Result<()> {
        let mut changes: BTreeMap<_, _> =
            memory.tallies()?.into_iter().map(|(tally, count)| (tally, count.cast_signed())).collect();
        for job in self.contents.jobs.values() {
            *changes.entry(job.standing.tally()).or_default() -= 1;
        }
        for (tally, change) in changes.into_iter().filter(|(_, change)| *change != 0) {
            let statement = if change < 0 { statement!("take_count") } else { statement!("add_count") };
            executor.ask(statement, &[self.ns, codec::counter(tally), change.abs()].map(Cell::Integer)).await?;
        }
        for (minute, flow) in memory.changed_vitals().map_or_default(|(vitals, _)| vitals.minutes) {
            executor.ask(statement!("add_minute"), &flow_cells(self.ns, minute, flow)).await?;
        }
        for (minute, measures) in memory.take_measures() {
            executor.ask(statement!("add_measures"), &measure_cells(self.ns, minute, measures)).await?;
        }
        Ok(())
    }

    /// Returns the database's number for each of the in-memory queue's lanes.
    async fn save_lanes(
        &self,
        executor: &mut impl SqlExecutor,
        contents: &Contents,
    ) -> Result<BTreeMap<LaneNumber, LaneNumber>> {
        let mut numbers = BTreeMap::new();
        for (temporary, changed) in &contents.lanes {
            let mut kept = *temporary;
            if !self.contents.lanes.contains_key(temporary) {
                executor
                    .ask(statement!("add_lane"), &[Cell::Integer(self.ns), Cell::Text(changed.name.as_str())])
                    .await?;
                let made = lane(executor, self.ns, &changed.name).await?;
                kept = made.map(|lane| lane.number).ok_or_else(|| unreadable("a new lane", "does not exist"))?;
            }
            numbers.insert(*temporary, kept);
            let values = [kept.0.cast_signed(), changed.live.cast_signed(), i64::from(changed.paused)];
            executor.ask(statement!("save_lane"), &values.map(Cell::Integer)).await?;
        }
        for emptied in self.contents.lanes.keys().filter(|number| !contents.lanes.contains_key(number)) {
            executor.ask(statement!("remove_lane"), &[Cell::Integer(emptied.0.cast_signed())]).await?;
        }
        Ok(numbers)
    }
}

async fn insert(executor: &mut impl SqlExecutor, job: Job, ns: i64, names: &BTreeMap<Name, i64>) -> Result<()> {
    let name = job.identity.name.as_ref().and_then(|name| names.get(name)).copied().unwrap_or_default();
    let (row, after) = (Cell::Integer(job.row.cast_signed()), job.identity.attributes.after.clone());
    let (added, detail) = (Added::new(job.clone(), ns, name), job.detail);
    executor.ask(statement!("insert_job"), &added.identity_cells()).await?;
    executor.ask(statement!("insert_standing"), &added.state_cells()).await?;
    if added.row_to_index().is_some() {
        executor.ask(statement!("index_metadata"), &[row, row]).await?;
    }
    if !after.is_empty() {
        save_detail(executor, row, &detail).await?;
        let [ns, is_child, position] = [ns, 0, 1].map(Cell::Integer);
        executor.ask(statement!("save_links"), &[row, ns, is_child, position, Cell::Text(&sources(&after))]).await?;
        executor.ask(statement!("notify"), &[row]).await?;
    }
    Ok(())
}

async fn update(executor: &mut impl SqlExecutor, before: &Job, job: &Job) -> Result<()> {
    let (row, Job { identity, standing: job_state, detail, .. }) = (Cell::Integer(job.row.cast_signed()), job);
    if job != before {
        executor.ask(statement!("replace_standing"), &[&codec::state_cells(job_state)[..], &[row]].concat()).await?;
    }
    if *identity != before.identity {
        let texts = codec::identity_texts(identity);
        executor.ask(statement!("save_identity"), &codec::identity_cells(job.row, identity, &texts)).await?;
    }
    if identity.attributes.metadata != before.identity.attributes.metadata {
        executor.ask(statement!("prune_metadata"), &[Cell::Text(&format!("[{}]", job.row))]).await?;
        executor.ask(statement!("index_metadata"), &[row, row]).await?;
    }
    if let Some(lane) = identity.lane.as_ref().filter(|_| before.identity.lane.is_none()) {
        executor.ask(statement!("save_lane_name"), &[row, Cell::Text(lane.as_str())]).await?;
    }
    if job_state.state.is_final() && !before.standing.state.is_final() {
        let rows = format!("[{}]", job.row);
        executor.ask(statement!("update_links"), &[Cell::Text(&rows)]).await?;
        executor.ask(statement!("notify_linked"), &[Cell::Text(&rows)]).await?;
    }
    if *detail == before.detail { Ok(()) } else { save_detail(executor, row, detail).await }
}

async fn save_detail(executor: &mut impl SqlExecutor, row: Cell<'_>, detail: &Detail) -> Result<()> {
    if *detail == Detail::default() {
        return executor.ask(statement!("delete_detail"), &[row]).await.map(drop);
    }
    let exception = detail.exception.as_ref().map(serde_json::to_string).transpose();
    let exception = exception.map_err(|error| unreadable("an exception", error))?;
    let [wait, progress, output, exception] = [
        detail.wait.as_ref().map(Name::as_str),
        detail.progress.as_deref(),
        detail.output.as_ref().map(Json::as_str),
        exception.as_deref(),
    ]
    .map(|text| text.map_or(Cell::Null, Cell::Text));
    let started_at = detail.started_at.map_or(Cell::Null, |at| Cell::Integer(at.as_millis()));
    executor.ask(statement!("save_detail"), &[row, wait, progress, started_at, output, exception]).await.map(drop)
}
