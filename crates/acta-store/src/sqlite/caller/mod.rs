//! Enqueues, signals and completes jobs inside the application's transaction, through any supported driver.
//!
//! These operations read only a namespace and a few names, lanes, keys and jobs. Those are loaded into an in-memory queue,
//! the rules run on it, and the changes are written back, all on the caller's connection. The first statement takes
//! SQLite's write lock, so the loaded data stays current. Other connections see the changes when the caller commits.

mod load;
mod save;
mod steps;
mod values;

use std::path::Path;
use std::sync::PoisonError;

use acta_core::interface::{Action, Amendment, Amendments, Enqueued, JobBatch, Settlement};
use acta_core::{Definition, MemoryQueue, Namespace, Result, Rules};

use super::session::Environment;
use crate::CallerSignal;
use load::Snapshot;
pub(super) use steps::step;
pub(super) use values::{SqlExecutor, Value};

/// What to do in the transaction.
#[derive(Clone, Copy)]
pub(super) enum Request<'r> {
    /// The definition is registered with the jobs, unless the ledger knows it already.
    Enqueue(&'r JobBatch, Option<&'r Definition>),
    /// The outcome is a success.
    Complete(&'r Namespace, &'r Settlement),
    Signal(&'r CallerSignal),
}

/// Returns the results of an enqueue. After an error, the caller must roll back.
pub(super) async fn run(
    executor: &mut impl SqlExecutor,
    (path, environment): (&Path, &Environment),
    request: Request<'_>,
) -> Result<Vec<Enqueued>> {
    let snapshot = match request {
        Request::Enqueue(batch, definition) => Snapshot::for_enqueue(executor, path, batch, definition).await?,
        Request::Complete(queue, settlement) => Snapshot::for_success(executor, path, queue, &settlement.id).await?,
        Request::Signal(signal) => Snapshot::for_signal(executor, path, &signal.queue, &signal.id).await?,
    };
    let mut memory = MemoryQueue::open(snapshot.contents.clone(), snapshot.common.clone());
    snapshot.dependencies.iter().for_each(|id| memory.assume_exists(id.clone()));
    let answers = {
        // Ignore poisoning: a random number generator is valid in any state.
        let mut random = environment.random.lock().unwrap_or_else(PoisonError::into_inner);
        let mut rules = Rules::new(&mut memory, environment.clock.now(), random.as_mut());
        match request {
            Request::Enqueue(batch, _) => rules.add(&batch.jobs)?,
            Request::Complete(_, settlement) => {
                rules.settle(std::slice::from_ref(settlement))?.into_iter().try_for_each(|result| result.map(drop))?;
                Vec::new()
            }
            Request::Signal(CallerSignal { queue, id, name, payload }) => {
                let signal = Amendment::Act(Action::Signal { name: name.clone(), payload: payload.clone() });
                rules.amend(&Amendments::new(queue.clone(), vec![(id.clone(), signal)]), &|| true)?.remove(0)?;
                Vec::new()
            }
        }
    };
    if answers.iter().any(|answer| answer.created) {
        snapshot.check_backlog(executor).await?;
    }
    snapshot.save(executor, memory).await?;
    Ok(answers)
}
