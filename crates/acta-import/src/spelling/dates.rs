//! Dates and times in the notations of different locales.

/// The English and German names of each month. Their first three or more letters count too.
const MONTHS: [&[&str]; 12] = [
    &["january", "jänner"],
    &["february"],
    &["march", "märz", "mrz"],
    &["april"],
    &["may", "mai"],
    &["june", "juni"],
    &["july", "juli"],
    &["august"],
    &["september"],
    &["october", "oktober"],
    &["november"],
    &["december", "dezember"],
];

/// What a spreadsheet would take for a date, a time, or both.
struct Moment {
    /// The date's two or three numbers as they are written, or none.
    parts: Vec<u32>,
    /// The month, if it is written as a name.
    month: Option<u32>,
    /// Such a date never starts with its month.
    has_dots: bool,
    /// Such a date may start with a year of two digits.
    has_dashes: bool,
    /// Hours, minutes and perhaps seconds, or nothing.
    time: Vec<u32>,
}

impl Moment {
    fn parse(text: &str) -> Option<Self> {
        let text = text.to_lowercase();
        let is_weekday = |word: &str| word.ends_with("day") || word.ends_with("tag") || word == "mittwoch";
        let text = text.split_once(", ").filter(|(word, _)| is_weekday(word)).map_or(&*text, |(_, rest)| rest);
        let is_hour = |rest: &str| rest.trim_end().parse::<u8>().is_ok();
        if text.strip_suffix("am").or(text.strip_suffix("pm")).is_some_and(is_hour) {
            return Some(Self {
                parts: Vec::new(),
                month: None,
                has_dots: false,
                has_dashes: false,
                time: clock(text)?,
            });
        }
        let start = |colon| text[..colon].trim_end_matches(|character: char| character.is_ascii_digit()).len();
        let (date, time) = text.split_at(text.find(':').map_or(text.len(), start));
        let mut rest = if time.is_empty() { date } else { date.trim_end_matches('t') };
        let mut moment = Self {
            parts: Vec::new(),
            month: None,
            has_dots: date.contains('.'),
            has_dashes: date.contains('-'),
            time: clock(time)?,
        };
        while !rest.is_empty() {
            let is_name = rest.starts_with(char::is_alphabetic);
            let ends = |next: char| if is_name { !next.is_alphabetic() } else { !next.is_ascii_digit() };
            let (part, after) = rest.split_at(rest.find(ends).unwrap_or(rest.len()));
            if !["st", "nd", "rd", "th"].contains(&part) {
                moment.parts.push(if is_name { *moment.month.insert(month(part)?) } else { part.parse().ok()? });
            }
            rest = after.trim_start_matches([' ', '.', ',', '/', '-']);
        }
        (matches!(moment.parts.len(), 2 | 3) || (date.is_empty() && !time.is_empty())).then_some(moment)
    }

    /// Every year, month and day that the date can mean.
    fn readings(&self) -> Vec<(Option<u32>, u32, u32)> {
        let mut readings = match self.parts[..] {
            [year @ (100..), month, day] => vec![(Some(year), month, day)],
            [day, month, year] if self.has_dots && self.month.is_none() => vec![(Some(year), month, day)],
            [one, other, last @ ..=31] if self.has_dashes && self.month.is_none() => {
                vec![(Some(last), one, other), (Some(last), other, one), (Some(one), other, last)]
            }
            [one, other, year] => vec![(Some(year), one, other), (Some(year), other, one)],
            [one, other] => vec![(None, one, other), (None, other, one), (Some(one), other, 1), (Some(other), one, 1)],
            _ => Vec::new(),
        };
        readings.retain(|(_, month, day)| {
            (1..=12).contains(month) && (1..=31).contains(day) && self.month.is_none_or(|named| named == *month)
        });
        readings
    }

    /// Whether the order of the day and the month depends on the locale.
    fn is_local(&self) -> bool {
        self.month.is_none() && matches!(self.parts[..], [..100, _, _])
    }

    fn has_date_of(&self, stored: &Self) -> bool {
        let is_year =
            |is: Option<u32>, was: u32| is.is_some_and(|is| is == was || (is.min(was) < 100 && is % 100 == was % 100));
        // A spreadsheet completes a date with the current year.
        let is_recent = |year: u32| matches!(year, 26..100 | 2026..2100);
        let is_stored = |is: (Option<u32>, u32, u32)| {
            let mut readings = stored.readings().into_iter();
            readings.any(|was| {
                (is.1, is.2) == (was.1, was.2) && was.0.map_or(is.0.is_none_or(is_recent), |year| is_year(is.0, year))
            })
        };
        match self.parts.len() {
            0 => stored.parts.is_empty(),
            2 if self.month.is_none() => false,
            // A spreadsheet writes the day and the month in the order in which it has read them.
            _ if self.is_local() && stored.is_local() && self.parts[..2] != stored.parts[..2] => false,
            _ => self.readings().into_iter().any(is_stored),
        }
    }

