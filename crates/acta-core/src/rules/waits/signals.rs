//! Binds the entries of a job's log of signals and timeouts to waits, each to at most one.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::returns::Logged;
use super::{PendingWait, Resolver, SavedSteps, WaitAnswer, WaitCall};
use crate::interface::Signal;
use crate::model::steps::{StepKind, StepName, short};
use crate::model::waits::{is_reserved, signal_of};
use crate::value::{Error, Name, Result, Timestamp};

/// A job with more free entries than this gets signals that it never takes. Listing them in each note would add up.
const MAX_BOOKMARKED: usize = 16;

/// An entry of the log, without its payload.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Entry {
    pub(super) signal: String,
    #[serde(default)]
    pub(super) timed_out: bool,
    #[serde(skip)]
    pub(super) number: usize,
    #[serde(skip)]
    step: String,
    #[serde(skip)]
    is_taken: bool,
}

/// The entry that has ended a wait.
#[derive(Serialize, Deserialize)]
pub(super) struct End {
    pub(super) step: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    bookmark: Option<Bookmark>,
}

/// The state of the log after a wait has ended and left entries free, so that the next need not read the taken ones.
#[derive(Default, Serialize, Deserialize)]
struct Bookmark {
    /// How many entries it had.
    length: usize,
    /// The numbers of those that no wait had taken.
    free: Vec<usize>,
}

impl End {
    /// `free` has the entries that stay free in a log of this `length`.
    pub(super) fn new(step: String, length: usize, free: Vec<usize>) -> Self {
        Self { step, bookmark: (1..=MAX_BOOKMARKED).contains(&free.len()).then_some(Bookmark { length, free }) }
    }
}

pub(super) fn check_not_reserved(signal: &Name) -> Result<()> {
    if is_reserved(signal.as_str()) {
        return Err(Error::invalid("signal", signal.as_str(), "is reserved for the ledger; choose another name"));
    }
    Ok(())
}

/// The signals that have woken a job, and that no wait has taken since.
pub fn unread_in_log(steps: &SavedSteps) -> Result<Vec<Signal>> {
    let (resolver, mut unread) = (Resolver::new(steps, Timestamp::default()), Vec::new());
    if resolver.binds_entries() {
        for entry in resolver.free_entries()?.1.iter().filter(|entry| !entry.timed_out) {
            let logged = resolver.get(StepName::parse(&entry.step))?;
            unread.extend(logged.map(|Logged { signal, payload, .. }| Signal { name: signal, payload }));
        }
    }
    Ok(unread)
}

