//! Makes one event when an alert starts, when it ends and when an import finishes, however many servers watch.
//!
//! The servers share one record for each recipient. A server reads it, evaluates the alerts, and writes the change
//! together with its events by compare-and-swap, so an evaluation that another has overtaken is dropped. Any server
//! then enqueues the recorded events under their ids, which is safe to repeat.

use std::collections::BTreeMap;

use acta_core::interface::RecordKind;
use acta_core::model::{Dedup, JobSpec};
use acta_core::{Backoff, Family, Json, Label, Name, Namespace, Result, Span, Timestamp};
use acta_store::health::Recurring;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::Ledger;
use crate::internal::{random_hex, sha256};
use crate::ops::{AddRequest, Alert, AlertKind};
use crate::records::Records;

const WATCHES: Records<Watch> = Records::of(RecordKind::Alerts);
const SECRETS: Records<String> = Records::of(RecordKind::Alerts);
/// The record key of the shared secret. It has a space, so it cannot clash with a recipient's name.
const SECRET_KEY: &str = "shared secret";
/// The record of a webhook that no server has any more is removed after this time.
const KEPT_MS: i64 = 90 * 86_400_000;
/// How often an ongoing condition is written again.
const CONFIRM_MS: i64 = 60_000;
/// A condition that no running server can evaluate, such as that of a removed outbox, ends after this time.
const ABANDONED_MS: i64 = 10 * CONFIRM_MS;
/// All of a webhook's conditions must fit in one record.
const MAX_CONDITIONS: usize = 500;
/// Some chat tools refuse a longer message.
const MAX_CHAT_CHARS: usize = 4_000;
/// Delivery attempts. With a back-off from 5 s to an hour, they span about a day.
const ATTEMPTS: u32 = 34;

/// The queue of the deliveries.
pub fn queue() -> Namespace {
    Namespace::new(Family::Plain, Name::trusted("acta-webhooks"))
}

/// A secret that all servers of the ledger share, and that no request can read. It seals the events of e-mail.
pub async fn shared_secret(ledger: &Ledger) -> Result<String> {
    loop {
        if let Some(stored) = SECRETS.get(ledger, SECRET_KEY).await? {
            return Ok(stored.value);
        }
        SECRETS.put(ledger, SECRET_KEY, None, &random_hex::<32>()?, Timestamp::MAX).await?;
    }
}

/// The events that a webhook or an e-mail address subscribes to.
#[derive(Clone, Debug)]
pub struct Subscription {
    /// The recipient's name, which is the same on all servers.
    pub name: Name,
    /// The kinds of alert to send. `None` means all kinds.
    pub kinds: Option<Vec<AlertKind>>,
    /// Whether to send an event for each finished import.
    pub imports: bool,
    /// Only the events of these queues, unless the list is empty.
    pub queues: Vec<Namespace>,
    /// How long a condition must be present to count as started, and absent to count as ended.
    pub delay: Span,
}

impl Subscription {
    /// The name of the webhook's delivery jobs.
    pub fn job_name(&self) -> Result<Name> {
        Name::new("webhook name", &format!("webhook-{}", self.name))
    }

    fn wants(&self, kind: AlertKind) -> bool {
        self.kinds.as_ref().is_none_or(|kinds| kinds.contains(&kind))
    }

    fn covers(&self, queue: Option<&Namespace>) -> bool {
        self.queues.is_empty() || queue.is_some_and(|queue| self.queues.contains(queue))
    }
}

/// The payload of a delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// The event's id.
    pub id: String,
    /// The request's body.
    pub body: Json,
    /// Shows that a server wrote the event, and not just a caller who may add jobs.
    pub seal: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Watch {
    conditions: BTreeMap<String, Condition>,
    /// Events that may not have been enqueued yet, oldest first.
    pending: Vec<Event>,
    /// When each import finished, as far as the recipient knows. Absent before the first round with imports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    imports: Option<BTreeMap<Name, Timestamp>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Condition {
    /// As JSON, because a later release may know more kinds.
    alert: Value,
    since: Timestamp,
    seen_at: Timestamp,
    gone_at: Option<Timestamp>,
    is_announced: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Event {
    id: String,
    condition: String,
    body: Value,
}

/// The key of an alert's condition. A queue's stuck lanes share one key, because only the longest are listed.
fn condition_of(alert: &Alert) -> String {
    let subject = if alert.kind == AlertKind::StuckLane { "" } else { &alert.subject };
    json!([alert.kind, alert.queue, subject]).to_string()
}

/// Escapes text for chat tools, which turn `<…>`, `[…](…)` and addresses into links, and `@name` into a mention.
fn as_chat_text(text: &str) -> String {
    const ESCAPES: [(&str, &str); 7] = [
        ("&", "&amp;"),
        ("<", "&lt;"),
        (">", "&gt;"),
        ("@", "@\u{200b}"),
        ("](", "]\u{200b}("),
        ("://", ":\u{200b}//"),
        ("www.", "www\u{200b}."),
    ];
    let escaped = ESCAPES.iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to));
    escaped.chars().take(MAX_CHAT_CHARS).collect()
}

