//! A ledger in an SQLite file, which processes on one machine can share.

mod admin;
mod attachments;
mod bell;
#[cfg(any(feature = "rusqlite", feature = "sqlx-sqlite"))]
mod caller;
mod changes;
mod claim;
mod codec;
mod connection;
#[cfg(any(feature = "rusqlite", feature = "sqlx-sqlite"))]
mod driver;
mod errors;
mod life;
mod links;
mod list;
mod logs;
mod maintenance;
mod migrate;
#[cfg(test)]
mod plans;
mod records;
mod rows;
mod rules;
mod session;
mod state_cache;
mod stats;
mod threads;
mod transfer;
mod wal;
mod wipe;
#[cfg(test)]
mod work;
mod writes;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use acta_core::QueueConfig;
use acta_core::explain::{Diagnosis, LaneView};
use acta_core::history::Entry;
use acta_core::internal::life::{FoundStep, Life, LifeParts, Period, StepQuery};
use acta_core::limit::LimitUsage;
use acta_core::memory::Common;
use acta_core::random::Random;
use acta_core::rows::KeyRecord;
use acta_core::store::{
    Amendments, Beat, Claim, ClaimAnswer, ClaimOptions, Contact, Define, Delivered, Enqueued, ExportChunk, FailurePage,
    FileWrite, Finding, Found, Heartbeats, Hold, JobBatch, JobQuery, JobSpec, LaneFilter, Mark, Operated, Operation,
    Overview, Page, PartReceiver, PartSender, QueueFilter, Record, RecordQuery, Report, Reported, RequestKey,
    SettleAnswer, Sieve, Sifted, Wave,
};
use acta_core::trend::Trend;
use acta_core::workflow::{ChildCounts, LinkPage, LinkQuery, Spawn, Spawned};
use acta_core::{
    Attachment, AttachmentId, Changes, Clock, Error, Format, Identity, JobId, Json, Label, Namespace, Result, Seeded,
    Store, SystemClock, Timestamp,
};
use async_trait::async_trait;

pub use connection::Synchronous;
use connection::{Db, statement};
pub(crate) use migrate::MIGRATION_FRAME;
use session::Environment;
use threads::ConnectionThread;
use writes::existing;

use crate::bulk::Bulk;
use crate::filesystem;
use crate::log_files::LogFiles;
use crate::migration::{MigrateOptions, Migration, Pending};
use crate::turnstile::Turnstile;

/// How a ledger is opened.
pub struct Options {
    /// When a commit reaches the disk.
    pub synchronous: Synchronous,
    /// The source of the current time.
    pub clock: Arc<dyn Clock>,
    /// The source of ids and jitter. Defaults to one seeded by the operating system.
    pub random: Option<Box<dyn Random>>,
}

impl Default for Options {
    fn default() -> Self {
        Self { synchronous: Synchronous::Full, clock: Arc::new(SystemClock), random: None }
    }
}

/// A ledger in an SQLite file.
///
/// Open it once per process and share it: its writes go through one thread and share commits. Other processes may open
/// the same file. Dropping the store checkpoints and closes the file.
#[derive(Debug)]
pub struct SqliteStore {
    path: PathBuf,
    environment: Arc<Environment>,
    // Dropped in this order, so that the writer closes last and removes the write-ahead log.
    reader: ConnectionThread,
    writer: ConnectionThread,
    changes: Arc<Changes>,
    pub(crate) log_files: LogFiles,
}

