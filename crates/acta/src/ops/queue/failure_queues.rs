//! Turning final failures into the jobs of [failure queues](failure_queue).

use std::collections::BTreeMap;
use std::time::Duration;

use acta_core::StoreExt as _;
use acta_core::interface::{Action, Delivered, Operation, Record, RecordKind, RecordQuery};
use acta_core::model::failure_queue;
use acta_core::model::failure_queue::{ALL_JOBS, Notice, Withdrawal};
use acta_core::{Name, Namespace, QueueConfig, Result};
use acta_store::health::Recurring;
use futures_util::future::join_all;
use tokio::time::Instant;

use crate::Ledger;
use crate::ops::Queue;
use crate::records::Records;

const NOTICES: Records<Notice> = Records::of(RecordKind::Failure);
/// How many notices are delivered together. Each has a payload.
const PAGE: usize = 50;
/// How long an operation on a queue may spend on its pending failures.
const DELIVERY_TIME: Duration = Duration::from_mins(1);

/// What to do about the jobs of a failure queue that nobody runs. Other queues give `None`.
pub(crate) fn if_handler_is_gone(queue: &Namespace) -> Option<String> {
    let (source, queue) = (failure_queue::source(queue)?.path(), queue.path());
    Some(format!(
        "If the on-failure handler was removed, list the remaining ones, or `none`, with `queues set {source} \
         --on-failure`, and cancel its jobs with `jobs cancel --queue {queue} --job-name NAME`"
    ))
}

impl Queue {
    /// The queue's failure queue, if that exists, after delivering the pending failures to it.
    pub(crate) async fn failure_queue(&self) -> Result<Option<Self>> {
        let Ok(failures) = failure_queue::of(&self.namespace) else { return Ok(None) };
        self.ledger.deliver_failures(Some(&self.namespace), DELIVERY_TIME).await?;
        let failures = self.ledger.queue_at(&failures);
        Ok(failures.exists().await?.then_some(failures))
    }

    /// From now on, each final failure of a job with one of these names adds a job to the queue `NAME.on-failure`.
    /// `None` stands for all jobs. [`Worker::on_failure`](crate::Worker::on_failure) calls this.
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
    /// If `queue` is a failure queue, delivers the first page of its pending failures, so that a claim finds them.
    pub(crate) async fn fill_failure_queue(&self, queue: &Namespace) {
        static UNDELIVERED: Recurring =
            Recurring::new("could not add a job to a failure queue; it will be tried again");
        if let Some(source) = failure_queue::source(queue).filter(|_| !self.is_remote()) {
            let delivered = Box::pin(self.deliver_failures(Some(&source), Duration::ZERO)).await;
            delivered.unwrap_or_else(|error| UNDELIVERED.warn(&error));
        }
    }

    /// Keeps the on-failure jobs of restarted jobs from running. The restart has left a record, so a failure here only
    /// delays that until the next claim.
    pub(crate) async fn withdraw_failures(&self, queue: &Namespace) {
        static PENDING: Recurring = Recurring::new("could not cancel an on-failure job; it will be tried again");
        self.deliver_failures(Some(queue), DELIVERY_TIME).await.unwrap_or_else(|error| PENDING.warn(&error));
    }

    /// Delivers the failure notices of one queue or of all, a page at a time, until none is left or `time` has passed.
    pub(crate) async fn deliver_failures(&self, only: Option<&Namespace>, time: Duration) -> Result<()> {
        let (mut query, end, mut result) = (RecordQuery::new(RecordKind::Failure, PAGE), Instant::now() + time, Ok(()));
        query.prefix = only.map_or_default(|queue| format!("{queue} "));
        loop {
            let page = self.store().record_page(query.clone()).await?;
            query.after = page.get(PAGE - 1).map(|last| last.key.clone());
            let delivered = join_all(page.into_iter().map(|record| self.deliver_failure(record))).await;
            result = result.and(delivered.into_iter().collect());
            if query.after.is_none() || Instant::now() >= end {
                return result;
            }
        }
    }

    /// Carries out a notice or a withdrawal, and then removes it. The job's deduplication key makes a repeat harmless.
    async fn deliver_failure(&self, record: Record) -> Result<()> {
        if let Ok(withdrawal) = record.decode() {
            self.withdraw_failure(&withdrawal).await?;
        } else {
            let notice: Notice = record.decode()?;
            let queue = failure_queue::of(&notice.queue)?;
            let config = self.store().policies(vec![queue.clone()]).await?.pop().unwrap_or_default();
            self.send(queue, notice.into_job(&config)?).await?;
        }
        NOTICES.remove(self, &record.key, record.value).await.map(drop)
    }

    /// Cancels an on-failure job, or closes its key if another process has yet to add it.
    async fn withdraw_failure(&self, withdrawal: &Withdrawal) -> Result<()> {
        let namespace = failure_queue::of(&withdrawal.queue)?;
        let closed = self.store().close_deliveries(namespace.clone(), vec![withdrawal.key()]).await?.pop();
        let Some(Delivered::Before(id)) = closed else { return Ok(()) };
        let (action, reason) = (Action::Cancel { force: false }, format!("{} was restarted", withdrawal.restarted));
        // The ledger refuses to cancel a job that has ended or is gone, which needs nothing more.
        self.store().operate(Operation { namespace, ids: vec![id], action, actor: None, reason: Some(reason) }).await?;
        Ok(())
    }

    /// The queues among these with failures that have not yet been delivered to their failure queue.
    pub(crate) async fn with_pending_failures<'q>(&self, queues: &[&'q Namespace]) -> Result<Vec<&'q Namespace>> {
        let (mut query, mut found) = (RecordQuery::new(RecordKind::Failure, PAGE), Vec::new());
        let mut prefixes: BTreeMap<_, _> = queues.iter().map(|queue| (format!("{queue} "), *queue)).collect();
        // Each page starts at the next queue in question, which skips the rest of a queue's backlog.
        while let Some(first) = prefixes.keys().next() {
            query.after = Some(first.clone());
            let page = self.store().record_page(query.clone()).await?;
            let is_in_page = |prefix: &String| page.iter().any(|record| record.key.starts_with(prefix));
            found.extend(prefixes.extract_if(.., |prefix, _| is_in_page(prefix)).map(|(_, queue)| queue));
            prefixes.retain(|prefix, _| page.get(PAGE - 1).is_some_and(|last| *prefix > last.key));
        }
        Ok(found)
    }
}
