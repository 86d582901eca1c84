//! Where a schema applies: an add is refused, and a job that came by another way fails as it is claimed.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use acta_core::interface::JobQuery;
use acta_core::model::JobSpec;
use acta_core::{Error, Job, Namespace, QueueConfig, Result, State};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::Schema;
use crate::Ledger;
use crate::access::grants::Right;
use crate::ops::{CallerOps, Queue, SummaryOptions};

/// How long a process relies on the schema that it has read.
const FRESH: Duration = Duration::from_secs(1);
const MAX_QUEUES: usize = 10_000;
/// How many queued jobs of each state are checked against a new schema.
const SAMPLE: usize = 1_000;

/// What a process has read of a queue's settings.
#[derive(Clone)]
struct Reading {
    at: Instant,
    schema: Option<Schema>,
    /// `None` once this process has changed them.
    config: Option<Arc<QueueConfig>>,
}

type Known = HashMap<Namespace, Reading>;

/// The schemas and settings that this process has read, so that claims and enqueues need no further query.
#[derive(Default)]
pub(crate) struct Schemas(Mutex<Known>);

impl Schemas {
    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn latest(&self, queue: &Namespace) -> Option<Schema> {
        self.lock().get(queue)?.schema.clone()
    }

    fn recent(&self, queue: &Namespace) -> Option<Reading> {
        self.lock().get(queue).filter(|reading| reading.at.elapsed() < FRESH).cloned()
    }

    /// Notes that this process has changed a queue's settings.
    pub(crate) fn outdate(&self, queue: &Namespace) {
        self.lock().entry(queue.clone()).and_modify(|reading| reading.config = None);
    }

    /// Waits until every process uses a schema that was just saved.
    pub(crate) async fn until_in_force() {
        sleep(FRESH).await;
    }
}

impl Schema {
    #[doc(hidden)]
    pub fn check_all(&self, jobs: &[JobSpec]) -> Result<()> {
        jobs.iter().enumerate().try_for_each(|(index, job)| self.check(&job.payload).map_err(|error| error.at(index)))
    }
}

impl Ledger {
    /// A queue's current settings, without the lease and the retention, and its schema.
    #[doc(hidden)]
    pub async fn policy(&self, queue: &Namespace) -> Result<(QueueConfig, Option<Schema>)> {
        let read_at = Instant::now();
        let config = self.store().policies(vec![queue.clone()]).await?.pop().unwrap_or_default();
        let schema = match (self.schemas().latest(queue), &config.schema) {
            (Some(known), Some(document)) if known.document == *document => Some(known),
            (_, document) => document.clone().map(Schema::new).transpose()?,
        };
        let mut known = self.schemas().lock();
        if known.len() >= MAX_QUEUES {
            known.clear();
        }
        known.insert(
            queue.clone(),
            Reading { at: read_at, schema: schema.clone(), config: Some(Arc::new(config.clone())) },
        );
        Ok((config, schema))
    }

    /// The settings that were read a moment ago, if these jobs fit the schema in them.
    pub(crate) fn recent_policy_for(&self, queue: &Namespace, jobs: &[JobSpec]) -> Option<QueueConfig> {
        let Reading { schema, config, .. } = self.schemas().recent(queue)?;
        config.filter(|_| schema.is_none_or(|schema| schema.check_all(jobs).is_ok())).map(Arc::unwrap_or_clone)
    }

    /// Reads the queue's current schema. Returns `None` if the payloads `fit` the schema that was read a moment ago, or
    /// if the ledger is behind a server, which checks for its clients.
    async fn schema_unless(&self, queue: &Namespace, fit: impl Fn(&Schema) -> bool) -> Result<Option<Schema>> {
        let recent = self.schemas().recent(queue);
        if self.is_remote() || recent.is_some_and(|reading| reading.schema.as_ref().is_none_or(&fit)) {
            return Ok(None);
        }
        Ok(Box::pin(self.policy(queue)).await?.1)
    }

    /// Refuses new jobs if one does not fit the queue's schema.
    pub(crate) async fn check_schema(&self, queue: &Namespace, jobs: &[JobSpec]) -> Result<()> {
        let schema = self.schema_unless(queue, |schema| schema.check_all(jobs).is_ok()).await?;
        schema.map_or(Ok(()), |schema| schema.check_all(jobs))
    }

    /// The queue's schema, for checking jobs that were just claimed. Falls back to the cached schema, so that an outage
    /// does not cost the claim.
    pub(crate) async fn schema_for_claimed(&self, queue: &Namespace, jobs: &[Job]) -> Result<Option<Schema>> {
        let all_fit = |schema: &Schema| jobs.iter().all(|job| schema.misfit(&job.identity.payload).is_none());
        match self.schema_unless(queue, all_fit).await {
            Err(error) => self.schemas().lock().get(queue).map(|reading| reading.schema.clone()).ok_or(error),
            schema => schema,
        }
    }
}

impl Queue {
    /// The queue's schema, for a caller who may add to it.
    #[doc(hidden)]
    pub async fn schema(&self) -> Result<Option<Schema>> {
        let text = self.ledger.perform().schema(self.namespace().clone()).await?;
        text.and_then(|text| serde_json::from_str(&text).ok()).map(Schema::new).transpose()
    }

    /// Refuses a schema that is invalid, or that would at once fail jobs which are queued.
    pub(crate) async fn check_new_schema(&self, document: &Arc<Value>) -> Result<()> {
        let schema = Schema::new(Arc::clone(document))?;
        if !self.exists().await? || self.summary(SummaryOptions::counts()).await?.paused {
            return Ok(());
        }
        for state in State::ALL.into_iter().filter(|state| !state.is_final()) {
            let query = JobQuery::new().queue(self.namespace()).state(state).oldest_first().limit(SAMPLE);
            for job in self.ledger.jobs().list(query).await?.jobs {
                if let Some(why) = schema.misfit(job.payload()) {
                    return Err(Error::conflict(format!(
                        "the unfinished job {} would fail, because its payload {why}. Let such jobs finish, or pause \
                         the queue to set the schema anyway",
                        job.id()
                    )));
                }
            }
        }
        Ok(())
    }
}

impl CallerOps<'_> {
    pub(crate) async fn schema(&self, queue: Namespace) -> Result<Option<String>> {
        self.queue(Right::Add, &queue)?;
        Ok(self.ledger.policy(&queue).await?.0.schema.map(|document| document.to_string()))
    }
}
