//! Reads for the rules in sets. The first read of a kind, such as a key, loads that kind for all announced jobs.

use std::collections::{BTreeSet, HashMap};

use acta_core::model::steps::StepCounts;
use acta_core::model::{KeyRecord, Lane, LaneNumber, LinkStatus};
use acta_core::{Identity, JobId, JobState, Label, Result, State};
use tokio_postgres::Row;

use super::known::{KnownLinks, Linkage, Obstacle, Prefetched};
use super::{PgRows, most};
use crate::postgres::codec::{self, STATE_WIDTH, get};
use crate::postgres::session::{params, statement};

impl Prefetched {
    /// This row, and the announced ones that follow it.
    fn starting_at(&self, row: u64) -> Vec<i64> {
        let row = row.cast_signed();
        let index = self.announced.iter().position(|announced| *announced == row);
        index.map_or_else(|| vec![row], |index| self.announced[index..].to_vec())
    }

    fn announced_outlines(&self) -> impl Iterator<Item = &Identity> {
        self.announced.iter().filter_map(|row| self.outlines.get(&row.cast_unsigned()))
    }

    /// Keeps a job from the columns `{STATE}, {OUTLINE}`.
    fn keep(&mut self, found: &Row, from: usize) -> Result<(u64, JobState)> {
        let ((row, job_state), outline) =
            (codec::row_and_state(found, from)?, codec::identity(found, from + STATE_WIDTH)?);
        self.rows.insert(outline.id.clone(), row);
        self.outlines.insert(row, outline);
        self.states.insert(row, job_state.clone());
        Ok((row, job_state))
    }
}

/// Decodes rows whose first column is a job's row number.
fn by_row<T>(rows: &[Row], decode: impl Fn(&Row) -> Result<T>) -> Result<HashMap<u64, T>> {
    rows.iter().map(|row| Ok((codec::number(row, 0)?, decode(row)?))).collect()
}

