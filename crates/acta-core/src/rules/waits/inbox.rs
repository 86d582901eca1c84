//! Takes all the signals of one name that have arrived, without waiting.
//!
//! One commit saves a [`StepName::Inbox`], moves the signals to the log, and gives each the [`StepName::Ended`] that a
//! wait would. So no wait gets them again, and a restart from the take discards them as it does those of a wait.

use super::signals::{End, check_not_reserved};
use super::{Resolver, WaitAnswer, WaitCall};
use crate::interface::{Claimant, Operated, Take};
use crate::model::StepTimes;
use crate::model::steps::{StepCounts, StepKind, StepName};
use crate::model::waits::taken_id;
use crate::rules::{Rows, Rules};
use crate::value::{JobId, Json, Name, Result};

/// The most kept signals that one call takes. The others stay for the next.
const MAX_SIGNALS: usize = 1_000;
/// A call takes no further signal once their payloads have this size.
const MAX_BYTES: usize = 16 << 20;

impl Resolver<'_> {
    pub(super) fn inbox(&mut self, call: &WaitCall, signal: &Name) -> Result<WaitAnswer> {
        check_not_reserved(signal)?;
        let id = call.signal_id(signal)?;
        if let Some(answer) = self.taken(&id)? {
            return Ok(self.with_values(answer));
        }
        self.note_place(call, StepName::Inbox(&id))?;
        let mut take = Take { id, signal: signal.clone(), logged: Vec::new(), left: Vec::new() };
        for entry in self.free_entries()?.1 {
            let is_own = entry.signal == signal.as_str() && !entry.timed_out;
            if is_own { &mut take.logged } else { &mut take.left }.push(entry.number);
        }
        Ok(WaitAnswer { take: Some(take), is_new: true, ..WaitAnswer::default() })
    }

    /// The answer of the take with this id, if it is saved.
    pub(super) fn taken(&self, id: &str) -> Result<Option<WaitAnswer>> {
        let note = StepName::Inbox(id);
        let Some(entries) = self.get::<Vec<String>>(note)? else { return Ok(None) };
        let reached = entries.iter().cloned().fold(WaitAnswer::reaching(note), WaitAnswer::and);
        Ok(Some(WaitAnswer { entries, ..reached }))
    }

    pub(super) fn with_values(&self, answer: WaitAnswer) -> WaitAnswer {
        let entry_values = answer.entries.iter().filter_map(|entry| self.value(entry).cloned()).collect();
        WaitAnswer { entry_values, ..answer }
    }
}

impl<R: Rows> Rules<'_, R> {
    /// See [`Amendment::TakeSignals`](crate::interface::Amendment::TakeSignals).
    pub(crate) fn take_signals(&mut self, id: &JobId, claimant: &Claimant, take: &Take) -> Result<Operated> {
        let (row, job) = self.held(id, claimant)?;
        let note = StepName::Inbox(&take.id).to_string();
        let done = |changed| Operated { state: job.state, changed, cancel_requested: job.cancel_requested };
        if self.rows.step(row, &note)?.is_some() {
            return Ok(done(false));
        }
        let counts = self.rows.step_counts(row)?;
        let payloads = self.rows.pop_signals(row, &take.signal, room_for_signals(counts)?, MAX_BYTES)?;
        let (earlier, times) = (counts.of(StepKind::Entry), StepTimes::saved_by(&job, None, self.now));
        let length = earlier + payloads.len();
        let numbers = take.logged.iter().copied().chain(earlier + 1..=length);
        let entries: Vec<_> = numbers.map(|number| StepName::Entry(&number.to_string()).to_string()).collect();
        self.rows.save_step(row, &note, &Json::trusted(serde_json::json!(entries).to_string()), times)?;
        for payload in &payloads {
            self.log_wait(row, &take.signal, Some(payload), times)?;
        }
        let count = entries.len();
        for (nth, step) in (1..).zip(entries) {
            let end = End::new(step, length, if nth == count { take.left.clone() } else { Vec::new() });
            let name = StepName::Ended(&taken_id(&take.id, nth)).to_string();
            self.rows.save_step(row, &name, &Json::trusted(serde_json::json!(end).to_string()), times)?;
        }
        Ok(done(true))
    }
}

/// How many kept signals a take can move to a job with these steps. It is refused if there is no room for even one.
fn room_for_signals(mut counts: StepCounts) -> Result<usize> {
    let names = [StepName::Entry(""), StepName::Ended("")].map(|name| name.to_string());
    counts.add(&StepName::Inbox("").to_string());
    for room in 0..MAX_SIGNALS {
        for name in &names {
            match counts.check_room_for(name) {
                Ok(()) => counts.add(name),
                Err(error) => return if room == 0 { Err(error) } else { Ok(room) },
            }
        }
    }
    Ok(MAX_SIGNALS)
}
