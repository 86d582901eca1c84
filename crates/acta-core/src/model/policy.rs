//! Limits, job defaults and the back-off between attempts.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::value::{Error, Family, Random};

/// The number of consecutive lost leases that a job survives. The next one fails it, so that an input that crashes its
/// robot is not retried forever.
pub const MAX_LOST_LEASES: u32 = 5;
/// The number of consecutive lost leases after which a job runs alone. A single loss is an ordinary machine failure.
#[doc(hidden)]
pub const APART_AFTER: u32 = 2;
/// The maximum number of due jobs that one claim or recover processes.
pub const MAX_DUE: usize = 1_000;
/// How many jobs one call may claim, settle or operate on.
pub const MAX_PER_CALL: usize = 10_000;
/// The byte budget of a claim and of a page of jobs. The job that reaches it is the last one.
pub const MAX_BYTES_PER_CALL: usize = 16 << 20;
/// The maximum number of jobs in one enqueue, large enough to import a file atomically.
pub const MAX_ENQUEUED: usize = 250_000;
/// The priority of a job that sets none.
pub const DEFAULT_PRIORITY: u8 = 50;
/// The highest priority.
pub const MAX_PRIORITY: u8 = 100;
/// How long a finished job is kept unless its definition or queue says otherwise.
pub const RETENTION: Span = Span(30 * 86_400_000);
/// How long a deduplication key stays reserved after its job finishes, unless its queue says otherwise.
pub const TOMBSTONE: Span = Span(90 * 86_400_000);
/// The heartbeat interval of an idle worker.
pub const WORKER_PAUSE: Span = Span(30_000);
/// The time without a heartbeat after which a worker is considered dead: three intervals.
pub const WORKER_LOST: Span = Span(3 * WORKER_PAUSE.0);
/// The time without a heartbeat after which a worker is removed from the registry.
pub const WORKER_KEPT: Span = Span(86_400_000);
/// The number of one-minute throughput buckets retained: one day.
pub const MINUTES_KEPT: usize = 24 * 60;
/// How many workers of a namespace are shown.
pub const MAX_WORKERS: usize = 1_000;

/// Rejects a priority that is out of range or that the kind of queue does not support.
pub fn check_priority(family: Family, priority: u8) -> Result<(), Error> {
    if !family.has_priority() {
        let why = "is only supported in plain queues; job and transaction queues run in insertion order";
        return Err(Error::invalid("priority", &priority.to_string(), why));
    }
    if priority > MAX_PRIORITY {
        let why = format!("is not between 0 and {MAX_PRIORITY}");
        return Err(Error::invalid("priority", &priority.to_string(), why));
    }
    Ok(())
}

/// Rejects a maximum of zero attempts.
pub fn check_budget(max_attempts: Option<u32>) -> Result<(), Error> {
    match max_attempts {
        Some(0) => Err(Error::invalid("maxAttempts", "0", "must be at least 1")),
        _ => Ok(()),
    }
}

/// Rejects a zero lease, which would expire as soon as it was granted.
pub fn check_lease(lease: Option<Span>) -> Result<(), Error> {
    match lease {
        Some(lease) if lease.as_millis() == 0 => {
            Err(Error::invalid("lease", &lease.to_string(), "must be greater than zero"))
        }
        _ => Ok(()),
    }
}

pub(crate) fn check_timeout(timeout: Option<Span>) -> Result<(), Error> {
    let zero = timeout.filter(|timeout| timeout.0 == 0);
    zero.map_or(Ok(()), |zero| Err(Error::invalid("timeout", &zero.to_string(), "must be greater than zero")))
}

/// A length of time, at most 1,000 years. Written `90s`, `10m`, `2h`, `7d` or `250ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Span(i64);

