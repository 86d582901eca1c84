//! Throughput, failures and backlog from the ledger's per-minute counters.

use acta::ops::QueueSummary;
use acta_core::policy::MINUTES_KEPT;
use acta_core::stats::Flow;
use serde::Deserialize;

use super::format::{CountExt, MillisExt};
use super::summary::HOUR;

const MINUTE_MS: i64 = 60_000;
/// A chart starts at the first activity, but has at least this many bars.
const MIN_BARS: usize = 15;

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Range {
    #[default]
    Hour,
    Day,
}

impl Range {
    pub(super) fn minutes(self) -> usize {
        if self.is_day() { MINUTES_KEPT } else { HOUR }
    }

    pub(super) fn is_day(self) -> bool {
        self == Self::Day
    }
}

pub(super) struct Chart {
    pub(super) title: &'static str,
    pub(super) tone: &'static str,
    pub(super) figure: u64,
    pub(super) caption: &'static str,
    pub(super) unit: &'static str,
    /// The value at the top of the plot.
    pub(super) top: u64,
    pub(super) span: String,
    /// Oldest first.
    pub(super) bars: Vec<Bar>,
}

pub(super) struct Bar {
    pub(super) percent: u64,
    pub(super) tooltip: String,
}

pub(super) fn charts(queues: &[QueueSummary], range: Range) -> [Chart; 3] {
    let (step_ms, per_step) =
        if range.is_day() { (30 * MINUTE_MS, "per 30 minutes") } else { (MINUTE_MS, "per minute") };
    let flows = flows(queues, step_ms);
    let chart = |title, tone, caption, values: Vec<u64>| {
        let top = axis_top(values.iter().copied().max().unwrap_or(0));
        let bar = |(value, age): (&u64, i64)| {
            let when = if age == 0 { "Now".into() } else { format!("{} ago", (age * step_ms).duration()) };
            Bar { percent: (value * 100).div_ceil(top), tooltip: format!("{when}: {}", value.of("job")) }
        };
        let mut bars: Vec<_> = values.iter().zip(0..).map(bar).collect();
        bars.reverse();
        let span = (i64::try_from(bars.len()).unwrap_or(0) * step_ms).duration();
        Chart { title, tone, figure: values.iter().sum(), caption, unit: per_step, top, span, bars }
    };
    // Worked backwards from the present. Restarts have no counter, so earlier values are an estimate.
    let unfinished: u64 = queues.iter().map(|queue| queue.count(|state| !state.is_final())).sum();
    let backlog = flows.iter().scan(unfinished, |level, flow| {
        let before = (*level + flow.succeeded + flow.failed + flow.cancelled).saturating_sub(flow.added);
        Some(std::mem::replace(level, before))
    });
    [
        chart("Throughput", "good", "succeeded", flows.iter().map(|flow| flow.succeeded).collect()),
        chart("Failures", "bad", "failed", flows.iter().map(|flow| flow.failed).collect()),
        Chart { figure: unfinished, unit: "estimated", ..chart("Backlog", "accent", "unfinished", backlog.collect()) },
    ]
}

/// The sum over all queues for each step, newest first.
fn flows(queues: &[QueueSummary], step_ms: i64) -> Vec<Flow> {
    let mut flows = vec![Flow::default(); MIN_BARS];
    for activity in queues.iter().filter_map(|queue| queue.activity.as_ref()) {
        for minute in &activity.minutes {
            let age = usize::try_from(activity.at.since_ms(minute.at) / step_ms).unwrap_or(0);
            flows.resize(flows.len().max(age + 1), Flow::default());
            flows[age] += minute.flow;
        }
    }
    flows
}

/// A round, even number that is at least `max`.
fn axis_top(max: u64) -> u64 {
    max.max(2).next_multiple_of(10_u64.pow(max.max(1).ilog10()).max(2))
}
