//! Drains: requests to work a queue until nothing is left to try. They are kept in the ledger, so any server that
//! has the processor can run one or take it over.

mod totals;

use crate::Ledger;
use acta_core::interface::{JobQuery, RecordKind};
use acta_core::model::Suspension;
use acta_core::{Error, Json, Name, Namespace, Result, State, Timestamp};
use serde::{Deserialize, Serialize};

use crate::records::Records;
pub use totals::Counters;
use totals::Reading;

const DRAINS: Records<StoredDrain> = Records::of(RecordKind::Drain);
const STARTING: Records<Name> = Records::of(RecordKind::DrainStart);
const KEPT_MS: i64 = 7 * 86_400_000;
const MAX_ROBOTS: u16 = 64;
const MAX_WAVE: u16 = 10_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct DrainRequest {
    /// The name of one of the server's jobdefs.
    pub processor: Name,
    /// How many processes run at once, 1 to 64; 1 by default.
    pub robots: Option<u16>,
    /// Items per process, 1 to 10,000. Without it the processor runs once per item, as an ordinary jobdef.
    pub wave_size: Option<u16>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum DrainState {
    Running,
    Finished,
    Cancelled,
    /// The processor could not be started, an item did not fit it, or the queue was deleted.
    Failed,
}

/// The items of the queue that ended during a drain. Expired ones are system exceptions.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct DrainCounts {
    pub successful: u64,
    pub business_exceptions: u64,
    pub system_exceptions: u64,
    #[serde(default)]
    pub cancelled: u64,
    /// Failed attempts that were followed by a retry.
    pub retries: u64,
}