impl Resolver<'_> {
    pub(super) fn signal(&mut self, call: &WaitCall, signal: &Name, asked: Option<Timestamp>) -> Result<WaitAnswer> {
        check_not_reserved(signal)?;
        let mut id = call.signal_id(signal)?;
        if [StepName::Ended(&id), StepName::Begun(&id)].map(|step| self.has(step)) == [false, false] {
            id = self.take_over_signal(call, &id, signal.as_str())?.unwrap_or(id);
        }
        if let Some(answer) = self.ended(&id)? {
            return Ok(answer);
        }
        let (begun, (length, free)) = (StepName::Begun(&id), self.free_entries()?);
        let is_new = !self.has(begun);
        let Some(step) = self.choose_entry(&id, signal.as_str(), &free, asked.is_some())? else {
            let pending = Some(PendingWait { signal: Some(signal.clone()), until: self.mark(call, begun, asked)? });
            return Ok(WaitAnswer { pending, is_new, ..WaitAnswer::reaching(begun) });
        };
        self.note_place(call, begun)?;
        let left = free.iter().filter(|entry| self.keeps_bookmarks && entry.step != step);
        let left = left.map(|entry| entry.number).collect();
        let end = self.keep(StepName::Ended(&id), End::new(step, length, left))?;
        Ok(WaitAnswer { is_new, ..ended(&id, end) })
    }

    /// The answer of the wait with this id, if it has ended.
    pub(super) fn ended(&self, id: &str) -> Result<Option<WaitAnswer>> {
        Ok(self.get(StepName::Ended(id))?.map(|end| ended(id, end)))
    }

    fn entry(&self, number: usize) -> Result<Option<Entry>> {
        let step = StepName::Entry(&number.to_string()).to_string();
        Ok(self.get::<Entry>(StepName::parse(&step))?.map(|entry| Entry { number, step, ..entry }))
    }

    /// The whole log, oldest first.
    fn entries(&self) -> Result<Vec<Entry>> {
        let mut taken = BTreeSet::new();
        for name in self.names().filter(|name| matches!(name, StepName::Ended(_))) {
            taken.extend(self.get::<End>(name)?.map(|end| end.step));
        }
        let mut entries = Vec::new();
        while let Some(entry) = self.entry(entries.len() + 1)? {
            entries.push(Entry { is_taken: taken.contains(&entry.step), ..entry });
        }
        Ok(entries)
    }

    /// The length of the log, and its entries that no wait has taken, oldest first.
    pub(super) fn free_entries(&self) -> Result<(usize, Vec<Entry>)> {
        let length = self.last(StepKind::Entry).map_or(0, |(_, count)| count);
        let bookmark = match self.last(StepKind::End) {
            // Each wait has taken one entry. If there were no more by then, they have left none free.
            Some((end, ends)) if ends >= length || !self.precedes(StepName::Entry(&(ends + 1).to_string()), end) => {
                Some(Bookmark { length: ends, free: Vec::new() })
            }
            Some((end, _)) => self.get::<End>(end)?.and_then(|end| end.bookmark),
            None => self.excerpt.map(|_| Bookmark::default()),
        };
        let Some(Bookmark { length: earlier, free }) = bookmark else {
            let entries = self.entries()?;
            return Ok((entries.len(), entries.into_iter().filter(|entry| !entry.is_taken).collect()));
        };
        let numbers = free.into_iter().chain(earlier.saturating_add(1)..=length);
        Ok((length, numbers.filter_map(|number| self.entry(number).transpose()).collect::<Result<_>>()?))
    }

    /// The steps of the signals that no wait has taken, by the short name of the signal.
    pub(super) fn free_payloads(&self) -> Result<BTreeMap<String, Vec<String>>> {
        let mut free = BTreeMap::<_, Vec<_>>::new();
        for entry in self.free_entries()?.1.into_iter().filter(|entry| !entry.timed_out) {
            free.entry(short(&entry.signal)).or_default().push(entry.step);
        }
        Ok(free)
    }

    /// The free entry that ends a wait. The log also has the timeouts of other branches and of removed waits.
    fn choose_entry(&self, id: &str, signal: &str, free: &[Entry], has_timeout: bool) -> Result<Option<String>> {
        let mut free = free.iter().filter(|entry| entry.signal == signal);
        let payload = free.clone().find(|entry| !entry.timed_out);
        let chosen = match self.get::<Option<Timestamp>>(StepName::Begun(id))? {
            Some(Some(until)) if until <= self.now => payload.or_else(|| free.next_back()),
            // Release 0.2 saved no deadlines, so the timeouts of a signal that has none are those of its waits.
            None if has_timeout
                && free.clone().any(|entry| entry.timed_out)
                && !self.names().any(|name| matches!(name, StepName::Begun(id) if signal_of(id) == short(signal))) =>
            {
                // A timeout from before a taken entry belongs to an earlier wait.
                let last_taken = self.entries()?.into_iter().rfind(|entry| entry.signal == signal && entry.is_taken);
                let last_taken = last_taken.map_or(0, |entry| entry.number);
                free.find(|entry| !entry.timed_out || entry.number > last_taken)
            }
            _ => payload,
        };
        Ok(chosen.map(|entry| entry.step.clone()))
    }
}

fn ended(id: &str, End { step, .. }: End) -> WaitAnswer {
    WaitAnswer { entry: Some(step.clone()), ..WaitAnswer::reaching(StepName::Begun(id)).and(step) }
}