impl SqliteStore {
    /// Opens the ledger at `path`, creating the file and its directories if needed.
    ///
    /// Rejects a network file system, a file that is not a database, an older or unrelated schema, and a ledger that no
    /// longer admits this release.
    pub fn open(path: impl AsRef<Path>, options: Options) -> Result<Self> {
        let path = path.as_ref();
        filesystem::make_parents(path)?;
        filesystem::refuse_network(path)?;
        let random = match options.random {
            Some(random) => random,
            None => Box::new(crate::random::system_random()?),
        };
        let environment = Arc::new(Environment { clock: options.clock, random: Mutex::new(random) });
        let turn = Turnstile::of(path)?;
        // Switching to WAL mode does not wait for its lock, so only one process may try at a time.
        let db = turn.take(|| {
            let db = Db::open(path, options.synchronous, true)?;
            migrate::create_or_accept(&db)?;
            Ok(db)
        })?;
        // Reads use no random numbers. A separate generator avoids the writer's mutex.
        let beside =
            Environment { clock: Arc::clone(&environment.clock), random: Mutex::new(Box::new(Seeded::new(0))) };
        let changes = Arc::new(Changes::default());
        let writer = ConnectionThread::writer(path, db, turn, Arc::clone(&environment), Arc::clone(&changes))?;
        let reader = ConnectionThread::reader(path, Arc::new(beside), Arc::clone(&changes))?;
        Ok(Self { path: path.to_owned(), environment, reader, writer, changes, log_files: LogFiles::default() })
    }

    /// The pending migrations of the ledger at `path`: all of them if the file does not exist.
    pub fn pending(path: impl AsRef<Path>) -> Result<Pending> {
        let path = path.as_ref();
        if path.exists() {
            migrate::pending(&Db::open(path, Synchronous::Full, false)?)
        } else {
            Ok(migrate::pending_of(None))
        }
    }

    /// Creates or upgrades the ledger at `path` and returns the migrations applied.
    pub fn migrate(path: impl AsRef<Path>) -> Result<Vec<&'static Migration>> {
        Self::migrate_with(path.as_ref(), &MigrateOptions::default())
    }

    /// Like [`SqliteStore::migrate`], without blocking the caller's thread.
    pub(crate) async fn migrate_aside(path: PathBuf, options: MigrateOptions) -> Result<Vec<&'static Migration>> {
        on_own_thread("migration", path, move |path| Self::migrate_with(path, &options)).await
    }

    /// Copies the ledger at `from`, whatever the version of its schema.
    pub(crate) async fn backup_aside(from: PathBuf, to: PathBuf) -> Result<()> {
        on_own_thread("backup", from, move |from| transfer::backup(from, &to)).await
    }

    fn migrate_with(path: &Path, options: &MigrateOptions) -> Result<Vec<&'static Migration>> {
        filesystem::make_parents(path)?;
        filesystem::refuse_network(path)?;
        Turnstile::of(path)?.take(|| migrate::migrate(&Db::open(path, Synchronous::Full, true)?, options))
    }

    /// The ledger's file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Notifies waiting workers after an application's transaction added jobs to the namespace.
    pub fn wake(&self, namespace: &Namespace) {
        self.changes.note(namespace);
        self.writer.bell.ring();
    }
}

/// Runs a long task on the ledger's file, on a thread separate from the store's own.
async fn on_own_thread<T: Send + 'static>(
    task: &str,
    path: PathBuf,
    run: impl FnOnce(&Path) -> Result<T> + Send + 'static,
) -> Result<T> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let gone = Error::Unavailable { place: path.display().to_string(), why: format!("the {task} thread failed") };
    let thread = std::thread::Builder::new().name(format!("acta-{task}"));
    thread.spawn(move || drop(sender.send(run(&path)))).map_err(|_| gone.clone())?;
    receiver.await.map_err(|_| gone)?
}

#[expect(clippy::redundant_closure_for_method_calls, reason = "a bare method is not general enough in its lifetimes")]
#[async_trait]
impl Store for SqliteStore {
    async fn claim(&self, claim: Claim) -> Result<ClaimAnswer> {
        Ok(self.exchange_jobs(None, claim, ClaimOptions::default()).await?.1)
    }

    async fn settle(&self, wave: Wave) -> Result<Vec<Result<SettleAnswer>>> {
        self.finish(wave.namespace, move |rules| rules.settle(&wave.settlements)).await
    }

    async fn exchange(&self, wave: Wave, claim: Claim) -> Result<claim::Exchanged> {
        self.exchange_jobs(Some(wave), claim, ClaimOptions::default()).await
    }

    async fn heartbeat(&self, beats: Heartbeats) -> Result<Vec<Result<Beat>>> {
        self.finish(beats.namespace.clone(), move |rules| rules.heartbeat(&beats)).await
    }

