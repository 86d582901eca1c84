//! The signals and steps by which handlers wait durably. The Python and TypeScript clients use the same names.

use std::collections::BTreeSet;

use crate::model::CHILDREN_SIGNAL;
use crate::value::{Format, Timestamp, sha256};

/// A job that waits for this takes any signal. Its deadline adds nothing to the log.
pub const ANY_SIGNAL: &str = "acta.signals";
/// Like [`ANY_SIGNAL`], and the end of the job's children wakes it too.
pub const ANY_SIGNAL_OR_CHILDREN: &str = "acta.children.signals";

/// Precedes the number of an entry in a job's log of taken signals and timeouts. Only the ledger saves these steps.
pub const LOG_PREFIX: &str = "wait:";
/// Precedes the number of an unnamed sleep.
pub const SLEEP_PREFIX: &str = "sleep:";
/// Precedes the *notes*: the other steps that keep track of waits.
pub const NOTE_PREFIX: &str = "acta.wait:";
/// The note of a wait for a signal that has begun, with its deadline. `<count>:<signal>:<name>` follows.
pub const BEGUN_PREFIX: &str = "acta.wait:until:";
/// The note that says which entry of the log has ended it.
pub const ENDED_PREFIX: &str = "acta.wait:end:";
/// Precedes the name of a patch.
pub const PATCH_PREFIX: &str = "acta.patch:";
/// Notes have a limit of their own, so that a job can have as many waits as steps.
pub(crate) const MAX_NOTES: usize = 30_000;

/// Whether a job that waits for this signal takes any.
pub fn takes_any(signal: &str) -> bool {
    [ANY_SIGNAL, ANY_SIGNAL_OR_CHILDREN].contains(&signal)
}

/// Whether a job that waits for this signal wakes when its children have finished.
pub fn is_for_children(signal: &str) -> bool {
    [CHILDREN_SIGNAL, ANY_SIGNAL_OR_CHILDREN].contains(&signal)
}

/// Whether nobody may send this signal.
pub fn is_reserved(signal: &str) -> bool {
    takes_any(signal) || is_for_children(signal) || signal == crate::model::DEPENDENCIES_SIGNAL
}

/// Whether every release that the ledger admits wakes a job that waits for any signal.
pub fn can_wait_for_any(format: Format) -> bool {
    format.oldest >= Format::WAITS
}

/// The note that says that an operator has ended the sleep with this deadline.
pub fn woken_note(until: Timestamp) -> String {
    format!("{NOTE_PREFIX}woken:{}", until.as_millis())
}

/// The step that has a job's answer to a patch.
pub fn patch_step(name: &str) -> String {
    format!("{PATCH_PREFIX}{}", short(name))
}

/// A name as a part of a step's name, which has at most 200 bytes.
pub fn short(name: &str) -> String {
    if name.len() <= 64 { name.into() } else { sha256(name)[..32].into() }
}

/// The signals of the waits that have begun and not ended, given the names of a job's steps.
pub(crate) fn awaited_signals(steps: &[String]) -> Vec<&str> {
    let ids = |prefix| steps.iter().filter_map(|name| name.strip_prefix(prefix)).collect();
    let [begun, ended]: [BTreeSet<&str>; 2] = [BEGUN_PREFIX, ENDED_PREFIX].map(ids);
    let signals: BTreeSet<_> = begun.difference(&ended).filter_map(|id| id.split(':').nth(1)).collect();
    signals.into_iter().collect()
}
