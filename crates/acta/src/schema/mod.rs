//! A queue's JSON Schema.

mod budget;
mod enforcing;

use std::cmp::Reverse;
use std::sync::Arc;

use acta_core::value::envelope::{MEMBER, is_encrypted};
use acta_core::{Error, Json, Result};
use jsonschema::ValidationError;
use jsonschema::error::ValidationErrorKind;
use jsonschema::json::JsonText;
use serde_json::Value;

use crate::internal::text::TextExt;
use budget::{Budgeted, Validator, first_errors, is_real, is_valid};
pub(crate) use enforcing::Schemas;

/// A schema's size is limited, because every write to a queue reads the queue's settings.
const MAX_BYTES: usize = 32 << 10;
const MAX_LISTED: usize = 5;

/// A compiled schema. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Schema {
    document: Arc<Value>,
    validator: Arc<Validator>,
}

impl Schema {
    /// Compiles a schema. It may refer only to itself, and formats such as `date` are enforced.
    pub fn new(document: Arc<Value>) -> Result<Self> {
        let text = document.to_string();
        let refused = |why: String| Error::invalid("schema", &text, why);
        if !document.is_object() || text.len() > MAX_BYTES || text.replace(r"\\", "").contains(r"\u0000") {
            return Err(refused(format!("must be a JSON object of at most {MAX_BYTES} bytes, without NUL")));
        }
        let options = jsonschema::options_for::<Budgeted<JsonText>>().offline().should_validate_formats(true);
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
        let text = payload.as_str().as_bytes();
        let faults = match JsonText::parse(text) {
            Ok(parsed) if is_valid(&self.validator, parsed.root()) => return None,
            Ok(parsed) => {
                first_errors(&self.validator, parsed.root(), text.len()).iter().take(MAX_LISTED).map(describe).collect()
            }
            Err(error) => vec![error.to_string()],
        };
        if faults.is_empty() {
            return Some("does not fit the queue's schema, and is too large to search for the place".into());
        }
        Some(format!("does not fit the queue's schema: {}", faults.join("; ")))
    }

    pub(crate) fn check(&self, payload: &Json) -> Result<()> {
        self.misfit(payload).map_or(Ok(()), |why| Err(Error::invalid("payload", payload.as_str(), why)))
    }

    /// The top-level members of a payload that have its first faults.
    pub fn wrong_members(&self, payload: &Json) -> Vec<String> {
        let Ok(parsed) = JsonText::parse(payload.as_str().as_bytes()) else { return Vec::new() };
        let errors = first_errors(&self.validator, parsed.root(), payload.as_str().len());
        errors.iter().filter_map(|error| path(error).into_iter().next()).collect()
    }
}

fn path(error: &ValidationError<'_>) -> Vec<String> {
    error.instance_path().as_str().split('/').skip(1).map(|step| step.replace("~1", "/").replace("~0", "~")).collect()
}

/// For a value that fits no alternative: the deepest fault. In a tie, the alternative with the fewest faults wins.
fn deepest_cause<'e>(error: &'e ValidationError<'_>) -> Option<&'e ValidationError<'static>> {
    let (ValidationErrorKind::AnyOf { context } | ValidationErrorKind::OneOfNotValid { context }) = error.kind() else {
        return None;
    };
    let causes = context.iter().flat_map(|faults| {
        faults.iter().filter(|fault| is_real(fault)).map(|fault| (deepest_cause(fault).unwrap_or(fault), faults.len()))
    });
    let depth = |cause: &ValidationError<'_>| cause.instance_path().as_str().matches('/').count();
    causes.min_by_key(|(cause, count)| (Reverse(depth(cause)), *count)).map(|(cause, _)| cause)
}

fn describe(error: &ValidationError<'_>) -> String {
    let (path, rule) = (path(error).join("."), error.kind().keyword());
    let value = match error.instance().as_ref() {
        Value::Object(_) | Value::Array(_) => "the value".into(),
        scalar => scalar.to_string(),
    };
    let message = match (error.kind(), deepest_cause(error)) {
        (_, Some(cause)) => format!("in the closest alternative, {}", describe(cause)),
        (ValidationErrorKind::AdditionalItems { limit }, _) => format!("at most {limit} items are allowed"),
        (ValidationErrorKind::PropertyNames { error }, _) => error.to_string().excerpt(),
        _ => error.masked_with(value).to_string().excerpt(),
    };
    let place = if path.is_empty() { "it".into() } else { format!("{:?}", path.excerpt()) };
    format!("{place} breaks the rule {rule} ({message})")
}