    async fn report(&self, report: Report, ran: Option<Period>) -> Result<Reported> {
        self.finish(report.namespace.clone(), move |rules| rules.report(&report, ran)).await
    }

    async fn operate(&self, operation: Operation) -> Result<Vec<Result<Operated>>> {
        self.operate_on(&Bulk::Operate(operation)).await
    }

    async fn hold(&self, hold: Hold) -> Result<()> {
        self.change(hold.namespace.clone(), move |rules| rules.hold(&hold)).await
    }

    async fn recover(&self, namespace: Namespace) -> Result<usize> {
        self.recover_with(namespace, Contact::unbroken()).await
    }

    async fn recover_with(&self, namespace: Namespace, contact: Contact) -> Result<usize> {
        self.change(namespace, move |rules| Ok(rules.with_contact(&contact).recover()?.len())).await
    }

    async fn prune(&self, namespace: Namespace, limit: usize) -> Result<(usize, usize)> {
        self.change(namespace, move |rules| rules.prune(limit)).await
    }

    async fn define(&self, define: Define) -> Result<()> {
        define.check()?;
        self.write(move |session| match define {
            Define::Job(definition) => session.define(&definition),
            Define::Queue(namespace, settings) => session.configure(&namespace, &settings),
        })
        .await
    }

    async fn changed(&self, namespace: Namespace, seen: Option<u64>) -> Result<u64> {
        let watch = self.changes.watch(&namespace);
        if seen.is_some() {
            self.reader.watch_commits();
        }
        Ok(watch.after(seen).await)
    }

    async fn job(&self, id: JobId) -> Result<Found> {
        self.reader.run(move |session| list::Indexes(session).job(&id, false)).await
    }

    async fn key_holder(&self, namespace: Namespace, key: Label) -> Result<Option<JobId>> {
        self.reader.run(move |session| Ok(session.rules(&namespace, |rules| rules.key_holder(&key))?.flatten())).await
    }

    async fn history(&self, id: JobId) -> Result<Vec<Entry>> {
        Ok(self.life(id, LifeParts::History).await?.history.into_iter().map(|(entry, _)| entry).collect())
    }

    async fn steps(&self, id: JobId) -> Result<Vec<(String, Json)>> {
        Ok(self.life(id, LifeParts::Steps).await?.steps.into_iter().map(|step| (step.name, step.value)).collect())
    }

    async fn life(&self, id: JobId, parts: LifeParts) -> Result<Life> {
        self.reader.run(move |session| life::life(session, &id, parts)).await
    }

    async fn find_steps(&self, id: JobId, query: StepQuery) -> Result<Option<Vec<FoundStep>>> {
        self.reader.run(move |session| life::find_steps(session, &id, &query)).await.map(Some)
    }

    async fn lanes(&self, filter: LaneFilter) -> Result<Vec<LaneView>> {
        self.reader.run(move |session| existing(session, &filter.namespace, |rules| rules.lanes(&filter))).await
    }

    async fn queues(&self, filter: QueueFilter) -> Result<Overview> {
        self.reader.run(move |session| stats::overview(session, &filter)).await
    }

    async fn export(&self, namespace: Option<Namespace>) -> Result<ExportChunk> {
        self.reader.run(move |session| transfer::export(session, namespace.as_ref(), None)).await
    }

    async fn import(&self, chunk: ExportChunk) -> Result<()> {
        self.writer
            .run(move |session| transfer::import(session, &chunk.common, chunk.contents.into_iter().map(Ok)))
            .await
    }

    async fn export_parts(&self, namespace: Namespace, parts: PartSender) -> Result<()> {
        self.reader.run(move |session| transfer::export(session, Some(&namespace), Some(parts))).await.map(drop)
    }

    async fn import_parts(&self, common: Common, parts: PartReceiver) -> Result<()> {
        self.writer.run(move |session| transfer::import(session, &common, parts.blocking())).await
    }

    async fn mark(&self, mark: Mark) -> Result<()> {
        let clock = Arc::clone(&self.environment.clock);
        self.writer.run(move |session| transfer::mark(session, &mark, clock.now())).await?;
        self.changes.note_all();
        Ok(())
    }

