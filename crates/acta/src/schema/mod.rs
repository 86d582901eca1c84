//! A queue's JSON Schema.

mod enforcing;

use std::sync::Arc;

use acta_core::internal::envelope::{MEMBER, is_encrypted};
use acta_core::{Error, Json, Result};
use jsonschema::error::ValidationErrorKind;
use jsonschema::json::JsonText;
use jsonschema::{ValidationError, Validator};
use serde_json::Value;

use crate::internal::text::TextExt;
pub(crate) use enforcing::Schemas;

/// Every write to a queue reads its settings.
const MAX_BYTES: usize = 32 << 10;
const MAX_LISTED: usize = 5;

/// A compiled schema. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Schema {
    document: Arc<Value>,
    validator: Arc<Validator<JsonText>>,
}

impl Schema {
    /// Compiles a schema. It may refer only to itself, and formats such as `date` are enforced.
    pub fn new(document: Arc<Value>) -> Result<Self> {
        let text = document.to_string();
        let refused = |why: String| Error::invalid("schema", &text, why);
        if !document.is_object() || text.len() > MAX_BYTES || text.replace(r"\\", "").contains(r"\u0000") {
            return Err(refused(format!("must be a JSON object of at most {MAX_BYTES} bytes, without NUL")));
        }
        let options = jsonschema::options_for::<JsonText>().offline().should_validate_formats(true);
        let validator = options.build(&document).map_err(|error| match error.kind() {
            ValidationErrorKind::Referencing(_) => refused(format!("may refer only to its own parts: {error}")),
            _ => {
                refused(format!("is not a JSON Schema at #{}: {}", error.instance_path(), error.to_string().excerpt()))
            }
        })?;
        Ok(Self { document, validator: Arc::new(validator) })
    }

    /// The schema as it was written.
    pub fn document(&self) -> &Value {
        &self.document
    }

    /// Why a payload does not fit, with the members and the rules. It continues a sentence about the payload.
    pub fn misfit(&self, payload: &Json) -> Option<String> {
        let requires_envelope =
            || self.document["required"].as_array().is_some_and(|names| names.contains(&MEMBER.into()));
        if is_encrypted(payload) && !requires_envelope() {
            return Some(format!(
                "is encrypted, so the queue's schema cannot check it; use a schema that requires {MEMBER:?} and describes the readable members"
            ));
        }
        let faults = match JsonText::parse(payload.as_str().as_bytes()) {
            Ok(parsed) if self.validator.is_valid(parsed.root()) => return None,
            Ok(parsed) => {
                self.validator.iter_errors(parsed.root()).take(MAX_LISTED).map(|error| describe(&error)).collect()
            }
            Err(error) => vec![error.to_string()],
        };
        Some(format!("does not fit the queue's schema: {}", faults.join("; ")))
    }

    pub(crate) fn check(&self, payload: &Json) -> Result<()> {
        self.misfit(payload).map_or(Ok(()), |why| Err(Error::invalid("payload", payload.as_str(), why)))
    }

    /// The top-level members of a payload that break a rule.
    pub(crate) fn wrong_members(&self, payload: &Json) -> Vec<String> {
        let Ok(parsed) = JsonText::parse(payload.as_str().as_bytes()) else { return Vec::new() };
        self.validator.iter_errors(parsed.root()).filter_map(|error| path(&error).into_iter().next()).collect()
    }
}

fn path(error: &ValidationError<'_>) -> Vec<String> {
    error.instance_path().as_str().split('/').skip(1).map(|step| step.replace("~1", "/").replace("~0", "~")).collect()
}

fn describe(error: &ValidationError<'_>) -> String {
    let (path, rule) = (path(error).join("."), error.kind().keyword());
    let message = error.masked_with(error.instance().to_string().excerpt()).to_string();
    let place = if path.is_empty() { "it".into() } else { format!("{:?}", path.excerpt()) };
    format!("{place} breaks the rule {rule} ({})", message.excerpt())
}
