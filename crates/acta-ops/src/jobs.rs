//! Finding jobs and acting on them.

use acta_core::store::{Action, Found, JobFilter, JobQuery, LaneFilter, Operated, Operation};
use acta_core::{Error, Item, Job, JobId, Label, Name, Namespace, Result, State, Store, Timestamp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::Author;
use crate::items::{label, timestamp};

/// Jobs per read or write in a bulk operation.
pub const BATCH: usize = 1_000;

/// A job as commands and routes print it. [`Item`] itself cannot gain a field.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ItemView {
    #[serde(flatten)]
    item: Item,
    #[serde(skip_serializing_if = "Option::is_none")]
    scheduled_at: Option<Timestamp>,
}

impl ItemView {
    pub fn new(namespace: &Namespace, job: &Job) -> Self {
        Self { item: Item::new(namespace, job), scheduled_at: job.identity.scheduled_at() }
    }
}

/// Which jobs. All conditions must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Filter {
    /// `transactions/NAME`, `jobs/NAME` or `plain/NAME`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queue: Option<String>,
    /// A status such as `pending`, or a state such as `blocked`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// The business key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lane: Option<String>,
    /// The job name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Created at or after: RFC 3339, or a duration before now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// Created before: RFC 3339, or a duration before now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
}

impl Filter {
    pub fn query(&self, now: Timestamp, limit: usize) -> Result<JobQuery> {
        let time = |what, text: Option<&str>| text.map(|text| timestamp(what, text, now, -1)).transpose();
        let mut query = JobQuery::from(JobFilter {
            namespace: self.queue.as_deref().map(crate::queues::parse).transpose()?,
            status: self.status.clone(),
            lane: label("lane", self.lane.as_deref())?,
            key: label("key", self.key.as_deref())?,
            since: time("since", self.since.as_deref())?,
            after_row: None,
            limit,
        });
        query.name = self.name.as_deref().map(|name| Name::new("name", name)).transpose()?;
        query.until = time("until", self.until.as_deref())?;
        query.filter.check().map(|()| query)
    }
}

/// The jobs of a queue in one state, oldest first.
pub fn oldest(namespace: &Namespace, state: State, limit: usize) -> JobQuery {
    let filter = JobFilter {
        namespace: Some(namespace.clone()),
        status: Some(state.word().into()),
        limit,
        ..JobFilter::default()
    };
    let mut query = JobQuery::from(filter);
    query.oldest_first = true;
    query
}

/// Finds a job by its id, or by the id of its run, `job-<queue>-<time>-<random>`, which is its deduplication key.
pub async fn find(store: &dyn Store, text: &str) -> Result<Found> {
    let found = store.job(JobId::new(text)?).await;
    if found.as_ref().is_err_and(Error::is_not_found)
        && let Some(queue) = text.strip_prefix("job-").and_then(|rest| rest.rsplitn(3, '-').nth(2))
        && let Ok(namespace) = Namespace::job_queue(queue)
        && let Some(id) = store.key_holder(namespace, Label::new("job id", text)?).await?
    {
        return store.job(id).await;
    }
    found
}

/// Visits every match, oldest first. Returns the errors of queues that could not be read.
pub async fn for_each(
    store: &dyn Store,
    mut query: JobQuery,
    mut visit: impl FnMut(Found) -> Result<()>,
) -> Result<Vec<Error>> {
    (query.oldest_first, query.filter.limit) = (true, BATCH);
    loop {
        let page = store.search(query.clone()).await?;
        page.jobs.into_iter().try_for_each(&mut visit)?;
        query.filter.after_row = page.next;
        if page.next.is_none() {
            return Ok(page.unreadable);
        }
    }
}

/// A job to act on.
#[derive(Debug)]
pub struct Target {
    pub namespace: Namespace,
    pub id: JobId,
    pub state: State,
}

impl From<Found> for Target {
    fn from(found: Found) -> Self {
        Self { namespace: found.namespace, id: found.job.identity.id, state: found.job.standing.state }
    }
}

/// The matches that `action` applies to and `keep` accepts, and the errors of unreadable queues.
pub async fn select(
    store: &dyn Store,
    query: JobQuery,
    action: &Action,
    keep: impl Fn(&Found) -> bool,
) -> Result<(Vec<Target>, Vec<Error>)> {
    let mut targets = Vec::new();
    let unreadable = for_each(store, query, |found| {
        if action.applies_to(found.job.standing.state) && keep(&found) {
            targets.push(found.into());
        }
        Ok(())
    })
    .await?;
    Ok((targets, unreadable))
}

/// Applies an action in batches, in order within each queue. A job that refuses it does not stop the others.
pub async fn apply<E: From<Error>>(
    store: &dyn Store,
    mut targets: Vec<Target>,
    action: &Action,
    author: &Author,
    mut report: impl FnMut(&JobId, Result<Operated>) -> Result<(), E>,
) -> Result<(), E> {
    targets.sort_by(|one, other| one.namespace.cmp(&other.namespace));
    let batches: Vec<_> =
        targets.chunk_by(|one, other| one.namespace == other.namespace).flat_map(|queue| queue.chunks(BATCH)).collect();
    for batch in batches {
        for (target, result) in batch.iter().zip(store.operate(operation(batch, action, author)).await?) {
            report(&target.id, result)?;
        }
    }
    Ok(())
}

pub async fn apply_one(store: &dyn Store, target: Target, action: &Action, author: &Author) -> Result<Operated> {
    let missing = Error::not_found("job", target.id.as_str());
    store.operate(operation(&[target], action, author)).await?.pop().unwrap_or(Err(missing))
}

fn operation(batch: &[Target], action: &Action, author: &Author) -> Operation {
    let (Author { actor, reason }, ids) = (author.clone(), batch.iter().map(|target| target.id.clone()).collect());
    Operation { namespace: batch[0].namespace.clone(), ids, action: action.clone(), actor, reason }
}

pub async fn lane_head(store: &dyn Store, namespace: Namespace, lane: &Label) -> Result<Target> {
    let view = store.lanes(LaneFilter { name: Some(lane.clone()), ..LaneFilter::all(namespace.clone()) }).await?.pop();
    let head = view.ok_or_else(|| Error::not_found("lane", lane.as_str()))?.head;
    let head = head.ok_or_else(|| Error::conflict(format!("the lane {:?} has no unfinished job", lane.as_str())))?;
    Ok(Target { namespace, id: head.id, state: head.state })
}

/// Identifies the failures with the same kind, code and message. Numbers in the message are ignored.
pub fn failure_group(found: &Found) -> Option<String> {
    let exception = found.job.detail.exception.as_ref().filter(|_| found.job.standing.state == State::Failed)?;
    let message = exception.message.replace(|character: char| character.is_ascii_digit(), "");
    let text = serde_json::json!([exception.kind, exception.code, message]).to_string();
    Some(crate::sha256(text)[..16].to_owned())
}
