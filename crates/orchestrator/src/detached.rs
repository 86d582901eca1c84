//! Threads for blocking calls that must not delay exit. Tokio waits for its blocking threads, even during a long poll.

use std::sync::{Mutex, PoisonError, mpsc};

use tokio::sync::oneshot;

/// How many threads are kept for later calls.
const MAX_IDLE: usize = 64;

type Task = Box<dyn FnOnce() + Send>;

static IDLE: Mutex<Vec<mpsc::Sender<Task>>> = Mutex::new(Vec::new());

/// Starts `call` at once. The receiver returns an error if `call` panics.
pub(crate) fn run<T: Send + 'static>(
    call: impl FnOnce() -> T + Send + 'static,
) -> std::io::Result<oneshot::Receiver<T>> {
    let idle = IDLE.lock().unwrap_or_else(PoisonError::into_inner).pop();
    let (thread, (sender, receiver)) = (idle.map_or_else(start_thread, Ok)?, oneshot::channel());
    let again = thread.clone();
    let task = move || {
        let result = call();
        let mut idle = IDLE.lock().unwrap_or_else(PoisonError::into_inner);
        if idle.len() < MAX_IDLE {
            idle.push(again);
        }
        drop(idle);
        let _ = sender.send(result);
    };
    thread.send(Box::new(task)).map_err(|_| std::io::Error::other("a thread has ended"))?;
    Ok(receiver)
}

fn start_thread() -> std::io::Result<mpsc::Sender<Task>> {
    let (sender, tasks) = mpsc::channel::<Task>();
    std::thread::Builder::new().spawn(move || tasks.into_iter().for_each(|task| task()))?;
    Ok(sender)
}
