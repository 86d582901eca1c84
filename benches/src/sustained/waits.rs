//! How long jobs have waited for their start.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use anyhow::Context as _;

/// The number of jobs by their wait in milliseconds. As text, it is a line of `WAIT:COUNT` pairs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Waits(BTreeMap<u32, u32>);

impl Waits {
    /// No jobs.
    pub const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Counts `jobs` that waited `wait_ms`.
    pub fn add(&mut self, wait_ms: u32, jobs: u32) {
        *self.0.entry(wait_ms).or_default() += jobs;
    }

    /// Adds the counts of `other`.
    pub fn merge(&mut self, other: &Self) {
        for (wait_ms, jobs) in &other.0 {
            self.add(*wait_ms, *jobs);
        }
    }

    /// The number of jobs that waited at least `wait_ms`.
    pub fn at_least(&self, wait_ms: u32) -> u32 {
        self.0.range(wait_ms..).map(|(_, jobs)| jobs).sum()
    }

    /// The wait that `percent` of the jobs did not exceed, if there are any.
    pub fn percentile(&self, percent: u64) -> Option<u32> {
        let (rank, mut seen) = ((u64::from(self.at_least(0)) * percent).div_ceil(100), 0);
        self.0.iter().find_map(|(wait_ms, jobs)| {
            seen += u64::from(*jobs);
            (seen >= rank).then_some(*wait_ms)
        })
    }
}

impl fmt::Display for Waits {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(wait_ms, jobs)| write!(formatter, "{wait_ms}:{jobs} "))
    }
}

impl FromStr for Waits {
    type Err = anyhow::Error;

    fn from_str(line: &str) -> anyhow::Result<Self> {
        let mut waits = Self::new();
        for pair in line.split_whitespace() {
            let (wait_ms, jobs) = pair.split_once(':').with_context(|| format!("expected WAIT:COUNT in {line:?}"))?;
            waits.add(wait_ms.parse()?, jobs.parse()?);
        }
        Ok(waits)
    }
}

#[cfg(test)]
mod tests {
    use super::Waits;

    #[test]
    fn percentiles_weigh_each_wait_by_its_jobs() {
        let mut waits: Waits = "3:90 20:8".parse().unwrap();
        waits.merge(&"20:1 1500:1".parse().unwrap());
        assert_eq!([50, 99, 100].map(|percent| waits.percentile(percent)), [Some(3), Some(20), Some(1_500)]);
        assert_eq!([waits.at_least(0), waits.at_least(1_000)], [100, 1]);
        assert_eq!(waits.to_string().parse::<Waits>().unwrap(), waits);
        assert_eq!(Waits::new().percentile(50), None);
    }
}
