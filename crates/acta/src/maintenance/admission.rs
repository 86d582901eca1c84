//! A long-running process records itself in the ledger, so that an upgrade can name it, and checks that its release is
//! still admitted. All parts of a process that share a [`Ledger`] share one record and one polling loop.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use acta_core::interface::RecordKind;
use acta_core::model::{WORKER_LOST, WORKER_PAUSE};
use acta_core::{Error, Format, Process, Result};
use acta_store::health::Health;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::Ledger;
use crate::records::Records;

pub(crate) const PROCESSES: Records<Process> = Records::of(RecordKind::Process);

const POLL: Duration = Duration::from_secs(2);
/// The timeout for deleting the record on exit.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// How many roles the record lists.
const MAX_ROLES: usize = 10;

/// The state shared by the parts of a process.
#[derive(Default)]
pub(crate) struct Admission {
    /// The number of running instances of each role.
    roles: Mutex<BTreeMap<String, usize>>,
    /// The key of the record, and the value last sent. The part that holds this lock does the polling.
    record: tokio::sync::Mutex<Option<(String, Process)>>,
    refusal: watch::Sender<Option<Error>>,
}

impl Admission {
    fn roles(&self) -> MutexGuard<'_, BTreeMap<String, usize>> {
        self.roles.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn process(&self) -> Process {
        let (mut process, roles) = (Process::default(), self.roles());
        (process.host, process.pid) = (acta_store::host_name(), std::process::id());
        (process.release, process.format) = (env!("CARGO_PKG_VERSION").into(), Format::CURRENT);
        process.roles = roles.keys().take(MAX_ROLES).cloned().collect();
        process.roles.extend((roles.len() > MAX_ROLES).then(|| format!("{} more", roles.len() - MAX_ROLES)));
        process
    }
}

/// A part of the process, such as a worker, for as long as it runs.
pub struct Role {
    ledger: Ledger,
    name: String,
}

impl std::fmt::Debug for Role {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Role({})", self.name)
    }
}

impl Role {
    pub fn new(ledger: &Ledger, name: impl Into<String>) -> Self {
        let name = name.into();
        *ledger.admission().roles().entry(name.clone()).or_default() += 1;
        Self { ledger: ledger.clone(), name }
    }

    /// Resolves with `shutdown`, or once the ledger is found to no longer admit this release.
    pub fn refused_or<F: Future<Output = ()>>(&self, shutdown: F) -> impl Future<Output = ()> + use<F> {
        let mut refusal = self.ledger.admission().refusal.subscribe();
        async move {
            tokio::select! {
                biased;
                () = shutdown => {}
                _ = refusal.wait_for(Option::is_some) => {}
            }
        }
    }

    /// Keeps the process's record up to date while `work` runs. The work should end when the process is
    /// [refused](Role::refused_or), in which case this returns the refusal.
    pub async fn run<T>(self, work: impl Future<Output = T>) -> Result<T> {
        let (ledger, mut work) = (self.ledger.clone(), pin!(work));
        let output = tokio::select! {
            biased;
            output = &mut work => output,
            () = Box::pin(poll(&ledger)) => work.await,
        };
        drop(self);
        // Ignore errors: an undeleted record expires.
        let _ = timeout(LEAVE_TIMEOUT, Box::pin(leave(&ledger))).await;
        let refusal = ledger.admission().refusal.borrow().clone();
        refusal.map_or(Ok(output), Err)
    }
}

impl Drop for Role {
    fn drop(&mut self) {
        let mut roles = self.ledger.admission().roles();
        match roles.get_mut(&self.name) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(roles.remove(&self.name)),
        }
    }
}

/// Whether the ledger no longer admits the process's release, or its server does not accept its token.
pub(crate) fn is_refusal(error: &Error) -> bool {
    error.is_not_admitted() || error.is_forbidden()
}

/// Stops all roles of the process if [`is_refusal`] accepts `error`.
pub(crate) fn notice(ledger: &Ledger, error: &Error) {
    if is_refusal(error) && ledger.admission().refusal.send_replace(Some(error.clone())).is_none() {
        tracing::error!("{error}; finishing the running work and stopping");
    }
}

/// Refreshes the process's record until the release is no longer admitted.
async fn poll(ledger: &Ledger) {
    let admission = ledger.admission();
    let mut sent = admission.record.lock().await;
    let mut health = Health::new("recording this process in the ledger");
    let mut recorded: Option<(Process, tokio::time::Instant)> = None;
    while admission.refusal.borrow().is_none() {
        let process = admission.process();
        let is_due =
            recorded.as_ref().is_none_or(|(same, at)| *same != process || at.elapsed() >= WORKER_PAUSE.to_std());
        let mut checked = check(ledger).await;
        if is_due && !checked.as_ref().is_err_and(Error::is_not_admitted) {
            checked = record(ledger, &mut sent, &process).await;
        }
        match checked {
            Err(error) if error.is_not_admitted() => return notice(ledger, &error),
            Err(error) if !error.is_permanent() => health.failed(&error),
            // A custom or read-only store keeps no record.
            Ok(()) | Err(_) => {
                health.succeeded();
                if is_due {
                    recorded = Some((process, tokio::time::Instant::now()));
                }
            }
        }
        sleep(POLL).await;
    }
}

async fn check(ledger: &Ledger) -> Result<()> {
    ledger.store().format().await?.check_admitted("the ledger")
}

async fn record(ledger: &Ledger, sent: &mut Option<(String, Process)>, process: &Process) -> Result<()> {
    let key = sent.take().map_or_else(crate::internal::random_hex::<8>, |(key, _)| Ok(key))?;
    let (key, _) = sent.insert((key, process.clone()));
    let now = ledger.store().database_time().await?.unwrap_or_else(|| ledger.clock().now());
    let read = PROCESSES.get(ledger, key).await?.map(|stored| stored.version);
    PROCESSES.put(ledger, key, read, process, now.plus_ms(WORKER_LOST.as_millis())).await.map(drop)
}

/// Deletes the record, unless other parts of the process still run.
async fn leave(ledger: &Ledger) -> Result<()> {
    let admission = ledger.admission();
    let Ok(sent) = admission.record.try_lock() else { return Ok(()) };
    let is_last = admission.roles().is_empty();
    // Start with a write, so that it is ordered after any interrupted write, which may or may not have taken effect.
    if let Some((key, process)) = sent.as_ref().filter(|_| is_last)
        && !PROCESSES.withdraw(ledger, key, process).await?
        && let Some(stored) = PROCESSES.get(ledger, key).await?
    {
        PROCESSES.remove(ledger, key, stored.version).await?;
    }
    Ok(())
}
