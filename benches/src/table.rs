//! The table of results.

use std::time::Duration;

/// Prints results and tracks whether all meet their targets.
#[derive(Debug, Default)]
pub struct Table {
    missed: usize,
}

/// The pair with the median ratio. Each pair is measured back to back, so both halves see the same machine load.
pub fn median(mut pairs: Vec<(Duration, Duration)>) -> (Duration, Duration) {
    pairs.sort_by(|(one, beside), (other, next_to)| {
        (one.as_secs_f64() / beside.as_secs_f64()).total_cmp(&(other.as_secs_f64() / next_to.as_secs_f64()))
    });
    pairs[pairs.len() / 2]
}

fn per_second(count: usize, took: Duration) -> f64 {
    #[expect(clippy::cast_precision_loss, reason = "the figures are only displayed")]
    let count = count as f64;
    count / took.as_secs_f64()
}

impl Table {
    /// Prints the headings.
    pub fn begin() -> Self {
        println!(
            "{:<48} {:>12} {:>12} {:>7} {:>7}",
            "measurement (jobs/s or time)", "ledger", "baseline", "ratio", "target"
        );
        Self::default()
    }

    /// Prints a rate without a baseline or target.
    pub fn note(what: &str, count: usize, took: Duration) {
        println!("{what:<48} {:>12.0}", per_second(count, took));
    }

    /// Prints a rate with its baseline and the minimum ratio.
    pub fn rate(&mut self, what: &str, count: usize, ours: Duration, raw: Duration, wanted: f64) {
        let (ours, raw) = (per_second(count, ours), per_second(count, raw));
        let ratio = ours / raw;
        self.missed += usize::from(ratio < wanted);
        let verdict = if ratio < wanted { "  MISSED" } else { "" };
        println!("{what:<48} {ours:>12.0} {raw:>12.0} {ratio:>7.2} {:>7}{verdict}", format!("≥ {wanted}"));
    }

    /// Prints a time with its baseline and the maximum ratio.
    pub fn time(&mut self, what: &str, took: Duration, base: Duration, most: f64) {
        let ratio = took.as_secs_f64() / base.as_secs_f64();
        self.missed += usize::from(ratio > most);
        let verdict = if ratio > most { "  MISSED" } else { "" };
        let (took, base) = (format!("{took:.1?}"), format!("{base:.1?}"));
        println!("{what:<48} {took:>12} {base:>12} {ratio:>7.2} {:>7}{verdict}", format!("≤ {most}"));
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        println!("targets missed: {}", self.missed);
    }
}
