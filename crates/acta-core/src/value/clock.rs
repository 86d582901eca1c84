//! Timestamps and clocks.

use std::fmt;
use std::str::FromStr;
use std::sync::atomic::{AtomicI64, Ordering};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::value::Error;

/// Milliseconds since 1970-01-01T00:00:00Z, limited to the years 1970 to 9999.
///
/// Serialised as RFC 3339 in UTC with three decimals: `2026-10-03T09:12:00.000Z`.
#[derive(Default, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(i64);

impl Timestamp {
    /// 1970-01-01T00:00:00.000Z.
    pub const MIN: Self = Self(0);
    /// 9999-12-30T00:00:00.000Z, the last day that every date library can format.
    pub const MAX: Self = Self(253_402_128_000_000);

    /// Converts milliseconds since the epoch, clamping to the supported range.
    pub fn from_millis(millis: i64) -> Self {
        Self(millis.clamp(Self::MIN.0, Self::MAX.0))
    }

    /// Milliseconds since the epoch.
    pub fn as_millis(self) -> i64 {
        self.0
    }

    /// Adds `millis`, which may be negative. Clamps to the supported range instead of overflowing.
    pub fn plus_ms(self, millis: i64) -> Self {
        Self::from_millis(self.0.saturating_add(millis))
    }

    /// Milliseconds elapsed since `earlier`. Negative if `earlier` is after `self`.
    pub fn since_ms(self, earlier: Self) -> i64 {
        self.0 - earlier.0
    }
}

/// Truncates to milliseconds and clamps to the supported range.
impl From<std::time::SystemTime> for Timestamp {
    fn from(time: std::time::SystemTime) -> Self {
        let millis = time.duration_since(std::time::UNIX_EPOCH).unwrap_or_default().as_millis();
        Self(i64::try_from(millis).unwrap_or(i64::MAX)).min(Self::MAX)
    }
}

impl From<Timestamp> for std::time::SystemTime {
    fn from(time: Timestamp) -> Self {
        Self::UNIX_EPOCH + std::time::Duration::from_millis(time.0.max(0).unsigned_abs())
    }
}

/// Truncates to milliseconds and clamps to the supported range.
impl From<jiff::Timestamp> for Timestamp {
    fn from(time: jiff::Timestamp) -> Self {
        Self(time.as_millisecond()).clamp(Self::MIN, Self::MAX)
    }
}

impl From<Timestamp> for jiff::Timestamp {
    fn from(time: Timestamp) -> Self {
        Self::from_millisecond(time.0).unwrap_or(Self::MAX)
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match jiff::Timestamp::from_millisecond(self.0) {
            Ok(instant) => write!(f, "{instant:.3}"),
            Err(_) => write!(f, "{} ms", self.0),
        }
    }
}

impl FromStr for Timestamp {
    type Err = Error;

    /// Parses RFC 3339. The offset is required, because local time differs between machines.
    fn from_str(text: &str) -> Result<Self, Error> {
        crate::value::check_length("instant", text, crate::value::MAX_TIME_BYTES)?;
        let parsed: jiff::Timestamp = text.parse().map_err(|_| {
            Error::invalid("instant", text, "is not RFC 3339 with a zone, like 2026-10-03T09:12:00.000Z")
        })?;
        let millis = parsed.as_millisecond();
        if !(Self::MIN.0..=Self::MAX.0).contains(&millis) {
            return Err(Error::invalid("instant", text, "is outside 1970 to 9999"));
        }
        Ok(Self(millis))
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = std::borrow::Cow::<'de, str>::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

/// A time source. A store reads it once per operation.
pub trait Clock: Send + Sync + fmt::Debug {
    /// The current time.
    fn now(&self) -> Timestamp;
}

/// The system clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    #[expect(clippy::disallowed_methods, reason = "the one place that reads the machine's clock")]
    fn now(&self) -> Timestamp {
        let since_epoch = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        Timestamp::from_millis(i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX))
    }
}

/// A clock that advances only on request, for tests and simulations.
#[derive(Debug)]
pub struct ManualClock(AtomicI64);

impl ManualClock {
    /// Creates a clock set to `start`.
    pub fn new(start: Timestamp) -> Self {
        Self(AtomicI64::new(start.as_millis()))
    }

    /// Advances the clock by `millis`.
    pub fn advance_ms(&self, millis: i64) {
        self.0.fetch_add(millis, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.0.load(Ordering::SeqCst))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_convert_to_and_from_system_time_and_jiff() {
        for time in [Timestamp::MIN, Timestamp::from_millis(1_234_567), Timestamp::MAX] {
            assert_eq!(Timestamp::from(std::time::SystemTime::from(time)), time);
            assert_eq!(Timestamp::from(jiff::Timestamp::from(time)), time);
        }
        assert_eq!(Timestamp::from(jiff::Timestamp::MIN), Timestamp::MIN);
    }

    #[test]
    fn timestamp_round_trips_with_three_decimals() {
        let instant = Timestamp::from_millis(1_791_018_720_000);
        assert_eq!(instant.to_string(), "2026-10-03T09:12:00.000Z");
        assert_eq!("2026-10-03T09:12:00.000Z".parse::<Timestamp>().unwrap(), instant);
        assert_eq!("2026-10-03T14:57:00+05:45".parse::<Timestamp>().unwrap(), instant);
        assert_eq!(Timestamp::MAX.to_string().parse::<Timestamp>().unwrap(), Timestamp::MAX);
    }

    #[test]
    fn timestamp_without_offset_is_rejected() {
        for text in ["2026-03-01T10:00:00", "2026-03-01", "1772359200", "", "10:00"] {
            assert!(text.parse::<Timestamp>().is_err(), "{text}");
        }
    }

    #[test]
    fn addition_saturates() {
        assert_eq!(Timestamp::MAX.plus_ms(i64::MAX), Timestamp::MAX);
        assert_eq!(Timestamp::MIN.plus_ms(i64::MIN), Timestamp::MIN);
    }
}