    /// A spreadsheet may drop the seconds, and the time of midnight.
    fn has_time_of(&self, stored: &Self) -> bool {
        let compared = if self.time.len() == 2 { 2 } else { 3 };
        (0..compared).all(|nth| self.time.get(nth).unwrap_or(&0) == stored.time.get(nth).unwrap_or(&0))
    }
}

fn month(word: &str) -> Option<u32> {
    let is_named = |names: &[&str]| word.len() >= 3 && names.iter().any(|name| name.starts_with(word));
    (1..).zip(MONTHS).find_map(|(number, names)| is_named(names).then_some(number))
}

/// The numbers of a time on the 24-hour clock, without fractions of a second.
fn clock(text: &str) -> Option<Vec<u32>> {
    let half = text.strip_suffix("am").map(|rest| (rest, 0)).or(text.strip_suffix("pm").map(|rest| (rest, 12)));
    let digits = half.map_or(text, |(rest, _)| rest.trim_end());
    let parts = digits.split_terminator([':', '.', ',']).map(|part| part.parse().ok());
    let mut time: Vec<u32> = parts.collect::<Option<_>>()?;
    // 1:23.45 has minutes and seconds.
    if time.len() == 3 && digits.matches(':').count() == 1 {
        time.insert(0, 0);
    }
    time.truncate(3);
    if let Some((hour, (_, offset))) = time.first_mut().zip(half) {
        *hour = *hour % 12 + offset;
    }
    Some(time)
}

/// Rewrites a date such as `04/03/2031 9:30` in ISO 8601 twice: read with the day first, and with the month first. A
/// date that starts with its year is not ambiguous, and gives neither reading.
///
/// Without a month's name, `27-03-25` may start with its year too. It is read only if the order `is_stated`.
pub fn date_readings(text: &str, is_stated: bool) -> [Option<String>; 2] {
    let Some(Moment { parts, month: named, time, .. }) = Moment::parse(text) else { return [None, None] };
    let [one @ ..100, other, year] = parts[..] else { return [None, None] };
    let year = match year {
        ..100 if !is_stated && named.is_none() => return [None, None],
        ..50 => year + 2000,
        50..100 => year + 1900,
        _ => year,
    };
    let time: Vec<_> = time.iter().map(|part| format!("{part:02}")).collect();
    let reading = |(day, month): (u32, u32)| {
        let is_valid = (1..=31).contains(&day) && (1..=12).contains(&month);
        is_valid.then(|| format!("{year:04}-{month:02}-{day:02} {}", time.join(":")).trim_end().to_owned())
    };
    match named {
        Some(month) => [(if one == month { other } else { one }, month); 2].map(reading),
        None => [(one, other), (other, one)].map(reading),
    }
}

/// Whether `cell` is the ISO date `stored` in one order of day and month, and another date in the other order.
pub fn depends_on_order(stored: &str, cell: &str) -> bool {
    let Some((was, is)) = Moment::parse(stored).zip(Moment::parse(cell)) else { return false };
    let is_swappable = matches!(is.parts[..], [one @ ..=12, other @ ..=12, _] if one != other);
    matches!(was.parts[..], [(100..), _, _]) && is.is_local() && !is.has_dots && is_swappable
}

/// Each day and minute that a text can be. The year is left out, because a spreadsheet may add it.
pub(super) fn normal_forms(text: &str) -> Vec<String> {
    let Some(moment) = Moment::parse(text) else { return Vec::new() };
    let time = format!("{}:{}", moment.time.first().unwrap_or(&0), moment.time.get(1).unwrap_or(&0));
    if moment.parts.is_empty() {
        return vec![time];
    }
    moment.readings().into_iter().map(|(_, month, day)| format!("{month}-{day} {time}")).collect()
}

pub(super) fn is_same_day(stored: &str, cell: &str) -> bool {
    Moment::parse(stored).zip(Moment::parse(cell)).is_some_and(|(was, is)| is.has_date_of(&was))
}

pub(super) fn is_respelling(stored: &str, cell: &str) -> bool {
    Moment::parse(stored).zip(Moment::parse(cell)).is_some_and(|(was, is)| is.has_date_of(&was) && is.has_time_of(&was))
}