impl Span {
    const UNITS: [(&'static str, i64); 5] =
        [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];
    const MAX_MS: i64 = 365_000 * 86_400_000;

    /// Converts from milliseconds, clamping to the valid range.
    pub fn from_millis(millis: i64) -> Self {
        Self(millis.clamp(0, Self::MAX_MS))
    }

    /// Converts a duration, truncating to milliseconds and clamping to the valid range.
    pub const fn of(duration: std::time::Duration) -> Self {
        let millis = duration.as_millis();
        #[expect(clippy::cast_possible_truncation, reason = "it is within the range")]
        if millis > Self::MAX_MS as u128 { Self(Self::MAX_MS) } else { Self(millis as i64) }
    }

    /// Its length in milliseconds.
    pub fn as_millis(self) -> i64 {
        self.0
    }

    /// Converts to a standard duration.
    pub fn to_std(self) -> std::time::Duration {
        std::time::Duration::from_millis(self.0.unsigned_abs())
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fits = |&(_, millis): &(&str, i64)| self.0 != 0 && self.0 % millis == 0;
        let (unit, millis) = Self::UNITS.into_iter().find(fits).unwrap_or(("s", 1_000));
        write!(f, "{}{unit}", self.0 / millis)
    }
}

impl FromStr for Span {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        crate::value::check_length("duration", text, crate::value::MAX_TIME_BYTES)?;
        let fault =
            || Error::invalid("duration", text, "is not a number with a unit, like 90s, 10m, 1h30m, 7d or 250ms");
        let (mut rest, mut total) = (text, 0_i64);
        // Each unit may appear once, from the largest to the smallest.
        let mut units = Self::UNITS.into_iter();
        loop {
            let (number, tail) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
            let (unit, tail) = tail.split_at(tail.bytes().take_while(u8::is_ascii_alphabetic).count());
            let number: i64 = number.parse().map_err(|_| fault())?;
            let (_, millis) = units.find(|(name, _)| *name == unit).ok_or_else(fault)?;
            total = total.saturating_add(number.saturating_mul(millis));
            if total > Self::MAX_MS {
                return Err(Error::invalid("duration", text, "is longer than 1000 years"));
            }
            if tail.is_empty() {
                return Ok(Self(total));
            }
            rest = tail.strip_prefix(' ').unwrap_or(tail);
        }
    }
}

impl Serialize for Span {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Span {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = std::borrow::Cow::<'de, str>::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

/// The delay before a failed job is retried: none, or `initial` doubling up to `max` with ±10% jitter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backoff {
    /// Retry immediately.
    None,
    /// Exponential back-off.
    Doubling {
        /// The delay after the first attempt.
        initial: Span,
        /// The maximum delay, before jitter.
        max: Span,
    },
}

impl Default for Backoff {
    fn default() -> Self {
        Self::Doubling { initial: Span(1_000), max: Span(300_000) }
    }
}

impl Backoff {
    /// A delay that begins with `initial` and doubles to `max`.
    pub const fn doubling(initial: std::time::Duration, max: std::time::Duration) -> Self {
        Self::Doubling { initial: Span::of(initial), max: Span::of(max) }
    }

    /// The delay after attempt number `attempts` (from 1) failed, in milliseconds.
    pub fn delay_ms(self, attempts: u32, random: &mut dyn Random) -> i64 {
        match self.base_delay_ms(attempts) {
            0 => 0,
            base => (base + jitter_ms(base, random)).max(1),
        }
    }