    async fn backup(&self, path: PathBuf) -> Result<()> {
        Self::backup_aside(self.path.clone(), path).await
    }

    async fn examine(&self) -> Result<Vec<Finding>> {
        let path = self.path.clone();
        self.reader.run(move |session| transfer::examine(session, &path)).await
    }

    async fn search(&self, query: JobQuery) -> Result<Page> {
        self.reader.run(move |session| crate::search::page(&mut list::Indexes(session), &query)).await
    }

    async fn sift(&self, query: JobQuery, sieve: Sieve) -> Result<Sifted> {
        self.reader.run(move |session| crate::search::sift(&mut list::Indexes(session), &query, &sieve)).await
    }

    async fn add(&self, batch: JobBatch) -> Result<Vec<Enqueued>> {
        self.create_and_change(batch.namespace, move |rules| rules.add_owned(batch.jobs)).await
    }

    async fn add_if(&self, batch: JobBatch, record: Record) -> Result<Vec<Enqueued>> {
        let now = self.environment.clock.now();
        self.write(move |session| {
            if !record.is_among(&records::list(session.db, &record.kind, Some(&record.key), now)?) {
                return Ok(Vec::new());
            }
            session.ensure_namespace(&batch.namespace)?;
            existing(session, &batch.namespace, |rules| rules.add_owned(batch.jobs))
        })
        .await
    }

    async fn add_once(&self, namespace: Namespace, jobs: Vec<(Label, JobSpec)>) -> Result<Vec<Delivered>> {
        self.create_and_change(namespace, move |rules| rules.add_once(&jobs)).await
    }

    async fn add_request(&self, batch: JobBatch, key: RequestKey) -> Result<Vec<Delivered>> {
        let (now, JobBatch { namespace, mut jobs, .. }) = (self.environment.clock.now(), batch);
        self.write(move |session| {
            session.ensure_namespace(&namespace)?;
            if let Some(answers) = existing(session, &namespace, |rules| rules.add_timed(&key, &mut jobs))? {
                return Ok(answers);
            }
            records::take_request_key(session.db, &key, now)?;
            existing(session, &namespace, |rules| rules.add_once(&key.deliveries(jobs)))
        })
        .await
    }

    async fn close_deliveries(&self, namespace: Namespace, keys: Vec<Label>) -> Result<Vec<Delivered>> {
        self.create_and_change(namespace, move |rules| rules.close_deliveries(&keys)).await
    }

    async fn diagnose(&self, id: JobId) -> Result<Diagnosis> {
        self.reader
            .run(move |session| {
                let (namespace, _) = session.locate(&id)?;
                let diagnosis = session.rules(&namespace, |rules| rules.diagnose(&id))?;
                diagnosis.ok_or_else(|| Error::not_found("job", id.as_str()))
            })
            .await
    }

    async fn config(&self, namespace: Namespace) -> Result<QueueConfig> {
        self.reader.run(move |session| admin::config(session, &namespace)).await
    }

    async fn swap_config(&self, namespace: Namespace, expected: QueueConfig, config: QueueConfig) -> Result<bool> {
        config.check()?;
        self.write(move |session| admin::swap_config(session, &namespace, &expected, &config)).await
    }

    async fn limit_usage(&self, namespace: Namespace) -> Result<Vec<LimitUsage>> {
        self.reader
            .run(move |session| Ok(session.rules(&namespace, |rules| rules.limit_usage())?.unwrap_or_default()))
            .await
    }

    async fn held_back(&self, namespace: Namespace, ids: Vec<JobId>) -> Result<Vec<JobId>> {
        self.reader
            .run(move |session| Ok(session.rules(&namespace, |rules| rules.held_back_jobs(&ids))?.unwrap_or_default()))
            .await
    }

    async fn awaits_limits(&self, claim: Claim) -> Result<bool> {
        self.reader
            .run(move |session| Ok(session.rules(&claim.namespace, |rules| rules.awaits_limits(&claim))? == Some(true)))
            .await
    }

