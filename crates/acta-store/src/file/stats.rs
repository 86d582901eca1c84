//! Stores a namespace's workers and throughput in a separate file, which keeps the queue file readable. Idle
//! workers then do not rewrite the queue either.
//!
//! The file is not synced: a power failure loses only statistics, and workers register again. An unreadable file is
//! treated as empty.

use std::collections::BTreeMap;

use acta_core::Timestamp;
use acta_core::model::{Flow, Measures, MeasuresByMinute, Registered, Vitals, unknown};
use serde::{Deserialize, Serialize};

const MINUTE_MS: i64 = 60_000;

/// Minutes since the epoch, followed by the added, claimed, succeeded, failed and cancelled counts.
type Row = (i64, u64, u64, u64, u64, u64);

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Text {
    workers: Vec<Registered>,
    minutes: Vec<Row>,
    /// Minutes since the epoch, each with [`Measures::to_array`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    measures: Vec<(i64, [u64; 6])>,
}

pub(super) type Stats = (Vitals, MeasuresByMinute);

pub(super) fn read(text: &[u8]) -> Stats {
    let Text { workers, minutes, measures } = serde_json::from_slice(text).unwrap_or_default();
    let start = |number: i64| Timestamp::from_millis(number.saturating_mul(MINUTE_MS));
    let minute = |(number, added, claimed, succeeded, failed, cancelled): Row| {
        (start(number), Flow { added, claimed, succeeded, failed, cancelled })
    };
    let vitals = Vitals {
        workers: workers.into_iter().map(|worker| (worker.card.id.clone(), worker)).collect(),
        minutes: minutes.into_iter().map(minute).collect::<BTreeMap<_, _>>(),
    };
    (vitals, measures.into_iter().map(|(number, values)| (start(number), Measures::from_array(values))).collect())
}

/// Serialises the statistics. `before` is the replaced file, whose unknown members are kept.
pub(super) fn write((vitals, measures): &Stats, before: Option<&[u8]>) -> serde_json::Result<Vec<u8>> {
    let row = |(at, flow): (&Timestamp, &Flow)| {
        let Flow { added, claimed, succeeded, failed, cancelled } = *flow;
        (at.as_millis() / MINUTE_MS, added, claimed, succeeded, failed, cancelled)
    };
    let minutes = vitals.minutes.iter().map(row).collect();
    let measures = measures.iter().map(|(at, some)| (at.as_millis() / MINUTE_MS, some.to_array())).collect();
    let text = Text { workers: vitals.workers.values().cloned().collect(), minutes, measures };
    let text = unknown::rewrite(before.and_then(|bytes| str::from_utf8(bytes).ok()), &text)?;
    Ok((text + "\n").into_bytes())
}
