//! How far a run has come, and the scheduling of its parallel branches.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use acta_core::interface::Outcome;
use acta_core::rules::waits::{PendingWait, TentativeStep};
use tokio::sync::{Notify, watch};

use super::Context;
use super::calls::Calls;
use super::journal::Unsaved;
use super::races::Working;

/// How long a wait in a separate task lets other branches run. It needs a limit, because a step may have spawned that
/// task and be awaiting it.
const MAX_WAIT_IN_TASK: Duration = Duration::from_mins(10);

/// A result needs a turn of the scheduler to reach its branch, and that branch another to begin its next call.
const QUIET_TURNS: usize = 2;

tokio::task_local! {
    /// The ids of the steps that enclose the current future, outermost first.
    pub(super) static WITHIN: Vec<String>;
}

/// The steps that enclose the caller, outermost first.
pub(super) fn within() -> Vec<String> {
    WITHIN.try_with(Clone::clone).unwrap_or_default()
}

fn depth() -> isize {
    WITHIN.try_with(Vec::len).unwrap_or_default().cast_signed()
}

/// How much longer than twice its first time the replay of an abandoned step waits to be abandoned again.
const ABANDON_PATIENCE: Duration = Duration::from_secs(5);

/// The kind of a wait with its signal, its name, and the innermost step around it.
pub(super) type WaitIdentity = (String, String, Option<String>);

/// What has happened in this run.
#[derive(Debug, Default)]
pub(super) struct RunProgress {
    /// The saved steps that this run has reached.
    pub(super) reached: BTreeSet<String>,
    pub(super) calls: Calls,
    /// Whether two operations have been in progress at once, neither inside the other.
    pub(super) has_overlapped: bool,
    /// The replayed calls that wait for their turn, by their position in the journal.
    turns: BTreeMap<usize, Arc<Notify>>,
    /// What to save before anything new begins.
    pub(super) unsaved: Vec<Unsaved>,
    /// The calls whose signals go back to the ledger before anything new begins.
    pub(super) dropped_calls: Vec<super::signals::DroppedCall>,
    /// The titles of the steps whose failures are saved.
    pub(super) saved_failures: BTreeSet<String>,
    /// The depth and the id of the innermost step that was dropped since a step last began.
    pub(super) dropped_step: Option<(usize, String)>,
    /// The calls whose work has begun and that have not returned, by id.
    pub(super) working: BTreeMap<String, Working>,
    /// The id of the last step or spawn whose result or failure this run has saved.
    pub(super) last_saved: Option<String>,
    /// The run's outcome, if that no longer depends on the handler.
    pub(super) verdict: Option<Outcome>,
    /// The last entry of the earlier runs, until something new begins, and the steps around it.
    pub(super) silent_until: Option<String>,
    pub(super) around_last: Vec<String>,
    /// Whether the handler has called a step in a transaction.
    pub(super) has_transactions: bool,
    /// For each replayed step in a transaction, the mark of that transaction.
    #[cfg(any(feature = "rusqlite", feature = "sqlx-sqlite", feature = "sqlx-postgres", feature = "tokio-postgres"))]
    pub(super) replayed_in: BTreeMap<String, acta_core::Json>,
    /// The calls that this run has saved, and has taken back after a rollback.
    #[cfg(any(feature = "rusqlite", feature = "sqlx-sqlite", feature = "sqlx-postgres", feature = "tokio-postgres"))]
    pub(super) undone: BTreeSet<String>,
    /// The steps that were saved in transactions of the application, which may not have committed, each with the
    /// steps around it.
    pub(super) in_transactions: BTreeMap<String, Vec<String>>,
    /// Those of them whose transactions were open when the run last began something, oldest first.
    pub(super) watched: Vec<TentativeStep>,
    /// The number of calls of each wait.
    pub(super) waits: BTreeMap<WaitIdentity, u32>,
    /// The waits that have been called and are not over.
    pub(super) open: BTreeMap<WaitIdentity, Weak<()>>,
    /// The number of children covered by the spawns that this run has passed.
    pub(super) children: u64,
    /// The most children that a wait has covered if some of them may have failed, and the most that the handler has
    /// looked at.
    pub(super) with_failed_child: u64,
    pub(super) seen_children: u64,
    /// The waits that are not over. An entry is dead once the handler has dropped its wait.
    pub(super) pending: Vec<Weak<PendingWait>>,
    /// The waits that the handler is being suspended for.
    pub(super) left: Vec<Arc<PendingWait>>,
}

