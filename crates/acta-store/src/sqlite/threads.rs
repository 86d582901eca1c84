//! A store's writer thread and reader thread.
//!
//! The writer uses group commit: it runs all queued operations in one transaction, each in its own savepoint, and
//! replies after the commit. Concurrent callers therefore share the cost of one commit.

use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, TryRecvError, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use acta_core::{Changes, Error, Result};
use tokio::sync::oneshot;

use super::bell::Bell;
use super::changes::Lookout;
use super::connection::{Db, Synchronous};
use super::session::{Environment, Memory, Session};
use super::wal::{self, Wal};
use crate::erased::Erased;
use crate::failpoint::failpoint;
use crate::ownership::OpenedFile;
use crate::turnstile::Turnstile;

/// How many operations share a commit at most.
const MAX_OPERATIONS: usize = 256;
/// How long a group accepts more operations. The limit lets other processes take the write lock.
const MAX_TIME: Duration = Duration::from_millis(20);
/// After adding jobs while other processes waited, a process yields for this multiple of the time that it took,
/// including the checkpoint. Running and pruning a job cost about that many times as much as adding it.
const YIELD_FACTOR: u32 = 3;
const MAX_YIELD: Duration = Duration::from_millis(250);
/// A process does not yield after a turn shorter than this, which is no longer than a worker's turn.
const MIN_YIELD: Duration = Duration::from_millis(2);

/// A queued operation. It runs inside a transaction and replies after the commit or rollback.
trait Work: Send {
    /// An error means that the whole transaction was rolled back.
    fn run(&mut self, session: &mut Session<'_>) -> Result<()>;
    /// Sends the operation's result if the transaction committed, and the transaction's error otherwise.
    fn answer(self: Box<Self>, committed: Result<()>);
}

type Operation = Box<dyn FnOnce(&mut Session<'_>) -> Result<Erased> + Send>;

struct Call {
    operation: Option<Operation>,
    answer: Option<Result<Erased>>,
    sender: oneshot::Sender<Result<Erased>>,
}

impl Work for Call {
    fn run(&mut self, session: &mut Session<'_>) -> Result<()> {
        if let Some(operation) = self.operation.take().filter(|_| !self.sender.is_closed()) {
            self.answer = Some(session.operation(operation)?);
        }
        Ok(())
    }

    fn answer(self: Box<Self>, committed: Result<()>) {
        let reply = match (committed, self.answer) {
            (Ok(()), Some(answer)) => answer,
            (Err(error), _) => Err(error),
            (Ok(()), None) => {
                Err(Error::Unavailable { place: "the ledger".into(), why: "the operation did not run".into() })
            }
        };
        // The caller may have stopped waiting.
        let _ = self.sender.send(reply);
    }
}

/// Two operations that share a commit.
impl Work for (Call, Call) {
    fn run(&mut self, session: &mut Session<'_>) -> Result<()> {
        self.0.run(session)?;
        self.1.run(session)
    }

    fn answer(self: Box<Self>, committed: Result<()>) {
        let (first, second) = *self;
        Box::new(first).answer(committed.clone());
        Box::new(second).answer(committed);
    }
}

/// An empty operation that wakes the thread.
struct Nudge;

impl Work for Nudge {
    fn run(&mut self, _session: &mut Session<'_>) -> Result<()> {
        Ok(())
    }

    fn answer(self: Box<Self>, _committed: Result<()>) {}
}

/// A thread with a connection of its own.
#[derive(Debug)]
pub(super) struct ConnectionThread {
    pub(super) bell: Bell,
    sender: Sender<Box<dyn Work>>,
    place: String,
    /// Disconnects when the thread has closed its connection.
    closed: Mutex<Receiver<()>>,
}

/// How long a drop waits for the thread, which may be waiting for another process's lock.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

impl Drop for ConnectionThread {
    fn drop(&mut self) {
        // Disconnecting the channel stops the thread. The bell's listener has a sender too.
        self.bell.stop_listening();
        self.sender = channel().0;
        if self
            .closed
            .get_mut()
            .is_ok_and(|closed| closed.recv_timeout(CLOSE_TIMEOUT) == Err(RecvTimeoutError::Timeout))
        {
            tracing::warn!(file = self.place, "the ledger did not close in time; keep its -wal file with it");
        }
    }
}

impl ConnectionThread {
    /// The thread that writes.
    pub(super) fn writer(
        path: &Path,
        db: Db,
        turn: Turnstile,
        environment: Arc<Environment>,
        changes: Arc<Changes>,
    ) -> Result<Self> {
        let file = OpenedFile::at(path);
        let writer = Writer { db, file, turn, bell: Bell::of(path), memory: Memory::default(), environment, changes };
        Self::spawn(path, "acta-writer", move |receiver| writer.work(&receiver))
    }

    /// The thread that reads; it sees what was committed before each operation.
    pub(super) fn reader(
        path: &Path,
        environment: Arc<Environment>,
        changes: Arc<Changes>,
        commits: Arc<Changes>,
    ) -> Result<Self> {
        let db = Db::open(path, Synchronous::Full, false)?;
        let reader = Reader { lookout: Lookout::new(&db)?, db, environment, changes, commits };
        Self::spawn(path, "acta-reader", move |receiver| reader.work(&receiver))
    }

    /// Wakes the thread so that it checks for waiting workers, now and whenever the bell rings.
    pub(super) fn watch_commits(&self) {
        let sender = self.sender.clone();
        // If the thread has exited, the next operation reports it.
        let nudge = move || drop(sender.send(Box::new(Nudge)));
        nudge();
        self.bell.listen(nudge);
    }

    fn spawn(path: &Path, name: &str, work: impl FnOnce(Receiver<Box<dyn Work>>) + Send + 'static) -> Result<Self> {
        let place = path.display().to_string();
        let (sender, receiver) = channel();
        let (running, closed) = channel();
        std::thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || {
                work(receiver);
                drop(running);
            })
            .map_err(|error| Error::Unavailable {
                place: place.clone(),
                why: format!("cannot start a thread: {error}"),
            })?;
        Ok(Self { bell: Bell::of(path), sender, place, closed: Mutex::new(closed) })
    }

    /// Runs an operation and waits until it is durable. If the caller stops waiting, an operation that has not begun
    /// is dropped, and one that has is not undone.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&mut Session<'_>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (call, answer) = self.call(operation);
        self.send(Box::new(call));
        answer.await
    }

