//! Tells the time in which a job was paused from that in which it waited for a worker.

use acta_core::Timestamp;
use acta_core::interface::Life;
use acta_core::model::{Entry, EventKind};

use super::phases::Phase;

/// The pauses of the job, its lane and its queue, by their start. One that has not ended lasts until `end`.
pub(super) fn pauses(life: &Life, end: Timestamp) -> Vec<Phase> {
    // A job's entry with a lane is about that lane's failure, and not about a pause.
    let own = life.history.iter().map(|(entry, _)| entry).filter(|entry| entry.lane.is_none());
    let of = |is_lane: bool| life.pauses.iter().filter(move |entry| entry.lane.is_some() == is_lane);
    let mut pauses =
        [periods("Paused", own, end), periods("Lane paused", of(true), end), periods("Queue paused", of(false), end)]
            .concat();
    pauses.sort_by_key(|pause| pause.from);
    pauses
}

fn periods<'e>(title: &str, entries: impl Iterator<Item = &'e Entry>, end: Timestamp) -> Vec<Phase> {
    let (mut periods, mut open) = (Vec::new(), None);
    for entry in entries {
        match entry.event {
            EventKind::Paused if open.is_none() => {
                open = Some(Phase { actor: entry.actor.clone(), ..Phase::new(title, "warn", entry.at, end) });
            }
            EventKind::Resumed | EventKind::Restarted => {
                periods.extend(open.take().map(|pause| Phase { to: entry.at, ..pause }));
            }
            _ => {}
        }
    }
    periods.extend(open);
    periods
}

/// Divides a phase into the parts that pauses cover, and the rest.
pub(super) fn divide(phase: &Phase, pauses: &[Phase]) -> Vec<Phase> {
    let (mut parts, mut from) = (Vec::new(), phase.from);
    for pause in pauses {
        let (start, end) = (pause.from.max(from), pause.to.min(phase.to));
        if start < end {
            parts.extend((from < start).then(|| Phase { from, to: start, ..phase.clone() }));
            parts.push(Phase { from: start, to: end, ..pause.clone() });
            from = end;
        }
    }
    parts.extend((from < phase.to).then(|| Phase { from, ..phase.clone() }));
    parts
}
