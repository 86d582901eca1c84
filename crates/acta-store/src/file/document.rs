//! Reads and writes a queue file: the public items, followed by the ledger's metadata.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use acta_core::interface::{Common, Contents, ENTRY_TIMES, STEP_TIMES, holds_times};
use acta_core::model::unknown::{Step, Unknown};
use acta_core::model::{KeyRecord, Lane, Queue};
use acta_core::{Item, Job, JobId, Label, Namespace, QueueSettings, State, Timestamp};
use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::value::RawValue;

use super::events::{self, Event, UnknownEvents};
use super::job_record;
use super::metadata::{JobMetadata, MAX_NUMBER};
use super::reconcile;
use super::text::{self, Fields, Members, ParseError};

/// A deduplication key's record.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Key {
    item: JobId,
    state: State,
    digest: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expires_at: Option<Timestamp>,
}

/// A parsed queue file, with the repairs needed after a manual or incomplete edit.
#[derive(Debug)]
pub(super) struct Read {
    pub(super) contents: Contents,
    pub(super) repairs: Vec<String>,
    pub(super) kept: Kept,
}

/// Unknown data that [`Contents`] cannot hold, because it is not a direct member of the queue or of an item.
#[derive(Debug, Default)]
pub(super) struct Kept {
    members: Unknown,
    events: UnknownEvents,
}

impl Kept {
    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty() && self.events.is_empty()
    }
}

/// Parses the file of `namespace`. Items without a row number get one from `common`.
pub(super) fn read(namespace: &Namespace, common: &mut Common, now: Timestamp, text: &str) -> Result<Read, ParseError> {
    let mut members: Fields<'_> = text::read(text, text)?;
    let Some(items) = members.take(text, "items")? else {
        return Err(ParseError::at(text, text.trim_start(), "missing field \"items\""));
    };
    let items_part = items;
    let items: Vec<Fields<'_>> = text::read(text, items_part)?;
    let start_of = |index: usize| {
        let parts: Vec<&RawValue> = text::read(text, items_part).unwrap_or_default();
        parts.get(index).map_or(items_part, |part| part.get())
    };
    let mut repairs = Vec::new();
    let paused = members.read(text, "paused")?.unwrap_or_default();
    let settings: QueueSettings = members.read(text, "settings")?.unwrap_or_default();
    let paused_lanes: BTreeSet<Label> = members.read(text, "pausedLanes")?.unwrap_or_default();
    let mut metadata: BTreeMap<JobId, JobMetadata> = members.read(text, "ledger")?.unwrap_or_default();
    let keys: BTreeMap<Label, Key> = members.read(text, "keys")?.unwrap_or_default();
    let events = members.take(text, "events")?;
    let mut contents = Contents::new(Queue { namespace: namespace.clone(), settings, paused });
    let mut unknown_paths = members.take_unknown_inside();
    contents.foreign.of_queue = members.into_unknown();

    let mut read = Vec::with_capacity(items.len());
    let mut rows: HashMap<JobId, u64> = HashMap::with_capacity(items.len());
    for (index, mut fields) in items.into_iter().enumerate() {
        let Some(id) = fields.read::<JobId>(text, "id")? else {
            return Err(ParseError::at(text, start_of(index), "the item has no \"id\""));
        };
        if rows.insert(id.clone(), 0).is_some() {
            return Err(ParseError::at(text, start_of(index), format!("duplicate id {id}")));
        }
        let aside = metadata.remove(&id).unwrap_or_default();
        if [aside.row, aside.place].into_iter().flatten().any(|number| number > MAX_NUMBER) {
            return Err(ParseError::at(
                text,
                start_of(index),
                format!("a number in the \"ledger\" field of {id} is out of range"),
            ));
        }
        let job = job_record::read(&contents.queue, text, &id, &mut fields, &aside, now, &mut repairs)?;
        let inside = fields.take_unknown_inside();
        if !inside.is_empty() {
            unknown_paths.extend(text::below(&[Step::Member("items".into()), Step::Element(index)], inside));
        }
        read.push((job, aside, fields.into_unknown()));
    }
    repairs.extend(reconcile::number(namespace, common, read.iter_mut().map(|(job, aside, _)| (job, &*aside))));
    let (mut jobs, mut keyless, mut leaders) = (Vec::with_capacity(read.len()), BTreeSet::new(), BTreeSet::new());
    for (job, aside, mut unknown) in read {
        unknown.extend(aside.entry_times.into_iter().map(|times| (ENTRY_TIMES.to_owned(), times)));
        unknown.extend(aside.step_times.into_iter().map(|times| (STEP_TIMES.to_owned(), times)));
        if let Some(row) = rows.get_mut(&job.identity.id) {
            *row = job.row;
        }
        if !unknown.is_empty() {
            contents.foreign.of_jobs.insert(job.row, unknown);
        }
        keyless.extend(aside.key_passed.then_some(job.row));
        leaders.extend(aside.leads_lane.then_some(job.row));
        if !aside.signals.is_empty() {
            contents.signals.insert(job.row, aside.signals);
        }
        if !aside.steps.is_empty() {
            contents.steps.insert(job.row, aside.steps);
        }
        jobs.push((job.row, job));
    }
    contents.jobs = jobs.into_iter().collect();
    let events = events.map(|events| events::read(text, events, &rows)).transpose()?.unwrap_or_default();
    contents.history = events.history;
    unknown_paths.extend(events.unknown_members);
    let kept = Kept { members: Unknown::at(text, &unknown_paths), events: events.of_unknown_kinds };
    for (key, record) in keys {
        let Key { item: id, state, digest, expires_at } = record;
        contents.keys.insert(key, KeyRecord { id, state, digest, expires_at });
    }
    repairs.extend(reconcile::keys(&mut contents, &rows, &keyless, now));
    repairs.extend(reconcile::lanes(&mut contents, &paused_lanes, &leaders, now));
    Ok(Read { contents, repairs, kept })
}

