//! Times as people type them. The time zone is never guessed.

use std::borrow::Cow;
use std::collections::BTreeMap;

use acta_core::{Span, Timestamp};
use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::strtime::{self, BrokenDownTime};
use jiff::tz::TimeZone;

use super::evidence::{Doubt, Evidence};
use crate::file::errors::ImportError;
use crate::file::options::Options;
use crate::file::syntax::{DATE_FORMAT, Syntax, TIMEZONE};
use crate::spelling::date_readings;

/// How the user has said that dates are written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stated {
    Nothing,
    /// The index of the order among a date's readings.
    Order(usize),
    Pattern,
}

pub(crate) struct Dates {
    stated: Stated,
    /// The user's pattern, and those that start with the year.
    formats: Vec<String>,
    /// The order of day and month that each column has shown, apart for dates with dots. A spreadsheet rewrites only
    /// the dates that it understands, so those say nothing about the others.
    orders: BTreeMap<(usize, bool), Evidence>,
    zone: Option<TimeZone>,
    syntax: Syntax,
    /// Set when a date was refused because it has two meanings.
    pub(crate) has_doubt: bool,
}

impl Dates {
    pub(crate) fn new(options: &Options) -> Result<Self, ImportError> {
        let syntax = options.syntax;
        let (stated, pattern) = match options.date_format.as_deref() {
            None => (Stated::Nothing, None),
            Some("dmy") => (Stated::Order(0), None),
            Some("mdy") => (Stated::Order(1), None),
            Some(pattern) if pattern.contains('%') => (Stated::Pattern, Some(pattern)),
            Some(other) => {
                return Err(ImportError::new(format!(
                    "{} {other:?} is not dmy, mdy or a pattern like %d.%m.%Y",
                    syntax.name(DATE_FORMAT)
                )));
            }
        };
        let times = ["", " %H:%M", " %H:%M:%S", " %I:%M %p", " %I:%M:%S %p"];
        let dates = pattern.into_iter().chain(["%Y-%m-%d", "%Y/%m/%d", "%Y.%m.%d"]);
        let formats = dates.flat_map(|date| times.map(|time| format!("{date}{time}"))).collect();
        let zone = |name: &str| {
            TimeZone::get(name).map_err(|_| {
                ImportError::new(format!("{} {name:?} is not a zone like Europe/Berlin or UTC", syntax.name(TIMEZONE)))
            })
        };
        let zone = options.timezone.as_deref().map(zone).transpose()?;
        Ok(Self { stated, formats, orders: BTreeMap::new(), zone, syntax, has_doubt: false })
    }

    pub(crate) fn observe(&mut self, column: usize, cell: &str) {
        let column = (column, cell.contains('.'));
        if self.stated == Stated::Nothing && self.orders.get(&column).is_none_or(Evidence::is_blank) {
            self.orders.entry(column).or_default().observe(&date_readings(cell.trim(), false));
        }
    }

