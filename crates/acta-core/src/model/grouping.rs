//! Groups failures that have the same cause.
//!
//! A group is a failure kind and a code. Its variants are the messages that differ in more than incidental values: ids,
//! amounts, times and addresses. Without a code, each variant is a group. Retrying jobs have groups of their own.

use std::ops::Range;

use sha2::{Digest, Sha256};

use crate::model::{Exception, FailureKind};
use crate::value::{Error, Result, State};

/// A number after one of these words is an error code.
const BEFORE_CODES: [&str; 12] = [
    "answered",
    "code",
    "err",
    "errno",
    "error",
    "exit",
    "http",
    "responded",
    "returned",
    "signal",
    "sqlstate",
    "status",
];
/// A word that consists of one of these prefixes and digits is an error code.
const CODE_PREFIXES: [&str; 9] = ["AADSTS", "E", "ERR", "ERR-", "ORA-", "PLS-", "SQL", "TNS-", "WinError"];
/// A word that follows one of these labels and a colon or an equals sign is an id, even if it has no digit.
const BEFORE_IDS: [&str; 7] = ["id", "request", "request-id", "request_id", "requestid", "trace_id", "traceid"];
const ID_PREFIXES: [&str; 3] = ["req-", "req_", "tmp"];

/// What identifies the cause of a failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signature {
    /// Equal within a group.
    pub group: u64,
    /// Equal within a variant.
    pub variant: u32,
    /// The byte ranges of the incidental values in the message.
    pub incidentals: Vec<Range<usize>>,
}

impl Signature {
    /// The signature of the exception of a job in `state`.
    pub fn of(state: State, exception: &Exception) -> Self {
        let (message, incidentals) = (exception.message.as_bytes(), incidentals(&exception.message));
        let (mut pattern, mut start) = (Sha256::new(), 0);
        for range in &incidentals {
            pattern.update(&message[start..range.start]);
            pattern.update([0xff]);
            start = range.end;
        }
        let pattern = pattern.chain_update(message[start..].trim_ascii_end()).finalize();
        let code = exception.code.as_deref().filter(|code| !code.is_empty());
        let traits = [state.is_final(), exception.kind == FailureKind::Business, code.is_some()].map(u8::from);
        let group = Sha256::new_with_prefix(traits).chain_update(code.map_or(&pattern[..], str::as_bytes)).finalize();
        Self {
            group: u64::from_be_bytes(std::array::from_fn(|index| group[index])),
            variant: u32::from_be_bytes(std::array::from_fn(|index| pattern[index])),
            incidentals,
        }
    }

    /// The id of its group.
    pub fn group_id(&self) -> String {
        format!("{:016x}", self.group)
    }

    /// The id of its variant.
    pub fn variant_id(&self) -> String {
        format!("{:016x}-{:08x}", self.group, self.variant)
    }

    pub(crate) fn is_in(&self, id: &str) -> bool {
        parse_id(id).is_some_and(|(group, variant)| group == self.group && variant.is_none_or(|it| it == self.variant))
    }
}

fn parse_id(id: &str) -> Option<(u64, Option<u32>)> {
    let group = u64::from_str_radix(id.get(..16)?, 16).ok()?;
    match &id[16..] {
        "" => Some((group, None)),
        rest => {
            Some((group, Some(u32::from_str_radix(rest.strip_prefix('-').filter(|hex| hex.len() == 8)?, 16).ok()?)))
        }
    }
}

pub(crate) fn check_id(id: &str) -> Result<()> {
    let why = "is not the id of a failure group; `jobs failures` and GET /failures list them";
    parse_id(id).map(drop).ok_or_else(|| Error::invalid("group", id, why))
}

/// The words of a text: runs of letters and digits, including the punctuation that occurs inside ids and numbers.
fn words(text: &str) -> impl Iterator<Item = Range<usize>> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let start = end + text[end..].find(char::is_alphanumeric)?;
        let is_inside = |character: char| character.is_alphanumeric() || matches!(character, '_' | '-' | '.' | '@');
        let word = text[start..].split(|character| !is_inside(character)).next()?.trim_end_matches(['.', '-']);
        end = start + word.len();
        Some(start..end)
    })
}

