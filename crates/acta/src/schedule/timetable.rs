//! When a schedule fires.

use acta_core::{Error, Result, Span, Timestamp};
use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::tz::TimeZone;

pub(super) enum Timetable {
    /// Multiples of so many milliseconds since 1970, so that all peers agree without a start time.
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
        // A schedule that names its hours follows the wall clock when daylight saving changes. One that runs every
        // hour follows elapsed time, so that it neither pauses nor doubles.
        let is_hourly = expression.trim() == "@hourly" || expression.split_whitespace().nth_back(3) == Some("*");
        let rule = if is_hourly { FixedTimeRule::SingleValue } else { FixedTimeRule::All };
        let parser = CronParser::builder().seconds(Seconds::Optional).year(Year::Disallowed).sloppy_ranges(true);
        let cron = parser.fixed_time_rule(rule).build().parse(expression).map_err(|error| {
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
