//! The defaults of the [`Store`] methods that have an earlier and a current form. Each calls the other form.

#![allow(deprecated)]

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

pub(crate) use super::explain::Explanation;
pub(crate) use super::jobs::{Deliver, Enqueue};
use super::jobs::{Deliveries, NewJob, arrivals};
use crate::explain::Diagnosis;
use crate::internal::{join_config, split_config};
use crate::store::{Define, Delivered, Enqueued, JobBatch, JobFilter, JobQuery, JobSpec, Page, QueueFilter};
use crate::{Error, JobId, Label, Namespace, QueueConfig, Result, Store};

// For a store that implements the earlier forms.

pub(crate) async fn add<S: Store + ?Sized>(store: &S, batch: JobBatch) -> Result<Vec<Enqueued>> {
    let jobs = batch.jobs.into_iter().map(|job| NewJob::whole(job, "add")).collect::<Result<_>>()?;
    store.enqueue(Enqueue { namespace: batch.namespace, jobs }).await
}

pub(crate) async fn add_once<S: Store + ?Sized>(
    store: &S,
    namespace: Namespace,
    jobs: Vec<(Label, JobSpec)>,
) -> Result<Vec<Delivered>> {
    let jobs = jobs.into_iter().map(|(key, job)| Ok((key, NewJob::whole(job, "add_once")?)));
    store.deliver(Deliver { namespace, deliveries: Deliveries::Arrive(jobs.collect::<Result<_>>()?) }).await
}

pub(crate) async fn close_deliveries<S: Store + ?Sized>(
    store: &S,
    namespace: Namespace,
    keys: Vec<Label>,
) -> Result<Vec<Delivered>> {
    store.deliver(Deliver { namespace, deliveries: Deliveries::Close(keys) }).await
}

pub(crate) async fn search<S: Store + ?Sized>(store: &S, query: JobQuery) -> Result<Page> {
    match query {
        JobQuery { filter, within, name: None, until: None, oldest_first: false, scan, .. }
            if within.is_empty() && scan.is_empty() =>
        {
            store.jobs(filter).await
        }
        _ => Err(Error::unsupported("search")),
    }
}

pub(crate) async fn diagnose<S: Store + ?Sized>(store: &S, id: JobId) -> Result<Diagnosis> {
    store.explain(id).await.map(Into::into)
}

pub(crate) async fn policies<S: Store + ?Sized>(store: &S, queues: Vec<Namespace>) -> Result<Vec<QueueConfig>> {
    let mut policies = Vec::with_capacity(queues.len());
    for queue in queues {
        policies.push(store.policy(queue).await?);
    }
    Ok(policies)
}

pub(crate) async fn config<S: Store + ?Sized>(store: &S, namespace: Namespace) -> Result<QueueConfig> {
    let mut overview = store.queues(QueueFilter { namespace: Some(namespace.clone()), activity: None }).await?;
    overview.unreadable.pop().map_or(Ok(()), Err)?;
    let settings = overview.queues.pop().map(|(queue, _)| queue.settings).unwrap_or_default();
    Ok(join_config(&settings, store.policy(namespace).await?))
}

/// It writes the lease and the retention separately, and so may overwrite a concurrent change of those.
pub(crate) async fn swap_config<S: Store + ?Sized>(
    store: &S,
    namespace: Namespace,
    expected: QueueConfig,
    config: QueueConfig,
) -> Result<bool> {
    config.check()?;
    let is_current = store.config(namespace.clone()).await? == expected;
    let ((before, expected), (after, rest)) = (split_config(expected), split_config(config));
    let is_swapped = is_current && store.swap_policy(namespace.clone(), expected, rest).await?;
    if is_swapped && before != after {
        store.define(Define::Queue(namespace, after)).await?;
    }
    Ok(is_swapped)
}

// For callers of the earlier forms.

pub(crate) async fn enqueue<S: Store + ?Sized>(store: &S, batch: Enqueue) -> Result<Vec<Enqueued>> {
    unless_circular("add", store.add(batch.into())).await
}

pub(crate) async fn deliver<S: Store + ?Sized>(store: &S, deliver: Deliver) -> Result<Vec<Delivered>> {
    match deliver.deliveries {
        Deliveries::Arrive(jobs) => {
            unless_circular("add_once", store.add_once(deliver.namespace, arrivals(jobs))).await
        }
        Deliveries::Close(keys) => {
            unless_circular("close_deliveries", store.close_deliveries(deliver.namespace, keys)).await
        }
    }
}

pub(crate) async fn jobs<S: Store + ?Sized>(store: &S, filter: JobFilter) -> Result<Page> {
    unless_circular("search", store.search(filter.into())).await
}

pub(crate) async fn explain<S: Store + ?Sized>(store: &S, id: JobId) -> Result<Explanation> {
    unless_circular("diagnose", store.diagnose(id)).await.map(Into::into)
}

pub(crate) async fn policy<S: Store + ?Sized>(store: &S, namespace: Namespace) -> Result<QueueConfig> {
    Ok(unless_circular("policies", store.policies(vec![namespace])).await?.pop().unwrap_or_default())
}

pub(crate) async fn swap_policy<S: Store + ?Sized>(
    store: &S,
    namespace: Namespace,
    expected: QueueConfig,
    policy: QueueConfig,
) -> Result<bool> {
    policy.check()?;
    loop {
        let current = store.config(namespace.clone()).await?;
        let (settings, rest) = split_config(current.clone());
        if rest != expected {
            return Ok(false);
        }
        let swap = store.swap_config(namespace.clone(), current, join_config(&settings, policy.clone()));
        if unless_circular("swap_config", swap).await? {
            return Ok(true);
        }
    }
}

/// Fails as unsupported if a store implements neither form, so that their defaults would call each other for ever.
async fn unless_circular<T>(method: &'static str, call: impl Future<Output = Result<T>>) -> Result<T> {
    /// More than any stack of wrappers needs.
    const MAX_DEPTH: u8 = 16;
    /// The innermost method that is being polled, and how deeply it is nested in itself.
    type Nesting = (&'static str, u8);
    thread_local!(static NESTING: Cell<Nesting> = const { Cell::new(("", 0)) });
    /// Restores the nesting, also after a panic.
    struct Outer(Nesting);
    impl Drop for Outer {
        fn drop(&mut self) {
            NESTING.set(self.0);
        }
    }
    let mut call = pin!(call);
    poll_fn(|context| {
        let outer = Outer(NESTING.get());
        let depth = if outer.0.0 == method { outer.0.1 + 1 } else { 0 };
        NESTING.set((method, depth));
        if depth < MAX_DEPTH { call.as_mut().poll(context) } else { Poll::Ready(Err(Error::unsupported(method))) }
    })
    .await
}
