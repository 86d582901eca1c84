//! The secrets that a jobdef names: reading them, and masking them in what its program reports.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use acta_core::Json;
use acta_core::internal::Interruption;
use acta_core::store::Outcome;
use anyhow::Result;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::exit::{CliError, Exit};
use crate::jobdef::Variable;
use crate::settings::with_home;

const MASK: &str = "***";
/// Masking a shorter value would damage ordinary text.
const MIN_CHARS: usize = 4;
/// A longer value would not fit into an environment variable on every platform.
const MAX_BYTES: usize = 32_000;
const IN_URLS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Where a robot finds a secret.
#[derive(Clone, Debug, Deserialize)]
#[serde(untagged, deny_unknown_fields, expecting = r#"a secret must be {"env": "NAME"} or {"file": "PATH"}"#)]
pub(crate) enum SecretSource {
    Env { env: String },
    File { file: PathBuf },
}

impl SecretSource {
    fn read(&self, folder: &Path) -> Result<String, String> {
        let value = match self {
            Self::Env { env } => {
                std::env::var(env).map_err(|_| format!("the environment variable {env} is not set"))?
            }
            Self::File { file } => {
                let path = folder.join(with_home(file));
                let text = acta_ops::text::read(&path).map_err(|error| format!("{}: {error}", path.display()))?;
                text.trim_end_matches(['\r', '\n']).into()
            }
        };
        if value.trim().chars().count() < MIN_CHARS || value.len() > MAX_BYTES || value.contains('\0') {
            return Err(format!("it must be text of {MIN_CHARS} characters to {MAX_BYTES} bytes"));
        }
        Ok(value)
    }
}

/// The secrets of one attempt.
pub(crate) struct Secrets {
    /// The program's variables.
    pub(super) variables: Vec<(String, String)>,
    spellings: BTreeSet<String>,
}

/// The ways in which a program may print a value. Logs are masked line by line, so each line counts too.
fn spellings(value: &str) -> Vec<String> {
    let quoted = Value::from(value).to_string();
    let in_json = &quoted[1..quoted.len() - 1];
    let ascii = |unit: u16| {
        u8::try_from(unit)
            .ok()
            .filter(u8::is_ascii)
            .map_or_else(|| format!("\\u{unit:04x}"), |byte| char::from(byte).into())
    };
    let in_url = utf8_percent_encode(value, IN_URLS).to_string();
    let mut all = vec![in_json.into(), in_json.encode_utf16().map(ascii).collect(), in_url.replace("%20", "+"), in_url];
    all.extend([value.into(), BASE64_STANDARD_NO_PAD.encode(value)]);
    // Within a longer text in Base64, such as `user:password`, only the whole groups of three bytes are predictable.
    let groups = (0..3).map(|skipped| value.as_bytes()[skipped..].as_chunks::<3>().0).filter(|groups| groups.len() > 1);
    all.extend(groups.map(|groups| BASE64_STANDARD_NO_PAD.encode(groups.as_flattened())));
    all.extend(value.lines().map(str::trim).filter(|line| line.chars().count() >= MIN_CHARS).map(Into::into));
    all
}

impl Secrets {
    /// Reads the current values. Relative paths start at `folder`.
    pub(crate) fn read(sources: &BTreeMap<Variable, SecretSource>, folder: &Path) -> Result<Self> {
        let read = |(Variable(name), source): (&Variable, &SecretSource)| {
            let missing = |why| CliError::new(Exit::Usage, format!("cannot read the secret {name}: {why}"));
            Ok((name.clone(), source.read(folder).map_err(missing)?))
        };
        sources.iter().map(read).collect::<Result<_>>().map(Self::of)
    }

    fn of(variables: Vec<(String, String)>) -> Self {
        Self { spellings: variables.iter().flat_map(|(_, value)| spellings(value)).collect(), variables }
    }

    pub(super) fn mask(&self, text: &str) -> String {
        let mut found: Vec<_> = self.spellings.iter().flat_map(|secret| text.match_indices(secret)).collect();
        found.sort_unstable();
        let (mut masked, mut done) = (String::new(), 0);
        for (start, secret) in found {
            // Secrets that overlap share a mask.
            if start >= done {
                masked.extend([&text[done..start], MASK]);
            }
            done = done.max(start + secret.len());
        }
        masked + &text[done..]
    }

    /// Masks the strings of valid JSON, and the numbers that are a secret. Every other byte stays.
    pub(super) fn mask_json(&self, mut rest: &str) -> String {
        let mut masked = String::new();
        while !self.spellings.is_empty()
            && let Some(start) = rest.find(|first: char| matches!(first, '"' | '-' | '0'..='9'))
            && let Ok(token) = <&RawValue>::deserialize(&mut serde_json::Deserializer::from_str(&rest[start..]))
        {
            masked.extend([&rest[..start], &self.mask_token(token.get())]);
            rest = &rest[start + token.get().len()..];
        }
        masked + rest
    }

    fn mask_token(&self, token: &str) -> String {
        if !token.starts_with('"') {
            return if self.spellings.contains(token) { Value::from(MASK).to_string() } else { token.into() };
        }
        // Half a surrogate pair cannot be decoded.
        let text = serde_json::from_str::<String>(token).unwrap_or_else(|_| token[1..token.len() - 1].into());
        let masked = self.mask(&text);
        if masked == text { token.into() } else { Value::from(masked).to_string() }
    }

    pub(super) fn mask_outcome(&self, mut outcome: Outcome) -> Outcome {
        if let Some(interruption) = Interruption::of(&outcome) {
            return Interruption { message: self.mask(&interruption.message), ..interruption }.into();
        }
        let value = match &mut outcome {
            Outcome::Succeeded(output) => output.as_mut(),
            Outcome::Failed(failure) => {
                failure.message = self.mask(&failure.message);
                failure.code = failure.code.as_deref().map(|code| self.mask(code));
                failure.details.as_mut()
            }
            _ => None,
        };
        if let Some(value) = value {
            *value = Json::trusted(self.mask_json(value.as_str()));
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secrets() -> Secrets {
        let values = ["pä\"ss word", "word-4711", "2345", "{\n  first line\r\n  second line\n}"];
        Secrets::of(values.map(|value| (String::new(), value.into())).into())
    }

    #[test]
    fn text_is_masked_in_the_usual_spellings() {
        for text in [
            "pä\"ss word",
            r#"pä\"ss word"#,
            r#"p\u00e4\"ss word"#,
            "p%C3%A4%22ss+word",
            "d29yZC00NzEx",
            "pä\"ss word-4711",
            "second line",
        ] {
            assert_eq!(secrets().mask(&format!("{{{text}}} {text}")), "{***} ***");
        }
        assert_eq!(secrets().mask(&BASE64_STANDARD_NO_PAD.encode("user:word-4711")), "dXNlcjp3***MTE");
    }

    #[test]
    fn json_stays_valid_and_keeps_its_other_values() {
        let json = r#"{ "word\u002d4711": [2345, 12345.10, true, "\u00e4", "\ud800 2345"], "a": "x word-4711" }"#;
        let expected = r#"{ "***": ["***", 12345.10, true, "\u00e4", "\\ud800 ***"], "a": "x ***" }"#;
        assert_eq!(secrets().mask_json(json), expected);
    }
}
