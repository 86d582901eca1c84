//! Propagates trace context from the enqueuer to the handler.

use std::future::Future;
use std::sync::OnceLock;

use acta_core::Traceparent;

tokio::task_local! {
    /// The trace of the job whose handler this task runs.
    static OF_JOB: Option<Traceparent>;
}

/// A callback that returns the caller's current trace context.
type Source = Box<dyn Fn() -> Option<Traceparent> + Send + Sync>;

/// Supplies the trace context for enqueued jobs.
#[derive(Default)]
pub(crate) struct Traces(OnceLock<Source>);

impl Traces {
    /// Sets the callback. Only the first call has an effect.
    pub(crate) fn ask(&self, source: impl Fn() -> Option<Traceparent> + Send + Sync + 'static) {
        // Other users of the ledger may already rely on the first callback.
        let _ = self.0.set(Box::new(source));
    }

    /// The callback's trace context, falling back to that of the running job.
    pub(crate) fn current(&self) -> Option<Traceparent> {
        let of_caller = self.0.get().and_then(|source| source());
        of_caller.or_else(of_job)
    }
}

/// The trace context of the job running in this task.
pub(crate) fn of_job() -> Option<Traceparent> {
    OF_JOB.try_with(Clone::clone).ok().flatten()
}

/// Runs a handler so that the jobs it enqueues inherit `traceparent`.
pub(crate) fn within<F: Future>(traceparent: Option<Traceparent>, handler: F) -> impl Future<Output = F::Output> {
    OF_JOB.scope(traceparent, handler)
}
