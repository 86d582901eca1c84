//! The settings of encryption and of signing in.

use std::collections::BTreeMap;
use std::path::PathBuf;

use acta::Encryption;
use acta_core::Span;
use anyhow::Result;
use serde::Deserialize;

use super::{Origin, with_home};
use crate::exit::{CliError, Exit};

const KEYS: &str = "ACTA_ENCRYPTION_KEYS";
pub(crate) const READABLE: &str = "ACTA_ENCRYPTION_READABLE";

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EncryptionSettings {
    key_file: Option<PathBuf>,
    #[serde(default)]
    readable: Vec<String>,
}

/// The keys and their origin. Any setting of encryption requires keys, so that a slip cannot store plain text.
pub(super) fn encryption(in_file: Option<EncryptionSettings>) -> Result<Option<(Encryption, Origin)>> {
    let variable = |name| std::env::var_os(name).map(|value| value.to_string_lossy().into_owned());
    let is_wanted = in_file.is_some() || variable(READABLE).is_some();
    let EncryptionSettings { key_file, readable } = in_file.unwrap_or_default();
    let (keys, source, origin) = match (variable(KEYS), key_file) {
        (Some(keys), _) => (Ok(keys), KEYS, Origin::Environment),
        (None, Some(path)) => (acta_ops::text::read(&with_home(&path)), "key_file in [encryption]", Origin::File),
        // It may still read, and report its progress.
        (None, None) if is_wanted && super::is_in_job() => {
            let why = format!("its worker encrypts, and it has no keys; add {KEYS} to the jobdef's passEnv or secrets");
            let refusing = Encryption::refusing(acta_core::Error::misconfigured("this job's program", why));
            return Ok(Some((refusing, Origin::Environment)));
        }
        (None, None) if is_wanted => {
            let hint = format!("set {KEYS}, or key_file in [encryption]");
            return Err(CliError::new(Exit::Usage, "encryption is configured, but has no keys").hint(hint).into());
        }
        (None, None) => return Ok(None),
    };
    let refused = |why: &dyn std::fmt::Display| CliError::new(Exit::Usage, format!("{source}: {why}"));
    let encryption = Encryption::new(&keys.map_err(|error| refused(&error))?).map_err(|error| refused(&error))?;
    let readable = variable(READABLE)
        .map_or(readable, |list| list.split_terminator(',').map(|pointer| pointer.trim().into()).collect());
    Ok(Some((readable.iter().try_fold(encryption, |encryption, pointer| encryption.readable(pointer))?, origin)))
}

/// The identity provider through which people sign in to the dashboard.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SignInSettings {
    pub(crate) issuer: String,
    pub(crate) client_id: String,
    /// The environment variable that has the client's secret.
    pub(crate) client_secret_env: Option<String>,
    /// The server's address for people, to which the provider sends them back.
    pub(crate) server_url: String,
    /// The grants of each group.
    #[serde(default)]
    pub(crate) groups: BTreeMap<String, Vec<String>>,
    /// The grants of each e-mail address, if the provider has verified it.
    #[serde(default)]
    pub(crate) addresses: BTreeMap<String, Vec<String>>,
    /// A claim's name, or a JSON pointer into the claims.
    pub(crate) groups_claim: Option<String>,
    pub(crate) scopes: Option<Vec<String>>,
    pub(crate) session_length: Option<Span>,
    pub(crate) ca_file: Option<PathBuf>,
}
