//! Word of changes: within the process at once, to other processes by NOTIFY, from them by LISTEN.
//!
//! A NOTIFY holds up all others until its transaction has ended. So it never travels in one that waits for the disk, which would take away
//! the commits that many share: it follows it, and all that comes while one is under way goes with the next.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use acta_core::changes::Changes;
use acta_core::{Namespace, Random as _};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_postgres::{AsyncMessage, Client};

use super::connection::Connections;
use super::session::{params, statement};
use super::url::Url;
use crate::health::Health;
use crate::random::system_random;

/// At most one NOTIFY in so long a time.
const PAUSE: Duration = Duration::from_millis(5);
/// How long a probe may be on its way before nothing is thought to arrive.
const PROBE: Duration = Duration::from_secs(5);
/// How often it is looked whether word still arrives.
const PROBE_EVERY: Duration = Duration::from_secs(30);
/// So many calls are worth a look at the sessions.
const WORTH_A_LOOK: usize = 50;
/// How long nobody listens after it did not work: a pooler in transaction mode, say, carries no word at all.
const DEAF: Duration = Duration::from_mins(1);
/// How long nobody listens after the connection was lost.
const LOST: Duration = Duration::from_secs(1);

/// Who waits for what, and who is told.
#[derive(Debug)]
pub(super) struct Notifier {
    changes: Arc<Changes>,
    db: Arc<Connections>,
    url: Url,
    /// What the next NOTIFY tells; whether one is under way.
    untold: Mutex<BTreeSet<Namespace>>,
    is_telling: AtomicBool,
    /// Ends the listener when it is dropped.
    listener: Mutex<Option<oneshot::Sender<()>>>,
    /// How many calls there were before it was looked whether statements can be prepared.
    calls: AtomicUsize,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Nobody panics while holding one.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Notifier {
    pub(super) fn new(db: Arc<Connections>, url: &Url) -> Self {
        Self {
            changes: Arc::default(),
            db,
            url: url.clone(),
            untold: Mutex::default(),
            is_telling: AtomicBool::new(false),
            listener: Mutex::default(),
            calls: AtomicUsize::new(0),
        }
    }

    /// A process that goes on calling without ever listening finds out, too, whether statements can be prepared.
    pub(super) fn called(self: &Arc<Self>) {
        if !self.db.prepares() && self.calls.fetch_add(1, Ordering::Relaxed) + 1 == WORTH_A_LOOK {
            let (notifier, url) = (Arc::downgrade(self), self.url.clone());
            tokio::spawn(async move {
                if let Some(mut ear) = Ear::open(&url).await {
                    ear.is_proved(&notifier).await;
                }
            });
        }
    }

    /// A claim in the namespace may find something now: for those of this process.
    pub(super) fn note(&self, namespace: &Namespace) {
        self.changes.note(namespace);
    }

    /// The same, for everybody.
    pub(super) fn tell(self: &Arc<Self>, namespace: &Namespace) {
        self.note(namespace);
        lock(&self.untold).insert(namespace.clone());
        if !self.is_telling.swap(true, Ordering::SeqCst) {
            tokio::spawn(Arc::clone(self).tell_others(Duration::ZERO));
        }
    }

    /// The caller's turn to send the word itself, with its call or right behind it, so that it is out even if the process ends with the
    /// answer. Where somebody has it already, the word goes with the next that is sent.
    pub(super) fn take_turn(self: &Arc<Self>, namespace: &Namespace) -> Option<Turn> {
        if !self.is_telling.swap(true, Ordering::SeqCst) {
            return Some(Turn(Arc::clone(self)));
        }
        lock(&self.untold).insert(namespace.clone());
        None
    }

    /// Tells others, and waits until the word is out, or goes with the next that is sent.
    pub(super) async fn tell_now(self: &Arc<Self>, namespace: &Namespace) {
        if let Some(_turn) = self.take_turn(namespace) {
            let word = vec![namespace.to_string()];
            let _ = self.db.all(None, statement!("notify"), params![word => TEXT_ARRAY]).await;
        }
    }

    async fn tell_others(self: Arc<Self>, pause: Duration) {
        let telling = Telling(&self.is_telling);
        sleep(pause).await;
        loop {
            let untold = std::mem::take(&mut *lock(&self.untold));
            if untold.is_empty() {
                self.is_telling.store(false, Ordering::SeqCst);
                // Something may have come between the look and the store; then whoever sees it first goes on.
                if lock(&self.untold).is_empty() || self.is_telling.swap(true, Ordering::SeqCst) {
                    std::mem::forget(telling);
                    return;
                }
                continue;
            }
            let paths: Vec<String> = untold.iter().map(ToString::to_string).collect();
            // Whoever is not told polls.
            let _ = self.db.all(None, statement!("notify"), params![paths => TEXT_ARRAY]).await;
            sleep(PAUSE).await;
        }
    }

    /// The number that stands for how the namespace is, once it is another than `seen`.
    pub(super) async fn changed(self: &Arc<Self>, namespace: &Namespace, seen: Option<u64>) -> u64 {
        let watch = self.changes.watch(namespace);
        if seen.is_some() {
            self.listen();
        }
        watch.after(seen).await
    }

    /// Starts the listener, unless it runs.
    fn listen(self: &Arc<Self>) {
        let mut listener = lock(&self.listener);
        if listener.as_ref().is_none_or(oneshot::Sender::is_closed) {
            let (sender, ended) = oneshot::channel();
            *listener = Some(sender);
            let (notifier, url) = (Arc::downgrade(self), self.url.clone());
            tokio::spawn(async move {
                tokio::select! {
                    () = listen_on(notifier, url) => {}
                    _ = ended => {}
                }
            });
        }
    }
}

/// A task that tells others. If it is dropped before its end, with its runtime, the next word begins another.
struct Telling<'w>(&'w AtomicBool);

