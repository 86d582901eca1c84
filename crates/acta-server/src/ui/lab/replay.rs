//! Builds a board by replaying moves in a new sandbox.

use std::sync::LazyLock;
use std::time::Duration;

use acta_core::Result;
use axum::http::StatusCode;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::Dispatch;
use tracing::subscriber::NoSubscriber;

use super::board::Board;
use super::moves::Move;
use super::sandbox::Sandbox;
use super::tours::Tour;
use crate::problem::Problem;

/// The timeout for getting a sandbox, and separately for the replay.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Bounds the threads and temporary files that the lab takes from the process.
static SANDBOXES: Semaphore = Semaphore::const_new(2);
/// Unlike `Dispatch::none`, this is registered, so a call site that the lab reaches first stays enabled for others.
static NO_LOG: LazyLock<Dispatch> = LazyLock::new(|| Dispatch::new(NoSubscriber::new()));

/// The board after the first `steps` steps of the tour and then the reader's own moves.
///
/// The replay has its own thread and runtime, which keeps its relay out of the server's log and metrics.
pub(super) async fn replay(tour: &'static Tour, steps: usize, moves: Vec<Move>) -> Result<Board, Problem> {
    let busy = |_| Problem::new(StatusCode::TOO_MANY_REQUESTS, "the lab is busy; try again in a moment");
    let permit = timeout(TIMEOUT, SANDBOXES.acquire()).await.map_err(busy)?.map_err(Problem::internal)?;
    let isolated = move || {
        let _permit = permit;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().map_err(Problem::internal)?;
        let board = tracing::dispatcher::with_default(&NO_LOG, || {
            let _metrics = metrics::set_default_local_recorder(&metrics::NoopRecorder);
            runtime.block_on(async { timeout(TIMEOUT, play(tour, steps, &moves)).await })
        });
        board.map_err(busy)?.map_err(Problem::internal)
    };
    tokio::task::spawn_blocking(isolated).await.map_err(Problem::internal)?
}

async fn play(tour: &Tour, steps: usize, moves: &[Move]) -> Result<Board> {
    let mut sandbox = Sandbox::new(tour).await?;
    for step in tour.steps.iter().take(steps) {
        sandbox.play(&Move::parse_all(tour, step.moves)?).await?;
    }
    for single in moves.chunks(1) {
        sandbox.play(single).await?;
    }
    Board::new(tour, sandbox).await
}
