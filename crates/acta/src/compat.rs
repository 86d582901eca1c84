//! The API of earlier releases, implemented with the calls that replaced it.

use acta_core::internal::{join_config, split_config};

use crate::{Context, Ledger, Limit, LimitUsage, QueueConfig, Result, ScheduleStatus, StopReason};

/// # Shorthands
impl Ledger {
    /// [`Queue::configure`](crate::ops::Queue::configure) without the lease and the retention.
    pub async fn update_policy(&self, queue: &str, change: impl Fn(&mut QueueConfig) -> Result<()>) -> Result<()> {
        let change = |config: &mut QueueConfig| {
            let (settings, mut policy) = split_config(config.clone());
            change(&mut policy).map(|()| *config = join_config(&settings, policy))
        };
        self.queue(queue)?.configure(change).await.map(drop)
    }

    /// See [`Limits::set`](crate::ops::Limits::set).
    pub async fn set_limit(&self, queue: &str, limit: Limit) -> Result<()> {
        self.queue(queue)?.limits().set(limit).await
    }

    /// See [`Limits::remove`](crate::ops::Limits::remove).
    pub async fn remove_limit(&self, queue: &str, name: &str) -> Result<()> {
        self.queue(queue)?.limits().remove(name, None).await
    }

    /// The limits in [`Queue::config`](crate::ops::Queue::config).
    pub async fn limits(&self, queue: &str) -> Result<Vec<Limit>> {
        Ok(self.queue(queue)?.config().await?.limits)
    }

    /// See [`Limits::usage`](crate::ops::Limits::usage).
    pub async fn limit_usage(&self, queue: &str) -> Result<Vec<LimitUsage>> {
        self.queue(queue)?.limits().usage().await
    }

    /// See [`ScheduleHandle::trigger`](crate::ops::ScheduleHandle::trigger).
    pub async fn trigger_schedule(&self, name: &str) -> Result<ScheduleStatus> {
        self.schedule(name).trigger().await
    }

    /// See [`ScheduleHandle::pause`](crate::ops::ScheduleHandle::pause).
    pub async fn set_schedule_paused(&self, name: &str, paused: bool) -> Result<ScheduleStatus> {
        if paused { self.schedule(name).pause().await } else { self.schedule(name).resume().await }
    }

    /// See [`ScheduleHandle::remove`](crate::ops::ScheduleHandle::remove).
    pub async fn remove_schedule(&self, name: &str) -> Result<ScheduleStatus> {
        self.schedule(name).remove().await
    }
}

impl Context {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `stop_reason_changed`")]
    pub async fn cancelled_otherwise(&self, known: Option<StopReason>) -> StopReason {
        self.stop_reason_changed(known).await
    }
}

#[cfg(any(feature = "sqlite", feature = "postgres"))]
pub(crate) mod outbox {
    use std::time::Duration;

    #[allow(deprecated)]
    pub use acta_core::relay::{Held, Look, Standing, Which, Why};

    use crate::ops::Author;
    use crate::outbox::{DiscardAudit, Quarantined, Released, Source};
    use crate::{Label, Ledger, Result};

    /// See [`Quarantine::requeue`](crate::outbox::Quarantine::requeue).
    pub async fn requeue(ledger: &Ledger, source: &dyn Source, rows: &[Quarantined]) -> Result<Released> {
        ledger.quarantine(&source.id().await?, source).requeue(rows).await
    }

    /// See [`Quarantine::discard`](crate::outbox::Quarantine::discard).
    pub async fn discard(
        ledger: &Ledger,
        source: &dyn Source,
        rows: &[Quarantined],
        why: &DiscardAudit,
    ) -> Result<Released> {
        let author = Author { actor: why.actor.as_deref().map(Label::trusted), reason: why.reason.clone() };
        ledger.with_author(author).quarantine(&source.id().await?, source).discard(rows).await
    }

    impl crate::outbox::Relay {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `poll_interval`")]
        pub fn look_every(self, pause: Duration) -> Self {
            self.poll_interval(pause)
        }
    }
}
