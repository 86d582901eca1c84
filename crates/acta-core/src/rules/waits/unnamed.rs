//! Lets named waits take over the unnamed ones that releases up to 0.5 have stored.
//!
//! Unnamed waits were numbered in the order of their calls. So a named wait that has saved nothing takes the next one of
//! its kind, and records that in a [`StepName::Named`].

use std::collections::BTreeSet;

use serde::Deserialize;

use super::{Resolver, WaitCall};
use crate::model::steps::{StepName, short};
use crate::model::waits::woken_note;
use crate::value::{Result, Timestamp};

/// A stored unnamed sleep. Several could have one number, if the handler had changed or had branches.
#[derive(Deserialize)]
struct Slot {
    /// The duration that it first asked for. Release 0.2 did not save that.
    ms: Option<i64>,
    /// `<count>:<step>`, if it is inside a step.
    inside: Option<String>,
    until: Timestamp,
}

impl Resolver<'_> {
    /// The saved steps of the unnamed waits that have been taken over.
    pub(super) fn taken_over(&self) -> Result<BTreeSet<String>> {
        let notes = self.names().filter(|name| matches!(name, StepName::Named(_)));
        notes.filter_map(|note| self.get(note).transpose()).collect()
    }

    /// The saved step of the unnamed wait that the named `wait` has taken over. If there is none yet, `choose` gets
    /// those that are taken.
    fn take_over(
        &mut self,
        wait: &str,
        choose: impl FnOnce(&Self, &BTreeSet<String>) -> Result<Option<String>>,
    ) -> Result<Option<String>> {
        if let Some(unnamed) = self.get(StepName::Named(wait))? {
            return Ok(Some(unnamed));
        }
        choose(self, &self.taken_over()?)?.map(|unnamed| self.keep(StepName::Named(wait), unnamed)).transpose()
    }

    /// The saved step and the deadline of the unnamed sleep that a named one continues.
    ///
    /// The deploy that names the sleeps may also remove one. So a sleep prefers one of its own duration, and never ends
    /// before its own duration has passed since the stored one began.
    pub(super) fn take_over_sleep(
        &mut self,
        call: &WaitCall,
        id: &str,
        asked: Timestamp,
    ) -> Result<Option<(String, Timestamp)>> {
        if !self.has(StepName::UnnamedSleep("1")) {
            return Ok(None);
        }
        let (asked_ms, slots) = (asked.since_ms(self.now), self.slots(call)?);
        let chosen = self.take_over(&format!("sleep:{id}"), |_, taken| {
            let same = slots
                .iter()
                .find(|(step, slot)| !taken.contains(step) && (slot.ms == Some(asked_ms) || slot.until == asked));
            let next = slots.iter().rposition(|(step, _)| taken.contains(step)).map_or(0, |last| last + 1);
            Ok(same.or(slots.get(next)).map(|(step, _)| step.clone()))
        })?;
        Ok(slots.into_iter().find(|(step, _)| Some(step) == chosen.as_ref()).map(|(step, Slot { ms, until, .. })| {
            let is_woken = self.value(&woken_note(until)).is_some();
            let longer_ms = ms.filter(|_| !is_woken).map_or(0, |ms| asked_ms.saturating_sub(ms).max(0));
            (step, until.plus_ms(longer_ms))
        }))
    }

    /// The unnamed sleeps that are inside the same step as `call`, in order, each with its saved step.
    fn slots(&self, call: &WaitCall) -> Result<Vec<(String, Slot)>> {
        let (mut slots, around) = (Vec::new(), call.within.last().map(|step| short(step)));
        self.all();
        for number in (1_u32..).map(|number| number.to_string()) {
            let first = StepName::UnnamedSleep(&number);
            let Some(until) = self.get(first)? else { break };
            let first_slot = self.get(StepName::Slot(&format!("{number}:0")))?;
            slots.push((first.to_string(), first_slot.unwrap_or(Slot { ms: None, inside: None, until })));
            for step in (1_u32..).map(|index| StepName::Slot(&format!("{number}:{index}")).to_string()) {
                let Some(slot) = self.get(StepName::parse(&step))? else { break };
                slots.push((step, slot));
            }
        }
        let step_of = |slot: &Slot| Some(slot.inside.as_ref()?.split_once(':')?.1.to_owned());
        slots.retain(|(_, slot)| step_of(slot) == around);
        Ok(slots)
    }

    /// The id of the unnamed wait for `signal` that a named one continues. Its steps stay under that id.
    pub(super) fn take_over_signal(&mut self, call: &WaitCall, id: &str, signal: &str) -> Result<Option<String>> {
        let (signal, label) = (short(signal), label_of_unnamed(call));
        let exists = |resolver: &Self, id: &str| {
            [StepName::Begun(id), StepName::Ended(id)].into_iter().filter(|step| resolver.has(*step)).count() > 0
        };
        if !exists(self, &format!("1:{signal}:{label}")) {
            return Ok(None);
        }
        let chosen = self.take_over(&format!("signal:{id}"), |resolver, taken| {
            let ids = (1_u32..).map(|count| format!("{count}:{signal}:{label}")).take_while(|id| exists(resolver, id));
            Ok(ids.map(|id| StepName::Begun(&id).to_string()).find(|step| !taken.contains(step)))
        })?;
        Ok(chosen.map(|step| StepName::parse(&step).parts().1.to_owned()))
    }

    /// The saved step of the unnamed wait for children that a named one continues, and how many children it covers.
    pub(super) fn take_over_children(&mut self, call: &WaitCall, id: &str) -> Result<Option<(String, u64)>> {
        if !self.has(StepName::UnnamedChildren("1")) {
            return Ok(None);
        }
        let chosen = self.take_over(&format!("children:{id}"), |resolver, taken| {
            let mut free = Vec::new();
            for step in resolver.names().filter(|step| !taken.contains(&step.to_string())) {
                let is_here = match step {
                    StepName::UnnamedChildren(_) => resolver.step_around(step)?.as_ref() == call.within.last(),
                    // A wait had such an id if one inside a step had taken its number.
                    StepName::Children(id) => id.split_once(':').is_some_and(|id| id.1 == label_of_unnamed(call)),
                    _ => false,
                };
                if is_here {
                    free.push((resolver.get::<u64>(step)?, step.to_string()));
                }
            }
            // A later wait covers at least as many children.
            Ok(free.into_iter().min().map(|(_, step)| step))
        })?;
        let Some(step) = chosen else { return Ok(None) };
        Ok(self.get(StepName::parse(&step))?.map(|covered| (step, covered)))
    }
}

fn label_of_unnamed(call: &WaitCall) -> String {
    call.within.last().map_or_default(|step| format!("in {}", short(step)))
}
