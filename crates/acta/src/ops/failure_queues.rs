//! Turning final failures into the jobs of [failure queues](failure_queue).

use std::time::Duration;

use acta_core::internal::failure_queue::{self, ALL_JOBS, Notice};
use acta_core::internal::if_supported;
use acta_core::store::{Record, RecordKind, RecordQuery};
use acta_core::{Name, Namespace, QueueConfig, Result};
use acta_store::internal::health::Recurring;
use futures_util::future::join_all;
use tokio::time::Instant;

use super::Queue;
use crate::Ledger;
use crate::internal::records::Records;

const NOTICES: Records<Notice> = Records::of(RecordKind::Failure);
/// How many notices are delivered together. Each has a payload.
const PAGE: usize = 50;

impl Queue {
    /// From now on, each final failure of a job with one of these names, or with `None` of any job, adds a job to the
    /// queue `NAME.on-failure`. [`Worker::on_failure`](crate::Worker::on_failure) calls this.
    pub async fn report_failures(&self, names: Option<&[Name]>) -> Result<()> {
        let add = |config: &mut QueueConfig| {
            match names {
                Some(names) => config.on_failure.extend(names.iter().map(ToString::to_string)),
                None => config.on_failure.extend([ALL_JOBS.to_owned()]),
            }
            Ok(())
        };
        self.configure(add).await.map(drop)
    }
}

impl Ledger {
    /// If `queue` is a failure queue, gives it the first of its pending failures, so that a claim finds them.
    pub(crate) async fn fill_failure_queue(&self, queue: &Namespace) {
        static UNDELIVERED: Recurring =
            Recurring::new("could not add a job to a failure queue; it will be tried again");
        if let Some(source) = failure_queue::source(queue).filter(|_| !self.is_remote()) {
            let delivered = Box::pin(self.deliver_failures(Some(&source), Duration::ZERO)).await;
            delivered.unwrap_or_else(|error| UNDELIVERED.warn(&error));
        }
    }

    /// Delivers the failure notices of one queue or of all, a page at a time, until none is left or `time` has passed.
    pub(crate) async fn deliver_failures(&self, only: Option<&Namespace>, time: Duration) -> Result<()> {
        let (mut query, end, mut result) = (RecordQuery::new(RecordKind::Failure, PAGE), Instant::now() + time, Ok(()));
        query.prefix = only.map(|queue| format!("{queue} ")).unwrap_or_default();
        loop {
            let page = if_supported(self.store().record_page(query.clone()).await)?;
            query.after = page.get(PAGE - 1).map(|last| last.key.clone());
            let delivered = join_all(page.into_iter().map(|record| self.deliver_failure(record))).await;
            result = result.and(delivered.into_iter().collect());
            if query.after.is_none() || Instant::now() >= end {
                return result;
            }
        }
    }

    /// Adds a notice's job and then removes the notice. The job's deduplication key makes a repeat harmless.
    async fn deliver_failure(&self, record: Record) -> Result<()> {
        let notice: Notice = record.decode()?;
        let queue = failure_queue::of(&notice.queue)?;
        let config = self.store().policies(vec![queue.clone()]).await?.pop().unwrap_or_default();
        self.send(queue, notice.into_job(&config)?).await?;
        NOTICES.remove(self, &record.key, record.value).await.map(drop)
    }
}
