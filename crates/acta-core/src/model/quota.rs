//! What a limit allows.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::model::queue_config::check_range;
use crate::model::{Span, bounded};
use crate::value::{Error, Result, check_size};

const MAX_NUMBER: u32 = 1_000_000;
pub(crate) const MAX_PERIOD_MS: i64 = 31 * 86_400_000;
pub(crate) const MAX_WINDOWS: usize = 4;

/// Refuses a concurrency, a burst or a cost that is out of range.
pub(crate) fn check_quantity(what: &'static str, number: Option<u32>) -> Result<()> {
    check_range(what, number, 1..=MAX_NUMBER)
}

/// Starts per period, written like `100/1m`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Rate {
    pub(super) count: u32,
    pub(super) period: Span,
}

impl Rate {
    /// The time between two starts, rounded up.
    pub(crate) fn interval_us(self) -> i64 {
        (self.period.as_millis() * 1_000 - 1) / i64::from(self.count) + 1
    }
}

impl FromStr for Rate {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        crate::value::check_length("rate", text, crate::value::MAX_TIME_BYTES)?;
        let rate = text.split_once('/').and_then(|(count, period)| {
            Some(Self {
                count: count.parse().ok()?,
                period: period.parse().or_else(|_| format!("1{period}").parse()).ok()?,
            })
        });
        rate.filter(|rate| {
            (1..=MAX_NUMBER).contains(&rate.count) && (1..=MAX_PERIOD_MS).contains(&rate.period.as_millis())
        })
        .ok_or_else(|| {
            Error::invalid("rate", text, format!("is not like 100/1m: 1 to {MAX_NUMBER} starts per 1ms to 31d"))
        })
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.count, self.period)
    }
}

impl TryFrom<String> for Rate {
    type Error = Error;

    fn try_from(text: String) -> Result<Self> {
        text.parse()
    }
}

impl From<Rate> for String {
    fn from(rate: Rate) -> Self {
        rate.to_string()
    }
}

/// Up to four caps on the starts within any span of time. Unlike a rate, a window does not space the starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Windows([Option<Rate>; MAX_WINDOWS]);

impl Windows {
    /// Windows of different lengths, such as `10/1s` and `10000/1d`.
    pub fn new(rates: &[Rate]) -> Result<Self> {
        check_size("number of windows", rates.len(), MAX_WINDOWS)?;
        let mut windows = Self::default();
        for (index, rate) in rates.iter().enumerate() {
            if windows.rates().any(|earlier| earlier.period == rate.period) {
                return Err(Error::invalid("windows", &rate.to_string(), "is as long as another window; remove one"));
            }
            windows.0[index] = Some(*rate);
        }
        Ok(windows)
    }

    /// Each window's number of starts and length.
    pub fn rates(self) -> impl Iterator<Item = Rate> {
        self.0.into_iter().flatten()
    }

    /// Whether there is no window.
    pub fn is_empty(&self) -> bool {
        self.0[0].is_none()
    }
}

impl Serialize for Windows {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        output.collect_seq(self.rates())
    }
}

impl<'de> Deserialize<'de> for Windows {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        Self::new(&bounded::list::<MAX_WINDOWS, _, _>(input)?).map_err(serde::de::Error::custom)
    }
}

/// The numbers of a limit, or of one of its partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Quota {
    /// How many jobs may be claimed at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub concurrency: Option<u32>,
    /// How often a job may be claimed, retries included.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<Rate>,
    /// How many starts may happen together after an idle time; 1 by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub burst: Option<u32>,
    /// The most starts within any span of these lengths, such as `10000/1d`.
    #[serde(default, skip_serializing_if = "Windows::is_empty")]
    pub windows: Windows,
}

impl Quota {
    /// Sets the concurrency.
    pub fn concurrency(self, jobs: impl Into<Option<u32>>) -> Self {
        Self { concurrency: jobs.into(), ..self }
    }

    /// Sets the rate.
    pub fn rate(self, rate: impl Into<Option<Rate>>) -> Self {
        Self { rate: rate.into(), ..self }
    }

    /// Sets the burst.
    pub fn burst(self, starts: impl Into<Option<u32>>) -> Self {
        Self { burst: starts.into(), ..self }
    }

    /// Sets the windows.
    pub fn windows(self, windows: Windows) -> Self {
        Self { windows, ..self }
    }

    /// Fills in the concurrency, rate and burst that this quota lacks from `other`, and adds its windows of other
    /// lengths.
    #[doc(hidden)]
    pub fn or(self, other: Self) -> Result<Self> {
        let is_further = |window: &Rate| self.windows.rates().all(|own| own.period != window.period);
        let windows: Vec<_> = self.windows.rates().chain(other.windows.rates().filter(is_further)).collect();
        Ok(Self {
            concurrency: self.concurrency.or(other.concurrency),
            rate: self.rate.or(other.rate),
            burst: self.burst.or(other.burst),
            windows: Windows::new(&windows)?,
        })
    }

    /// Whether `other` has a concurrency, a rate or a length of window that these numbers lack.
    #[doc(hidden)]
    pub fn lacks_some_of(self, other: Self) -> bool {
        self.or(other.burst(None)).ok() != Some(self)
    }

    /// The highest cost that can ever start, if the quota counts units.
    pub(crate) fn capacity(self) -> Option<u32> {
        let burst = self.rate.map(|_| self.burst.unwrap_or(1));
        self.windows.rates().map(|window| window.count).chain(burst).min()
    }

    pub(super) fn check(self) -> Result<()> {
        check_quantity("concurrency", self.concurrency)?;
        check_quantity("burst", self.burst)?;
        match self {
            Self { rate: None, burst: Some(burst), .. } => {
                Err(Error::invalid("burst", &burst.to_string(), "needs a rate, like 100/1m"))
            }
            Self { rate: None, concurrency: None, windows, .. } if windows.is_empty() => Err(Error::invalid(
                "concurrency",
                "",
                "or a rate is required, like 5 or 100/1m, unless there is a window",
            )),
            _ => Ok(()),
        }
    }
}

/// The numbers in words, such as `5 at once, rate 10/1s`.
impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let numbers = [
            self.concurrency.map(|jobs| format!("{jobs} at once")),
            self.rate.map(|rate| format!("rate {rate}")),
            self.burst.map(|starts| format!("burst {starts}")),
        ];
        let windows = self.windows.rates().map(|window| format!("at most {window}"));
        f.write_str(&numbers.into_iter().flatten().chain(windows).collect::<Vec<_>>().join(", "))
    }
}
