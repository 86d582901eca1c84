//! A webhook or an e-mail address, and the handler of its deliveries.

use std::sync::Arc;
use std::time::Duration;

use acta::internal::notifications::{self, Delivery, Subscription};
use acta::{Context, Ledger};
use acta_core::Span;
use acta_core::interface::{Failure, Outcome};
use acta_core::model::FailureKind;
use anyhow::Result;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;
use tokio::sync::Semaphore;

use super::email::Email;
use super::webhook::Webhook;
use crate::exit::{CliError, Exit};
use crate::settings::Settings;

pub(super) const TIMEOUT: Duration = Duration::from_secs(15);
/// How long an alert must last before it is sent, by default.
pub(super) const DELAY: Span = Span::of(Duration::from_secs(30));
/// How many deliveries a recipient has in flight. A slow one must leave the others their share of the worker.
pub(super) const SLOTS: usize = 2;
/// How long a delivery waits before it looks for a free slot again.
const SLOT_PAUSE_MS: i64 = 2_000;

pub(super) type Key = Hmac<Sha256>;

#[async_trait::async_trait]
pub(super) trait Channel: Send + Sync {
    /// Sends an event, and waits until it is accepted. `seconds` is the current Unix time.
    async fn send(&self, delivery: &Delivery, seconds: i64) -> Result<(), Failure>;
}

pub(super) struct Recipient {
    pub(super) subscription: Subscription,
    /// The keys that seal its events.
    keys: Vec<Key>,
    channel: Box<dyn Channel>,
    slots: Semaphore,
}

impl Recipient {
    pub(super) fn new(subscription: Subscription, keys: Vec<Key>, channel: Box<dyn Channel>) -> Self {
        Self { subscription, keys, channel, slots: Semaphore::new(SLOTS) }
    }

    pub(super) fn all(settings: &Settings) -> Result<Vec<Self>> {
        let webhooks =
            settings.webhooks.iter().map(|one| ("webhook", &one.name, Webhook::recipient(one).map(|one| vec![one])));
        let emails = settings.emails.iter().map(|one| ("email", &one.name, Email::recipients(one)));
        let mut all: Vec<Self> = Vec::new();
        for (kind, name, recipients) in webhooks.chain(emails) {
            let refused = |why| CliError::new(Exit::Usage, format!("orchestrator.toml: {kind} {name}: {why}"));
            for one in recipients.map_err(refused)? {
                one.subscription.job_name().map_err(|error| refused(error.to_string()))?;
                if all
                    .iter()
                    .any(|other| other.subscription.name.as_str().eq_ignore_ascii_case(one.subscription.name.as_str()))
                {
                    return Err(refused(format!("two {kind}s have this name; rename one")).into());
                }
                all.push(one);
            }
        }
        Ok(all)
    }

    /// Gives the ledger's shared secret to a recipient that has no secret of its own.
    pub(super) async fn with_secret(mut self, ledger: &Ledger) -> Result<Arc<Self>> {
        if self.keys.is_empty() {
            let secret = format!("{} {}", notifications::shared_secret(ledger).await?, self.subscription.name);
            self.keys.push(Key::new_from_slice(secret.as_bytes())?);
        }
        Ok(Arc::new(self))
    }

    /// Proves that a server with one of the secrets wrote an event. A seal cannot pass for a webhook signature, whose
    /// signed text starts with the id.
    pub(super) fn seal(&self, id: &str, body: &str) -> String {
        self.keys.iter().map(|key| sign(key, &sealed(id, body))).collect::<Vec<_>>().join(" ")
    }

    fn is_sealed(&self, Delivery { id, body, seal }: &Delivery) -> bool {
        let text = sealed(id, body.as_str());
        let mut seals = seal.split(' ').filter_map(|seal| BASE64_STANDARD.decode(seal).ok());
        seals.any(|seal| self.keys.iter().any(|key| key.clone().chain_update(&text).verify_slice(&seal).is_ok()))
    }

    pub(super) async fn deliver(self: Arc<Self>, context: Context) -> Outcome {
        let Ok(_slot) = self.slots.try_acquire() else { return Outcome::Snooze(context.now().plus_ms(SLOT_PAUSE_MS)) };
        let seconds = context.now().as_millis() / 1_000;
        let sent = match serde_json::from_str(context.job().identity.payload.as_str()) {
            Ok(delivery) if self.is_sealed(&delivery) => self.channel.send(&delivery, seconds).await,
            _ => {
                let why = "no server with this recipient's secret wrote this event; if a webhook's secret was replaced, list the old one too";
                Err(failure(FailureKind::Business, "unsealed", why.into()))
            }
        };
        let Err(failure) = sent else { return Outcome::Succeeded(None) };
        tracing::warn!(webhook = %self.subscription.name, error = failure.message, "an alert was not delivered");
        Outcome::Failed(failure)
    }
}

/// The value of the environment variable that a setting names.
pub(super) fn variable(name: &str, setting: &str) -> Result<String, String> {
    // A secret may have been pasted here by mistake.
    let is_name = name.bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_');
    let shown = if is_name { name.into() } else { format!("that {setting} names") };
    std::env::var(name).map_err(|_| format!("the environment variable {shown} is not set"))
}

fn sealed(id: &str, body: &str) -> String {
    format!("\0seal\0{id}\0{body}")
}

pub(super) fn sign(key: &Key, text: &str) -> String {
    BASE64_STANDARD.encode(key.clone().chain_update(text).finalize().into_bytes())
}

pub(super) fn failure(kind: FailureKind, code: &str, message: String) -> Failure {
    Failure { code: Some(code.into()), ..Failure::new(kind, message) }
}