    /// Like `run`, for two operations in one commit. Each succeeds or fails on its own.
    pub(super) async fn run_both<T: Send + 'static, U: Send + 'static>(
        &self,
        first: impl FnOnce(&mut Session<'_>) -> Result<T> + Send + 'static,
        second: impl FnOnce(&mut Session<'_>) -> Result<U> + Send + 'static,
    ) -> (Result<T>, Result<U>) {
        let ((first, first_answer), (second, second_answer)) = (self.call(first), self.call(second));
        self.send(Box::new((first, second)));
        (first_answer.await, second_answer.await)
    }

    /// If the thread has exited, the work is dropped, and its answer reports that.
    fn send(&self, work: Box<dyn Work>) {
        drop(self.sender.send(work));
    }

    fn call<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&mut Session<'_>) -> Result<T> + Send + 'static,
    ) -> (Call, impl Future<Output = Result<T>>) {
        let (sender, receiver) = oneshot::channel();
        let operation: Operation = Box::new(move |session| operation(session).map(Erased::new));
        let answer = async { self.answer(receiver).await.map(Erased::restore) };
        (Call { operation: Some(operation), answer: None, sender }, answer)
    }

    async fn answer(&self, receiver: oneshot::Receiver<Result<Erased>>) -> Result<Erased> {
        let gone = |_| Error::Unavailable { place: self.place.clone(), why: "the store's thread has stopped".into() };
        receiver.await.map_err(gone)?
    }
}

/// How long a thread spins before it sleeps. A caller that sends its next operation immediately avoids a wake-up.
const MAX_SPIN: Duration = Duration::from_micros(100);

/// The next operation; `None` when nobody can send one any more. Calls `maintain` first, and regularly while idle.
fn next(receiver: &Receiver<Box<dyn Work>>, mut maintain: impl FnMut()) -> Option<Box<dyn Work>> {
    maintain();
    let start = Instant::now();
    while start.elapsed() < MAX_SPIN {
        match receiver.try_recv() {
            Ok(work) => return Some(work),
            Err(TryRecvError::Disconnected) => return None,
            Err(TryRecvError::Empty) => std::thread::yield_now(),
        }
    }
    loop {
        match receiver.recv_timeout(wal::CHECK_INTERVAL) {
            Err(RecvTimeoutError::Timeout) => maintain(),
            work => return work.ok(),
        }
    }
}

struct Writer {
    db: Db,
    file: OpenedFile,
    turn: Turnstile,
    bell: Bell,
    memory: Memory,
    environment: Arc<Environment>,
    changes: Arc<Changes>,
}

impl Writer {
    fn work(mut self, receiver: &Receiver<Box<dyn Work>>) {
        let (mut wal, mut not_before) = (Wal::of(&self.db), None::<Instant>);
        while let Some(first) = next(receiver, || wal.shrink(&self.db)) {
            if let Some(turn) = not_before {
                std::thread::park_timeout(turn.saturating_duration_since(Instant::now()));
            }
            let mut group = vec![first];
            let outcome = self.commit(&mut group, receiver);
            if outcome.is_err() {
                self.memory = Memory::default();
                if !self.db.raw.is_autocommit() {
                    // The failure may have left the transaction open.
                    let _ = self.db.command("ROLLBACK");
                }
            }
            for work in group {
                work.answer(outcome.clone().map(drop));
            }
            wal.after_commit(&self.db, &self.turn);
            not_before =
                outcome.ok().flatten().map(|start| Instant::now() + (start.elapsed() * YIELD_FACTOR).min(MAX_YIELD));
        }
        // Closing checkpoints only if no other process has the file open.
        wal.checkpoint(&self.db);
    }

