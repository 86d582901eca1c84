//! The signals that the ledger reserves for waits of several kinds, and what a job waits for.

use std::collections::BTreeSet;

use crate::model::CHILDREN_SIGNAL;
use crate::model::steps::{StepName, short};
use crate::value::Timestamp;

/// A job that waits for this signal accepts any signal. Reaching its deadline adds nothing to the wait log.
pub const ANY_SIGNAL: &str = "acta.signals";
/// Like [`ANY_SIGNAL`], but the job also wakes when its children have finished.
pub const ANY_SIGNAL_OR_CHILDREN: &str = "acta.children.signals";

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

/// The name of the note that records that an operator ended the sleep with this deadline.
pub fn woken_note(until: Timestamp) -> String {
    StepName::Woken(&until.as_millis().to_string()).to_string()
}

/// The name of the step that records whether a job takes a patch's new branch.
pub fn patch_step(name: &str) -> String {
    StepName::Patch(&short(name)).to_string()
}

/// The signal in the id of a wait, shortened.
pub(crate) fn signal_of(id: &str) -> &str {
    id.split(':').nth(1).unwrap_or_default()
}

/// The id under which the take with the id `take` has got its `nth` signal.
pub(crate) fn taken_id(take: &str, nth: usize) -> String {
    take.replacen(':', &format!(".{nth}:"), 1)
}

/// Whether this is such an id, and not that of a wait.
pub(crate) fn is_taken_id(id: &str) -> bool {
    id.split(':').next().is_some_and(|count| count.contains('.'))
}

/// The signals of the waits that have begun and not ended, given the names of a job's steps.
pub(crate) fn awaited_signals<'s>(steps: impl IntoIterator<Item = &'s String>) -> Vec<&'s str> {
    let (mut begun, mut ended) = (BTreeSet::new(), BTreeSet::new());
    for name in steps {
        match StepName::parse(name) {
            StepName::Begun(id) => drop(begun.insert(id)),
            StepName::Ended(id) => drop(ended.insert(id)),
            _ => {}
        }
    }
    let signals: BTreeSet<_> = begun.difference(&ended).map(|id| signal_of(id)).collect();
    signals.into_iter().collect()
}
