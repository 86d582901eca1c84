//! Rows of an outbox.

use super::staged::Options;
use super::{DEDUP_WINDOW, Reason, RelayLease};
use crate::model::{Attributes, DELIVERY_PREFIX, Dedup, JobSpec};
use crate::value::{Error, Json, Label, Name, Namespace, Random, Timestamp};

/// An outbox row staged by the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The row id, increasing in staging order.
    pub id: i64,
    /// The unique message id, assigned at staging.
    pub message: String,
    /// The path of the target queue.
    pub namespace: String,
    /// The name of the job definition.
    pub name: Option<String>,
    /// The payload, as JSON.
    pub payload: String,
    /// The lane, which orders the row in both the outbox and the ledger.
    pub lane: Option<String>,
    /// The application's own deduplication key.
    pub dedup_key: Option<String>,
    /// Further job options, as a JSON object.
    pub options: Option<String>,
    /// Number of times the ledger has rejected the row.
    pub refusals: u32,
    /// When the row was staged, on the source's clock.
    pub staged_at: Timestamp,
    /// When the row was last requeued from quarantine. It had not been delivered at that time.
    pub requeued_at: Option<Timestamp>,
    /// Whether later rows of the same lane were parked when the row was polled.
    pub has_behind: bool,
}

/// A valid row, ready for delivery to the ledger.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// The target namespace.
    pub namespace: Namespace,
    /// The idempotency key of the delivery.
    pub key: Label,
    /// The job. Of a signal's row, only the payload counts.
    pub job: JobSpec,
    /// For a signal: the id or key of its job, and its name.
    pub signal: Option<(Label, Name)>,
}

/// Builds a delivery's idempotency key from the outbox id and the message id. Neither id is ever reused, so keys stay
/// unique across applications and after a table is restored or truncated.
pub fn delivery_key(source: &str, message: &str) -> Result<Label, Error> {
    Label::new("delivery", &format!("{DELIVERY_PREFIX}{source}:{message}"))
}

/// Generates a message id in the format of the column default: a timestamp followed by random digits.
pub fn new_message(at: Timestamp, random: &mut dyn Random) -> String {
    let suffix = u128::from(random.next_u64()) << 16 | u128::from(random.next_u64() & 0xffff);
    format!("{:012x}{suffix:020x}", at.as_millis())
}

impl Row {
    /// Creates a newly staged row.
    #[cfg(test)]
    pub(super) fn staged(id: i64, lane: Option<&str>, payload: &str) -> Self {
        Self {
            id,
            message: format!("m{id}"),
            namespace: "plain".into(),
            name: None,
            payload: payload.into(),
            lane: lane.map(Into::into),
            dedup_key: None,
            options: None,
            refusals: 0,
            staged_at: Timestamp::from_millis(0),
            requeued_at: None,
            has_behind: false,
        }
    }

    /// The row's namespace and lane, if it has a lane.
    pub fn lane_key(&self) -> Option<(&str, &str)> {
        self.lane.as_deref().map(|lane| (self.namespace.as_str(), lane))
    }

    /// Converts the row to a job, or returns the reason to quarantine it.
    #[doc(hidden)]
    pub fn delivery(&self, source: &str, held: RelayLease) -> Result<Delivery, Reason> {
        // The earliest time at which the row could have been delivered.
        let since = held.since.max(self.requeued_at.unwrap_or(self.staged_at));
        if held.now.since_ms(since) > DEDUP_WINDOW.as_millis() {
            return Err(Reason::OutcomeUnknown);
        }
        self.parse(source).map_err(|error| Reason::Malformed(error.to_string()))
    }

    pub(crate) fn parse_options(&self) -> Result<(Options, Attributes), Error> {
        match &self.options {
            None => Ok((Options::default(), Attributes::default())),
            // Serde would accept an array as positional fields.
            Some(text) if !text.trim_start().starts_with('{') => {
                Err(Error::invalid("options", text, "is not a JSON object"))
            }
            Some(text) => {
                let error_of =
                    |error: serde_json::Error| Error::invalid("options", text, format!("cannot be parsed: {error}"));
                Options::parse(text).map_err(error_of)
            }
        }
    }

