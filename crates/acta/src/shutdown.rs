//! Shutdown signals.

use acta_core::Result;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::sync::oneshot;

use crate::stop_signals;

/// Resolves when the application's shutdown future has.
pub(crate) type Shutdown = BoxFuture<'static, ()>;

/// Runs a loop to its end, and passes the application's `shutdown` on to it.
///
/// A loop that took that future itself would be compiled in the application, once for each place that runs it.
pub(crate) async fn run_with_shutdown(
    shutdown: impl Future<Output = ()>,
    start: impl FnOnce(Shutdown) -> BoxFuture<'static, Result<()>>,
) -> Result<()> {
    let (sender, receiver) = oneshot::channel::<()>();
    let mut running = start(Box::pin(receiver.map(drop)));
    let shutdown = std::pin::pin!(shutdown);
    tokio::select! {
        biased;
        () = shutdown => drop(sender),
        result = &mut running => return result,
    }
    running.await
}

/// Resolves on SIGTERM or Ctrl-C.
///
/// From the first poll on, the signals no longer end the process by themselves. The same signal often ends the programs
/// and services that handlers use, so a job gets a free run if it was running at the signal and then fails.
pub async fn shutdown_signal() {
    stop_signals::listen();
    let interrupt = async {
        if let Err(fault) = tokio::signal::ctrl_c().await {
            tracing::error!(%fault, "cannot install the Ctrl-C handler");
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        () = interrupt => {}
        () = terminate() => {}
    }
    stop_signals::note();
}

#[cfg(unix)]
async fn terminate() {
    use tokio::signal::unix::{SignalKind, signal};
    match signal(SignalKind::terminate()) {
        Ok(mut terminations) => {
            terminations.recv().await;
        }
        Err(fault) => {
            tracing::error!(%fault, "cannot install the SIGTERM handler");
            std::future::pending::<()>().await;
        }
    }
}

#[cfg(not(unix))]
async fn terminate() {
    std::future::pending::<()>().await;
}
