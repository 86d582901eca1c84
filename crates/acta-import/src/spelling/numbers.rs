//! Numbers in the notations of different locales.

/// A spreadsheet keeps this many significant digits.
pub const KEPT_DIGITS: usize = 15;
/// A spreadsheet shows a long fraction with at least this many characters.
const SHOWN_CHARACTERS: usize = 11;
const SPACES: [char; 3] = [' ', '\u{a0}', '\u{202f}'];
const UNITS: [char; 5] = ['%', '$', '€', '£', '¥'];
const CURRENCY_SIGNS: [char; 12] = ['$', '€', '£', '¥', '₹', '₩', '₽', '₺', '₪', '₫', '฿', '₴'];
/// Other letters beside a number may be a unit or a sign, as `CR` is.
const CURRENCIES: [&str; 31] = [
    "AED", "AUD", "BRL", "CAD", "CHF", "CNY", "CZK", "DKK", "EUR", "GBP", "HKD", "HUF", "ILS", "INR", "JPY", "KRW",
    "MXN", "NOK", "NZD", "PLN", "RON", "SAR", "SEK", "SGD", "TRY", "USD", "ZAR", "Ft", "Kč", "kr", "zł",
];

/// The character before a number's fraction. The other one may separate its thousands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecimalMark {
    Point,
    Comma,
}

