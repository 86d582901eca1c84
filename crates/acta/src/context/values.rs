//! The names and the saved values of steps.

use acta_core::interface::Failure;
use acta_core::model::FailureKind;
use acta_core::model::steps::{AGAIN_PREFIX, MAX_NAME, StepName};
use acta_core::rules::plan::UNSTORABLE;
use acta_core::{Error, Json};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::JobError;
use crate::encryption::misfit;

pub(super) fn check_name(name: &str) -> Result<(), Error> {
    let prefix = if name.starts_with(AGAIN_PREFIX) { AGAIN_PREFIX } else { StepName::parse(name).parts().0 };
    if !prefix.is_empty() {
        return Err(Error::invalid("step", name, format!("starts with the reserved prefix {prefix:?}")));
    }
    if name.is_empty() || name.len() > MAX_NAME || name.contains('\0') {
        return Err(Error::invalid("step", name, format!("must be 1 to {MAX_NAME} bytes")));
    }
    Ok(())
}

pub(super) fn encode(step: &str, result: &impl Serialize) -> Result<Json, JobError> {
    let text = serde_json::to_string(result).map_err(|error| unsavable(step, &error))?;
    Json::new(text).map_err(|error| unsavable(step, &error))
}

/// The failure of a step that the ledger has not saved.
pub(super) fn refused(step: &str, error: Error) -> JobError {
    if error.is_invalid() { unsavable(step, &error) } else { error.into() }
}

/// A business failure, because a retry would repeat the step's work and its result would be refused again.
fn unsavable(step: &str, error: &impl std::fmt::Display) -> JobError {
    JobError::business(UNSTORABLE, format!("the result of the step {step:?} cannot be stored: {error}"))
}

/// Decodes a saved value. An error names the field and the type, and does not quote a value that `is_secret`.
pub(super) fn decode<T: DeserializeOwned>(what: &str, json: &Json, is_secret: bool) -> Result<T, JobError> {
    let mut text = serde_json::Deserializer::from_str(json.as_str());
    serde_path_to_error::deserialize(&mut text).map_err(|error| {
        let message = format!("{what} does not decode: at {}: {}", error.path(), misfit(error.inner(), is_secret));
        JobError::failed(Failure { code: Some("undecodable".into()), ..Failure::new(FailureKind::System, message) })
    })
}