    /// The delay before jitter.
    pub(crate) fn base_delay_ms(self, attempts: u32) -> i64 {
        let Self::Doubling { initial, max } = self else { return 0 };
        let doublings = attempts.saturating_sub(1).min(62);
        initial.0.max(1).saturating_mul(1_i64 << doublings).min(max.0.max(1))
    }
}

/// A random offset of up to a tenth of `base`, positive or negative.
fn jitter_ms(base: i64, random: &mut dyn Random) -> i64 {
    let tenth = base / 10;
    let width = 2 * tenth.unsigned_abs() + 1;
    i64::try_from(random.next_u64() % width).unwrap_or_default() - tenth
}

/// Adds up to 10% to a requested delay, so that retries are spread out but never early.
pub(crate) fn asked_delay_ms(asked: Span, random: &mut dyn Random) -> i64 {
    asked.0 + jitter_ms(asked.0, random).abs()
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct DoublingText {
    initial: Span,
    max: Span,
}

impl Serialize for Backoff {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match *self {
            Self::None => serializer.serialize_str("none"),
            Self::Doubling { initial, max } => DoublingText { initial, max }.serialize(serializer),
        }
    }
}

/// Deserializes a back-off. An untagged enum would first read the whole value into memory, however large.
struct BackoffVisitor;

impl<'de> serde::de::Visitor<'de> for BackoffVisitor {
    type Value = Backoff;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#""none" or an object like {"initial": "1s", "max": "5m"}"#)
    }

    fn visit_str<E: serde::de::Error>(self, word: &str) -> Result<Backoff, E> {
        if word == "none" {
            Ok(Backoff::None)
        } else {
            Err(E::custom("the only string allowed as a back-off is \"none\""))
        }
    }

    fn visit_map<A: serde::de::MapAccess<'de>>(self, members: A) -> Result<Backoff, A::Error> {
        let DoublingText { initial, max } =
            DoublingText::deserialize(serde::de::value::MapAccessDeserializer::new(members))?;
        Ok(Backoff::Doubling { initial, max })
    }
}

impl<'de> Deserialize<'de> for Backoff {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(BackoffVisitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::Seeded;

    #[test]
    fn span_parses_number_and_unit() {
        for (text, millis) in [("90s", 90_000), ("10m", 600_000), ("2h", 7_200_000), ("250ms", 250), ("0s", 0)] {
            let span: Span = text.parse().unwrap();
            assert_eq!(span.as_millis(), millis);
            assert_eq!(span.to_string().parse::<Span>().unwrap(), span);
        }
        for bad in ["", "10", "m", "-1s", "1.5h", "1e3s", "10 m", "1y", "99999999999999999999s", "9223372036854775807d"]
        {
            assert!(bad.parse::<Span>().unwrap_err().is_invalid(), "{bad}");
        }
    }

    #[test]
    fn the_back_off_doubles_to_its_maximum_and_never_overflows() {
        let mut random = Seeded::new(7);
        let policy = Backoff::default();
        for (attempts, base) in
            [(1, 1_000), (2, 2_000), (9, 256_000), (10, 300_000), (63, 300_000), (u32::MAX, 300_000)]
        {
            for _ in 0..50 {
                let delay = policy.delay_ms(attempts, &mut random);
                assert!((base * 9 / 10..=base * 11 / 10).contains(&delay), "{attempts}: {delay}");
            }
        }
        let absurd = Backoff::Doubling { initial: Span(Span::MAX_MS), max: Span(Span::MAX_MS) };
        assert!(absurd.delay_ms(u32::MAX, &mut random) > 0);
        assert_eq!(Backoff::None.delay_ms(3, &mut random), 0);
    }

    #[test]
    fn an_asked_delay_is_spread_and_never_early() {
        let mut random = Seeded::new(7);
        let delays: std::collections::BTreeSet<i64> =
            (0..1_000).map(|_| asked_delay_ms(Span(60_000), &mut random)).collect();
        assert!(delays.iter().all(|delay| (60_000..=66_000).contains(delay)));
        assert!(delays.len() > 500, "spread over the tenth");
    }

    #[test]
    fn a_back_off_is_a_pair_or_none() {
        let none: Backoff = serde_json::from_str("\"none\"").unwrap();
        assert_eq!(none, Backoff::None);
        let pair: Backoff = serde_json::from_str(r#"{"initial": "1s", "max": "5m"}"#).unwrap();
        assert_eq!(pair, Backoff::default());
        for bad in ["\"never\"", "{}", "3", r#"{"initial": "1s", "max": "5m", "factor": 3}"#] {
            assert!(serde_json::from_str::<Backoff>(bad).is_err(), "{bad}");
        }
    }
}