    /// The order of day and month that the columns have agreed on.
    pub(crate) fn shown_order(&self) -> Option<&'static str> {
        Evidence::agreed(self.orders.values()).map(|order| ["dmy", "mdy"][order])
    }

    /// Rewrites a date with its year first. Text that should be parsed with `formats` is returned unchanged.
    fn with_year_first<'t>(&mut self, column: usize, text: &'t str) -> Result<Cow<'t, str>, String> {
        let is_compact = text.len() == 8 && text.bytes().all(|byte| byte.is_ascii_digit());
        // No month is 19 or 20, so a compact date shows where its year is.
        let dotted =
            (is_compact && matches!(&text[4..6], "19" | "20")).then(|| [&text[..2], &text[2..4], &text[4..]].join("."));
        let order = match self.stated {
            Stated::Pattern if self.parse(text, 1000).is_some() => return Ok(text.into()),
            _ if is_compact && dotted.is_none() => return Ok([&text[..4], &text[4..6], &text[6..]].join("-").into()),
            Stated::Pattern => return Ok(text.into()),
            Stated::Order(order) => Some(order),
            Stated::Nothing => None,
        };
        match self
            .orders
            .entry((column, text.contains('.')))
            .or_default()
            .decide(date_readings(dotted.as_deref().unwrap_or(text), order.is_some()), order)
        {
            Ok(date) => Ok(date.into()),
            // With a year of two digits, the order must be stated. Only a date with dashes may start with such a year.
            Err(Doubt::Unreadable)
                if order.is_none() && !text.contains('-') && date_readings(text, true) != [None, None] =>
            {
                self.has_doubt = true;
                Err(format!("has a year of two digits; set {} to dmy or mdy", self.syntax.name(DATE_FORMAT)))
            }
            Err(Doubt::Unreadable) => Ok(text.into()),
            Err(Doubt::Ambiguous(one, other)) => {
                self.has_doubt = true;
                Err(format!("could be {one} or {other}; set {} to dmy or mdy", self.syntax.name(DATE_FORMAT)))
            }
            Err(Doubt::Mixed) => {
                Err("has another order of day and month than the dates above it; write all alike".into())
            }
            Err(Doubt::NotAsStated) => Err(format!(
                "has another order of day and month than {} gives; correct one",
                self.syntax.name(DATE_FORMAT)
            )),
        }
    }

    fn parse(&self, text: &str, first_year: i16) -> Option<BrokenDownTime> {
        // `%Y` also accepts two digits, which would read 03/04/31 as the year 3.
        let mut parsed = self.formats.iter().filter_map(|format| strtime::parse(format, text).ok());
        parsed.find(|time| time.year().is_some_and(|year| year >= first_year))
    }

    fn unknown_form(&self, example: &str) -> String {
        if self.stated == Stated::Nothing {
            let option = self.syntax.with(DATE_FORMAT, "dmy");
            return format!(
                "is not a date like {example}; give its form with {option}, mdy or a pattern like %d.%m.%y"
            );
        }
        format!("is not a date like {example}, nor in the form that {} gives", self.syntax.name(DATE_FORMAT))
    }

    /// The day that a text names, if the options or its column settle that.
    pub(crate) fn day_of_text(&mut self, column: usize, text: &str) -> Option<String> {
        let (had_doubt, text) = (self.has_doubt, self.with_year_first(column, text.trim()));
        self.has_doubt = had_doubt;
        let text = text.ok()?;
        self.parse(&text, 1000)?.to_date().ok().map(|day| day.to_string())
    }

    /// Rewrites a date as ISO 8601.
    pub(crate) fn day(&mut self, column: usize, text: &str) -> Result<String, String> {
        if text.len() == 10 && text.as_bytes()[4] == b'-' && text.parse::<Date>().is_ok() {
            return Ok(text.into());
        }
        let text = self.with_year_first(column, text)?;
        match self.parse(&text, 1000).and_then(|time| time.to_datetime().ok()) {
            Some(time) if time.time() == Time::MIN => Ok(time.date().to_string()),
            Some(_) => Err("has a time, but the schema asks for a date".into()),
            None => Err(self.unknown_form("2031-03-04")),
        }
    }

    /// Rewrites a time as RFC 3339. A duration stays as it is.
    pub(crate) fn resolve(&mut self, column: usize, text: &str) -> Result<String, String> {
        let text = text.trim();
        if text.parse::<Span>().is_ok() { Ok(text.into()) } else { self.instant(column, text) }
    }

    pub(crate) fn instant(&mut self, column: usize, text: &str) -> Result<String, String> {
        if text.parse::<Timestamp>().is_ok() {
            return Ok(text.replacen(' ', "T", 1));
        }
        if text.ends_with(']') {
            return text
                .parse::<jiff::ZonedDateTime>()
                .map(|time| time.timestamp().to_string())
                .map_err(|_| "is not a time like 2031-03-04T09:00[Asia/Tokyo]".into());
        }
        let text = self.with_year_first(column, text)?;
        let local = match self.parse(&text, 1970) {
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
