//! The signals and steps by which handlers wait durably. The Python and TypeScript clients use the same names.

use std::collections::BTreeSet;

use crate::model::CHILDREN_SIGNAL;
use crate::value::{Format, Timestamp, sha256};

/// A job that waits for this signal accepts any signal. Reaching its deadline adds nothing to the wait log.
pub const ANY_SIGNAL: &str = "acta.signals";
/// Like [`ANY_SIGNAL`], but the job also wakes when its children have finished.
pub const ANY_SIGNAL_OR_CHILDREN: &str = "acta.children.signals";

/// The step prefix of a job's wait log, which numbers received signals and timeouts. Only the ledger saves these steps.
pub const LOG_PREFIX: &str = "wait:";
/// The step prefix of an unnamed sleep. The sleep's number follows.
pub const SLEEP_PREFIX: &str = "sleep:";
/// The step prefix of *notes*, the other steps that keep track of waits.
pub const NOTE_PREFIX: &str = "acta.wait:";
/// The prefix of the note that a wait for a signal has begun, with its deadline. `<count>:<signal>:<name>` follows.
pub const BEGUN_PREFIX: &str = "acta.wait:until:";
/// The prefix of the note that records which entry of the wait log ended a wait.
pub const ENDED_PREFIX: &str = "acta.wait:end:";
/// The step prefix of a patch. The patch's name follows.
pub const PATCH_PREFIX: &str = "acta.patch:";
/// Notes have a limit of their own, so that a job can have as many waits as steps.
pub(crate) const MAX_NOTES: usize = 30_000;

/// Whether a job that waits for this signal accepts any signal.
pub fn takes_any(signal: &str) -> bool {
    [ANY_SIGNAL, ANY_SIGNAL_OR_CHILDREN].contains(&signal)
}

/// Whether a job that waits for this signal wakes when its children have finished.
pub fn is_for_children(signal: &str) -> bool {
    [CHILDREN_SIGNAL, ANY_SIGNAL_OR_CHILDREN].contains(&signal)
}

/// Whether the signal is reserved, so that callers may not send it.
pub fn is_reserved(signal: &str) -> bool {
    takes_any(signal) || is_for_children(signal) || signal == crate::model::DEPENDENCIES_SIGNAL
}

/// Whether every release that the ledger admits wakes a job that waits for any signal.
pub fn can_wait_for_any(format: Format) -> bool {
    format.oldest >= Format::WAITS
}

/// The name of the note that records that an operator ended the sleep with this deadline.
pub fn woken_note(until: Timestamp) -> String {
    format!("{NOTE_PREFIX}woken:{}", until.as_millis())
}

/// The name of the step that records whether a job takes a patch's new branch.
pub fn patch_step(name: &str) -> String {
    format!("{PATCH_PREFIX}{}", short(name))
}

/// Replaces a long name with its digest, so that it fits in a step name of at most 200 bytes.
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
