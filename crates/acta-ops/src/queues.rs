//! Summaries and settings of queues.

use std::collections::BTreeMap;

use acta::Ledger;
use acta_core::explain::Pause;
use acta_core::job::{JobState, Tally};
use acta_core::policy::RETENTION;
use acta_core::stats::{Activity, Flow, Minute, WorkerView};
use acta_core::store::{Define, QueueFilter};
use acta_core::{
    Backoff, Error, Family, Name, Namespace, QueuePolicy, QueueSettings, Result, Span, State, Store, Timestamp,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::Author;

/// A queue as URLs name it: `transactions/NAME`, `jobs/NAME` or `plain/NAME`.
pub fn path(namespace: &Namespace) -> String {
    let family = match namespace.family() {
        Family::TransactionQueue => "transactions",
        Family::JobQueue => "jobs",
        Family::Plain => "plain",
    };
    format!("{family}/{}", namespace.name())
}

/// Parses the form of [`path`] or of [`Namespace`].
pub fn parse(text: &str) -> Result<Namespace> {
    match text.split_once('/') {
        Some(("jobs", name)) => Namespace::job_queue(name),
        Some(("plain", name)) => Namespace::plain(name),
        _ => text.parse(),
    }
}

/// A queue's settings. A job's own values and those of its definition take precedence.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct QueueConfig {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<Span>,
    /// How long finished jobs are kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<Span>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_attempts: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backoff: Option<Backoff>,
    /// Add no item whose business key is taken.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unique_keys: Option<bool>,
    /// The job name of items that have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub job_name: Option<Name>,
    /// How often in a row a job runs again after its lease expired; 5 by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_lost_leases: Option<u32>,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Rates {
    pub this_minute: Flow,
    pub last_minute: Flow,
    pub last_hour: Flow,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct QueueActivity {
    pub at: Timestamp,
    pub rates: Rates,
    pub minutes: Vec<Minute>,
    pub workers: Vec<WorkerView>,
    /// The time since the oldest ready job was created or became due.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest_eligible_age_ms: Option<i64>,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct QueueSummary {
    pub namespace: Namespace,
    pub paused: bool,
    pub settings: QueueConfig,
    /// Job counts by the statuses of this kind of queue.
    pub statuses: BTreeMap<&'static str, u64>,
    /// Job counts by state.
    pub states: BTreeMap<&'static str, u64>,
    #[serde(flatten)]
    #[schema(value_type = QueueActivity)]
    pub activity: Option<QueueActivity>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause: Option<Pause>,
}

impl QueueSummary {
    pub fn count(&self, wanted: impl Fn(State) -> bool) -> u64 {
        State::ALL.into_iter().filter(|state| wanted(*state)).filter_map(|state| self.states.get(state.word())).sum()
    }

    pub fn workers(&self) -> impl Iterator<Item = &WorkerView> {
        self.activity.iter().flat_map(|activity| &activity.workers)
    }
}

/// The queues, and the errors of those that cannot be read.
pub async fn summaries(store: &dyn Store, filter: QueueFilter) -> Result<(Vec<QueueSummary>, Vec<Error>)> {
    let mut overview = store.queues(filter).await?;
    let mut summaries = Vec::new();
    for (queue, tallies) in overview.queues {
        let (namespace, QueueSettings { lease, retention }) = (queue.namespace, queue.settings);
        let (mut statuses, mut states) = (BTreeMap::new(), BTreeMap::new());
        for (Tally(state, business), count) in tallies {
            *statuses.entry(namespace.family().word(state, business)).or_default() += count;
            *states.entry(state.word()).or_default() += count;
        }
        let QueuePolicy { max_attempts, backoff, unique_keys, job_name, max_lost_leases, .. } =
            store.policy(namespace.clone()).await?;
        let settings = QueueConfig {
            lease,
            retention,
            max_attempts,
            backoff,
            unique_keys: unique_keys.then_some(true),
            job_name,
            max_lost_leases,
        };
        let activity = match overview.activity.remove(&namespace) {
            Some(of_queue) if queue.paused || !states.contains_key(State::Ready.word()) => {
                Some(activity(of_queue, None))
            }
            Some(of_queue) => Some(activity(of_queue, eligible_since(store, &namespace).await?)),
            None => None,
        };
        let pause = overview.pauses.remove(&namespace);
        summaries.push(QueueSummary { namespace, paused: queue.paused, settings, statuses, states, activity, pause });
    }
    Ok((summaries, overview.unreadable))
}

pub async fn summary(store: &dyn Store, filter: QueueFilter) -> Result<QueueSummary> {
    let missing = Error::not_found("queue", &filter.namespace.as_ref().map(ToString::to_string).unwrap_or_default());
    let (mut queues, mut unreadable) = summaries(store, filter).await?;
    queues.pop().ok_or_else(|| unreadable.pop().unwrap_or(missing))
}

fn activity(activity: Activity, eligible_since: Option<Timestamp>) -> QueueActivity {
    let rates =
        Rates { this_minute: activity.over(0, 1), last_minute: activity.over(1, 1), last_hour: activity.over(0, 60) };
    let Activity { at, workers, minutes } = activity;
    QueueActivity {
        at,
        rates,
        minutes,
        workers,
        oldest_eligible_age_ms: eligible_since.map(|since| at.since_ms(since).max(0)),
    }
}

async fn eligible_since(store: &dyn Store, namespace: &Namespace) -> Result<Option<Timestamp>> {
    // The larger page is needed only when the oldest jobs are paused.
    for limit in [5, 1_000] {
        let page = match store.search(crate::jobs::oldest(namespace, State::Ready, limit)).await {
            Err(error) if error.is_not_found() => break,
            page => page?,
        };
        let eligible = page.jobs.iter().map(|found| &found.job).filter(|job| !job.standing.is_aside());
        let since = eligible.filter_map(|job| job.standing.run_at.max(Some(job.identity.created_at))).min();
        if since.is_some() || page.next.is_none() {
            return Ok(since);
        }
    }
    Ok(None)
}

/// Replaces a queue's settings, and creates the queue if needed.
pub async fn configure(ledger: &Ledger, namespace: &Namespace, config: &QueueConfig, author: &Author) -> Result<()> {
    let define = Define::Queue(namespace.clone(), QueueSettings { lease: config.lease, retention: config.retention });
    define.check()?;
    ledger
        .update_policy(&namespace.to_string(), |policy| {
            policy.max_attempts = config.max_attempts;
            policy.backoff = config.backoff;
            policy.unique_keys = config.unique_keys == Some(true);
            policy.job_name.clone_from(&config.job_name);
            policy.max_lost_leases = config.max_lost_leases;
            Ok(())
        })
        .await?;
    // A raise reaches a finished job only when it is due for pruning, so it must be written down before a cut.
    let filter = QueueFilter { namespace: Some(namespace.clone()), activity: None };
    let outgoing = summary(&**ledger.store(), filter).await?.settings.retention.unwrap_or(RETENTION).as_millis();
    if config.retention.unwrap_or(RETENTION).as_millis() < outgoing {
        let is_raised =
            |job: &JobState| job.retention.is_none() && job.prune_at < job.finished_at.map(|at| at.plus_ms(outgoing));
        redate(ledger, namespace, is_raised).await?;
    }
    ledger.store().define(define).await?;
    author.record(ledger, format!("set queue {namespace} to {}", serde_json::json!(config))).await;
    Ok(())
}

pub async fn delete(ledger: &Ledger, namespace: &Namespace, force: bool, author: &Author) -> Result<()> {
    ledger.store().delete_queue(namespace.clone(), force).await?;
    author.record(ledger, format!("delete queue {namespace}")).await;
    Ok(())
}

/// Gives the queue's finished jobs the current retention, even if that is shorter than theirs.
pub async fn apply_retention(ledger: &Ledger, namespace: &Namespace, author: &Author) -> Result<()> {
    // First, because an interrupted run has deleted jobs too.
    author.record(ledger, format!("apply the retention of {namespace} to its finished jobs")).await;
    redate(ledger, namespace, |_| true).await
}

/// Gives the finished jobs that `select` accepts the current retention, a page per write.
async fn redate(ledger: &Ledger, namespace: &Namespace, select: impl Fn(&JobState) -> bool) -> Result<()> {
    for state in State::ALL.into_iter().filter(|state| state.is_final()) {
        let mut query = crate::jobs::oldest(namespace, state, crate::jobs::BATCH);
        loop {
            let page = ledger.store().search(query.clone()).await?;
            let ids = page
                .jobs
                .into_iter()
                .filter(|found| select(&found.job.standing))
                .map(|found| found.job.identity.id)
                .collect();
            ledger.store().apply_retention(namespace.clone(), ids).await?;
            query.filter.after_row = page.next;
            if page.next.is_none() {
                break;
            }
        }
    }
    Ok(())
}
