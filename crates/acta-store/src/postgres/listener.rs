//! Receives other processes' notifications with LISTEN, and detects transaction poolers, which cannot carry them.

use std::future::poll_fn;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use acta_core::Random as _;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_postgres::{AsyncMessage, Client, Notification};

use super::connection::Connections;
use super::notify::Notifier;
use crate::health::Health;
use crate::random::system_random;

const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const PROBE_INTERVAL: Duration = Duration::from_secs(15);
/// Ends an attempt whose connection has gone silent.
const OPEN_TIMEOUT: Duration = Duration::from_secs(25);
const RETRY_BEHIND_POOLER: Duration = Duration::from_mins(1);
const RETRY_AFTER_LOSS: Duration = Duration::from_secs(1);

/// Why listening ended.
enum End {
    Pooler,
    Lost,
}

/// Listens, reconnecting as needed, until the store is dropped.
pub(super) async fn run(notifier: Weak<Notifier>, place: String) {
    let mut health = Health::new(format!("LISTEN on {place}"));
    let mut is_pooler_reported = false;
    loop {
        let end = match timeout(OPEN_TIMEOUT, Listener::open(&notifier)).await.unwrap_or(Err(End::Lost)) {
            Ok(mut listener) => {
                health.succeeded();
                listener.begin();
                while timeout(PROBE_INTERVAL, listener.forward_until(None)).await.is_err()
                    && listener.probe().await.is_ok()
                {}
                End::Lost
            }
            Err(end) => end,
        };
        // Notifications may have been missed.
        let Some(()) = notifier.upgrade().map(|notifier| notifier.wake_all()) else { return };
        match end {
            End::Pooler => {
                if !std::mem::replace(&mut is_pooler_reported, true) {
                    tracing::info!(
                        url = place,
                        "notifications do not arrive, probably because of a pooler; polling instead"
                    );
                }
                sleep(RETRY_BEHIND_POOLER).await;
            }
            End::Lost => {
                health.failed(&"no connection; polling for jobs meanwhile");
                sleep(RETRY_AFTER_LOSS).await;
            }
        }
    }
}

/// Enables prepared statements if there is no pooler.
pub(super) async fn probe_once(notifier: Weak<Notifier>) {
    drop(timeout(OPEN_TIMEOUT, Listener::open(&notifier)).await);
}

struct Listener {
    notifier: Weak<Notifier>,
    client: Client,
    transport: JoinHandle<()>,
    notifications: mpsc::UnboundedReceiver<Notification>,
    /// How many of the next notifications this process has sent.
    own: usize,
    /// Whether it counts among those that the notifier relies on, unlike one that only probes.
    has_begun: bool,
}

impl Listener {
    async fn open(notifier: &Weak<Notifier>) -> Result<Self, End> {
        let db = notifier.upgrade().ok_or(End::Lost)?.db.clone();
        let (client, mut transport) = db.connector().connect(Some("acta (listening)")).await.map_err(|_| End::Lost)?;
        let (sender, notifications) = mpsc::unbounded_channel();
        let transport = tokio::spawn(async move {
            while let Some(Ok(message)) = poll_fn(|context| transport.poll_message(context)).await {
                if let AsyncMessage::Notification(notification) = message
                    && sender.send(notification).is_err()
                {
                    return;
                }
            }
        });
        let mut listener =
            Self { notifier: notifier.clone(), client, transport, notifications, own: 0, has_begun: false };
        if listener.shares_session(&db).await.ok_or(End::Lost)? {
            return Err(End::Pooler);
        }
        let listen = format!("LISTEN acta; LISTEN {}", notifier.upgrade().ok_or(End::Lost)?.own_channel);
        listener.client.batch_execute(&listen).await.map_err(|_| End::Lost)?;
        listener.probe().await?;
        db.may_prepare();
        // Wake all workers, in case of changes made before LISTEN took effect.
        notifier.upgrade().ok_or(End::Lost)?.changes.note_all();
        Ok(listener)
    }

    fn begin(&mut self) {
        self.has_begun = true;
        self.notifier.upgrade().inspect(|notifier| _ = notifier.listening.fetch_add(1, Ordering::SeqCst));
    }

    /// Detects a pooler without leaving a LISTEN on its session: the server process changes, or serves two clients.
    async fn shares_session(&self, db: &Connections) -> Option<bool> {
        let own = backend(&self.client).await?;
        for _ in 0..4 {
            let other = db.get().await.ok()?;
            if backend(&self.client).await? != own
                || other.watch(backend(&other)).await? == own
                || backend(&self.client).await? != own
            {
                return Some(true);
            }
        }
        Some(false)
    }

    /// Checks that a notification sent through the pool arrives here.
    async fn probe(&mut self) -> Result<(), End> {
        // Unique, because another process's notification can arrive by chance behind a pooler.
        let probe = format!("?{:x}", system_random().map_err(|_| End::Lost)?.next_u64());
        self.notifier.upgrade().ok_or(End::Lost)?.send(vec![probe.clone()]).await.map_err(|_| End::Lost)?;
        timeout(PROBE_TIMEOUT, self.forward_until(Some(&probe))).await.map_err(|_| End::Pooler)?.ok_or(End::Lost)
    }

    /// Wakes workers until `probe` arrives. Returns `None` if the connection or the store is gone.
    async fn forward_until(&mut self, probe: Option<&str>) -> Option<()> {
        loop {
            let notification = self.notifications.recv().await?;
            let (notifier, payload) = (self.notifier.upgrade()?, notification.payload());
            if notification.channel() == notifier.own_channel {
                self.own = payload.parse().unwrap_or_default();
                continue;
            }
            let is_own = self.own > 0;
            self.own -= usize::from(is_own);
            match payload.parse() {
                Ok(_) if is_own => {}
                Ok(namespace) => notifier.changes.note(&namespace),
                Err(_) if probe == Some(payload) => return Some(()),
                Err(_) if payload.starts_with('?') && is_own => {}
                Err(_) if payload.starts_with('?') => notifier.followed.hear(payload),
                Err(_) => notifier.changes.note_all(),
            }
        }
    }
}

async fn backend(client: &Client) -> Option<i32> {
    client.query_typed_one("SELECT pg_backend_pid()", &[]).await.ok()?.try_get(0).ok()
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.transport.abort();
        if let Some(notifier) = self.notifier.upgrade().filter(|_| self.has_begun) {
            notifier.listening.fetch_sub(1, Ordering::SeqCst);
        }
    }
}
