//! Gives a job back the signals of the calls that its handler has dropped, such as the loser of a race.
//!
//! The ledger may have bound signals to such a call before the handler dropped it. They become the job's oldest kept
//! signals again. Every such call gets a [`StepName::Returned`], so that no later run gets any signal there.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::signals::End;
use super::{Resolver, WaitAnswer};
use crate::interface::{Claimant, Operated};
use crate::model::StepTimes;
use crate::model::steps::{MAX_SAVED_NAME, StepName};
use crate::rules::{Rows, Rules};
use crate::value::{Error, JobId, Json, Name, Result, check_size};

/// An entry of the log, with its payload.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Logged {
    pub(super) signal: Name,
    #[serde(default = "Json::null")]
    pub(super) payload: Json,
    #[serde(default)]
    timed_out: bool,
}

impl Resolver<'_> {
    /// The answer of the call with this key, if the handler has dropped it.
    pub(super) fn abandoned(&self, key: &str) -> Result<Option<WaitAnswer>> {
        let Some(after_ms) = self.get(StepName::Returned(key))? else { return Ok(None) };
        let place = match key.split_once(':') {
            Some(("inbox", id)) => StepName::Inbox(id),
            other => StepName::Begun(other.unwrap_or_default().1),
        };
        Ok(Some(WaitAnswer { abandoned_after: Some(after_ms), ..WaitAnswer::reaching(place) }))
    }
}

impl<R: Rows> Rules<'_, R> {
    /// See [`Amendment::ReturnSignals`](crate::interface::Amendment::ReturnSignals).
    pub(crate) fn return_signals(
        &mut self,
        id: &JobId,
        claimant: &Claimant,
        keys: &[String],
        after_ms: u64,
    ) -> Result<Operated> {
        let (row, job) = self.held(id, claimant)?;
        let (mut notes, mut signals) = (BTreeSet::new(), Vec::new());
        for key in keys {
            let note = StepName::Returned(key).to_string();
            if self.rows.step(row, &note)?.is_none() && notes.insert(note.clone()) {
                self.rows.step_counts(row)?.check_room_for(&note)?;
                check_size("length of a key", note.len(), MAX_SAVED_NAME)?;
                signals.extend(self.signals_of(row, key)?);
            }
        }
        signals.sort_by_key(|(number, _)| *number);
        self.keep_first(row, signals.into_iter().map(|(_, logged)| (logged.signal, logged.payload)).collect())?;
        let times = StepTimes::saved_by(&job, None, self.now);
        for note in &notes {
            self.rows.save_step(row, note, &Json::trusted(after_ms.to_string()), times)?;
        }
        Ok(Operated { state: job.state, changed: !notes.is_empty(), cancel_requested: job.cancel_requested })
    }

    /// The signals that are bound to the call with this key, each with its number in the log.
    fn signals_of(&mut self, row: u64, key: &str) -> Result<Vec<(usize, Logged)>> {
        let entries: Vec<String> = match key.split_once(':') {
            Some(("signal", id)) => self.read::<End>(row, StepName::Ended(id))?.map_or_default(|end| vec![end.step]),
            Some(("inbox", id)) => self.read(row, StepName::Inbox(id))?.unwrap_or_default(),
            _ => return Err(Error::invalid("key", key, "is not that of a wait for a signal or of a take")),
        };
        let mut signals = Vec::new();
        for entry in entries.iter().map(|entry| StepName::parse(entry)) {
            let logged = self.read::<Logged>(row, entry)?.filter(|logged| !logged.timed_out);
            signals.extend(entry.parts().1.parse().ok().zip(logged));
        }
        Ok(signals)
    }

    fn read<T: DeserializeOwned>(&mut self, row: u64, step: StepName<'_>) -> Result<Option<T>> {
        let name = step.to_string();
        self.rows.step(row, &name)?.map(|value| super::parse(&name, &value)).transpose()
    }

    /// Keeps these signals ahead of the others of their names.
    fn keep_first(&mut self, row: u64, mut signals: Vec<(Name, Json)>) -> Result<()> {
        let names: BTreeSet<_> = signals.iter().map(|(name, _)| name.clone()).collect();
        for name in names {
            let later = self.rows.pop_signals(row, &name, usize::MAX, usize::MAX)?;
            signals.extend(later.into_iter().map(|payload| (name.clone(), payload)));
        }
        signals.iter().try_for_each(|(name, payload)| self.rows.push_signal(row, name, payload))
    }
}