impl Condition {
    fn event(&self, key: &str, has_ended: bool, now: Timestamp) -> Result<Event> {
        let [title, subject, detail] =
            ["title", "subject", "detail"].map(|name| self.alert[name].as_str().unwrap_or_default());
        let (kind, text) = if has_ended {
            ("alert.ended", format!("Resolved: {title}, {subject}."))
        } else {
            ("alert.started", format!("{title}, {subject}: {detail}"))
        };
        let mut data = self.alert.clone();
        data["since"] = json!(self.since);
        let body = json!({ "type": kind, "timestamp": now, "text": as_chat_text(&text), "data": data });
        Ok(Event { id: format!("evt_{}", random_hex::<16>()?), condition: key.into(), body })
    }

    /// Whether this server can evaluate the condition, so that a missing alert means that the condition is absent.
    fn is_judged(&self, subscription: &Subscription, outboxes: &[&str]) -> bool {
        let is_wanted = AlertKind::deserialize(&self.alert["kind"]).is_ok_and(|kind| subscription.wants(kind));
        is_wanted && (!self.alert["queue"].is_null() || outboxes.iter().any(|name| self.alert["subject"] == *name))
    }
}

/// An import that has finished.
#[derive(Clone, Debug)]
pub struct FinishedImport {
    pub id: Name,
    pub queue: Namespace,
    pub at: Timestamp,
    /// For a chat.
    pub text: String,
    /// The event's `data`.
    pub data: Value,
}

fn import_event(import: &FinishedImport, now: Timestamp) -> Result<Event> {
    let text = as_chat_text(&import.text);
    let body = json!({ "type": "import.finished", "timestamp": now, "text": text, "data": import.data });
    Ok(Event { id: format!("evt_{}", random_hex::<16>()?), condition: import.id.to_string(), body })
}

impl Watch {
    /// A new recipient is not told of the imports that have already finished.
    fn follow_imports(
        &mut self,
        subscription: &Subscription,
        imports: &[FinishedImport],
        now: Timestamp,
    ) -> Result<()> {
        let (known, mut ends) = (self.imports.take(), BTreeMap::new());
        for import in imports.iter().rev().filter(|_| subscription.imports) {
            let is_news = known.as_ref().is_some_and(|known| known.get(&import.id) < Some(&import.at));
            if is_news && subscription.covers(Some(&import.queue)) {
                self.pending.push(import_event(import, now)?);
            }
            ends.insert(import.id.clone(), import.at);
        }
        self.imports = subscription.imports.then_some(ends);
        Ok(())
    }

    fn advance(
        &mut self,
        subscription: &Subscription,
        alerts: &[Alert],
        outboxes: &[&str],
        now: Timestamp,
    ) -> Result<()> {
        static DROPPED: Recurring = Recurring::new("there are too many alerts at once, and some are not sent");
        // A failing delivery must not cause more deliveries.
        let wanted = alerts.iter().filter(|alert| subscription.wants(alert.kind) && alert.queue != Some(queue()));
        let wanted = wanted.filter(|alert| subscription.covers(alert.queue.as_ref()));
        let present: BTreeMap<_, _> = wanted.rev().map(|alert| (condition_of(alert), json!(alert))).collect();
        for (key, alert) in &present {
            if self.conditions.len() < MAX_CONDITIONS || self.conditions.contains_key(key) {
                let new =
                    Condition { alert: alert.clone(), since: now, seen_at: now, gone_at: None, is_announced: false };
                self.conditions.entry(key.clone()).or_insert(new);
            } else {
                DROPPED.warn(&format!("the limit is {MAX_CONDITIONS} for the webhook {}", subscription.name));
            }
        }
        // Use the absolute difference, so that a clock that was set back does not postpone an event by that amount.
        let has_lasted = |start: Timestamp, millis| now.since_ms(start).abs() >= millis;
        let (delay, mut over) = (subscription.delay.as_millis(), Vec::new());
        for (key, condition) in &mut self.conditions {
            if let Some(alert) = present.get(key) {
                let starts = !condition.is_announced && has_lasted(condition.since, delay);
                if starts || has_lasted(condition.seen_at, CONFIRM_MS) {
                    (condition.alert, condition.seen_at) = (alert.clone(), now);
                }
                (condition.gone_at, condition.is_announced) = (None, condition.is_announced || starts);
                self.pending.extend(starts.then(|| condition.event(key, false, now)).transpose()?);
            } else if (condition.is_judged(subscription, outboxes) || has_lasted(condition.seen_at, ABANDONED_MS))
                && (!condition.is_announced || has_lasted(*condition.gone_at.get_or_insert(now), delay))
            {
                self.pending.extend(condition.is_announced.then(|| condition.event(key, true, now)).transpose()?);
                over.push(key.clone());
            }
        }
        self.conditions.retain(|key, _| !over.contains(key));
        Ok(())
    }
}