impl PgRows<'_> {
    /// Loads those of these jobs that exist, and returns their rows.
    pub(crate) fn load_jobs(&mut self, ids: &[&JobId]) -> Result<Vec<i64>> {
        let (rows, ids): (Vec<_>, Vec<_>) = ids.iter().map(|id| (id.row().map(u64::cast_signed), id.as_str())).unzip();
        let found =
            self.db()?.all(statement!("find"), params![self.ns => INT4, rows => INT8_ARRAY, ids => TEXT_ARRAY])?;
        found.iter().map(|job| Ok(self.known.keep(job, 0)?.0.cast_signed())).collect()
    }

    pub(crate) fn announce_jobs(&mut self, ids: &[&JobId]) -> Result<()> {
        self.known = Prefetched::default();
        self.known.announced = self.load_jobs(ids)?;
        Ok(())
    }

    /// Runs a statement for this row and the announced ones after it.
    fn starting_at(&self, sql: &str, row: u64) -> Result<Vec<Row>> {
        self.db()?.all(sql, params![self.known.starting_at(row) => INT8_ARRAY])
    }

    pub(crate) fn load_identities(&mut self, row: u64) -> Result<()> {
        let rows = self.starting_at(statement!("identities"), row)?;
        self.known.identities = by_row(&rows, |row| codec::identity(row, 1))?;
        Ok(())
    }

    pub(crate) fn load_details(&mut self, row: u64) -> Result<()> {
        let rows = self.starting_at(statement!("details"), row)?;
        self.known.details = by_row(&rows, |row| codec::detail(row, 1))?;
        Ok(())
    }

    pub(crate) fn load_step_names(&mut self, row: u64) -> Result<()> {
        let rows = self.starting_at(statement!("step_names"), row)?;
        self.known.step_names = by_row(&rows, |row| get(row, 1))?;
        Ok(())
    }

    pub(crate) fn load_step_counts(&mut self, row: u64) -> Result<()> {
        let rows = self.starting_at(statement!("step_counts"), row)?;
        let counts = |of_kinds: Vec<i32>| std::array::from_fn(|kind| of_kinds[kind].unsigned_abs() as usize);
        self.known.step_counts = by_row(&rows, |row| Ok(StepCounts(counts(get(row, 1)?))))?;
        Ok(())
    }

    /// The owners of these keys, and of the announced jobs' keys.
    pub(crate) fn known_keys(&mut self, wanted: &[&Label]) -> Result<HashMap<Label, Option<KeyRecord>>> {
        let is_first = self.known.keys.is_none();
        let own = self.known.announced_outlines().filter(|_| is_first).filter_map(|job| job.dedup_key.clone());
        let own: Vec<Label> = own.collect();
        let known = self.known.keys.get_or_insert_default();
        let mut keys: HashMap<_, _> =
            wanted.iter().filter_map(|key| Some(((*key).clone(), known.get(*key)?.clone()))).collect();
        let missing: BTreeSet<_> = wanted.iter().copied().filter(|key| !keys.contains_key(*key)).chain(&own).collect();
        if !missing.is_empty() {
            let mut records = crate::postgres::deliver::key_records(self.db()?, self.ns, missing.iter().copied())?;
            // A key without a job exists only to be locked.
            records.retain(|_, record| !record.id.as_str().is_empty());
            keys.extend(
                wanted
                    .iter()
                    .filter(|key| missing.contains(*key))
                    .map(|key| ((*key).clone(), records.get(*key).cloned())),
            );
            self.known
                .keys
                .get_or_insert_default()
                .extend(own.iter().map(|key| (key.clone(), records.get(key).cloned())));
        }
        Ok(keys)
    }

    /// The lanes of the announced jobs.
    pub(crate) fn known_lanes(&mut self) -> Result<&mut HashMap<LaneNumber, Lane>> {
        if self.known.lanes.is_none() {
            let names: BTreeSet<_> = self.known.announced_outlines().filter_map(|job| job.lane.as_ref()).collect();
            let names: Vec<_> = names.into_iter().map(ToString::to_string).collect();
            if !names.is_empty() {
                let rows = self.db()?.all(statement!("named_lanes"), params![self.ns => INT4, names => TEXT_ARRAY])?;
                let lanes = rows.iter().map(|row| codec::lane(row).map(|lane| (lane.number, lane)));
                self.known.lanes = Some(lanes.collect::<Result<_>>()?);
            }
        }
        Ok(self.known.lanes.get_or_insert_default())
    }

    /// The first blocked member of a lane, or `None` if that is not known.
    pub(crate) fn known_next(&mut self, lane: LaneNumber) -> Result<Option<(u64, JobState)>> {
        if self.known.horizons.is_none() {
            self.known.horizons = Some(self.load_blocked()?);
        }
        let Some(horizon) = self.known.horizons.as_ref().and_then(|lanes| lanes.get(&lane)) else { return Ok(None) };
        let is_next = |job: &JobState| job.lane == Some(lane) && job.state == State::Blocked && job.place <= *horizon;
        let blocked = self.known.states.iter().filter(|(_, job)| is_next(job));
        Ok(blocked.min_by_key(|(_, job)| job.place).map(|(row, job)| (*row, job.clone())))
    }

    /// Loads as many blocked members of each lane as the announced jobs can make way for. Returns the last positions.
    fn load_blocked(&mut self) -> Result<HashMap<LaneNumber, u64>> {
        let mut counts = HashMap::<&Label, i64>::new();
        let names: Vec<Label> = self.known.announced_outlines().filter_map(|job| job.lane.clone()).collect();
        for name in &names {
            *counts.entry(name).or_default() += 1;
        }
        let count_of = |lane: &Lane| Some((lane.number.0.cast_signed(), *counts.get(&lane.name)?));
        let (lanes, counts): (Vec<_>, Vec<_>) = self.known_lanes()?.values().filter_map(count_of).unzip();
        let mut horizons = HashMap::new();
        if !lanes.is_empty() {
            for found in self.db()?.all(statement!("blocked"), params![lanes => INT8_ARRAY, counts => INT8_ARRAY])? {
                let (row, job) = codec::row_and_state(&found, 0)?;
                horizons.extend(job.lane.map(|lane| (lane, job.place)));
                self.known.states.insert(row, job);
            }
        }
        Ok(horizons)
    }

    pub(crate) fn linkage(&mut self, row: u64) -> Result<Linkage> {
        if let Some(known) = self.known.links.linkages.get(&row) {
            return Ok(known.clone());
        }
        let decode = |row: &Row| {
            Ok(Linkage {
                parent: get::<Option<i64>>(row, 1)?.map(i64::cast_unsigned),
                has_order: get(row, 2)?,
                has_children: get(row, 3)?,
                keyed_child: get::<Option<&str>>(row, 4)?.map(JobId::trusted),
            })
        };
        let found = by_row(&self.starting_at(statement!("linkages"), row)?, decode)?;
        let linkage = found.get(&row).cloned().unwrap_or_default();
        if self.known.announced.contains(&row.cast_signed()) {
            self.known.links.linkages = found;
        }
        Ok(linkage)
    }

    /// Whether a job's workflow needs it.
    pub(crate) fn is_needed_by_workflow(&mut self, row: u64) -> Result<bool> {
        self.lock_out_links(row)?;
        if self.known.links.are_needed.is_none() && !self.linkage(row)?.is_linked() {
            return Ok(false);
        }
        let rows = match &self.known.links.are_needed {
            Some(known) if known.contains_key(&row) => return Ok(known[&row]),
            Some(_) => vec![row.cast_signed()],
            None => self.known.starting_at(row),
        };
        let found = self.db()?.all(statement!("are_needed"), params![rows => INT8_ARRAY])?;
        let known = self.known.links.are_needed.get_or_insert_default();
        known.extend(by_row(&found, |row| get::<bool>(row, 1))?);
        Ok(known.get(&row) == Some(&true))
    }

    /// What keeps a job from running: its dependencies in order, and its parent.
    pub(crate) fn obstacles(&mut self, row: u64) -> Result<&[Obstacle]> {
        if !self.known.links.obstacles.contains_key(&row) {
            self.flush_links()?;
            let mut obstacles: HashMap<_, _> =
                self.known.starting_at(row).into_iter().map(|row| (row.cast_unsigned(), Vec::new())).collect();
            for found in self.starting_at(statement!("obstacles"), row)? {
                let (id, status) = (JobId::trusted(get::<&str>(&found, 2)?), get::<Option<i16>>(&found, 3)?);
                let obstacle = Obstacle { row: get(&found, 1)?, id, status: status.map(LinkStatus::from_code) };
                obstacles.entry(codec::number(&found, 0)?).or_default().push(obstacle);
            }
            self.known.links.obstacles = obstacles;
        }
        Ok(&self.known.links.obstacles[&row])
    }

    /// Keeps other transactions from adding dependents to a job, and to the announced ones.
    fn lock_out_links(&mut self, row: u64) -> Result<()> {
        if !(self.known.are_links_locked_out && self.known.announced.contains(&row.cast_signed())) {
            let rows = [&self.known.announced[..], &[row.cast_signed()]].concat();
            self.db()?.defer(statement!("lock_out_links"), params![rows => INT8_ARRAY])?;
            self.known.are_links_locked_out = true;
            self.known.links = KnownLinks::default();
        }
        Ok(())
    }

    /// Lists lanes, and loads their fronts and pauses.
    pub(crate) fn load_lanes(&mut self, after: &str, limit: usize) -> Result<Vec<Lane>> {
        /// The number of a lane's own columns.
        const WIDTH: usize = 4;
        let mut lanes = Vec::new();
        for row in self.db()?.all(statement!("lanes"), params![self.ns => INT4, after => TEXT, most(limit) => INT8])? {
            let (lane, has_front) = (codec::lane(&row)?, get::<Option<i64>>(&row, WIDTH)?.is_some());
            let front = has_front.then(|| self.known.keep(&row, WIDTH)).transpose()?;
            self.known.fronts.insert(lane.number, front);
            lanes.push(lane);
        }
        let paused: Vec<_> = lanes.iter().filter(|lane| lane.paused).map(|lane| lane.name.as_str()).collect();
        if !paused.is_empty() {
            for row in self.db()?.all(statement!("lane_holds"), params![self.ns => INT4, paused => TEXT_ARRAY])? {
                let entry = codec::entry(&row)?;
                self.known.holds.extend(entry.lane.clone().map(|lane| (lane, entry)));
            }
        }
        self.known.lanes = Some(lanes.iter().map(|lane| (lane.number, lane.clone())).collect());
        Ok(lanes)
    }
}
