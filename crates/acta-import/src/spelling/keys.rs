//! Keys that a spreadsheet has saved again. They are found by the normal forms of the values that they can mean.

use std::collections::HashMap;
use std::hash::BuildHasher as _;

use super::{boolean, dates, is_respelling, numbers, unguarded};

/// The most columns in a key.
pub const MAX_KEY_PARTS: usize = 4;

/// The key of a row with these values in its key columns. Different values give different keys.
pub fn join_key(parts: &[impl AsRef<str>]) -> String {
    if let [only] = parts {
        return only.as_ref().into();
    }
    let escaped = parts.iter().map(|part| part.as_ref().replace('\\', r"\\").replace('|', r"\|"));
    escaped.collect::<Vec<_>>().join("|")
}

/// The reverse of [`join_key`] for several columns.
pub(crate) fn split_key(key: &str) -> Vec<String> {
    let (mut parts, mut part, mut characters) = (Vec::new(), String::new(), key.chars());
    while let Some(character) = characters.next() {
        match character {
            '|' => parts.push(std::mem::take(&mut part)),
            '\\' => part.extend(characters.next()),
            other => part.push(other),
        }
    }
    parts.push(part);
    parts
}

/// Whether two cells have the same value, of which either may have been through a spreadsheet.
pub(crate) fn are_alike(one: &str, other: &str) -> bool {
    let (one, other) = (unguarded(one), unguarded(other));
    one == other || numbers::are_equal(one, other) || is_respelling(one, other) || is_respelling(other, one)
}

fn parts_of(key: &str) -> Vec<String> {
    let parts = Some(key).filter(|key| key.contains('|')).map(split_key);
    parts.filter(|parts| parts.len() <= MAX_KEY_PARTS).unwrap_or_else(|| vec![key.into()])
}

/// The normal form of each value that a spreadsheet can take a text for. Empty if it leaves the text alone.
fn values_of(text: &str) -> Vec<String> {
    let mut values = Vec::from_iter(boolean(text).map(|value| value.to_string()));
    if text.contains(|character: char| character.is_ascii_digit()) {
        values.extend(numbers::normal_forms(text.trim()));
        values.extend(dates::normal_forms(text.trim()));
    }
    // A legacy encoding saves other characters as question marks.
    let is_lost = |character: char| !character.is_ascii() || character == '?';
    values.extend(text.contains(is_lost).then(|| text.replace(is_lost, "")));
    values.sort();
    values.dedup();
    values
}

/// Keys that are alike share one of their normal forms.
fn normal_forms(key: &str) -> Vec<String> {
    parts_of(key).iter().map(|part| unguarded(part)).fold(vec![String::new()], |forms, part| {
        let values = Some(values_of(part)).filter(|values| !values.is_empty()).unwrap_or_else(|| vec![part.into()]);
        forms.iter().flat_map(|form| values.iter().map(move |value| format!("{form}{value}\0"))).collect()
    })
}

/// Finds the keys of a file that are like a stored one.
pub(crate) struct KeyIndex<'k> {
    /// By the hashes of their normal forms.
    keys: HashMap<u64, Vec<&'k str>>,
    can_be_respelt: bool,
}

impl<'k> KeyIndex<'k> {
    pub(crate) fn new(keys: impl IntoIterator<Item = &'k str>) -> Self {
        let mut index = Self { keys: HashMap::new(), can_be_respelt: false };
        for key in keys {
            index.can_be_respelt |= parts_of(key).iter().any(|part| !values_of(part).is_empty());
            for form in normal_forms(key) {
                index.keys.entry(index.keys.hasher().hash_one(form)).or_default().push(key);
            }
        }
        index
    }

    /// How every stored key begins that is like one of these without being equal to it.
    pub(crate) fn prefix(&self) -> &'static str {
        if self.can_be_respelt { "" } else { "=\"" }
    }

    pub(crate) fn like(&self, stored: &str) -> Vec<&'k str> {
        let is_alike = |key: &&str| {
            let (own, other) = (parts_of(key), parts_of(stored));
            own.len() == other.len() && own.iter().zip(&other).all(|(own, other)| are_alike(own, other))
        };
        let hashes = normal_forms(stored).into_iter().map(|form| self.keys.hasher().hash_one(form));
        let mut found: Vec<_> = hashes.filter_map(|hash| self.keys.get(&hash)).flatten().copied().collect();
        found.sort_unstable();
        found.dedup();
        found.retain(is_alike);
        found
    }
}
