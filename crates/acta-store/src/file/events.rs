//! The `events` of a queue file, including kinds of event that only a later release knows.

use std::collections::HashMap;

use acta_core::interface::Contents;
use acta_core::model::unknown::{Path, Step};
use acta_core::model::{Entry, is_known_event};
use acta_core::{JobId, Json};
use serde::Serialize;
use serde_json::value::RawValue;

use super::text::{self, Fields, ParseError};

/// Events of unknown kinds, each with its item and the number of that item's known events that precede it.
pub(super) type UnknownEvents = Vec<(Option<JobId>, usize, Json)>;

#[derive(Default)]
pub(super) struct Events {
    pub(super) history: Vec<Entry>,
    pub(super) of_unknown_kinds: UnknownEvents,
    /// The unknown members of the known events.
    pub(super) unknown_members: Vec<Path>,
}

/// Parses the array `events`. `rows` are the row numbers of the file's items.
pub(super) fn read(text: &str, events: &str, rows: &HashMap<JobId, u64>) -> Result<Events, ParseError> {
    let (mut read, mut counts) = (Events::default(), HashMap::<Option<u64>, usize>::new());
    for (index, part) in text::read::<Vec<&RawValue>>(text, events)?.into_iter().enumerate() {
        let mut fields: Fields<'_> = text::read(text, part.get())?;
        let id: Option<JobId> = fields.read(text, "item")?;
        let is_known = fields.read::<String>(text, "event")?.is_none_or(|kind| is_known_event(&kind));
        let parsed = is_known.then(|| text::read_known::<Entry>(text, part.get())).transpose()?;
        let row = id.as_ref().and_then(|id| rows.get(id)).copied();
        // The entry's item was removed from the file.
        if id.is_some() && row.is_none() {
            continue;
        }
        let count = counts.entry(row).or_default();
        let Some((entry, mut unknown)) = parsed else {
            read.of_unknown_kinds.push((id, *count, Json::trusted(part.get())));
            continue;
        };
        *count += 1;
        read.history.push(Entry { row, ..entry });
        unknown.retain(|path| !matches!(&path[..], [Step::Member(name)] if name == "item"));
        read.unknown_members.extend(text::below(&[Step::Member("events".into()), Step::Element(index)], unknown));
    }
    Ok(read)
}

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Event<'a> {
    Known {
        #[serde(skip_serializing_if = "Option::is_none")]
        item: Option<&'a JobId>,
        #[serde(flatten)]
        entry: &'a Entry,
    },
    Unknown(&'a Json),
}

/// All events, keeping the order of each item's events. `exists` says whether an item is still in the queue.
pub(super) fn merged<'a>(
    contents: &'a Contents,
    unknown: &'a UnknownEvents,
    exists: impl Fn(&str) -> bool,
) -> Vec<Event<'a>> {
    let mut before = HashMap::<_, Vec<_>>::new();
    for (item, count, event) in unknown {
        before.entry((item.as_ref(), *count)).or_default().push(Event::Unknown(event));
    }
    let (mut events, mut counts) = (Vec::new(), HashMap::<Option<u64>, usize>::new());
    for entry in &contents.history {
        let item = entry.row.and_then(|row| contents.jobs.get(&row)).map(|job| &job.identity.id);
        let count = counts.entry(entry.row).or_default();
        events.extend(before.remove(&(item, *count)).into_iter().flatten());
        events.push(Event::Known { item, entry });
        *count += 1;
    }
    for (item, count, _) in unknown.iter().filter(|(item, ..)| item.as_ref().is_none_or(|id| exists(id.as_str()))) {
        events.extend(before.remove(&(item.as_ref(), *count)).into_iter().flatten());
    }
    events
}
