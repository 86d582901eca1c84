//! Concurrent requests for one job each, which share a commit. Each gets the answer that it would get alone.

use std::sync::Arc;

use acta_core::interface::{Delivered, JobBatch, RequestKey};
use acta_core::model::JobSpec;
use acta_core::{Error, Namespace, Result};

use super::PostgresStore;
use super::connection::capacity::Call;
use super::enqueue::{Add, Keyed, NewJobs, delivered};
use super::notify::Notifier;
use super::session::{params, statement};
use crate::batcher::{Batcher, MAX_BYTES};

/// Each takes one of PostgreSQL's locks, whose number is limited.
const MAX_REQUESTS: usize = 100;

#[derive(Debug)]
pub(super) struct Request {
    job: JobSpec,
    /// The beginning of the job's id.
    stem: String,
    key: RequestKey,
}

/// By queue, and by whether the job has a key or a lane, which a transaction may have locked. An answer of `None` means
/// that nothing was added, and the request must go alone.
pub(super) type Requests = Batcher<(Namespace, bool), Request, Option<Delivered>>;

/// References would reach the jobs of other callers, and the rest depends on the order of calls.
fn may_share(job: &JobSpec) -> bool {
    let attributes = &job.attributes;
    attributes.reference.is_none()
        && attributes.after.is_empty()
        && attributes.attachments.is_empty()
        && !attributes.replaces()
}

impl PostgresStore {
    /// Adds a request's only job with those of other callers. `None` means that it must go alone.
    pub(super) async fn add_with_others(&self, batch: &JobBatch, key: &RequestKey) -> Result<Option<Delivered>> {
        let JobBatch {
            namespace: queue, jobs, is_shared: false, only_if: None, carried: None, inheritance: None, ..
        } = batch
        else {
            return Ok(None);
        };
        let ([job], Some(_)) = (&jobs[..], key.timed_keys().next()) else { return Ok(None) };
        if !may_share(job) {
            return Ok(None);
        }
        let mut randoms = self.randoms().await;
        let request =
            Request { job: job.clone(), stem: self.stems(&mut randoms, queue, 1).remove(0), key: key.clone() };
        let (notifier, namespace, now) = (Arc::clone(&self.notifier), queue.clone(), self.given_now());
        let send = move |requests| send(Arc::clone(&notifier), namespace.clone(), requests, now);
        let weight = job.payload.as_str().len().max(MAX_BYTES / MAX_REQUESTS);
        let may_wait = job.key.is_some() || job.dedup.is_some() || job.lane.is_some();
        let answer = self.requests.submit((queue.clone(), may_wait), request, weight, send).await?;
        randoms.take(usize::from(matches!(answer, Some(Delivered::Now { created: true, .. }))));
        Ok(answer)
    }
}

async fn send(
    notifier: Arc<Notifier>,
    queue: Namespace,
    requests: Vec<Request>,
    now: Option<i64>,
) -> Vec<Result<Option<Delivered>>> {
    let count = requests.len();
    // A lock or a refusal may concern only one of them, and has added nothing.
    let is_for_all = |error: &Error| !error.is_busy() && (count == 1 || error.is_unavailable());
    match add_all(&notifier, &queue, requests, now).await {
        Ok(answers) if answers.len() == count => answers.into_iter().map(|answer| Ok(Some(answer))).collect(),
        Err(error) if is_for_all(&error) => vec![Err(error); count],
        _ => vec![Ok(None); count],
    }
}

/// Returns no answers if the requests must go alone.
async fn add_all(
    notifier: &Arc<Notifier>,
    queue: &Namespace,
    requests: Vec<Request>,
    now: Option<i64>,
) -> Result<Vec<Delivered>> {
    let stems = requests.iter().map(|request| request.stem.clone()).collect();
    let jobs = NewJobs::new(queue, requests.iter().map(|request| &request.job), stems, now)?;
    notifier.called();
    if let [only] = &requests[..] {
        let add = Add(jobs, Some(Keyed::of(&only.key, 1)));
        let (sql, params) = add.statement();
        return delivered(&notifier.after(Call::JoinedAdd, queue, (sql, &params)).await?);
    }
    let keys = || requests.iter().map(|request| &request.key);
    let records: Vec<_> = keys().map(|key| key.record().key.as_str()).collect();
    let timed: Vec<_> = keys().filter_map(|key| key.timed_keys().next()).map(|key| key.to_string()).collect();
    let untimed: Vec<_> = keys().filter_map(|key| key.delivery_keys().next()).map(|key| key.to_string()).collect();
    let contents: Vec<_> = keys().map(RequestKey::content_digest).collect();
    let rest = params![records => TEXT_ARRAY, timed => TEXT_ARRAY, untimed => TEXT_ARRAY, contents => INT8_ARRAY];
    delivered(&notifier.after(Call::JoinedAdd, queue, (statement!("enqueue_requests"), &jobs.params(rest))).await?)
}
