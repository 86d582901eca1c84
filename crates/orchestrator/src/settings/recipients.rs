//! The parts of the settings file that say who is told of alerts and finished imports.

use std::collections::BTreeMap;
use std::path::PathBuf;

use acta::ops::AlertKind;
use acta_core::{Name, Namespace, Span};
use serde::Deserialize;

/// A URL to which `serve` sends alerts.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WebhookSettings {
    pub(crate) name: Name,
    pub(crate) url: String,
    pub(crate) secret: Option<String>,
    /// The environment variable that has the secret.
    pub(crate) secret_env: Option<String>,
    #[serde(default)]
    pub(crate) alerts: Vec<AlertKind>,
    #[serde(default)]
    pub(crate) imports: bool,
    #[serde(default)]
    pub(crate) queues: Vec<Namespace>,
    pub(crate) delay: Option<Span>,
    pub(crate) format: Option<WebhookFormat>,
    #[serde(default)]
    pub(crate) headers: BTreeMap<String, String>,
    /// Headers, each with the environment variable that has its value.
    #[serde(default)]
    pub(crate) headers_env: BTreeMap<String, String>,
    pub(crate) ca_file: Option<PathBuf>,
}

/// The body of a webhook's requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum WebhookFormat {
    Event,
    /// Only the event's text. Mattermost and Google Chat refuse its other members.
    Chat,
}

/// The addresses to which `serve` sends e-mail, and the mail server that it uses.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EmailSettings {
    pub(crate) name: Name,
    pub(crate) from: String,
    pub(crate) to: Vec<String>,
    pub(crate) host: String,
    pub(crate) port: Option<u16>,
    #[serde(default)]
    pub(crate) security: MailSecurity,
    pub(crate) user: Option<String>,
    /// The environment variable that has the password.
    pub(crate) password_env: Option<String>,
    pub(crate) ca_file: Option<PathBuf>,
    /// All kinds by default.
    pub(crate) alerts: Option<Vec<AlertKind>>,
    /// True by default.
    pub(crate) imports: Option<bool>,
    #[serde(default)]
    pub(crate) queues: Vec<Namespace>,
    pub(crate) delay: Option<Span>,
    /// The server's address for people, which the messages link to.
    pub(crate) server_url: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum MailSecurity {
    #[default]
    Starttls,
    Tls,
    None,
}
