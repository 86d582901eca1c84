//! A health probe for workers.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use acta_core::{Error, Result};
use acta_store::health::Health;

/// A worker's loop is stuck once it has not run for this long.
const MAX_SILENCE: Duration = Duration::from_secs(30);
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// A client that has not sent its request within this time gets the response anyway.
const READ_TIMEOUT: Duration = Duration::from_millis(200);

/// Answers HTTP requests with 200, or with 503 while a [watched](crate::Worker::health) worker is stuck: its loop has
/// not run for 30 s, or as many handlers as it has slots block their threads after losing their jobs.
///
/// It has its own thread, and does not depend on the ledger. It stops when its last clone is dropped.
#[derive(Clone, Debug)]
pub struct HealthProbe {
    address: SocketAddr,
    pulses: Arc<Pulses>,
}

type Pulses = Mutex<Vec<Weak<Mutex<Pulse>>>>;

/// The latest status that a worker's loop reported.
#[derive(Debug)]
pub(crate) struct Pulse {
    pub(crate) at: Instant,
    pub(crate) stuck: usize,
    pub(crate) concurrency: usize,
}

/// Locks a mutex, ignoring poisoning: no code panics while it holds one of these locks.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Pulse {
    fn fault(&self) -> Option<String> {
        if self.at.elapsed() > MAX_SILENCE {
            return Some(format!("the worker's loop has not run for {} s", self.at.elapsed().as_secs()));
        }
        (self.stuck >= self.concurrency)
            .then(|| format!("{} handlers have not stopped after losing their jobs", self.stuck))
    }
}

impl HealthProbe {
    /// Starts to listen on an address such as `0.0.0.0:8081`.
    pub fn listen(address: &str) -> Result<Self> {
        let start = || {
            let (listener, pulses) = (TcpListener::bind(address)?, Arc::default());
            let (address, watched) = (listener.local_addr()?, Arc::downgrade(&pulses));
            listener.set_nonblocking(true)?;
            std::thread::Builder::new().name("acta-health".into()).spawn(move || serve(&listener, &watched))?;
            Ok(Self { address, pulses })
        };
        start().map_err(|error: std::io::Error| {
            Error::invalid("health address", address, format!("cannot be used: {error}; give a free HOST:PORT"))
        })
    }

    /// The address that the probe listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn watch(&self, pulse: &Arc<Mutex<Pulse>>) {
        let mut pulses = lock(&self.pulses);
        pulses.retain(|other| other.strong_count() > 0);
        pulses.push(Arc::downgrade(pulse));
    }
}

#[expect(clippy::disallowed_methods, reason = "it has a thread of its own")]
fn serve(listener: &TcpListener, pulses: &Weak<Pulses>) {
    let mut health = Health::new("the health probe");
    while let Some(pulses) = pulses.upgrade() {
        match listener.accept() {
            Ok((client, _)) => {
                health.succeeded();
                let fault = lock(&pulses).iter().filter_map(Weak::upgrade).find_map(|pulse| lock(&pulse).fault());
                // Ignore errors: the client may have disconnected.
                let _ = answer(client, fault.as_deref());
                continue;
            }
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
            Err(error) => health.failed(&error),
        }
        std::thread::sleep(ACCEPT_PAUSE);
    }
}

fn answer(mut client: TcpStream, fault: Option<&str>) -> std::io::Result<()> {
    client.set_nonblocking(false)?;
    client.set_read_timeout(Some(READ_TIMEOUT))?;
    // Closing a connection with unread data would reset it.
    let _ = client.read(&mut [0; 8192]);
    let (status, text) = fault.map_or(("200 OK", "ok"), |fault| ("503 Service Unavailable", fault));
    let headers = format!("Content-Type: text/plain\r\nContent-Length: {}\r\nConnection: close", text.len() + 1);
    client.write_all(format!("HTTP/1.1 {status}\r\n{headers}\r\n\r\n{text}\n").as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_loop_and_stuck_slots_are_faults() {
        let fault = |silent_s, stuck| {
            let at = Instant::now().checked_sub(Duration::from_secs(silent_s)).unwrap();
            Pulse { at, stuck, concurrency: 2 }.fault()
        };
        assert_eq!(fault(1, 1), None);
        assert!(fault(31, 0).unwrap().contains("loop has not run"));
        assert_eq!(fault(1, 2).unwrap(), "2 handlers have not stopped after losing their jobs");
    }
}
