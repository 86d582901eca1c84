//! Code that runs for every enqueue and around every handler.

use std::any::Any;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use acta_core::interface::Outcome;
use acta_core::model::JobSpec;
use acta_core::{Namespace, Result, Traceparent};
use tracing::Instrument as _;

use crate::{Context, Encryption};

/// The rest of a handler's call: any further middleware, and then the handler. Nothing runs before it is awaited.
pub type Next<T = Outcome> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The rest of a batch's call. It gives an outcome for each job, or as an error one for all of them.
pub type NextBatch = Next<Result<Vec<Outcome>, Outcome>>;

/// Hooks for context, error tracking and the like. Add them with [`Ledger::middleware`](crate::Ledger::middleware).
#[allow(unused_variables, reason = "the default hooks do nothing")]
pub trait Middleware: Send + Sync + 'static {
    /// Runs in the caller's task before a job is added, spawned or staged. An error refuses the job.
    fn enqueue(&self, queue: &Namespace, job: &mut JobSpec) -> Result<()> {
        Ok(())
    }

    /// Wraps the handler of a single job. A timeout drops the returned future.
    fn handle(&self, context: &Context, next: Next) -> Next {
        next
    }

    /// Wraps a batch handler, which [`Middleware::handle`] does not see. It has no default, so that no batch escapes a
    /// middleware by oversight; return `next` to let it pass.
    fn handle_batch(&self, contexts: &[Context], next: NextBatch) -> NextBatch;
}

/// The middleware of a handle.
#[derive(Clone)]
pub(crate) struct Stack {
    /// Outermost first. It always starts with [`Inheritance`].
    list: Arc<[Arc<dyn Middleware>]>,
    /// Kept apart, because it runs last and covers more than the hooks do.
    pub(crate) encryption: Encryption,
}

impl std::fmt::Debug for Stack {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Stack").finish_non_exhaustive()
    }
}

impl Default for Stack {
    fn default() -> Self {
        Self::new(Arc::default())
    }
}

impl Stack {
    pub(crate) fn new(first: Arc<Inheritance>) -> Self {
        Self { list: Arc::new([first]), encryption: Encryption::without_keys() }
    }

    pub(crate) fn with(&self, middleware: impl Middleware) -> Self {
        if let Some(encryption) = (&middleware as &dyn Any).downcast_ref::<Encryption>() {
            return Self { encryption: encryption.clone(), ..self.clone() };
        }
        Self { list: self.list.iter().cloned().chain([Arc::new(middleware) as _]).collect(), ..self.clone() }
    }
}

impl Middleware for Stack {
    fn enqueue(&self, queue: &Namespace, job: &mut JobSpec) -> Result<()> {
        self.list.iter().try_for_each(|middleware| middleware.enqueue(queue, job))?;
        self.encryption.encrypt_payload(&mut job.payload)
    }

    fn handle(&self, context: &Context, next: Next) -> Next {
        self.list.iter().rfold(next, |next, middleware| middleware.handle(context, next))
    }

    fn handle_batch(&self, contexts: &[Context], next: NextBatch) -> NextBatch {
        self.list.iter().rfold(next, |next, middleware| middleware.handle_batch(contexts, next))
    }
}

tokio::task_local! {
    /// The job whose handler this task runs.
    static RUNNING: Context;
}

type TraceSource = Box<dyn Fn() -> Option<Traceparent> + Send + Sync>;

/// Gives each handler a span, and passes its job's trace and metadata on to the jobs that it enqueues.
#[derive(Default)]
pub(crate) struct Inheritance {
    /// Returns the caller's trace context, which takes precedence over that of the running job.
    pub(crate) trace_source: OnceLock<TraceSource>,
}

impl Middleware for Inheritance {
    fn enqueue(&self, _: &Namespace, job: &mut JobSpec) -> Result<()> {
        job.traceparent = job.traceparent.take().or_else(|| self.trace_source.get()?());
        if let Ok(running) = RUNNING.try_get() {
            job.traceparent = job.traceparent.take().or_else(|| running.traceparent().cloned());
            job.attributes.inherit(running.metadata());
        }
        Ok(())
    }

    fn handle(&self, context: &Context, next: Next) -> Next {
        let span = tracing::info_span!(
            target: "acta::handler",
            "job",
            id = %context.id(),
            name = context.job().identity.name.as_ref().map(tracing::field::display),
            namespace = %context.namespace(),
            attempt = context.attempt(),
            traceparent = context.traceparent().map(tracing::field::display),
        );
        Box::pin(RUNNING.scope(context.clone(), next.instrument(span)))
    }

    fn handle_batch(&self, _: &[Context], next: NextBatch) -> NextBatch {
        next
    }
}
