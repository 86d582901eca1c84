//! Throughput, failures, backlog and times from the ledger's per-minute counters.

use acta::ops::{Measures, Trend};
use acta_core::model::{Flow, MINUTES_KEPT};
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
    pub(super) figure: String,
    pub(super) caption: &'static str,
    pub(super) unit: &'static str,
    /// The values at the top and in the middle of the plot.
    pub(super) axis: [String; 2],
    pub(super) span: String,
    /// The bars, oldest first.
    pub(super) bars: Vec<Bar>,
}

pub(super) struct Bar {
    pub(super) percent: u64,
    pub(super) tooltip: String,
}

/// The sums of all queues over one bar.
#[derive(Clone, Copy, Default)]
struct Step {
    flow: Flow,
    measures: Measures,
    backlog: u64,
}

/// How a chart's values are written.
#[derive(Clone, Copy)]
enum Scale {
    Count(&'static str),
    Millis,
}

impl Scale {
    fn figure(self, value: u64) -> String {
        match self {
            Self::Count(_) => value.grouped(),
            Self::Millis if (1_000..60_000).contains(&value) && value % 1_000 >= 100 => {
                format!("{}.{}s", value / 1_000, value % 1_000 / 100)
            }
            Self::Millis => value.duration(),
        }
    }

    fn top(self, max: u64) -> u64 {
        let unit =
            [3_600_000, 60_000].into_iter().find(|unit| matches!(self, Self::Millis) && max >= *unit).unwrap_or(1);
        axis_top(max.div_ceil(unit)).saturating_mul(unit)
    }
}

pub(super) fn charts(trends: &[&Trend], range: Range) -> Vec<Chart> {
    let (step_ms, per_step) =
        if range.is_day() { (30 * MINUTE_MS, "per 30 minutes") } else { (MINUTE_MS, "per minute") };
    let steps = steps(trends, step_ms);
    let total = steps.iter().fold(Step::default(), |mut total, step| {
        total.flow += step.flow;
        total.measures += step.measures;
        Step { backlog: steps[0].backlog, ..total }
    });
    let chart = |title, tone, caption, scale: Scale, value: fn(&Step) -> Option<u64>| {
        let top = scale.top(steps.iter().filter_map(value).max().unwrap_or(0));
        let bar = |(step, age): (&Step, i64)| {
            let when = if age == 0 { "Now".into() } else { format!("{} ago", (age * step_ms).duration()) };
            let text = match (scale, value(step)) {
                (Scale::Count(noun), Some(count)) => count.of(noun),
                (_, millis) => millis.map_or("none".into(), |millis| scale.figure(millis)),
            };
            Bar {
                percent: value(step).unwrap_or(0).saturating_mul(100).div_ceil(top),
                tooltip: format!("{when}: {text}"),
            }
        };
        let mut bars: Vec<_> = steps.iter().zip(0..).map(bar).collect();
        bars.reverse();
        let span = (i64::try_from(bars.len()).unwrap_or(0) * step_ms).duration();
        let (figure, axis) =
            (value(&total).map_or("–".into(), |all| scale.figure(all)), [top, top / 2].map(|mark| scale.figure(mark)));
        Chart { title, tone, figure, caption, unit: per_step, axis, span, bars }
    };
    let (jobs, attempts) = (Scale::Count("job"), Scale::Count("attempt"));
    vec![
        chart("Throughput", "good", "succeeded", jobs, |step| Some(step.flow.succeeded)),
        chart("Failures", "bad", "failed", jobs, |step| Some(step.flow.failed)),
        chart("Failed attempts", "warn", "with retries", attempts, |step| {
            Some(step.flow.failed + step.measures.retried)
        }),
        Chart {
            unit: "until the first claim",
            ..chart("Wait time", "info", "mean", Scale::Millis, |step| step.measures.mean_wait_ms())
        },
        Chart {
            unit: "per attempt",
            ..chart("Run time", "info", "mean", Scale::Millis, |step| step.measures.mean_run_ms())
        },
        Chart { unit: "", ..chart("Backlog", "accent", "unfinished", jobs, |step| Some(step.backlog)) },
    ]
}

/// Sums the trends into one step per bar, newest first.
fn steps(trends: &[&Trend], step_ms: i64) -> Vec<Step> {
    let mut steps = vec![Step::default(); MIN_BARS];
    for trend in trends {
        for minute in &trend.minutes {
            let age = usize::try_from(trend.at.since_ms(minute.at) / step_ms).unwrap_or(0);
            steps.resize(steps.len().max(age + 1), Step::default());
            steps[age].flow += minute.flow;
            steps[age].measures += minute.measures;
        }
    }
    for (step, age) in steps.iter_mut().zip(0..) {
        step.backlog = trends.iter().map(|trend| trend.backlog_at(trend.at.plus_ms(-age * step_ms))).sum();
    }
    steps
}

/// A round, even number that is at least `max`.
fn axis_top(max: u64) -> u64 {
    max.max(2).next_multiple_of(10_u64.pow(max.max(1).ilog10()).max(2))
}