impl DrainCounts {
    pub fn done(&self) -> u64 {
        self.successful + self.business_exceptions + self.system_exceptions + self.cancelled
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct Drain {
    pub id: Name,
    pub queue: Namespace,
    pub processor: Name,
    pub robots: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wave_size: Option<u16>,
    pub state: DrainState,
    #[serde(flatten)]
    pub counts: DrainCounts,
    /// Unfinished items in the queue.
    pub remaining: u64,
    pub per_second: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds_left: Option<f64>,
    pub started_at: Timestamp,
    /// When its runner last reported progress. Another server takes over a few seconds after that.
    pub updated_at: Timestamp,
    /// The process that runs it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub runner: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// What a finished drain has left, and why.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left: Vec<String>,
    /// What keeps a running drain's robots from jobs: pauses of robots, and the breaker's suspensions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub suspensions: Vec<Suspension>,
    /// Absent from drains that an earlier release started.
    #[serde(skip_serializing)]
    #[cfg_attr(feature = "openapi", schema(ignore, value_type = Object))]
    reading: Option<Reading>,
}

impl Drain {
    /// Checks a request. The drain is not stored.
    pub async fn new(ledger: &Ledger, queue: Namespace, request: DrainRequest) -> Result<Self> {
        for (what, value, max) in [("robots", request.robots, MAX_ROBOTS), ("waveSize", request.wave_size, MAX_WAVE)] {
            if let Some(value) = value.filter(|value| !(1..=max).contains(value)) {
                return Err(Error::invalid(what, &value.to_string(), format!("is not between 1 and {max}")));
            }
        }
        let (now, counters) = (ledger.clock().now(), Counters::read(ledger, &queue).await?);
        Ok(Self {
            id: Name::trusted(format!("drain-{}", crate::internal::random_hex::<6>()?)),
            remaining: counters.unfinished(),
            left: Vec::new(),
            suspensions: Vec::new(),
            reading: Some(Reading::first(&counters, DrainCounts::default())),
            queue,
            processor: request.processor,
            robots: request.robots.unwrap_or(1),
            wave_size: request.wave_size,
            state: DrainState::Running,
            counts: DrainCounts::default(),
            per_second: 0.0,
            seconds_left: None,
            started_at: now,
            updated_at: now,
            runner: None,
            error: None,
        })
    }

    pub fn is_running(&self) -> bool {
        self.state == DrainState::Running
    }

    /// Adds the business exceptions that the drain's robots did not see to `known`. The counters miss these while older
    /// ones are being pruned. This reads the queue's failed jobs, so call it only at the end of a drain.
    pub async fn classify_failures(&self, ledger: &Ledger, known: DrainCounts) -> Result<DrainCounts> {
        let Some(mut reading) = self.reading else { return Ok(known) };
        let (totals, mut found) = (reading.advance(&Counters::read(ledger, &self.queue).await?, known), 0);
        if totals.system_exceptions > known.system_exceptions {
            ledger
                .jobs()
                .for_each(JobQuery::new().queue(&self.queue).state(State::Failed).without_payloads(), |failed| {
                    found += u64::from(
                        failed.job.standing.business && failed.job.standing.finished_at > Some(reading.began_at),
                    );
                    Ok(())
                })
                .await?;
        }
        Ok(DrainCounts { business_exceptions: found.max(known.business_exceptions), ..known })
    }

    /// Takes the totals from the ledger's counters. `known` is what the drain's robots have counted.
    #[expect(clippy::cast_precision_loss, reason = "a rate is an estimate")]
    pub fn set_progress(&mut self, counters: &Counters, known: DrainCounts, now: Timestamp) {
        let reading = self.reading.get_or_insert_with(|| Reading::first(counters, self.counts));
        let (counts, remaining) = (reading.advance(counters, known), counters.unfinished());
        let rate = counts.done() as f64 * 1_000.0 / now.since_ms(self.started_at).max(1) as f64;
        (self.counts, self.remaining, self.updated_at) = (counts, remaining, now);
        self.suspensions = if self.is_running() { counters.suspensions.clone() } else { Vec::new() };
        self.per_second = (rate * 100.0).round() / 100.0;
        self.seconds_left = (rate > 0.0 && self.is_running()).then(|| (remaining as f64 / rate).ceil());
    }

    async fn save(&self, ledger: &Ledger, read: Option<Json>) -> Result<bool> {
        let expires_at = if self.is_running() { Timestamp::MAX } else { self.updated_at.plus_ms(KEPT_MS) };
        DRAINS.put(ledger, self.id.as_str(), read, &StoredDrain(self.clone()), expires_at).await
    }
}

/// A drain as it is stored, including the `reading` field that responses omit.
#[derive(Deserialize)]
struct StoredDrain(Drain);

impl Serialize for StoredDrain {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut stored = serde_json::json!(self.0);
        stored["reading"] = serde_json::json!(self.0.reading);
        stored.serialize(serializer)
    }
}

pub async fn start(ledger: &Ledger, drain: &Drain) -> Result<()> {
    const LOCK_MS: i64 = 30_000;
    let lock = crate::internal::sha256(drain.queue.to_string());
    if !STARTING.put(ledger, &lock, None, &drain.id, ledger.clock().now().plus_ms(LOCK_MS)).await? {
        return Err(Error::conflict(format!("another drain of {:#} is starting", drain.queue)));
    }
    let started = start_locked(ledger, drain).await;
    STARTING.withdraw(ledger, &lock, &drain.id).await?;
    started
}

async fn start_locked(ledger: &Ledger, drain: &Drain) -> Result<()> {
    if let Some(other) = list(ledger).await?.iter().find(|other| other.is_running() && other.queue == drain.queue) {
        return Err(Error::conflict(format!(
            "{} is already draining {:#}; wait for it or cancel it",
            other.id, other.queue
        )));
    }
    drain.save(ledger, None).await?;
    ledger.audit(format!("start {} on {:#} with {}", drain.id, drain.queue, drain.processor)).await;
    Ok(())
}

/// Lists the drains, newest first.
pub async fn list(ledger: &Ledger) -> Result<Vec<Drain>> {
    let mut drains: Vec<Drain> = DRAINS.values(ledger).await?.into_iter().map(|stored| stored.0).collect();
    drains.sort_by_key(|drain| std::cmp::Reverse(drain.started_at));
    Ok(drains)
}

pub async fn get(ledger: &Ledger, id: &Name) -> Result<Drain> {
    Ok(DRAINS.get(ledger, id.as_str()).await?.ok_or_else(|| Error::not_found("drain", id.as_str()))?.value.0)
}

/// Changes a stored drain without losing a concurrent change, and returns it.
pub async fn update(ledger: &Ledger, id: &Name, change: impl Fn(&mut Drain)) -> Result<Drain> {
    loop {
        let record = DRAINS.get(ledger, id.as_str()).await?.ok_or_else(|| Error::not_found("drain", id.as_str()))?;
        let StoredDrain(mut drain) = record.value;
        change(&mut drain);
        if drain.save(ledger, Some(record.version)).await? {
            return Ok(drain);
        }
    }
}

/// Stops a drain from claiming. Its running processes finish.
pub async fn cancel(ledger: &Ledger, id: &Name) -> Result<Drain> {
    let drain = update(ledger, id, |drain| {
        if drain.is_running() {
            (drain.state, drain.seconds_left, drain.suspensions) = (DrainState::Cancelled, None, Vec::new());
        }
    })
    .await?;
    ledger.audit(format!("cancel {id}")).await;
    Ok(drain)
}
