//! Events as plain-text e-mail.

use std::collections::BTreeMap;
use std::sync::Arc;

use acta::internal::notifications::{Delivery, Subscription};
use acta::internal::sha256;
use acta::internal::text::TextExt;
use acta_core::Name;
use acta_core::interface::Failure;
use acta_core::model::FailureKind;
use lettre::Message;
use lettre::message::header::{HeaderName, HeaderValue};
use lettre::message::{Mailbox, SinglePart};
use serde_json::Value;

use super::recipient::{Channel, DELAY, Recipient, failure};
use super::smtp::MailServer;
use crate::settings::EmailSettings;

const MAX_ADDRESSES: usize = 20;

pub(super) struct Email {
    from: Mailbox,
    to: Mailbox,
    server: Arc<MailServer>,
    server_url: Option<String>,
}

fn mailbox(text: &str) -> Result<Mailbox, String> {
    text.parse().map_err(|_| format!("{text:?} is not one address like ops@example.com or Ops <ops@example.com>"))
}

impl Email {
    /// Each address gets its own deliveries, so that one which is refused does not hold up the others.
    pub(super) fn recipients(settings: &EmailSettings) -> Result<Vec<Recipient>, String> {
        if !(1..=MAX_ADDRESSES).contains(&settings.to.len()) {
            return Err(format!("to must list 1 to {MAX_ADDRESSES} addresses"));
        }
        let (from, server) = (mailbox(&settings.from)?, Arc::new(MailServer::new(settings)?));
        let mut recipients = BTreeMap::new();
        for address in &settings.to {
            let to = mailbox(address)?;
            let name = Name::trusted(format!("{}-{:.8}", settings.name, sha256(to.email.to_string())));
            let subscription = Subscription {
                name: name.clone(),
                kinds: settings.alerts.clone(),
                imports: settings.imports.unwrap_or(true),
                queues: settings.queues.clone(),
                delay: settings.delay.unwrap_or(DELAY),
            };
            let email =
                Self { from: from.clone(), to, server: Arc::clone(&server), server_url: settings.server_url.clone() };
            recipients.insert(name, Recipient::new(subscription, Vec::new(), Box::new(email)));
        }
        Ok(recipients.into_values().collect())
    }

    fn message(&self, Delivery { id, body, .. }: &Delivery) -> anyhow::Result<Message> {
        let event: Value = serde_json::from_str(body.as_str())?;
        let data = |name| event["data"][name].as_str().unwrap_or_default();
        let (title, detail) = (format!("{}: {}", data("title"), data("subject")), data("detail"));
        let (title, text, page) = match event["type"].as_str() {
            Some("import.finished") => (title, detail.into(), format!("/imports/{}", data("id"))),
            Some("alert.ended") => {
                (format!("Resolved: {title}"), format!("This no longer holds: {detail}"), String::new())
            }
            _ => (title, detail.into(), String::new()),
        };
        let link = self.server_url.as_ref().map(|url| format!("\n{}/ui{page}\n", url.trim_end_matches('/')));
        Ok(Message::builder()
            .from(self.from.clone())
            .to(self.to.clone())
            .subject(title.excerpt().replace(char::is_control, " "))
            // The same for every attempt, so that a mail program can drop a repeat.
            .message_id(Some(format!("<{id}@{}>", self.from.email.domain())))
            .raw_header(HeaderValue::new(HeaderName::new_from_ascii_str("Auto-Submitted"), "auto-generated".into()))
            .singlepart(SinglePart::plain(format!("{text}\n{}", link.unwrap_or_default())))?)
    }
}

#[async_trait::async_trait]
impl Channel for Email {
    /// Even a permanent refusal is retried, because a corrected password or relay rule ends it.
    async fn send(&self, delivery: &Delivery, _: i64) -> Result<(), Failure> {
        let message =
            self.message(delivery).map_err(|error| failure(FailureKind::Business, "message", error.to_string()))?;
        let addressed = |failure: Failure| Failure {
            message: format!("mail to {}: {}", self.to.email, failure.message),
            ..failure
        };
        // A mail server may take minutes, and must not delay the end of this process.
        let server = Arc::clone(&self.server);
        let sent = async { anyhow::Ok(crate::detached::run(move || server.send(&message))?.await?) };
        sent.await
            .unwrap_or_else(|error| Err(failure(FailureKind::System, "panic", error.to_string())))
            .map_err(addressed)
    }
}
