//! How spreadsheets spell values. They turn every cell that looks like a number or a date into one, and write it back in
//! the notation of their locale.

mod dates;
mod keys;
mod numbers;

use std::borrow::Cow;

pub use dates::{date_readings, depends_on_order};
pub(crate) use keys::{KeyIndex, are_alike, split_key};
pub use keys::{MAX_KEY_PARTS, join_key};
pub use numbers::{
    DecimalMark, KEPT_DIGITS, is_rounded, lone_separator, lost_separator, number, readings, split_currency,
};
pub(crate) use numbers::{has_two_values, plain_number};

const TRUE: [&str; 10] =
    ["true", "wahr", "vrai", "verdadero", "verdadeiro", "vero", "waar", "prawda", "sant", "истина"];
const FALSE: [&str; 8] = ["false", "falsch", "faux", "falso", "onwaar", "fałsz", "falskt", "ложь"];

/// A spreadsheet's word for true or false.
pub fn boolean(text: &str) -> Option<bool> {
    let word = text.trim().to_lowercase();
    let is_true = TRUE.contains(&word.as_str());
    (is_true || FALSE.contains(&word.as_str())).then_some(is_true)
}

/// Whether a spreadsheet would take the text for a number, an amount, a date or a time.
pub fn is_value(text: &str) -> bool {
    let bare = split_currency(text).map_or(text.into(), |(_, bare)| bare);
    !(numbers::normal_forms(&bare).is_empty() && dates::normal_forms(text).is_empty())
}

/// How many pairs there are of a decimal mark and an order of day and month.
pub(crate) const NOTATIONS: usize = 4;

/// What a cell means in each notation, as a text that its other spellings share.
pub(crate) fn values_by_notation(cell: &str) -> [Cow<'_, str>; NOTATIONS] {
    let text = unguarded(cell).trim();
    let same = || [(); NOTATIONS].map(|()| Cow::Borrowed(text));
    if !text.contains(|character: char| character.is_ascii_digit()) {
        return boolean(text).map_or_else(same, |value| [(); NOTATIONS].map(|()| value.to_string().into()));
    }
    let both = |[one, other]: [Option<String>; 2]| Some([one.clone().or(other.clone())?, other.or(one)?]);
    if let Some([point, comma]) = both(readings(split_currency(text).as_ref().map_or(text, |(_, bare)| bare))) {
        return [&point, &comma, &point, &comma].map(|number| plain_number(number).to_owned().into());
    }
    match both(date_readings(text, true)) {
        Some([day_first, _]) if text.contains('.') => [(); NOTATIONS].map(|()| day_first.clone().into()),
        Some([day_first, month_first]) => {
            [&day_first, &day_first, &month_first, &month_first].map(|day| day.clone().into())
        }
        None => same(),
    }
}

/// Whether `cell` is what a spreadsheet can make of the text `stored` without anyone editing it.
pub fn is_respelling(stored: &str, cell: &str) -> bool {
    let lines = |text: &str| text.replace("\r\n", "\n").replace('\r', "\n");
    has_lost_characters(&lines(stored), &lines(cell))
        || boolean(stored).is_some_and(|value| boolean(cell) == Some(value))
        || numbers::is_respelling(stored.trim(), cell.trim())
        || dates::is_respelling(stored.trim(), cell.trim())
}

/// Whether a plain number or an ISO date is the value `stored`, as far as a spreadsheet keeps that.
pub(crate) fn is_same_value(stored: &str, read: &str) -> bool {
    stored == read || numbers::shows(read, stored, 1.0).unwrap_or_else(|| dates::is_same_day(stored, read))
}

/// The text of a CSV cell such as `="0041"`, which programs write so that a spreadsheet does not make a number of it.
pub fn unguarded(cell: &str) -> &str {
    let text = cell.strip_prefix("=\"").and_then(|rest| rest.strip_suffix('"'));
    text.filter(|text| !text.contains('"')).unwrap_or(cell)
}

