//! When a schedule fires.

use acta_core::{Error, Result, Span, Timestamp};
use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::tz::TimeZone;

pub(super) enum Timetable {
    /// Every multiple of this many milliseconds since 1970, so that all peers agree without a start time.
    Every(i64),
    Cron(Box<Cron>, TimeZone),
}

impl Timetable {
    pub(super) fn parse(expression: &str, timezone: &str) -> Result<Self> {
        let zone = TimeZone::get(timezone)
            .map_err(|_| Error::invalid("timezone", timezone, "is not an IANA time zone such as Europe/Berlin"))?;
        if let Some(interval) = expression.trim().strip_prefix("@every") {
            return match interval.trim().parse::<Span>()?.as_millis() {
                ..1_000 => Err(Error::invalid("schedule", expression, "is too frequent; the shortest interval is 1s")),
                millis => Ok(Self::Every(millis)),
            };
        }
        // The parser would take `*/1` as a restriction, which changes how the two day fields combine.
        let fields: Vec<_> =
            expression.split_whitespace().map(|field| if field == "*/1" { "*" } else { field }).collect();
        // A schedule that names its hours follows the wall clock when daylight saving changes. One that runs every
        // hour follows elapsed time, so that it neither pauses nor doubles.
        let is_hourly = matches!(fields[..], ["@hourly"] | [.., "*", _, _, _]);
        let rule = if is_hourly { FixedTimeRule::SingleValue } else { FixedTimeRule::All };
        let parser = CronParser::builder().seconds(Seconds::Optional).year(Year::Disallowed).sloppy_ranges(true);
        let cron = parser.fixed_time_rule(rule).build().parse(&fields.join(" ")).map_err(|error| {
            Error::invalid(
                "schedule",
                expression,
                format!("is not like \"30 6 * * MON-FRI\" or \"@every 5m\": {error}"),
            )
        })?;
        Ok(Self::Cron(Box::new(cron), zone))
    }

    /// The first tick after `time`.
    pub(super) fn after(&self, time: Timestamp) -> Option<Timestamp> {
        let millis = match self {
            Self::Every(interval) => (time.as_millis() / interval + 1) * interval,
            Self::Cron(cron, zone) => {
                let start = jiff::ZonedDateTime::new(
                    jiff::Timestamp::from_second(time.as_millis() / 1_000).ok()?,
                    zone.clone(),
                );
                cron.find_next_occurrence(&start, false).ok()?.timestamp().as_millisecond()
            }
        };
        Some(Timestamp::from_millis(millis)).filter(|tick| *tick > time)
    }

    /// The number of ticks from `first` to `until`, inclusive. Those of a cron expression are counted up to 100,000.
    pub(super) fn count(&self, first: Timestamp, until: Timestamp) -> u64 {
        match self {
            Self::Every(interval) => u64::try_from(until.since_ms(first).div_euclid(*interval) + 1).unwrap_or(0),
            Self::Cron(..) => self.from(Some(first)).take(100_000).take_while(|tick| *tick <= until).count() as u64,
        }
    }

    /// `first` and the ticks after it.
    pub(super) fn from(&self, first: Option<Timestamp>) -> impl Iterator<Item = Timestamp> {
        std::iter::successors(first, |tick| self.after(*tick))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_across_daylight_saving_and_leap_years() {
        for (expression, from, expected) in [
            ("30 2 * * *", "2027-03-27T12:00:00Z", ["2027-03-28T01:00:00Z", "2027-03-29T00:30:00Z"]),
            ("30 2 * * *", "2027-10-30T12:00:00Z", ["2027-10-31T00:30:00Z", "2027-11-01T01:30:00Z"]),
            ("30 2,14 * * *", "2027-10-31T00:00:00Z", ["2027-10-31T00:30:00Z", "2027-10-31T13:30:00Z"]),
            ("30 * * * *", "2027-10-31T00:00:00Z", ["2027-10-31T00:30:00Z", "2027-10-31T01:30:00Z"]),
            ("0 1 29 2 *", "2027-01-01T00:00:00Z", ["2028-02-29T00:00:00Z", "2032-02-29T00:00:00Z"]),
            ("*/20 * * * * *", "2027-01-01T00:00:00.5Z", ["2027-01-01T00:00:20Z", "2027-01-01T00:00:40Z"]),
            ("@daily", "2027-01-01T00:00:00Z", ["2027-01-01T23:00:00Z", "2027-01-02T23:00:00Z"]),
            ("@every 1h30m", "2027-01-01T00:10:00Z", ["2027-01-01T01:30:00Z", "2027-01-01T03:00:00Z"]),
        ] {
            let timetable = Timetable::parse(expression, "Europe/Berlin").unwrap();
            let ticks: Vec<_> = timetable.from(from.parse().ok()).skip(1).take(2).collect();
            assert_eq!(ticks, expected.map(|tick| tick.parse().unwrap()), "{expression} from {from}");
        }
    }
}
