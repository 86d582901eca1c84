//! Typed jobs.

use std::time::Duration;

use acta_core::{Backoff, Definition, Label, Name, Namespace, Result, Span};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A type whose values are jobs.
///
/// The constants form the job definition. A process registers it on its first enqueue, as does every worker that
/// handles the type, so jobs enqueued by name from elsewhere get the same settings. Unset values default to the queue's
/// settings, then to the defaults for that kind of queue.
pub trait Job: Serialize + DeserializeOwned + Send + 'static {
    /// The name by which workers find the handler: `[A-Za-z0-9][A-Za-z0-9._-]{0,99}`. Do not change it while unfinished
    /// jobs of this type exist.
    const NAME: &'static str;
    /// The queue: `jobs/NAME`, `transactions/NAME` or `plain/NAME`. A bare name is a plain queue.
    const QUEUE: &'static str;
    /// The default lane. [`Job::lane`] overrides it.
    const LANE: Option<&'static str> = None;
    /// The priority, from 0 to 100, higher first. Only plain queues accept one.
    const PRIORITY: Option<u8> = None;
    /// Maximum number of attempts.
    const MAX_ATTEMPTS: Option<u32> = None;
    /// Whether a failed attempt may be retried.
    const RETRYABLE: Option<bool> = None;
    /// The delay between attempts.
    const BACKOFF: Option<Backoff> = None;
    /// How long a claim lasts without a heartbeat. The worker renews the lease while the handler runs.
    /// Set it to the time that the job can wait after a crash.
    const LEASE: Option<Duration> = None;
    /// How long an attempt may take. The worker then drops the handler's future, and the attempt fails.
    const TIMEOUT: Option<Duration> = None;
    /// How long a finished job is kept.
    const RETENTION: Option<Duration> = None;
    /// Free the deduplication key when the job ends, rather than when its tombstone expires.
    const DEDUP_WHILE_LIVE: bool = false;

    /// The job's lane. Jobs in a lane run one at a time, in enqueue order.
    fn lane(&self) -> Option<String> {
        None
    }

    /// A business key for searching. It need not be unique.
    fn key(&self) -> Option<String> {
        None
    }

    /// A deduplication key. Enqueueing the same key again returns the existing job's id.
    fn dedup_key(&self) -> Option<String> {
        None
    }
}

/// Builds the definition from the type's constants.
pub(crate) fn definition_of<J: Job>() -> Result<Definition> {
    Ok(Definition {
        name: name_of::<J>()?,
        lane: J::LANE.map(|lane| Label::new("lane", lane)).transpose()?,
        priority: J::PRIORITY,
        max_attempts: J::MAX_ATTEMPTS,
        retryable: J::RETRYABLE,
        backoff: J::BACKOFF,
        lease: J::LEASE.map(Span::of),
        retention: J::RETENTION.map(Span::of),
        timeout: J::TIMEOUT.map(Span::of),
    })
}

pub(crate) fn name_of<J: Job>() -> Result<Name> {
    Name::new("job name", J::NAME)
}

pub(crate) fn namespace_of<J: Job>() -> Result<Namespace> {
    J::QUEUE.parse()
}
