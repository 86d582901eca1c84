//! One webhook: its secret, and requests signed as the Standard Webhooks specification describes.

use acta::internal::notifications::{Delivery, Subscription};
use acta_core::Span;
use acta_core::interface::Failure;
use acta_core::model::FailureKind;
use axum::http::{HeaderMap, HeaderName, Uri};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hmac::{Hmac, KeyInit as _};
use reqwest::Client;

use super::recipient::{Channel, DELAY, Key, Recipient, TIMEOUT, failure, sign, variable};
use crate::settings::{WebhookFormat, WebhookSettings, with_home};

const MIN_SECRET_BYTES: usize = 24;
const MAX_RETRY_AFTER_S: i64 = 3_600;
const CHAT_HOSTS: [&str; 2] = ["chat.googleapis.com", "hooks.slack.com"];

/// A configured webhook. Its URL may be a secret too, so it never appears in a message or in the ledger.
pub(super) struct Webhook {
    url: Uri,
    headers: HeaderMap,
    is_chat: bool,
    /// The signing keys. There are several while the secret is being rotated.
    keys: Vec<Key>,
    client: Client,
}

impl Webhook {
    pub(super) fn recipient(settings: &WebhookSettings) -> Result<Recipient, String> {
        let is_complete = |url: &Uri| {
            matches!(url.scheme_str(), Some("http" | "https")) && url.host().is_some_and(|host| !host.is_empty())
        };
        let url = settings.url.parse().ok().filter(is_complete).ok_or("url must be like https://HOST/PATH")?;
        let secrets = match (&settings.secret, &settings.secret_env) {
            (Some(secret), None) => secret.clone(),
            (None, Some(name)) => variable(name, "secret_env")?,
            _ => return Err("set either secret or secret_env".into()),
        };
        let key = |secret: &str| {
            let bytes = BASE64_STANDARD.decode(secret.strip_prefix("whsec_").unwrap_or(secret)).ok()?;
            Hmac::new_from_slice(&bytes).ok().filter(|_| bytes.len() >= MIN_SECRET_BYTES)
        };
        let keys = secrets.split_whitespace().map(key).collect::<Option<Vec<_>>>().filter(|keys| !keys.is_empty());
        let keys =
            keys.ok_or("the secret must be whsec_ and at least 24 bytes in Base64, as from `openssl rand -base64 32`")?;
        let subscription = Subscription {
            name: settings.name.clone(),
            kinds: Some(settings.alerts.clone()).filter(|kinds| !kinds.is_empty()),
            imports: settings.imports,
            queues: settings.queues.clone(),
            delay: settings.delay.unwrap_or(DELAY),
        };
        let ca_file = settings.ca_file.as_deref().map(with_home);
        let client = crate::http::client(&url, ca_file.as_deref()).map_err(|error| error.to_string())?;
        let is_chat_host = url.host().is_some_and(|host| CHAT_HOSTS.iter().any(|chat| host.eq_ignore_ascii_case(chat)));
        let is_chat = settings.format.map_or(is_chat_host, |format| format == WebhookFormat::Chat);
        let webhook = Self { headers: headers(settings)?, is_chat, url, keys: keys.clone(), client };
        Ok(Recipient::new(subscription, keys, Box::new(webhook)))
    }

    fn signature(&self, id: &str, seconds: i64, body: &str) -> String {
        let content = format!("{id}.{seconds}.{body}");
        self.keys.iter().map(|key| format!("v1,{}", sign(key, &content))).collect::<Vec<_>>().join(" ")
    }
}

#[async_trait::async_trait]
impl Channel for Webhook {
    async fn send(&self, Delivery { id, body, .. }: &Delivery, seconds: i64) -> Result<(), Failure> {
        let body = match serde_json::from_str::<serde_json::Value>(body.as_str()) {
            Ok(event) if self.is_chat => serde_json::json!({ "text": event["text"] }).to_string(),
            _ => body.as_str().to_owned(),
        };
        let request = self
            .client
            .post(self.url.to_string())
            .timeout(TIMEOUT)
            .header("content-type", "application/json")
            .header("webhook-id", id)
            .header("webhook-timestamp", seconds)
            .header("webhook-signature", self.signature(id, seconds, body.as_str()));
        let failure = match request.headers(self.headers.clone()).body(body).send().await {
            Ok(response) if response.status().is_success() => return Ok(()),
            Ok(response) => {
                let status = response.status();
                let hint = match status.as_u16() {
                    300..=399 => "; redirects are not followed, so correct the URL",
                    400 if !self.is_chat => "; if it is a chat tool, set format = \"chat\"",
                    _ => "",
                };
                // The specification reserves 410 for a receiver that wants no more events.
                let kind = if status == 410 { FailureKind::Business } else { FailureKind::System };
                let asked =
                    response.headers().get("retry-after").and_then(|value| value.to_str().ok()?.parse::<i64>().ok());
                let retry_after = asked.map(|seconds| Span::from_millis(seconds.clamp(1, MAX_RETRY_AFTER_S) * 1_000));
                Failure {
                    retry_after,
                    ..failure(
                        kind,
                        &format!("http-{}", status.as_u16()),
                        format!("the receiver answered {status}{hint}"),
                    )
                }
            }
            Err(error) => failure(FailureKind::System, "unreachable", crate::http::describe(&error)),
        };
        Err(failure)
    }
}

/// The configured headers. An `Authorization` among them replaces the one from the URL's user and password.
fn headers(settings: &WebhookSettings) -> Result<HeaderMap, String> {
    let mut given = Vec::new();
    given.extend(settings.headers.iter().map(|(name, value)| (name.as_str(), value.clone())));
    for (name, source) in &settings.headers_env {
        given.push((name, variable(source, "headers_env")?));
    }
    let mut headers = HeaderMap::new();
    for (name, value) in given {
        let name: HeaderName = name.parse().map_err(|_| "write headers like { X-Api-Key = \"VALUE\" }")?;
        if ["content-", "webhook-", "transfer-"].iter().any(|prefix| name.as_str().starts_with(prefix)) {
            return Err(format!("the header {name} is set by the server; remove it"));
        }
        let value = value.trim().parse().map_err(|_| format!("the header {name} must be one line of text"))?;
        headers.insert(name, value);
    }
    Ok(headers)
}