    async fn demand(&self, queues: Vec<Namespace>) -> Result<Vec<u64>> {
        let mut demand = Vec::with_capacity(queues.len());
        // One call for each queue, so that other reads get a turn.
        for queue in queues {
            demand.push(
                self.reader.run(move |session| session.rules(&queue, |rules| rules.demand())).await?.unwrap_or(0),
            );
        }
        Ok(demand)
    }

    async fn hold_limit(&self, namespace: Namespace, key: String, until: Option<Timestamp>) -> Result<()> {
        self.change(namespace, move |rules| rules.hold_limit(&key, until)).await
    }

    async fn delete_queue(&self, namespace: Namespace, force: bool) -> Result<()> {
        self.write(move |session| admin::delete_queue(session, &namespace, force)).await
    }

    async fn append_log(&self, id: JobId, text: String) -> Result<()> {
        self.writer.run(move |session| logs::append(session, &id, &text)).await
    }

    async fn read_log(&self, id: JobId, offset: u64) -> Result<String> {
        let job = id.clone();
        self.log_files
            .read(&id, offset, |offset| self.reader.run(move |session| logs::read(session, &job, offset)))
            .await
    }

    async fn logged_jobs(&self, namespace: Namespace) -> Result<Vec<JobId>> {
        let queue = namespace.clone();
        let stored = self.reader.run(move |session| logs::jobs(session, &queue)).await?;
        self.log_files.add_jobs(self, &namespace, stored).await
    }

    async fn records(&self, kind: String, key: Option<String>) -> Result<Vec<Record>> {
        let now = self.environment.clock.now();
        self.reader.run(move |session| records::list(session.db, &kind, key.as_deref(), now)).await
    }

    async fn record_page(&self, query: RecordQuery) -> Result<Vec<Record>> {
        let now = self.environment.clock.now();
        self.reader.run(move |session| records::page(session.db, &query, now)).await
    }

    async fn swap_record(&self, expected: Option<Json>, record: Record) -> Result<bool> {
        let now = self.environment.clock.now();
        self.write(move |session| records::swap(session.db, expected.as_ref(), &record, now)).await
    }

    async fn exchange_once(&self, wave: Wave, claim: Claim, key: String) -> Result<claim::Exchanged> {
        let wave = Some(wave).filter(|wave| !wave.settlements.is_empty());
        self.exchange_with(wave, claim, ClaimOptions::new(Some(key), false)).await
    }

    async fn exchange_with(&self, wave: Option<Wave>, claim: Claim, options: ClaimOptions) -> Result<claim::Exchanged> {
        self.exchange_jobs(wave, claim, options).await
    }

    async fn key_records(&self, namespace: Namespace, keys: Vec<Label>) -> Result<Vec<Option<KeyRecord>>> {
        self.reader.run(move |session| existing(session, &namespace, |rules| rules.key_records(&keys))).await
    }

    async fn newest_by_key(
        &self,
        namespace: Namespace,
        keys: Vec<(Label, Option<u64>)>,
    ) -> Result<Vec<Option<Identity>>> {
        self.reader.run(move |session| list::newest_by_key(session, &namespace, &keys)).await
    }

    async fn keys_after(&self, namespace: Namespace, after: String, limit: usize) -> Result<Vec<Label>> {
        self.reader.run(move |session| list::keys_after(session, &namespace, &after, limit)).await
    }

    async fn apply_retention(&self, namespace: Namespace, ids: Vec<JobId>) -> Result<()> {
        self.change(namespace, move |rules| rules.apply_retention(&ids)).await
    }

    async fn outline(&self, id: JobId) -> Result<Found> {
        self.reader.run(move |session| list::Indexes(session).job(&id, true)).await
    }

    async fn policies(&self, queues: Vec<Namespace>) -> Result<Vec<QueueConfig>> {
        self.reader.run(move |session| session.policies(&queues)).await
    }

    async fn oldest_ready(&self, queues: Vec<Namespace>, limit: usize) -> Result<Vec<Found>> {
        self.reader.run(move |session| list::Indexes(session).oldest_ready(queues, limit)).await
    }