/// Whether the texts are equal, except for the characters that a legacy encoding saves as question marks.
fn has_lost_characters(stored: &str, cell: &str) -> bool {
    fn agree<T: Into<u32>>(stored: impl Iterator<Item = T>, cell: impl Iterator<Item = T>) -> bool {
        let mut cell = cell.map(Into::into);
        let is_saved = |was: u32| cell.next().is_some_and(|is: u32| is == was || (was > 127 && is == u32::from('?')));
        stored.map(Into::into).all(is_saved) && cell.next().is_none()
    }
    agree(stored.chars(), cell.chars()) || agree(stored.encode_utf16(), cell.encode_utf16())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_spreadsheets_write_is_a_respelling() {
        for (stored, cells) in [
            ("4.10", "4.1|4,1|04. Okt|04.10.26|2026-10-04"),
            ("0042", "42"),
            ("1234567.891", "1234567891"),
            ("7.125%", "7.12%"),
            ("1 1/2", "1.5"),
            ("9 AM", "09:00:00"),
            ("1:23.45", "00:01:23"),
            ("Tuesday, March 4, 2031", "03/04/31"),
            (
                "1234567890123456789",
                "1,23457E+18|1.23456789012346E+018|1234567890123460000|1234567890123450000|1234567890123456800",
            ),
            ("1.200", "1.2|1200"),
            ("1,200.50", "1200.5"),
            ("0.00000012", "1.2E-07"),
            ("0.123456789012", "0.123456789"),
            (".5", "0.5"),
            ("1e5", "1.00E+05|100000"),
            ("(12.50)", "-12.5"),
            ("7%", "7.00%|7,00 %|0.07"),
            ("$5", "$5.00|5"),
            ("true", "TRUE|WAHR"),
            ("2031-03-04", "04.03.31|3/4/2031|04/03/2031|4-Mar-31"),
            ("4.3.2031", "04.03.31|2031-03-04"),
            ("2031-03-04T21:30:15", "2031-03-04 21:30:15|04.03.2031 21:30|03/04/31 09:30 PM"),
            ("2031-03-04 00:00:00", "2031-03-04"),
            ("9:30", "09:30:00 AM|09:30:00"),
            ("1/2", "01/02/26|2-Jan"),
            ("2031-03", "Mar-31|Mrz 31|2031-03-01"),
            ("MARCH1", "1-Mar"),
            ("a\r\nb", "a\nb"),
            ("Łódź", "?ód?"),
        ] {
            for cell in cells.split('|') {
                assert!(is_respelling(stored, cell), "{stored} as {cell}");
            }
        }
    }

    #[test]
    fn a_separator_is_lost_whatever_the_sign_the_unit_and_the_decimals() {
        for (stored, cell) in
            [("1.200", "1200.00"), ("1.200 €", "1.200,00 €"), ("$1.200", "$1200"), ("(1.200)", "-1200")]
        {
            assert_eq!(lost_separator(stored, cell), Some('.'), "{stored} as {cell}");
        }
        for (stored, cell) in [("1.200", "1.2"), ("1.234", "1,234"), ("0.000", "0"), ("1.200.000", "1200000")] {
            assert_eq!(lost_separator(stored, cell), None, "{stored} as {cell}");
        }
    }

    fn is_found(stored: &str, key: &str) -> bool {
        KeyIndex::new([key]).like(stored) == [key]
    }

    #[test]
    fn a_key_is_found_in_spellings_that_no_list_has() {
        for (stored, key) in [
            ("000000000000041", "41"),
            ("0041", "041"),
            ("1,234,567", "1234567"),
            ("-0041", "-41"),
            ("4.10", "04. Okt"),
            ("24-01-15", "2024-01-15"),
            ("MARCH1", "1-Mar"),
            ("4.3.2031", "2031-03-04"),
            ("9:30", "09:30:00 AM"),
            ("7%", "7,00 %"),
            ("1 1/2", "1.5"),
            ("true", "WAHR"),
            ("Łódź", "?ód?"),
            ("=\"A-1\"", "A-1"),
            ("0041|Alder", "41|Alder"),
        ] {
            assert!(is_found(stored, key) && is_found(key, stored), "{stored} as {key}");
        }
        for (stored, key) in [("41|Alder", "41|Birch"), ("41", "41|"), ("1234567890123456789", "1234567890123456788")] {
            assert!(!is_found(stored, key), "{stored} as {key}");
        }
    }

    #[test]
    fn different_cells_give_different_keys() {
        for parts in [["a|b", "c"], ["a", "b|c"], ["a\\", "|c"], ["", "a"]] {
            assert_eq!(split_key(&join_key(&parts)), parts);
        }
    }

    #[test]
    fn a_key_is_found_in_its_other_spellings() {
        let respelt = [("0041", "41"), ("41", "0041"), ("7.10", "7,1"), ("2031-03", "Mar-31"), ("12-01", "1-Dec")];
        let numbers = [("2027.00", "2027"), ("007.1", "7.1"), ("+4917", "4917"), ("1,234", "1234"), ("0041", "41.0")];
        for (stored, key) in respelt.into_iter().chain(numbers).chain([("2031-03-04", "3/4/2031"), ("1/2", "01/02/27")])
        {
            assert!(is_found(stored, key) && is_found(key, stored), "{stored} as {key}");
        }
        for (stored, key) in [("410", "41"), ("A-01", "A-1"), ("2031-04-03", "2031-03-04"), ("2-1", "1-2")] {
            assert!(!is_found(stored, key), "{stored} as {key}");
        }
    }

    #[test]
    fn what_people_correct_is_not() {
        for (stored, cells) in [
            ("4.10", "4.11|410|41|-4.1|4|10.4|"),
            ("4.15", "4.2"),
            ("42", "0042|420"),
            ("0042", "00042|042|0043"),
            ("1200", "1.2|1.200"),
            ("4.1", "4.1.2"),
            ("1234567.891", "1234567.89"),
            ("1234567890123456789", "1234567890123456788|1,23458E+18"),
            ("4111 1111", "41111111"),
            ("$5", "€5"),
            ("5", "5%|$5"),
            ("true", "FALSE|1"),
            ("2031-03-04", "2031-04-03|03.04.31|05.03.31|2131-03-04|2031-03-04 09:00"),
            ("03/04/2031", "04/03/2031"),
            ("2031-03", "2031-03-15"),
            ("9:30", "9:30 PM|9:31"),
            ("Alder ", "Alder|alder "),
            ("Market 1", "1-Mar"),
            ("A-01", "A-1"),
        ] {
            for cell in cells.split('|') {
                assert!(!is_respelling(stored, cell), "{stored} as {cell}");
            }
        }
    }
}
