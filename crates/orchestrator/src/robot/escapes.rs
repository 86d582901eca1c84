//! Finds a text of which each character may be plain or escaped. Libraries differ in which characters they escape.

/// The start and the end of each place where `text` has `wanted`. It may be escaped twice, as in JSON within JSON.
pub(super) fn find(text: &str, wanted: &str) -> Vec<(usize, usize)> {
    let mut found = find_once(text, wanted);
    if has_escapes(text) {
        // For each byte of the unescaped text, where its character starts in `text`.
        let (mut unescaped, mut origins, mut start) = (String::new(), Vec::new(), 0);
        while let Some((character, length)) = readings(&text[start..]).last() {
            unescaped.push(character);
            origins.resize(unescaped.len(), start);
            start += length;
        }
        origins.push(start);
        found.extend(find_once(&unescaped, wanted).into_iter().map(|(start, end)| (origins[start], origins[end])));
    }
    found
}

fn has_escapes(text: &str) -> bool {
    text.contains(['%', '+', '\\', '&'])
}

fn find_once(text: &str, wanted: &str) -> Vec<(usize, usize)> {
    if !has_escapes(text) {
        return text.match_indices(wanted).map(|(start, found)| (start, start + found.len())).collect();
    }
    let first = wanted.chars().next();
    let starts = text.char_indices().map(|(start, _)| start);
    let starts = starts.filter(|start| readings(&text[*start..]).any(|(character, _)| Some(character) == first));
    starts.filter_map(|start| Some((start, end_of_match(text, start, wanted)?))).collect()
}

fn end_of_match(text: &str, start: usize, wanted: &str) -> Option<usize> {
    // `%` and `\` can stand for themselves or begin an escape, so a match can have reached several places.
    let mut ends = vec![start];
    for character in wanted.chars() {
        let after = |end: usize| {
            readings(&text[end..]).filter(|(read, _)| *read == character).map(move |(_, length)| end + length)
        };
        ends = ends.into_iter().flat_map(after).collect();
        ends.sort_unstable();
        ends.dedup();
        ends.first()?;
    }
    ends.pop()
}

/// The characters that the start of a text can stand for, each with the length of its spelling.
fn readings(text: &str) -> impl Iterator<Item = (char, usize)> {
    let plain = text.chars().next().map(|character| (character, character.len_utf8()));
    let escaped = match text.as_bytes() {
        [b'+', ..] => Some((' ', 1)),
        [b'%', ..] => bytes(text, "%"),
        [b'\\', b'x', ..] => bytes(text, "\\x"),
        [b'\\', b'u', ..] => units(text),
        [b'\\', b'n', ..] => Some(('\n', 2)),
        [b'\\', b'r', ..] => Some(('\r', 2)),
        [b'\\', b't', ..] => Some(('\t', 2)),
        [b'\\', sign, ..] if sign.is_ascii_punctuation() => Some((char::from(*sign), 2)),
        [b'&', ..] => entity(text),
        _ => None,
    };
    plain.into_iter().chain(escaped)
}

/// The numbers at the start of a text, each of which has a prefix and this many hexadecimal digits.
fn numbers(text: &str, prefix: &str, digits: usize) -> impl Iterator<Item = u16> {
    let number = move |nth: usize| {
        let rest = text.get(nth * (prefix.len() + digits)..)?.strip_prefix(prefix)?;
        u16::from_str_radix(rest.get(..digits)?, 16).ok()
    };
    (0..4).map_while(number)
}

/// A character as its bytes in UTF-8, such as `%C3%A9`, or else in Latin-1.
fn bytes(text: &str, prefix: &str) -> Option<(char, usize)> {
    let bytes: Vec<_> = numbers(text, prefix, 2).filter_map(|byte| u8::try_from(byte).ok()).collect();
    let in_utf8 = bytes.utf8_chunks().next()?.valid().chars().next();
    let (character, count) = in_utf8.map_or((char::from(bytes[0]), 1), |character| (character, character.len_utf8()));
    Some((character, count * (prefix.len() + 2)))
}

/// A character as its units in UTF-16, such as `\u00e9`.
fn units(text: &str) -> Option<(char, usize)> {
    let character = char::decode_utf16(numbers(text, "\\u", 4)).next()?.ok()?;
    Some((character, character.len_utf16() * 6))
}

/// A character of HTML or XML, such as `&amp;`.
fn entity(text: &str) -> Option<(char, usize)> {
    let end = text.bytes().take(12).position(|byte| byte == b';')?;
    let character = match &text[1..end] {
        "amp" => '&',
        "lt" => '<',
        "gt" => '>',
        "quot" => '"',
        "apos" => '\'',
        name => match name.strip_prefix("#x") {
            Some(digits) => char::from_u32(u32::from_str_radix(digits, 16).ok()?)?,
            None => char::from_u32(name.strip_prefix('#')?.parse().ok()?)?,
        },
    };
    Some((character, end + 1))
}