    fn parse(&self, source: &str) -> Result<Delivery, Error> {
        let (options, attributes) = self.parse_options()?;
        let text = |what, text: &Option<String>| text.as_deref().map(|text| Label::new(what, text)).transpose();
        let while_live = options.while_live.unwrap_or(false);
        let job = JobSpec {
            name: self.name.as_deref().map(|name| Name::new("name", name)).transpose()?,
            lane: text("lane", &self.lane)?,
            priority: options.priority,
            run_at: options.run_at,
            expires_at: options.expires_at,
            lease: options.lease,
            key: options.key,
            dedup: text("dedup_key", &self.dedup_key)?.map(|key| Dedup { key, while_live }),
            max_attempts: options.max_attempts,
            retryable: options.retryable,
            backoff: options.backoff,
            traceparent: options.traceparent,
            ..JobSpec::new(Json::new(&self.payload)?)
        };
        let namespace: Namespace = self.namespace.parse()?;
        // The ledger checks the attributes, because the queue's settings may supply a key that they need.
        job.check(namespace.family(), None)?;
        let name = || Name::new("the signal's name", self.name.as_deref().unwrap_or_default());
        let signal = options.signal_to.map(|job| name().map(|name| (job, name))).transpose()?;
        let key = delivery_key(source, &self.message)?;
        Ok(Delivery { namespace, key, job: JobSpec { attributes, ..job }, signal })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::loops::relay::Staged;
    use crate::model::{Backoff, Span, TOMBSTONE};
    use crate::value::Traceparent;

    fn row() -> Row {
        Row {
            message: "6f1c".into(),
            namespace: "transactions/mail".into(),
            name: Some("send".into()),
            ..Row::staged(1, Some("a"), "{\"to\": 1.0}")
        }
    }

    fn held(since_ms: i64, now_ms: i64) -> RelayLease {
        RelayLease { since: Timestamp::from_millis(since_ms), now: Timestamp::from_millis(now_ms) }
    }

    fn error_of(row: &Row) -> String {
        row.delivery("shop", held(0, 0)).unwrap_err().to_string()
    }

    #[test]
    fn row_converts_to_a_job() {
        let options = r#"{"maxAttempts": 4, "lease": "2m", "key": "INV-1", "whileLive": true, "backoff": "none"}"#;
        let row = Row { options: Some(options.into()), dedup_key: Some("once".into()), ..row() };
        let Delivery { namespace, key, job, .. } = row.delivery("shop", held(0, 0)).unwrap();
        assert_eq!((namespace.to_string(), key.as_str()), ("transactions/mail".into(), "outbox:shop:6f1c"));
        assert_eq!(job.payload.as_str(), "{\"to\": 1.0}");
        assert_eq!((job.max_attempts, job.lease), (Some(4), Some(Span::from_millis(120_000))));
        assert_eq!(job.dedup, Some(Dedup { key: Label::new("key", "once").unwrap(), while_live: true }));
        assert_eq!((job.key, job.lane), (Label::new("key", "INV-1").ok(), Label::new("lane", "a").ok()));
    }

    #[test]
    fn staged_job_round_trips() {
        let label = |text: &str| Label::new("label", text).ok();
        let job = JobSpec {
            name: Name::new("name", "send").ok(),
            lane: label("a \"quoted\" lane"),
            priority: Some(7),
            run_at: Some(Timestamp::from_millis(1_700_000_000_123)),
            expires_at: Some(Timestamp::from_millis(1_800_000_000_000)),
            lease: Some(Span::from_millis(90_000)),
            key: label("INV-1"),
            dedup: label("once").map(|key| Dedup { key, while_live: true }),
            max_attempts: Some(3),
            retryable: Some(false),
            backoff: Some(Backoff::None),
            traceparent: Traceparent::new("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01").ok(),
            ..JobSpec::new(Json::new("{\"n\":  1.0}").unwrap())
        };
        let namespace: Namespace = "mail".parse().unwrap();
        for job in [job, JobSpec::new(Json::null())] {
            let Staged { namespace, name, payload, lane, dedup_key, options } = Staged::new(&namespace, &job).unwrap();
            let row = Row { namespace, name, payload, lane, dedup_key, options, ..row() };
            let arrival = row.delivery("shop", held(0, 0)).unwrap();
            assert_eq!(format!("{:?}", arrival.job), format!("{job:?}"));
        }
        let job = JobSpec { priority: Some(7), ..JobSpec::new(Json::null()) };
        assert!(Staged::new(&"queues/mail".parse().unwrap(), &job).is_err(), "staging should reject the job");
    }

    #[test]
    fn attributes_travel_in_the_options() {
        let mut job = JobSpec { max_attempts: Some(2), ..JobSpec::new(Json::null()) };
        job.attributes.scheduled_at = Some(Timestamp::from_millis(1_000));
        let row = Row { options: Staged::new(&"mail".parse().unwrap(), &job).unwrap().options, ..row() };
        let delivered = row.delivery("shop", held(0, 0)).unwrap().job;
        assert_eq!((delivered.attributes, delivered.max_attempts), (job.attributes, Some(2)));
        let unset = Row { options: Some(r#"{"scheduledAt": null, "maxAttempts": 2}"#.into()), ..row.clone() };
        assert_eq!(unset.delivery("shop", held(0, 0)).unwrap().job.max_attempts, Some(2));
        for options in [r#"{"scheduledAt": "soon"}"#, r#"{"scheduledAt": "2030-01-01T00:00:00Z", "color": 1}"#] {
            assert!(error_of(&Row { options: Some(options.into()), ..row.clone() }).starts_with("malformed: options"));
        }
    }

    #[test]
    fn malformed_row_reports_the_invalid_field() {
        for (row, what) in [
            (Row { payload: "{".into(), ..row() }, "JSON"),
            (Row { namespace: "../x".into(), ..row() }, "../x"),
            (Row { lane: Some("a\0".into()), ..row() }, "lane"),
            (Row { name: Some(String::new()), ..row() }, "name"),
            (Row { options: Some("{\"color\": 1}".into()), ..row() }, "color"),
            (Row { options: Some("{\"timeOut\": 1}".into()), ..row() }, "`timeout`"),
            (Row { options: Some("{\"priority\": 5}".into()), ..row() }, "priority"),
            (Row { options: Some("[]".into()), ..row() }, "options"),
        ] {
            let actual = error_of(&row);
            assert!(actual.starts_with("malformed: ") && actual.contains(what), "{what}: {actual}");
        }
    }

    #[test]
    fn new_message_id_matches_the_column_format() {
        let mut random = crate::value::Seeded::new(1);
        let mut new = || new_message(Timestamp::from_millis(1_700_000_000_000), &mut random);
        let (one, other) = (new(), new());
        assert_eq!((one.len(), &one[..12]), (32, "018bcfe56800"));
        assert_ne!(one, other);
        assert!(delivery_key("shop", &one).is_ok());
    }

    #[test]
    fn row_older_than_the_dedup_window_is_quarantined() {
        assert!(DEDUP_WINDOW < TOMBSTONE, "tombstones must outlast the deduplication window");
        let late = DEDUP_WINDOW.as_millis();
        assert!(row().delivery("shop", held(0, late)).is_ok());
        assert_eq!(row().delivery("shop", held(0, late + 1)).unwrap_err(), Reason::OutcomeUnknown);
        assert!(row().delivery("shop", held(1, late + 1)).is_ok(), "the window starts at the first possible delivery");
        let requeued = Row { requeued_at: Some(Timestamp::from_millis(1)), ..row() };
        assert!(requeued.delivery("shop", held(0, late + 1)).is_ok(), "a requeue restarts the window");
    }
}
