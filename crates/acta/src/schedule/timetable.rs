//! When a schedule fires.

use acta_core::{Error, Result, Span, Timestamp};
use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::civil::{Date, Weekday};
use jiff::tz::TimeZone;

use super::Calendar;

/// The search for a tick gives up after this many days that the calendar excludes.
const MAX_SKIPPED_DAYS: usize = 1_500;

pub(super) struct Timetable<'c> {
    rhythm: Rhythm,
    zone: TimeZone,
    calendar: &'c Calendar,
    /// Whether the expression names the days of the working week.
    has_weekdays: bool,
}

enum Rhythm {
    /// Every multiple of this many milliseconds since 1970, so that all peers agree without a start time.
    Every(i64),
    Cron(Box<Cron>),
}

impl Rhythm {
    fn parse(expression: &str) -> Result<Self> {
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
        Ok(Self::Cron(Box::new(cron)))
    }
}

impl<'c> Timetable<'c> {
    pub(super) fn parse(expression: &str, timezone: &str, calendar: &'c Calendar) -> Result<Self> {
        let zone = TimeZone::get(timezone)
            .map_err(|_| Error::invalid("timezone", timezone, "is not an IANA time zone such as Europe/Berlin"))?;
        let is_any = |field| matches!(field, "*" | "*/1" | "?");
        let (has_dates, has_weekdays) = match expression.split_whitespace().collect::<Vec<_>>()[..] {
            ["@every", ..] | ["@daily" | "@hourly"] => (false, false),
            [.., day, _, weekday] => (!is_any(day) || weekday.contains(['#', 'L', 'l']), !is_any(weekday)),
            _ => (true, false),
        };
        if has_dates && calendar.business_day.is_some() {
            let why = "chooses days of the month, as businessDay does; give only a time, like \"0 18 * * *\"";
            return Err(Error::invalid("schedule", expression, why));
        }
        Ok(Self { rhythm: Rhythm::parse(expression)?, zone, calendar, has_weekdays })
    }

    pub(super) fn describe(&self) -> String {
        let times = match &self.rhythm {
            Rhythm::Every(interval) => format!("Every {}", Span::from_millis(*interval)),
            Rhythm::Cron(cron) => cron.describe().trim_end_matches('.').into(),
        };
        times + &self.calendar.describe()
    }

    /// The first tick after `time`.
    pub(super) fn after(&self, mut time: Timestamp) -> Option<Timestamp> {
        if self.calendar.is_empty() {
            return self.after_on_any_day(time);
        }
        for _ in 0..MAX_SKIPPED_DAYS {
            let tick = self.after_on_any_day(time)?;
            let day = self.local(tick)?.date();
            if self.calendar.allows(day, |day| self.is_working_day(day)) {
                return Some(tick);
            }
            time = tick.max(self.just_before(day.tomorrow().ok()?)?);
        }
        None
    }

    fn after_on_any_day(&self, time: Timestamp) -> Option<Timestamp> {
        let millis = match &self.rhythm {
            Rhythm::Every(interval) => (time.as_millis() / interval + 1) * interval,
            Rhythm::Cron(cron) => {
                cron.find_next_occurrence(&self.local(time)?, false).ok()?.timestamp().as_millisecond()
            }
        };
        Some(Timestamp::from_millis(millis)).filter(|tick| *tick > time)
    }

    fn is_working_day(&self, day: Date) -> bool {
        if !self.has_weekdays {
            return !matches!(day.weekday(), Weekday::Saturday | Weekday::Sunday);
        }
        let tick = self.just_before(day).and_then(|time| self.local(self.after_on_any_day(time)?));
        tick.is_some_and(|tick| tick.date() == day)
    }

    fn local(&self, time: Timestamp) -> Option<jiff::ZonedDateTime> {
        Some(jiff::ZonedDateTime::new(jiff::Timestamp::from_second(time.as_millis() / 1_000).ok()?, self.zone.clone()))
    }

    fn just_before(&self, day: Date) -> Option<Timestamp> {
        Some(Timestamp::from_millis(self.zone.to_timestamp(day.into()).ok()?.as_millisecond() - 1))
    }

    /// The number of ticks from `first` to `until`, inclusive. Irregular ones are counted up to 100,000.
    pub(super) fn count(&self, first: Timestamp, until: Timestamp) -> u64 {
        match &self.rhythm {
            Rhythm::Every(interval) if self.calendar.is_empty() => {
                u64::try_from(until.since_ms(first).div_euclid(*interval) + 1).unwrap_or(0)
            }
            _ => self.from(Some(first)).take(100_000).take_while(|tick| *tick <= until).count() as u64,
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
    use crate::BusinessDay::{First, Last};

    #[test]
    fn ticks_follow_the_calendar_in_the_local_time_zone() {
        let holidays = ["01-01", "2026-12-31", "2027-02-26"].map(String::from);
        for (expression, business_day, expected) in [
            ("0 18 * * *", Some(Last), ["2026-12-30T17:00", "2027-01-29T17:00", "2027-02-25T17:00"]),
            ("30 0 * * *", Some(First), ["2027-01-03T23:30", "2027-01-31T23:30", "2027-02-28T23:30"]),
            ("0 18 * * SUN-THU", Some(Last), ["2026-12-30T17:00", "2027-01-31T17:00", "2027-02-28T17:00"]),
            ("0 18 * 3,6 *", Some(Last), ["2027-03-31T16:00", "2027-06-30T16:00", "2028-03-31T16:00"]),
            ("@daily", None, ["2027-01-01T23:00", "2027-01-02T23:00", "2027-01-03T23:00"]),
            ("@every 12h", None, ["2026-12-30T12:00", "2027-01-02T00:00", "2027-01-02T12:00"]),
        ] {
            let calendar = Calendar { holidays: holidays.clone().into(), business_day };
            let timetable = Timetable::parse(expression, "Europe/Berlin", &calendar).unwrap();
            let ticks: Vec<_> = timetable.from("2026-12-30T00:00:00Z".parse().ok()).skip(1).take(3).collect();
            assert_eq!(ticks, expected.map(|tick| format!("{tick}:00Z").parse().unwrap()), "{expression}");
            assert_eq!(timetable.count(ticks[0], ticks[2]), 3, "{expression}");
        }
    }

    #[test]
    fn a_weekday_that_quartz_counts_differently_is_refused() {
        let refusal = |expression| {
            let (definition, queue) = (acta_core::Definition::new(acta_core::Name::trusted("a")), "a".parse().unwrap());
            crate::Schedule::raw(definition, queue, expression, acta_core::Json::null())
                .err()
                .map(|error| error.to_string())
        };
        for (expression, day) in
            [("0 0 9 ? * 2", "Tuesday"), ("0 0 9 ? * 2-6", "Saturday"), ("0 0 9 ? * 6#3", "Saturday")]
        {
            assert!(refusal(expression).is_some_and(|why| why.contains(day)), "{expression}");
        }
        for expression in ["0 9 * * 2", "0 0 9 ? * MON#2", "0 0 9 ? * *", "0 0 9 1 * ?", "@every 5m"] {
            assert_eq!(refusal(expression), None);
        }
    }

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
            let calendar = Calendar::default();
            let timetable = Timetable::parse(expression, "Europe/Berlin", &calendar).unwrap();
            let ticks: Vec<_> = timetable.from(from.parse().ok()).skip(1).take(2).collect();
            assert_eq!(ticks, expected.map(|tick| tick.parse().unwrap()), "{expression} from {from}");
        }
    }
}
