//! Times as people type them. The order of day and month and the time zone are never guessed.

use acta_core::{Span, Timestamp};
use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::strtime::{self, BrokenDownTime};
use jiff::tz::TimeZone;

use super::syntax::{DATE_FORMAT, TIMEZONE};
use super::{ImportError, Options, Syntax};

pub(super) struct Dates {
    formats: Vec<String>,
    zone: Option<TimeZone>,
    syntax: Syntax,
}

impl Dates {
    pub(super) fn new(options: &Options) -> super::Result<Self> {
        let syntax = options.syntax;
        let separated = |parts: [&str; 3]| ["/", ".", "-"].map(|separator| parts.join(separator)).to_vec();
        let dates = match options.date_format.as_deref() {
            None => Vec::new(),
            Some("dmy") => separated(["%d", "%m", "%Y"]),
            Some("mdy") => separated(["%m", "%d", "%Y"]),
            Some(pattern) if pattern.contains('%') => vec![pattern.to_owned()],
            Some(other) => {
                return Err(ImportError(format!(
                    "{} {other:?} is not dmy, mdy or a pattern like %d.%m.%Y",
                    syntax.name(DATE_FORMAT)
                )));
            }
        };
        let times = ["", " %H:%M", " %H:%M:%S", " %I:%M %p", " %I:%M:%S %p"];
        let dates = dates.into_iter().chain(separated(["%Y", "%m", "%d"]));
        let formats = dates.flat_map(|date| times.map(|time| format!("{date}{time}"))).collect();
        let zone = |name: &str| {
            TimeZone::get(name).map_err(|_| {
                ImportError(format!("{} {name:?} is not a zone like Europe/Berlin or UTC", syntax.name(TIMEZONE)))
            })
        };
        Ok(Self { formats, syntax, zone: options.timezone.as_deref().map(zone).transpose()? })
    }

    fn parse(&self, text: &str, first_year: i16) -> Option<BrokenDownTime> {
        // `%Y` also accepts two digits, which would read 03/04/31 as the year 3.
        let mut parsed = self.formats.iter().filter_map(|format| strtime::parse(format, text).ok());
        parsed.find(|time| time.year().is_some_and(|year| year >= first_year))
    }

    fn unknown_form(&self, example: &str) -> String {
        let option = self.syntax.with(DATE_FORMAT, "dmy");
        format!("is not a date like {example}; give its form with {option}, mdy or a pattern like %d.%m.%y")
    }

    /// Rewrites a date as ISO 8601.
    pub(super) fn day(&self, text: &str) -> Result<String, String> {
        if text.len() == 10 && text.as_bytes()[4] == b'-' && text.parse::<Date>().is_ok() {
            return Ok(text.into());
        }
        match self.parse(text, 1000).and_then(|time| time.to_datetime().ok()) {
            Some(time) if time.time() == Time::MIN => Ok(time.date().to_string()),
            Some(_) => Err("has a time, but the schema asks for a date".into()),
            None => Err(self.unknown_form("2031-03-04")),
        }
    }

    /// Rewrites a time as RFC 3339. A duration stays as it is.
    pub(super) fn resolve(&self, text: &str) -> Result<String, String> {
        let text = text.trim();
        if text.parse::<Span>().is_ok() { Ok(text.into()) } else { self.instant(text) }
    }

    pub(super) fn instant(&self, text: &str) -> Result<String, String> {
        if text.parse::<Timestamp>().is_ok() {
            return Ok(text.replacen(' ', "T", 1));
        }
        if text.ends_with(']') {
            return text
                .parse::<jiff::ZonedDateTime>()
                .map(|time| time.timestamp().to_string())
                .map_err(|_| "is not a time like 2031-03-04T09:00[Asia/Tokyo]".into());
        }
        let local = match self.parse(text, 1970) {
            Some(time) if time.offset().is_some() => {
                return time.to_timestamp().map(|time| time.to_string()).map_err(|_| "is not a valid time".into());
            }
            Some(time) => time.to_datetime().ok(),
            None => text.parse::<DateTime>().ok().filter(|_| text.contains('T')),
        };
        let local = local.ok_or_else(|| self.unknown_form("2031-03-04 09:00"))?;
        let zone = self.zone.as_ref().ok_or_else(|| {
            format!("has no time zone; give one with {}, like Europe/Berlin or UTC", self.syntax.name(TIMEZONE))
        })?;
        let time = zone.to_ambiguous_timestamp(local).unambiguous();
        time.map(|time| time.to_string())
            .map_err(|_| "is skipped or repeated by a clock change in that zone; add an offset, like +01:00".into())
    }
}