    /// Runs the first operation and those queued behind it in one transaction, up to the group limits. If the
    /// process should yield afterwards, returns when its turn began.
    fn commit(
        &mut self,
        group: &mut Vec<Box<dyn Work>>,
        receiver: &Receiver<Box<dyn Work>>,
    ) -> Result<Option<Instant>> {
        let Self { db, file, turn, bell, memory, environment, changes } = self;
        file.check()?;
        // Operations that were queued during a failed wait share its error, so that their waits do not add up.
        let begun = turn.take(|| Session::begin(db, memory, environment, "BEGIN IMMEDIATE"));
        let mut session = begun.inspect_err(|_| group.extend(receiver.try_iter()))?;
        failpoint("begin");
        let start = Instant::now();
        let mut done = 0;
        loop {
            while let Some(work) = group.get_mut(done) {
                work.run(&mut session)?;
                done += 1;
            }
            if done >= MAX_OPERATIONS || start.elapsed() >= MAX_TIME {
                break;
            }
            let Ok(work) = receiver.try_recv() else { break };
            group.push(work);
        }
        let should_yield = session.has_added() && start.elapsed() >= MIN_YIELD && turn.is_awaited();
        session.finish()?;
        let woken = std::mem::take(&mut session.woken);
        failpoint("commit");
        db.command("COMMIT")?;
        for namespace in &woken {
            changes.note(namespace);
        }
        if !woken.is_empty() {
            bell.ring();
        }
        failpoint("committed");
        Ok(should_yield.then_some(start))
    }
}

struct Reader {
    db: Db,
    environment: Arc<Environment>,
    changes: Arc<Changes>,
    commits: Arc<Changes>,
    lookout: Lookout,
}

impl Reader {
    fn work(mut self, receiver: &Receiver<Box<dyn Work>>) {
        let mut memory = Memory::default();
        loop {
            let (is_awaited, is_followed) = (self.changes.is_awaited(), self.commits.is_awaited());
            let next = if is_awaited || is_followed {
                receiver.recv_timeout(self.lookout.next_poll_in())
            } else {
                receiver.recv().map_err(|_| RecvTimeoutError::Disconnected)
            };
            match next {
                Ok(work) => self.read(&mut memory, work),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if is_awaited {
                self.lookout.poll(&self.db, &self.changes);
            }
            if is_followed && self.lookout.has_commits(&self.db) {
                self.commits.note_all();
            }
        }
    }

    fn read(&self, memory: &mut Memory, mut work: Box<dyn Work>) {
        let begun = Session::begin(&self.db, memory, &self.environment, "BEGIN");
        let outcome = begun.and_then(|mut session| work.run(&mut session));
        // Nothing was written; this only releases the snapshot.
        let _ = self.db.command("ROLLBACK");
        work.answer(outcome);
    }
}
