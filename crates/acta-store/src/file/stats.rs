//! Stores a namespace's workers and throughput in a separate file, which keeps the queue file readable.
//!
//! The file is not synced: a power failure loses only statistics, and workers register again. An unreadable file is
//! treated as empty.

use std::collections::BTreeMap;

use acta_core::Timestamp;
use acta_core::internal::unknown;
use acta_core::stats::{Flow, Registered, Vitals};
use serde::{Deserialize, Serialize};

const MINUTE_MS: i64 = 60_000;

/// Minutes since the epoch, followed by the added, claimed, succeeded, failed and cancelled counts.
type Row = (i64, u64, u64, u64, u64, u64);

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Text {
    workers: Vec<Registered>,
    minutes: Vec<Row>,
}

pub(super) fn read(text: &[u8]) -> Vitals {
    let Text { workers, minutes } = serde_json::from_slice(text).unwrap_or_default();
    let minute = |(number, added, claimed, succeeded, failed, cancelled): Row| {
        let at = Timestamp::from_millis(number.saturating_mul(MINUTE_MS));
        (at, Flow { added, claimed, succeeded, failed, cancelled })
    };
    Vitals {
        workers: workers.into_iter().map(|worker| (worker.card.id.clone(), worker)).collect(),
        minutes: minutes.into_iter().map(minute).collect::<BTreeMap<_, _>>(),
    }
}

/// `before` is the file that is replaced.
pub(super) fn write(vitals: &Vitals, before: Option<&[u8]>) -> serde_json::Result<Vec<u8>> {
    let row = |(at, flow): (&Timestamp, &Flow)| {
        let Flow { added, claimed, succeeded, failed, cancelled } = *flow;
        (at.as_millis() / MINUTE_MS, added, claimed, succeeded, failed, cancelled)
    };
    let minutes = vitals.minutes.iter().map(row).collect();
    let text = Text { workers: vitals.workers.values().cloned().collect(), minutes };
    let text = unknown::rewrite(before.and_then(|bytes| str::from_utf8(bytes).ok()), &text)?;
    Ok((text + "\n").into_bytes())
}