impl DecimalMark {
    const BOTH: [Self; 2] = [Self::Point, Self::Comma];
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Rewrites a number such as `1.234,50` or `(12.50)` as JSON, with all the digits of its fraction.
pub fn number(text: &str, mark: DecimalMark) -> Option<String> {
    read(text, mark, 3)
}

/// [`number`] with a decimal point, and with a decimal comma.
pub fn readings(text: &str) -> [Option<String>; 2] {
    // Most numbers are JSON already, and an import reads every one.
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    match text.as_bytes().split_at(digits) {
        ([b'1'..=b'9', ..], []) => [Some(text.into()), Some(text.into())],
        ([b'1'..=b'9', ..], [b'.', b'0'..=b'9'] | [b'.', b'0'..=b'9', b'0'..=b'9']) => [Some(text.into()), None],
        _ => DecimalMark::BOTH.map(|mark| number(text, mark)),
    }
}

/// `leading` is the most digits before the first separator of thousands.
fn read(text: &str, mark: DecimalMark, leading: usize) -> Option<String> {
    if !text.ends_with(|last: char| last.is_ascii_digit() || ")-.,".contains(last))
        || text.starts_with(char::is_alphabetic)
    {
        return None;
    }
    let (mark, other) = if mark == DecimalMark::Point { ('.', ',') } else { (',', '.') };
    let in_brackets = text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
    // `12,-` is a round price, and not negative.
    let before_minus = text.strip_suffix('-').filter(|rest| !rest.ends_with(mark));
    let negative = in_brackets.or(text.strip_prefix(['-', '−'])).or(before_minus);
    let text = negative.or(text.strip_prefix('+')).unwrap_or(text);
    let (mantissa, exponent) = text.split_at(text.find(['e', 'E']).unwrap_or(text.len()));
    let (whole, fraction) = mantissa.split_once(mark).unwrap_or((mantissa, ""));
    let mut groups = whole.split(|character| [other, '\'', '’'].contains(&character) || SPACES.contains(&character));
    let first = groups.next()?;
    let may_lead = (1..=leading).contains(&first.len()) && !first.starts_with('0');
    let is_valid = is_digits(first)
        && is_digits(fraction)
        && !(first.is_empty() && fraction.is_empty())
        && groups.clone().all(|group| may_lead && group.len() == 3 && is_digits(group))
        && (exponent.is_empty() || exponent[1..].parse::<i16>().is_ok());
    if !is_valid {
        return None;
    }
    let mut json = String::with_capacity(text.len() + 2);
    json.extend(negative.map(|_| '-'));
    json.push_str(Some(first.trim_start_matches('0')).filter(|digits| !digits.is_empty()).unwrap_or("0"));
    json.extend(groups);
    json.extend([if fraction.is_empty() { "" } else { "." }, fraction, exponent]);
    Some(json)
}

/// The only separator of a number such as `1.200`, which a spreadsheet drops if its locale groups thousands with it.
pub fn lone_separator(text: &str) -> Option<char> {
    let (whole, fraction) = magnitude(text).split_once(['.', ','])?;
    let could_be_grouped = !whole.is_empty() && is_digits(whole) && fraction.len() == 3 && is_digits(fraction);
    could_be_grouped.then(|| if text.contains('.') { '.' } else { ',' })
}

/// The [`lone_separator`] of `stored`, if `cell` equals `stored` only when that is read as a separator of thousands.
pub fn lost_separator(stored: &str, cell: &str) -> Option<char> {
    let separator = lone_separator(stored)?;
    let is_cell = |replacement: &str| {
        let value = magnitude(stored).replace(separator, replacement).parse::<f64>();
        readings(magnitude(cell)).into_iter().flatten().any(|reading| reading.parse() == value)
    };
    (is_cell("") && !is_cell(".")).then_some(separator)
}

/// A number without its sign and its unit.
fn magnitude(text: &str) -> &str {
    text.trim_matches(|character: char| {
        character.is_whitespace() || UNITS.contains(&character) || "+-−()".contains(character)
    })
}

/// Whether the text is a large number of which a spreadsheet has left only the start, such as `1,23457E+18`.
pub fn is_rounded(text: &str) -> bool {
    text.contains("E+") && DecimalMark::BOTH.into_iter().any(|mark| number(text, mark).is_some())
}

/// The currency of an amount such as `($1,250.40)` or `-80,25 EUR`, and the amount without it.
pub fn split_currency(text: &str) -> Option<(&str, String)> {
    let is_numeric = |character: char| character.is_ascii_digit() || "+-−(),.'’".contains(character);
    let words = text.split(|character: char| is_numeric(character) || character.is_whitespace());
    let currency = words.into_iter().find(|word| !word.is_empty())?;
    // Such as US$ and R$.
    let sign = currency.trim_start_matches(|letter: char| letter.is_ascii_uppercase());
    let is_sign = sign.chars().count() == 1 && sign.starts_with(CURRENCY_SIGNS) && currency.len() <= sign.len() + 2;
    if !is_sign && !CURRENCIES.contains(&currency) {
        return None;
    }
    let (before, after) = text.split_once(currency)?;
    let has_digits = |part: &str| part.contains(|character: char| character.is_ascii_digit());
    (has_digits(before) != has_digits(after)).then(|| (currency, format!("{}{}", before.trim(), after.trim())))
}

/// Each number that a text can be, with the digits that a spreadsheet keeps.
pub(super) fn normal_forms(text: &str) -> Vec<String> {
    let bare = text.replacen(UNITS, "", 1);
    let readings = DecimalMark::BOTH.into_iter().filter_map(|mark| read(bare.trim(), mark, usize::MAX));
    let values = readings.chain(mixed_fraction(text)).filter_map(|number| number.parse::<f64>().ok());
    let scales: &[f64] = if text.contains('%') { &[1.0, 0.01] } else { &[1.0] };
    values.flat_map(|value| scales.iter().map(move |scale| format!("{:.*e}", KEPT_DIGITS - 2, value * scale))).collect()
}

/// A JSON number without the zeros at the end of its fraction.
pub(crate) fn plain_number(number: &str) -> &str {
    let has_fraction = number.contains('.') && !number.contains(['e', 'E']);
    if has_fraction { number.trim_end_matches('0').trim_end_matches('.') } else { number }
}

/// Whether two texts can be the same number, to the last digit.
pub(super) fn are_equal(one: &str, other: &str) -> bool {
    let values = |text| readings(text).into_iter().flatten();
    values(one).any(|value| values(other).any(|same| plain_number(&same) == plain_number(&value)))
}

/// Whether an amount depends on the decimal mark, as `1.200` does.
pub(crate) fn has_two_values(text: &str) -> bool {
    let bare = split_currency(text).map_or(text.into(), |(_, bare)| bare);
    matches!(readings(magnitude(&bare)), [Some(one), Some(other)] if one != other)
}

pub(super) fn is_respelling(stored: &str, cell: &str) -> bool {
    let unit = |text: &str| text.chars().find(|character| UNITS.contains(character));
    let readings = |text: &str, leading| {
        let bare = text.replacen(UNITS, "", 1);
        DecimalMark::BOTH.into_iter().filter_map(move |mark| read(bare.trim(), mark, leading))
    };
    // A spreadsheet adds neither leading zeros nor a unit.
    if matches!(cell.as_bytes(), [b'0', b'0'..=b'9', ..]) || (unit(cell).is_some() && unit(cell) != unit(stored)) {
        return false;
    }
    let scale = if unit(stored) == Some('%') && unit(cell).is_none() { 0.01 } else { 1.0 };
    // A spreadsheet may take the point in 1234.567 for a separator of thousands, but never adds a separator to a number
    // that has none.
    let leading = if is_digits(stored.trim_start_matches('-')) && unit(cell).is_none() { 0 } else { 3 };
    let is_shown =
        |is: &str, was: &str| shows(is, was, scale) == Some(true) || (unit(cell).is_some() && is_in_cents(is, was));
    readings(stored, usize::MAX)
        .chain(mixed_fraction(stored))
        .any(|was| readings(cell, leading).any(|is| is_shown(&is, &was)))
}

/// The value of a text such as `1 1/2`.
fn mixed_fraction(text: &str) -> Option<String> {
    let (whole, fraction) = text.split_once(' ')?;
    let (above, below) = fraction.split_once('/')?;
    let [whole, above, below] = [whole, above, below].map(|part| part.parse::<u32>().ok().map(f64::from));
    Some((whole? + above? / below.filter(|below| *below > 0.0)?).to_string())
}

/// Whether `shown` is `exact` rounded to two decimals, as a percentage or a price is shown.
fn is_in_cents(shown: &str, exact: &str) -> bool {
    let numbers = shown.parse::<f64>().ok().zip(exact.parse::<f64>().ok());
    shown.split_once('.').is_some_and(|(_, decimals)| decimals.len() == 2)
        && numbers.is_some_and(|(is, was)| (is - was).abs() < 0.005_001)
}

/// Whether `shown` is `exact` times `scale`, as far as a spreadsheet keeps and shows it. Both are JSON numbers.
pub(super) fn shows(shown: &str, exact: &str, scale: f64) -> Option<bool> {
    let (is, was) = (shown.parse::<f64>().ok()?, exact.parse::<f64>().ok()? * scale);
    let digits = |number: &str| -> String {
        number.split(['e', 'E']).next().unwrap_or_default().chars().filter(char::is_ascii_digit).collect()
    };
    let significant = |number: &str| digits(number).trim_matches('0').to_owned();
    let agree_in = |count: usize| format!("{is:.*e}", count.max(1) - 1) == format!("{was:.*e}", count.max(1) - 1);
    let is_close = (is - was).abs() <= was.abs() * 1e-14;
    Some(if significant(shown) == significant(exact) {
        is_close
    } else if shown.contains('E') {
        agree_in(digits(shown).len())
    } else if significant(exact).len() > KEPT_DIGITS && is_close {
        // A workbook holds the nearest binary number, which may have further digits.
        significant(shown).len() <= KEPT_DIGITS || shown == was.to_string()
    } else {
        let decimals = shown.split_once('.')?.1.len();
        shown.trim_start_matches('-').len() >= SHOWN_CHARACTERS && decimals > 2 && shown == format!("{was:.decimals$}")
    })
}