fn stored_key(record: &KeyRecord) -> Key {
    let KeyRecord { id, state, digest, expires_at } = record.clone();
    Key { item: id, state, digest, expires_at }
}

/// Serialises a namespace, including the data that a later release wrote to its file.
pub(super) fn write(contents: &Contents, kept: &Kept) -> serde_json::Result<Vec<u8>> {
    let ids = LazyCell::new(|| contents.jobs.values().map(|job| job.identity.id.as_str()).collect::<HashSet<_>>());
    let events = events::merged(contents, &kept.events, |id| ids.contains(id));
    text::write(&Document(contents, events), &kept.members, &|path| match path {
        ["settings" | "ledger"] => true,
        ["ledger", id] | ["ledger", id, "attributes"] => ids.contains(id),
        _ => false,
    })
}

struct Document<'a>(&'a Contents, Vec<Event<'a>>);

#[derive(Serialize)]
struct ItemRecord<'a> {
    #[serde(flatten)]
    item: Item,
    #[serde(flatten)]
    unknown: Members<'a>,
}

impl Serialize for Document<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Contents { queue, jobs, lanes, keys, signals, steps, foreign, .. } = self.0;
        let mut in_order: Vec<&Job> = jobs.values().collect();
        in_order.sort_by_key(|job| job.standing.place);
        let mut map = serializer.serialize_map(None)?;
        // A job's unknown members come before its times.
        let members = |job: &Job| {
            let members = foreign.of_jobs.get(&job.row).map_or(&[][..], Vec::as_slice);
            members.split_at(members.partition_point(|(name, _)| !holds_times(name)))
        };
        let record =
            |job: &&Job| ItemRecord { item: Item::new(&queue.namespace, job), unknown: Members(members(job).0) };
        map.serialize_entry("items", &in_order.iter().map(record).collect::<Vec<_>>())?;
        if queue.paused {
            map.serialize_entry("paused", &true)?;
        }
        if queue.settings != QueueSettings::default() {
            map.serialize_entry("settings", &queue.settings)?;
        }
        let paused: BTreeSet<&Label> =
            lanes.values().filter(|lane: &&Lane| lane.paused).map(|lane| &lane.name).collect();
        if !paused.is_empty() {
            map.serialize_entry("pausedLanes", &paused)?;
        }
        let (mut metadata, mut begun_lanes) = (BTreeMap::new(), BTreeSet::new());
        for job in in_order {
            let mut aside = job_record::aside(queue, job);
            aside.leads_lane =
                job.standing.lane.is_some_and(|lane| !begun_lanes.insert(lane)) && job.standing.state.is_head();
            aside.key_passed = reconcile::has_passed_key(self.0, job);
            aside.signals = signals.get(&job.row).cloned().unwrap_or_default();
            aside.steps = steps.get(&job.row).cloned().unwrap_or_default();
            for (name, times) in members(job).1 {
                if name == ENTRY_TIMES { &mut aside.entry_times } else { &mut aside.step_times }.push(times.clone());
            }
            if aside != JobMetadata::default() {
                metadata.insert(&job.identity.id, aside);
            }
        }
        if !metadata.is_empty() {
            map.serialize_entry("ledger", &metadata)?;
        }
        let keys: BTreeMap<&Label, Key> = keys.iter().map(|(key, record)| (key, stored_key(record))).collect();
        if !keys.is_empty() {
            map.serialize_entry("keys", &keys)?;
        }
        if !self.1.is_empty() {
            map.serialize_entry("events", &self.1)?;
        }
        for (name, value) in &foreign.of_queue {
            map.serialize_entry(name, value)?;
        }
        map.end()
    }
}