    async fn due_queues(&self) -> Result<Vec<Result<Namespace>>> {
        let now = self.environment.clock.now();
        self.reader.run(move |session| maintenance::due_queues(session.db, now)).await
    }

    async fn wipe_deleted(&self) -> Result<()> {
        on_own_thread("wipe", self.path.clone(), wipe::wipe).await
    }

    async fn purge(&self) -> Result<bool> {
        let now = self.environment.clock.now();
        let has_any = self.reader.run(move |session| maintenance::needs_purge(session.db, now)).await?;
        Ok(has_any
            && self
                .write(move |session| Ok(maintenance::purge(session)? | attachments::purge(session.db, now)?))
                .await?)
    }

    async fn write_file(&self, write: FileWrite) -> Result<Attachment> {
        let place = self.path.display().to_string();
        self.writer.run(move |session| attachments::write(session, &write, &place)).await
    }

    async fn attachments(&self, id: JobId) -> Result<Vec<Attachment>> {
        self.reader.run(move |session| attachments::of_job(session, &id)).await
    }

    async fn attachment_chunk(&self, id: JobId, file: AttachmentId, nth: u32) -> Result<Vec<u8>> {
        self.reader.run(move |session| attachments::chunk(session, &id, &file, nth)).await
    }

    async fn upload_chunk(&self, file: AttachmentId, nth: u32) -> Result<Vec<u8>> {
        self.reader.run(move |session| attachments::upload_chunk(session.db, &file, nth)).await
    }

    async fn jobs_with_attachments(&self, namespace: Namespace) -> Result<Vec<JobId>> {
        self.reader.run(move |session| attachments::jobs(session.db, &namespace)).await
    }

    async fn check_writable(&self) -> Result<()> {
        // Use two commits, because SQLite does not write pages that are freed in the same transaction.
        let probe = Record::new("probe", "", &" ".repeat(filesystem::PROBE_BYTES))?.expiring(acta_core::Timestamp::MIN);
        self.write(move |session| records::put(session.db, &probe)).await?;
        self.write(|session| session.db.execute(statement!("remove_expired_records"), [0]).map(drop)).await
    }

    async fn format(&self) -> Result<Format> {
        self.reader.run(|session| migrate::format(session.db)).await
    }

    async fn finalize(&self) -> Result<()> {
        self.write(admin::finalize).await
    }

    async fn amend(&self, amendments: Amendments) -> Result<Vec<Result<Operated>>> {
        let answers = self.operate_on(&Bulk::Amend(amendments.clone())).await?;
        self.log_files.erase(&amendments, &answers).await;
        Ok(answers)
    }

    async fn failures(&self, queues: Vec<Namespace>, after: Option<u64>) -> Result<FailurePage> {
        self.reader.run(move |session| crate::search::failures(&mut list::Indexes(session), &queues, after)).await
    }

    async fn handled_counts(&self, queues: Vec<Namespace>) -> Result<Vec<u64>> {
        self.reader.run(move |session| queues.iter().map(|queue| stats::handled_count(session, queue)).collect()).await
    }

    async fn trends(&self, only: Option<Namespace>, minutes: usize) -> Result<Vec<Trend>> {
        let now = self.environment.clock.now();
        self.reader.run(move |session| stats::trends(session, only, minutes, now)).await
    }

    async fn spawn(&self, spawn: Spawn) -> Result<Spawned> {
        self.write(move |session| links::spawn(session, &spawn)).await
    }

    async fn links(&self, query: LinkQuery) -> Result<LinkPage> {
        self.reader.run(move |session| links::page(session, &query)).await
    }

    async fn child_counts(&self, id: JobId, first: Option<u64>) -> Result<ChildCounts> {
        self.reader.run(move |session| links::child_counts(session, &id, first)).await
    }

    async fn notified_queues(&self) -> Result<Vec<Namespace>> {
        self.reader.run(links::notified_queues).await
    }

    async fn cancelled_dependents(&self) -> Result<Vec<(Namespace, JobId)>> {
        self.reader.run(links::cancelled_dependents).await
    }

    fn is_parallel(&self) -> bool {
        false
    }
}