/// Drops the pending events of the chosen alerts from the recipients' records, and replaces their stored details.
pub(crate) async fn forget_quotes(ledger: &Ledger, is_chosen: impl Fn(&Value) -> bool) -> Result<()> {
    let records = ledger.store().records(RecordKind::Alerts.name().into(), None).await?;
    for name in records.iter().filter(|record| record.key != SECRET_KEY).map(|record| &record.key) {
        while let Some(stored) = WATCHES.get(ledger, name).await? {
            let mut watch = stored.value.clone();
            watch.pending.retain(|event| !is_chosen(&event.body["data"]));
            for condition in watch.conditions.values_mut().filter(|condition| is_chosen(&condition.alert)) {
                condition.alert["detail"] = "Its job was erased.".into();
            }
            if watch == stored.value
                || WATCHES.put(ledger, name, Some(stored.version), &watch, stored.expires_at).await?
            {
                break;
            }
        }
    }
    Ok(())
}

/// A webhook's record as it was before an evaluation.
#[derive(Debug)]
pub struct Round<'s> {
    subscription: &'s Subscription,
    watch: Watch,
    version: Option<Json>,
}

impl<'s> Round<'s> {
    /// Reads the webhook's record. Call this before evaluating the alerts.
    pub async fn begin(ledger: &Ledger, subscription: &'s Subscription) -> Result<Self> {
        let (watch, version) = match WATCHES.get(ledger, subscription.name.as_str()).await? {
            Some(stored) => (stored.value, Some(stored.version)),
            None => (Watch::default(), None),
        };
        Ok(Self { subscription, watch, version })
    }

    /// Records which conditions have started and ended, and enqueues their events. `alerts` includes those of the
    /// readable `outboxes`, and `imports` is absent if they cannot be read. `seal` gets an event's id and body.
    pub async fn finish(
        self,
        ledger: &Ledger,
        alerts: &[Alert],
        outboxes: &[&str],
        imports: Option<&[FinishedImport]>,
        seal: impl Fn(&str, &str) -> String,
    ) -> Result<()> {
        let Self { subscription, mut watch, version } = self;
        let (name, now, before) = (subscription.name.as_str(), ledger.clock().now(), watch.clone());
        // Events that a crash left behind go first, so that the record stays bounded.
        if watch.pending.is_empty() {
            watch.advance(subscription, alerts, outboxes, now)?;
            imports.map_or(Ok(()), |imports| watch.follow_imports(subscription, imports, now))?;
            if watch == before || !WATCHES.put(ledger, name, version, &watch, now.plus_ms(KEPT_MS)).await? {
                return Ok(());
            }
        }
        let Self { mut watch, version, .. } = Self::begin(ledger, subscription).await?;
        if !watch.pending.is_empty() {
            let jobs = watch.pending.drain(..).map(|event| job(subscription, &event, &seal)).collect::<Result<_>>()?;
            ledger.queue_at(&queue()).add(AddRequest::new(jobs)).await?;
            WATCHES.put(ledger, name, version, &watch, now.plus_ms(KEPT_MS)).await?;
        }
        Ok(())
    }
}

fn job(subscription: &Subscription, event: &Event, seal: impl Fn(&str, &str) -> String) -> Result<JobSpec> {
    let body = event.body.to_string();
    let payload = format!(r#"{{"id":{},"body":{body},"seal":{}}}"#, json!(event.id), json!(seal(&event.id, &body)));
    let (mut job, id) = (JobSpec::new(Json::new(payload)?), Label::new("event id", &event.id)?);
    // The lane keeps a condition's end behind its start.
    job.lane = Some(Label::trusted(&sha256(format!("{} {}", subscription.name, event.condition))[..16]));
    (job.key, job.dedup) = (Some(id.clone()), Some(Dedup { key: id, while_live: false }));
    let backoff = Backoff::Doubling { initial: Span::from_millis(5_000), max: Span::from_millis(3_600_000) };
    (job.name, job.max_attempts, job.backoff) = (Some(subscription.job_name()?), Some(ATTEMPTS), Some(backoff));
    Ok(job)
}