impl Drop for Telling<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::SeqCst);
    }
}

/// Somebody sends word by itself. When that is over, what came meanwhile is told after a pause.
pub(super) struct Turn(Arc<Notifier>);

impl Drop for Turn {
    fn drop(&mut self) {
        match Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn(Arc::clone(&self.0).tell_others(PAUSE))),
            // Nobody is left to tell it.
            Err(_) => self.0.is_telling.store(false, Ordering::SeqCst),
        }
    }
}

/// Listens until nobody needs it any more, over as many connections as it takes.
async fn listen_on(notifier: Weak<Notifier>, url: Url) {
    let mut health = Health::new(format!("LISTEN on {url}"));
    let mut is_pooler_reported = false;
    while notifier.strong_count() > 0 {
        let pause = match hear(&notifier, &url, &mut health).await {
            Heard::Nothing => {
                if !std::mem::replace(&mut is_pooler_reported, true) {
                    tracing::info!(%url, "notifications do not arrive, probably because of a pooler; polling instead");
                }
                DEAF
            }
            Heard::UntilLost if notifier.strong_count() == 0 => return,
            Heard::UntilLost => {
                health.failed(&"no connection; polling for jobs meanwhile");
                LOST
            }
        };
        // What was told meanwhile was not heard.
        if let Some(notifier) = notifier.upgrade() {
            notifier.changes.note_all();
        }
        sleep(pause).await;
    }
}

/// How listening on one connection ended.
enum Heard {
    /// Not even what this process told itself arrived.
    Nothing,
    /// The connection was lost, or did not come about.
    UntilLost,
}

/// A connection that hears what is told.
struct Ear {
    /// It lives as long as this.
    _client: Client,
    driven: JoinHandle<()>,
    words: mpsc::UnboundedReceiver<String>,
}

impl Ear {
    async fn open(url: &Url) -> Option<Self> {
        let mut config = url.config();
        config.application_name("acta (listening)").connect_timeout(PROBE);
        let (client, mut connection) = config.connect(url.connector().ok()?).await.ok()?;
        let (sender, words) = mpsc::unbounded_channel();
        let driven = tokio::spawn(async move {
            while let Some(Ok(message)) = poll_fn(|context| connection.poll_message(context)).await {
                if let AsyncMessage::Notification(word) = message
                    && sender.send(word.payload().to_owned()).is_err()
                {
                    return;
                }
            }
        });
        client.batch_execute("LISTEN acta").await.ok()?;
        Some(Self { _client: client, driven, words })
    }

    /// Whether it hears what is told over the pool, as all word is. Only a session that stays the same from one transaction to the next
    /// does, and the others have come about in the same way. `None` if the connection is lost.
    async fn is_proved(&mut self, notifier: &Weak<Notifier>) -> Option<bool> {
        // Nobody else may tell the same: behind a pooler, word of others does arrive now and then.
        let probe = format!("?{:x}", system_random().ok()?.next_u64());
        let told = notifier.upgrade()?;
        let paths = vec![probe.clone()];
        let _ = told.db.all(None, statement!("notify"), params![paths => TEXT_ARRAY]).await;
        drop(told);
        match timeout(PROBE, listen_for(&probe, &mut self.words, notifier)).await {
            Err(_) => Some(false),
            Ok(false) => None,
            Ok(true) => {
                notifier.upgrade()?.db.may_prepare();
                Some(true)
            }
        }
    }
}

