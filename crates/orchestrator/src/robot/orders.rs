//! The requests to stop a job's process.

use acta::{Context, StopReason};
use acta_core::Span;
use futures_util::stream::{self, BoxStream, SelectAll};
use futures_util::{Stream, StreamExt as _};

/// Why a process was stopped.
#[derive(Debug)]
pub(crate) enum Stop {
    /// It took longer than its timeout.
    TimedOut(Span),
    /// A signal to the robot.
    Interrupted,
    /// The shutdown grace period has expired.
    ShutDown,
    /// The job's cancellation was requested.
    CancelRequested,
    /// The claim was lost.
    Lost,
}

/// A request to stop the process.
#[derive(Debug)]
pub(crate) enum Order {
    /// Send TERM, then KILL after the grace period.
    Stop(Stop),
    /// Kill it now.
    Kill(Stop),
}

impl Order {
    /// The orders that the worker loop gives for a job.
    pub(crate) fn for_job(job: &Context) -> impl Stream<Item = Self> + Send {
        stream::unfold(None, move |known| async move {
            let reason = job.stop_reason_changed(known).await;
            let order = match reason {
                StopReason::Cancel => Self::Stop(Stop::CancelRequested),
                // Another robot may be running the job already.
                StopReason::Lost => Self::Kill(Stop::Lost),
                StopReason::Stop => Self::Stop(Stop::ShutDown),
            };
            Some((order, Some(reason)))
        })
    }
}

/// The sources of a process's orders.
#[derive(Default)]
pub(crate) struct Orders<'a>(SelectAll<BoxStream<'a, Order>>);

impl<'a> Orders<'a> {
    pub(crate) fn with(mut self, source: impl Stream<Item = Order> + Send + 'a) -> Self {
        self.0.push(source.boxed());
        self
    }

    /// Adds an order that is given once, after `event`.
    pub(crate) fn after(self, event: impl Future<Output = ()> + Send + 'a, order: Order) -> Self {
        self.with(stream::once(async {
            event.await;
            order
        }))
    }

    /// It is safe to cancel.
    pub(crate) async fn next(&mut self) -> Order {
        match self.0.next().await {
            Some(order) => order,
            None => std::future::pending().await,
        }
    }
}