fn incidentals(message: &str) -> Vec<Range<usize>> {
    let mut found: Vec<Range<usize>> = Vec::new();
    let (mut before, mut end) = ("", 0);
    for mut range in words(message) {
        let (word, gap) = (&message[range.clone()], &message[end..range.start]);
        end = range.end;
        // Skip the version in `HTTP/1.1 503`, so that the status counts as following `HTTP`.
        if gap == "/" && before.eq_ignore_ascii_case("http") {
            continue;
        }
        if !names_error(before, word, &message[end..]) && is_value(before, gap, word) {
            range.start -= usize::from(gap.ends_with(['-', '+']));
            match found.last_mut() {
                // A time, a grouped number or a list is one value, whatever its length.
                Some(last) if matches!(&message[last.end..range.start], "" | "," | ", " | ":" | "/" | " ") => {
                    last.end = range.end;
                }
                _ => found.push(range),
            }
        }
        if word != "with" {
            before = word;
        }
    }
    found
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_among(word: &str, list: &[&str]) -> bool {
    list.iter().any(|listed| listed.eq_ignore_ascii_case(word))
}

fn names_error(before: &str, word: &str, after: &str) -> bool {
    if !word.bytes().any(|byte| byte.is_ascii_digit()) {
        return false;
    }
    let has_reason = after.strip_prefix(' ').is_some_and(|rest| {
        matches!(rest.as_bytes(), [first, second, ..] if first.is_ascii_uppercase() && second.is_ascii_lowercase())
    });
    let is_http_status = word.len() == 3 && word.starts_with(['4', '5']) && is_number(word) && has_reason;
    let is_windows_result = word.len() == 10 && ["0x8", "0xC", "0xc"].iter().any(|start| word.starts_with(start));
    let is_short_code = word.len() <= 5 && word.starts_with(|first: char| first.is_ascii_digit());
    (is_short_code && (is_among(before, &BEFORE_CODES) || before.ends_with("Error")))
        || CODE_PREFIXES.iter().any(|prefix| word.strip_prefix(prefix).is_some_and(is_number))
        || is_http_status
        || is_windows_result
}

fn is_value(before: &str, gap: &str, word: &str) -> bool {
    let is_hexadecimal = |part: &str| part.len() >= 6 && part.bytes().all(|byte| byte.is_ascii_hexdigit());
    word.bytes().any(|byte| byte.is_ascii_digit() || byte == b'@')
        || word.split(['-', '_']).any(is_hexadecimal)
        || ID_PREFIXES.iter().any(|prefix| word.len() >= prefix.len() + 4 && word.starts_with(prefix))
        || (word.len() >= 6 && is_among(before, &BEFORE_IDS) && gap.contains([':', '=']))
        || is_job_id(word)
}

/// Whether a word has the form of a generated job id, which may happen to have no digit.
fn is_job_id(word: &str) -> bool {
    let mut parts = word.rsplitn(3, '-');
    let (Some(random), Some(time), Some(start)) = (parts.next(), parts.next(), parts.next()) else { return false };
    // Times from 2025 on, as milliseconds in base 36.
    let is_time = time.len() == 8 && time >= "m";
    is_time && random.len() >= 4 && (start.ends_with("-item") || start.starts_with("job-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signature(code: Option<&str>, message: &str) -> Signature {
        let (message, code) = (message.into(), code.map(Into::into));
        Signature::of(State::Failed, &Exception { kind: FailureKind::System, message, code, details: None, step: None })
    }

    #[test]
    fn incidental_values_make_no_difference() {
        for (one, other) in [
            ("timeout (request 9f3a6c1e-77b2-4c0a-a1de-0b6f1c2d3e4f)", "timeout (request 00aa)"),
            ("timeout, request id: KQzvXbTr", "timeout, request id: a81JJq02"),
            ("request req_abcdefgh failed", "request req_Zx81 failed"),
            ("request invoices-item-myarsykg-vlghs", "request invoices-item-myars0kg-v1ghs"),
            ("stopped job-invoices-myarsykg-vlgh.", "stopped job-invoices-myars0kg-v1gh."),
            ("trace deadbeefcafe", "trace 0c1d2e3f4a5b"),
            ("Invoice INV-1001 exceeds 1,250.00 EUR", "Invoice INV-7 exceeds -3 EUR"),
            ("locked at 2031-03-04T09:00:00+01:00.", "locked at 2031-03-05 10:11."),
            ("no mailbox ada@example.com", "no mailbox bob.b@example.org\n"),
            ("<Row object at 0x7f3a2c001d90>", "<Row object at 0x7f99aa0012f0>"),
            ("cannot open /tmp/tmpqwzx/rows", "cannot open /tmp/tmp8k2j/rows"),
            ("Kunde Müller hat 3 offene Posten", "Kunde Müller hat 41 offene Posten"),
            ("rows 1, 2, 3 are empty", "rows 7 are empty"),
        ] {
            assert_eq!(signature(None, one).group, signature(None, other).group, "{one} and {other}");
        }
    }

    #[test]
    fn the_numbers_that_name_an_error_do() {
        for (one, other) in [
            ("HTTP 500 from the ERP", "HTTP 404 from the ERP"),
            ("got HTTP/1.1 500", "got HTTP/1.1 404"),
            ("exited with code 1", "exited with code 137"),
            ("the server responded with 429", "the server responded with 503"),
            ("502 Server Error for the order", "504 Server Error for the order"),
            ("ORA-00942 in the export", "ORA-01017 in the export"),
            ("SQLSTATE[23505]", "SQLSTATE[40P01]"),
            ("[Errno 2]", "[Errno 13]"),
            ("COM call failed: 0x80070005", "COM call failed: 0x800706BA"),
            ("line-item-discount-missing", "line-item-currency-missing"),
            ("KeyError: 'amount'", "KeyError: 'vendor'"),
        ] {
            assert_ne!(signature(None, one).group, signature(None, other).group, "{one} and {other}");
        }
    }

    #[test]
    fn a_code_makes_one_group_with_variants() {
        let (one, other) = (signature(Some("erp"), "HTTP 500"), signature(Some("erp"), "HTTP 404"));
        assert!(other.is_in(&one.group_id()) && one.is_in(&one.variant_id()));
        assert!(!other.is_in(&one.variant_id()) && !signature(Some("crm"), "HTTP 500").is_in(&one.group_id()));
        for id in ["", "erp", "ééééééééé", &format!("{}-1", one.group_id())] {
            assert!(check_id(id).is_err(), "{id}");
        }
    }
}