impl Drop for Ear {
    fn drop(&mut self) {
        self.driven.abort();
    }
}

async fn hear(notifier: &Weak<Notifier>, url: &Url, health: &mut Health) -> Heard {
    let Some(mut ear) = Ear::open(url).await else { return Heard::UntilLost };
    let mut was_proved = false;
    loop {
        match ear.is_proved(notifier).await {
            Some(true) => {
                was_proved = true;
                health.succeeded();
            }
            Some(false) if !was_proved => return Heard::Nothing,
            _ => return Heard::UntilLost,
        }
        if let Ok(false) = timeout(PROBE_EVERY, listen_for("", &mut ear.words, notifier)).await {
            return Heard::UntilLost;
        }
    }
}

/// Passes word on until the awaited one comes; false if the connection is lost.
async fn listen_for(awaited: &str, words: &mut mpsc::UnboundedReceiver<String>, notifier: &Weak<Notifier>) -> bool {
    while let Some(word) = words.recv().await {
        if word == awaited {
            return true;
        }
        let Some(notifier) = notifier.upgrade() else { return false };
        match word.parse() {
            Ok(namespace) => notifier.changes.note(&namespace),
            Err(_) if word.starts_with('?') => {}
            Err(_) => notifier.changes.note_all(),
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use acta_core::store::{Enqueue, NewJob};
    use acta_core::{JobId, Json, Store as _};
    use acta_testkit::postgres::{Database, Server, Stop};

    use super::WORTH_A_LOOK;
    use crate::PostgresStore;
    use crate::postgres::Options;

    async fn add(store: &PostgresStore) -> JobId {
        let jobs = vec![NewJob::new(Json::new("1").unwrap())];
        store.enqueue(Enqueue { namespace: "q".parse().unwrap(), jobs }).await.unwrap().remove(0).id
    }

    /// Word is out before the disk has written the job; the answer is not. Neither where somebody has emptied the session.
    #[tokio::test(flavor = "multi_thread")]
    async fn what_is_answered_survives_a_crash() {
        // Nothing but commits writes to the disk.
        let server = Server::start(&["wal_writer_delay=10s"]);
        let options = Options { connections: 1, ..Options::default() };
        let store = PostgresStore::new(&server.url("postgres").parse().unwrap(), options).unwrap();
        store.create_or_accept().await.unwrap();
        add(&store).await;
        for is_emptied in [false, true] {
            if is_emptied {
                // It knows the enqueue by then, which had no turn, and not what waits for the disk.
                store.db.may_prepare();
                add(&store).await;
                store.db.get().await.unwrap().batch_execute("DEALLOCATE ALL").await.unwrap();
            }
            let job = add(&store).await;
            server.stop(Stop::Immediate);
            server.resume();
            // The pool finds out that its connections are gone.
            while store.job(job.clone()).await.is_err_and(|fault| fault.is_unavailable()) {}
            assert!(store.job(job).await.is_ok(), "{is_emptied}");
        }
    }

    /// Also after somebody has emptied the session.
    #[tokio::test(flavor = "multi_thread")]
    async fn whoever_goes_on_calling_prepares_its_statements() {
        let database = Database::new(Server::shared_url(), None);
        let options = Options { connections: 1, ..Options::default() };
        let store = Arc::new(PostgresStore::new(&database.url().parse().unwrap(), options).unwrap());
        store.create_or_accept().await.unwrap();
        let client = async || store.db.get().await.unwrap();
        let prepared = async || {
            let rows = client().await.query_typed("SELECT count(*) FROM pg_prepared_statements", &[]).await.unwrap();
            rows[0].get::<_, i64>(0)
        };
        add(&store).await;
        assert_eq!(prepared().await, 0);
        for _ in 0..WORTH_A_LOOK {
            add(&store).await;
        }
        while !store.db.prepares() {
            tokio::task::yield_now().await;
        }
        add(&store).await;
        assert!(prepared().await > 0);
        client().await.batch_execute("DEALLOCATE ALL").await.unwrap();
        add(&store).await;
        assert!(!store.db.prepares());
        add(&store).await;
    }
}