/// Adds to a number of operations in progress, until it is dropped.
pub(super) struct Busy<'c>(&'c watch::Sender<isize>, isize);

impl<'c> Busy<'c> {
    fn new(count: &'c watch::Sender<isize>, operations: isize) -> Self {
        count.send_modify(|count| *count += operations);
        Self(count, operations)
    }
}

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= self.1);
    }
}

/// A place in the line of replayed calls.
struct Turn<'c>(&'c Context, usize);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut run = self.0.run();
        run.turns.remove(&self.1);
        run.turns.values().take(1).for_each(|next| next.notify_one());
    }
}

impl Context {
    /// Lock the saved steps first, if both are needed.
    pub(super) fn run(&self) -> MutexGuard<'_, RunProgress> {
        self.inner.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins a step or a wait.
    pub(super) fn operation(&self) -> Busy<'_> {
        // Each enclosing step is an operation too.
        self.run().has_overlapped |= *self.inner.busy.borrow() > depth();
        self.busy(1)
    }

    /// Called within an operation: it and the steps around it do not count as in progress until this is dropped.
    pub(super) fn idle(&self) -> Busy<'_> {
        self.busy(-1 - depth())
    }

    /// Holds a replayed call back until the other branches have come as far as they can without new work, and the calls
    /// that were saved before it have gone on. So branches meet a name in the order of the run that has saved it.
    pub(super) async fn take_turn(&self, position: usize) {
        let (turn, mut asking) = (Turn(self, position), self.inner.asking.subscribe());
        let is_next = Arc::clone(self.run().turns.entry(position).or_default());
        let is_first = || self.run().turns.first_key_value().is_none_or(|(first, _)| *first == position);
        loop {
            while !is_first() {
                is_next.notified().await;
            }
            let _ = asking.wait_for(|questions| *questions == 0).await;
            for _ in 0..QUIET_TURNS {
                tokio::task::yield_now().await;
            }
            if is_first() && *asking.borrow() == 0 {
                return drop(turn);
            }
        }
    }

    /// Gives the handler time to drop a call again, which an earlier run has dropped after this long.
    pub(super) async fn await_drop(&self, ran: Duration) {
        let _idle = self.idle();
        tokio::time::sleep(ran.saturating_mul(2).saturating_add(ABANDON_PATIENCE)).await;
    }

    /// Takes a turn behind all replayed calls.
    pub(super) async fn go_last(&self) {
        const BEYOND_JOURNAL: usize = usize::MAX / 2;
        let last = self.run().turns.last_key_value().map_or(0, |(position, _)| *position);
        self.take_turn(last.max(BEYOND_JOURNAL) + 1).await;
    }

    /// Counts a call to the ledger, whose answer may let its branch go on, until this is dropped.
    pub(super) fn asking(&self) -> Busy<'_> {
        Busy::new(&self.inner.asking, 1)
    }

    /// Lets the steps and waits inside a step be replayed by its next try.
    pub(super) fn rewind_inside(&self, step: &str) {
        let mut run = self.run();
        let steps = run.calls.rewind_inside(step);
        run.waits.retain(|(_, _, within), _| within.as_ref().is_none_or(|within| !steps.contains(within)));
    }

    fn busy(&self, operations: isize) -> Busy<'_> {
        Busy::new(&self.inner.busy, operations)
    }

    /// Called within an operation: waits until no other is in progress and none starts for `turns` scheduler turns.
    pub(super) async fn let_branches_run(&self, turns: usize) {
        let (_idle, mut busy) = (self.idle(), self.inner.busy.subscribe());
        let all_idle = async {
            while busy.wait_for(|busy| *busy <= 0).await.is_ok() {
                for _ in 0..turns {
                    tokio::task::yield_now().await;
                }
                if *busy.borrow() <= 0 {
                    break;
                }
            }
        };
        if tokio::task::try_id() == self.inner.task {
            all_idle.await;
        } else {
            let _ = tokio::time::timeout(MAX_WAIT_IN_TASK, all_idle).await;
        }
    }
}
