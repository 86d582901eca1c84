//! The answers that need no write, given in advance so that a client can replay a run without a request for each wait.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::signals::{End, is_unlabelled, waiting};
use super::{Resolver, SavedSteps, WaitAnswer};
use crate::model::steps::{StepName, short};
use crate::model::waits::signal_of;
use crate::value::{Name, Result, Timestamp};

/// The answer that a question would get. A client may always ask instead.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KnownWait {
    /// The answer.
    pub answer: WaitAnswer,
    /// It holds only for a call at this place.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub place: Option<WaitPlace>,
}

/// The place of an unnamed wait among the steps.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WaitPlace {
    /// The call must have this `after`.
    pub after: Option<String>,
    /// The run must not have passed this step.
    pub before: Option<String>,
}

/// The known answers, by `<kind>:<count>:<signal>:<label>`. A part that a call does not have is empty.
pub fn known_waits(steps: &SavedSteps, now: Timestamp) -> Result<BTreeMap<String, KnownWait>> {
    let (resolver, mut known) = (Resolver::new(steps, now), BTreeMap::new());
    let free: BTreeSet<_> =
        resolver.entries()?.iter().filter(|entry| !entry.is_taken).map(|entry| short(&entry.signal)).collect();
    let mut add = |key: String, answer, place| known.insert(key, KnownWait { answer, place });
    for name in resolver.names() {
        match name {
            StepName::Sleep(id) => {
                let answer = resolver.sleep_until(name, resolver.get(name)?.unwrap_or(now));
                add(format!("sleep:{}", id.replacen(':', "::", 1)), answer, None);
            }
            StepName::UnnamedSleep(number) => {
                let slots = resolver.slots(number)?;
                for (index, slot) in slots.iter().enumerate() {
                    // Between several slots, the duration decides.
                    if slots.iter().filter(|other| other.inside == slot.inside).count() > 1 {
                        continue;
                    }
                    let id =
                        slot.inside.as_ref().map_or_else(|| format!("{number}::"), |id| id.replacen(':', "::in ", 1));
                    let place = WaitPlace { after: slot.after.clone(), before: None };
                    add(format!("sleep:{id}"), resolver.sleep_in_slot(number, index, slot), Some(place));
                }
            }
            StepName::Ended(id) => {
                let Some(end) = resolver.get::<End>(name)? else { continue };
                let place = WaitPlace { after: end.after.clone(), before: resolver.get(StepName::Next(id))? };
                add(format!("signal:{id}"), resolver.ended(id, end), is_unlabelled(id).then_some(place));
            }
            // A wait that may end has to ask. So has one whose id holds only the digest of its signal.
            StepName::Begun(id)
                if resolver.has(StepName::Ended(id)) || free.contains(signal_of(id)) || is_digest(signal_of(id)) => {}
            StepName::Begun(id) => {
                let answer = waiting(id, Name::trusted(signal_of(id)), resolver.get(name)?.flatten());
                add(format!("signal:{id}"), answer, None);
            }
            StepName::Patch(label) => {
                let answer = WaitAnswer { patched: resolver.get(name)?, ..WaitAnswer::default() };
                add(format!("patch:1::{label}"), answer, None);
            }
            _ => {}
        }
    }
    Ok(known)
}

/// Whether [`short`] may have made this text.
fn is_digest(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}
