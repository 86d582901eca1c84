//! The interface that every store implements.

#![allow(unused_variables, reason = "a default that refuses the call still names its arguments")]

use std::path::PathBuf;

use async_trait::async_trait;

use super::forward::forwardable;
use super::parts::{PartReceiver, PartSender};
use super::scan::{Sieve, Sifted};
#[allow(clippy::wildcard_imports, reason = "the calls use every type of this folder")]
use super::*;
use crate::model::{
    ChildCounts, Diagnosis, Entry, Identity, JobSpec, KeyRecord, LaneView, LimitUsage, Period, Queue, QueueConfig,
    Trend,
};
use crate::value::error::{each_if_found, if_supported};
use crate::value::{
    Attachment, AttachmentId, Error, Format, JobId, Json, Label, Namespace, Result, State, Timestamp, digest,
};

forwardable!(
    /// A durable ledger. Each operation is atomic, and durable once it returns successfully.
    ///
    /// A wrapper should forward every method. A default implementation calls other methods or fails as unsupported.
    #[async_trait]
    pub trait Store: Send + Sync {
        /// Whether concurrent calls run in parallel rather than one at a time.
        fn is_parallel(&self) -> bool;

        // Adding jobs.

        /// Adds jobs atomically, creating the queue if needed. Returns one result per job, in order.
        async fn add(&self, batch: JobBatch) -> Result<Vec<Enqueued>> {
            Err(Error::unsupported("add"))
        }

        /// Like [`Store::add`], and skips each job whose delivery key was already accepted or closed.
        ///
        /// The delivery key is also the deduplication key of a job that has none. It stays taken as long as a tombstone.
        async fn add_once(&self, namespace: Namespace, jobs: Vec<(Label, JobSpec)>) -> Result<Vec<Delivered>> {
            Err(Error::unsupported("add_once"))
        }

        /// Like [`Store::add`], and adds nothing if it is a repeat. It refuses a key that a different request has used.
        /// The default needs a second commit for the key.
        async fn add_request(&self, batch: JobBatch, key: RequestKey) -> Result<Vec<Delivered>> {
            request::record_then_add(self, batch, key).await
        }

        /// Like [`Store::add`], and adds nothing unless the ledger still holds `record`. The default checks it first.
        async fn add_if(&self, batch: JobBatch, record: Record) -> Result<Vec<Enqueued>> {
            let current = self.records(record.kind.clone(), Some(record.key.clone())).await?;
            if record.is_among(&current) { self.add(batch).await } else { Ok(Vec::new()) }
        }

        /// Keeps the deliveries with these keys from being accepted, unless they already were. Returns one result each.
        async fn close_deliveries(&self, namespace: Namespace, keys: Vec<Label>) -> Result<Vec<Delivered>> {
            Err(Error::unsupported("close_deliveries"))
        }

        /// Adds children of a claimed job and saves their ids as its step, atomically.
        async fn spawn(&self, spawn: Spawn) -> Result<Spawned> {
            Err(Error::unsupported("spawn"))
        }

        /// Uploads a file or attaches it to a job, and returns the updated attachment.
        async fn write_file(&self, write: FileWrite) -> Result<Attachment> {
            Err(Error::unsupported("attachments"))
        }

        // Working.

        /// Claims up to `count` jobs, and no more once their payloads reach 16 MiB.
        async fn claim(&self, claim: Claim) -> Result<ClaimAnswer>;

        /// Settles a batch, checking each settlement's fence separately. Returns one result each, in order.
        async fn settle(&self, wave: Wave) -> Result<Vec<Result<SettleAnswer>>>;

        /// Settles a wave and claims, in one commit. If the claim meets thousands of held-back or expired jobs, it
        /// returns empty, as deferred until now, so that it does not delay the settlements.
        async fn exchange(&self, wave: Wave, claim: Claim) -> Result<(Vec<Result<SettleAnswer>>, ClaimAnswer)>;

        /// Like [`Store::exchange`], and records the claimed jobs under `key` in the same commit. While that record
        /// exists, a repeat settles but claims nothing. The default needs a second commit for the record.
        async fn exchange_once(
            &self,
            wave: Wave,
            claim: Claim,
            key: String,
        ) -> Result<(Vec<Result<SettleAnswer>>, ClaimAnswer)> {
            receipt::exchange_then_record(self, wave, claim, key).await
        }

        /// Like [`Store::exchange`] or, without a wave, [`Store::claim`]. The default leaves every timeout to the
        /// ledger, so a dead worker's job can time out instead of losing its lease.
        async fn exchange_with(
            &self,
            wave: Option<Wave>,
            claim: Claim,
            options: ClaimOptions,
        ) -> Result<(Vec<Result<SettleAnswer>>, ClaimAnswer)> {
            match (wave, options.receipt) {
                (None, None) => Ok((Vec::new(), self.claim(claim).await?)),
                (Some(wave), None) => self.exchange(wave, claim).await,
                (wave, Some(key)) => self.exchange_once(wave.unwrap_or_else(|| claim.empty_wave()), claim, key).await,
            }
        }

        /// Tells for each of these claims whether it is worth making, and changes nothing. The default finds none idle.
        async fn outlooks(&self, claims: Vec<(Claim, ClaimOptions)>) -> Result<Vec<Outlook>> {
            let mut outlooks = Vec::with_capacity(claims.len());
            for (_, ClaimOptions { receipt: key, .. }) in claims {
                let has_receipt = key.is_some() && !self.records(receipt::KIND.into(), key).await?.is_empty();
                outlooks.push(Outlook { has_receipt, ..Outlook::default() });
            }
            Ok(outlooks)
        }

        /// Extends leases, and registers or deregisters the worker. Returns one result per lease, in order.
        async fn heartbeat(&self, beats: Heartbeats) -> Result<Vec<Result<Beat>>>;

        /// Records the start, progress or a step result of a claimed job. `ran` is when a step's function ran.
        async fn report(&self, report: Report, ran: Option<Period>) -> Result<Reported>;

        /// Appends to a job's log, up to 16 MiB. The log is pruned with the job.
        async fn append_log(&self, id: JobId, text: String) -> Result<()> {
            Err(Error::unsupported("append_log"))
        }

        /// Waits until a job in the namespace may have become claimable.
        ///
        /// With `None`, returns the current change token immediately. With a token, returns once the current one differs.
        /// Tokens are unordered and specific to one store. The call may return spuriously, does not report jobs that become
        /// due with time, and may return late if the store cannot detect changes, so callers must also poll.
        async fn changed(&self, namespace: Namespace, seen: Option<u64>) -> Result<u64>;

        // Operating.

        /// Applies an operator action to each job. Returns one result per job, in order.
        ///
        /// So that other writers get a turn, a store may commit the jobs in parts. If a later part fails, its error is
        /// the result of all remaining jobs.
        async fn operate(&self, operation: Operation) -> Result<Vec<Result<Operated>>> {
            Err(Error::unsupported("operate"))
        }

        /// Like [`Store::operate`]: corrects jobs, or marks them as handled or open.
        async fn amend(&self, amendments: Amendments) -> Result<Vec<Result<Operated>>> {
            Err(Error::unsupported("amend"))
        }

        /// Pauses or resumes a namespace or a lane.
        async fn hold(&self, hold: Hold) -> Result<()> {
            Err(Error::unsupported("hold"))
        }

        /// Registers a job definition or a queue's job defaults.
        async fn define(&self, define: Define) -> Result<()> {
            Err(Error::unsupported("define"))
        }

        /// Replaces the settings of a queue if they still equal `expected`, and returns whether it did. Creates the queue.
        ///
        /// A shared limit changes in all of its queues, which are also created if needed. The result is false too if
        /// the settings of one of those queues have changed concurrently.
        async fn swap_config(&self, namespace: Namespace, expected: QueueConfig, config: QueueConfig) -> Result<bool> {
            Err(Error::unsupported("swap_config"))
        }

        /// Lets no job of the partition `key`, which is `LIMIT:VALUE`, start before `until`. An existing hold that ends
        /// later is kept. `None` ends the hold.
        async fn hold_limit(&self, namespace: Namespace, key: String, until: Option<Timestamp>) -> Result<()> {
            Err(Error::unsupported("hold_limit"))
        }

        /// Applies the current retention to finished jobs, even if that shortens it. Other ids are ignored.
        async fn apply_retention(&self, namespace: Namespace, ids: Vec<JobId>) -> Result<()> {
            Err(Error::unsupported("apply_retention"))
        }

        /// Deletes a queue with its jobs, keys and logs. Without `force`, it fails if the queue has unfinished jobs or
        /// jobs that other queues need. The queue is gone at once, but its storage may be left to [`Store::purge`].
        async fn delete_queue(&self, namespace: Namespace, force: bool) -> Result<()> {
            Err(Error::unsupported("delete_queue"))
        }

        // Reading a job.

        /// Loads a job.
        async fn job(&self, id: JobId) -> Result<Found>;

        /// Like [`Store::job`], but the payload may be null and the output missing.
        async fn outline(&self, id: JobId) -> Result<Found> {
            self.job(id).await
        }

        /// A job's history, oldest first.
        async fn history(&self, id: JobId) -> Result<Vec<Entry>>;

        /// The saved results of a job's steps and waits.
        async fn steps(&self, id: JobId) -> Result<Vec<(String, Json)>>;

        /// The result of [`Store::steps`] for each job. A missing job has none.
        #[doc(hidden)]
        async fn journals(&self, ids: Vec<JobId>) -> Result<Vec<Vec<(String, Json)>>> {
            each_if_found(ids, |id| self.steps(id)).await
        }

        /// A job's history and steps with their times. The default finds no times.
        #[doc(hidden)]
        async fn life(&self, id: JobId, parts: LifeParts) -> Result<Life> {
            life::untimed(self, id, parts).await
        }

        /// A few of a job's steps, or `None` if the caller must read them all.
        #[doc(hidden)]
        async fn find_steps(&self, id: JobId, query: StepQuery) -> Result<Option<Vec<FoundStep>>> {
            Ok(None)
        }

        /// What has become of these transactions or savepoints in the ledger's database. Only PostgreSQL numbers them.
        #[doc(hidden)]
        async fn transactions(&self, ids: Vec<i64>) -> Result<Vec<TransactionStatus>> {
            Err(Error::invalid("transaction", "", "is not one of this ledger's database"))
        }

        /// Explains a job's state and what will change it.
        async fn diagnose(&self, id: JobId) -> Result<Diagnosis> {
            Err(Error::unsupported("diagnose"))
        }

        /// A job's log from a byte offset on.
        async fn read_log(&self, id: JobId, offset: u64) -> Result<String> {
            Err(Error::unsupported("read_log"))
        }

        /// A page of a job's dependencies, children or dependents.
        async fn links(&self, query: LinkQuery) -> Result<LinkPage> {
            Err(Error::unsupported("links"))
        }

        /// Counts a job's children, or only the `first` ones.
        async fn child_counts(&self, id: JobId, first: Option<u64>) -> Result<ChildCounts> {
            Err(Error::unsupported("child_counts"))
        }

        /// The result of [`Store::links`] for each query. A missing job gets an empty page.
        async fn link_pages(&self, queries: Vec<LinkQuery>) -> Result<Vec<LinkPage>> {
            each_if_found(queries, |query| self.links(query)).await
        }

        /// Up to `limit` jobs that a walk from this one along dependencies, dependents and children would reach,
        /// nearest first. The call saves a round trip for each job of a chain. A store may leave out any of the jobs,
        /// and the default returns none.
        async fn links_ahead(&self, id: JobId, limit: usize) -> Result<Vec<Link>> {
            Ok(Vec::new())
        }

        /// Counts the children of each job. A missing job has none.
        async fn child_counts_of(&self, ids: Vec<JobId>) -> Result<Vec<ChildCounts>> {
            each_if_found(ids, |id| self.child_counts(id, None)).await
        }

        /// A job's files: its inputs, then the results of each claim, by name.
        async fn attachments(&self, id: JobId) -> Result<Vec<Attachment>> {
            Err(Error::unsupported("attachments"))
        }

        /// A chunk of one of a job's files.
        async fn attachment_chunk(&self, id: JobId, file: AttachmentId, nth: u32) -> Result<Vec<u8>> {
            Err(Error::unsupported("attachment_chunk"))
        }

        /// A chunk of an upload, whether or not it is finished.
        async fn upload_chunk(&self, file: AttachmentId, nth: u32) -> Result<Vec<u8>> {
            Err(Error::unsupported("upload_chunk"))
        }

        // Reading queues.

        /// A page of the matching jobs.
        async fn search(&self, query: JobQuery) -> Result<Page> {
            Err(Error::unsupported("search"))
        }

        /// Like [`Store::search`], with a limit of up to 10,000. It may pass over jobs that cannot pass the sieve.
        #[doc(hidden)]
        async fn sift(&self, query: JobQuery, sieve: Sieve) -> Result<Sifted> {
            let size = query.page_size();
            self.search(query.limit(size)).await.map(Sifted::from)
        }

        /// The job that owns a deduplication key, unless it has been pruned.
        async fn key_holder(&self, namespace: Namespace, key: Label) -> Result<Option<JobId>>;

        /// The owner of each deduplication key, pruned or not. The default finds only owners that still exist.
        async fn key_records(&self, namespace: Namespace, keys: Vec<Label>) -> Result<Vec<Option<KeyRecord>>> {
            let mut records = vec![None; keys.len()];
            for (key, record) in keys.into_iter().zip(&mut records) {
                if let Some(id) = self.key_holder(namespace.clone(), key).await? {
                    let job = self.job(id.clone()).await?.job;
                    let digest = digest(&job.identity.payload);
                    *record = Some(KeyRecord { id, state: job.standing.state, digest, expires_at: None });
                }
            }
            Ok(records)
        }

        /// For each key, the newest job that has it as its `key` and, if a row is given, is older than that row. The
        /// payloads may be null. The default makes one search for each.
        async fn newest_by_key(
            &self,
            namespace: Namespace,
            keys: Vec<(Label, Option<u64>)>,
        ) -> Result<Vec<Option<Identity>>> {
            let mut jobs = Vec::with_capacity(keys.len());
            for (key, before) in keys {
                let page = self.search(JobQuery::newest_by_key(&namespace, &key, before)).await?;
                jobs.push(page.jobs.into_iter().next().map(|found| found.job.identity));
            }
            Ok(jobs)
        }

        /// The first `limit` of a queue's keys and deduplication keys that come after `after`, in byte order. The default
        /// reads the whole queue.
        async fn keys_after(&self, namespace: Namespace, after: String, limit: usize) -> Result<Vec<Label>> {
            let keys = keys::by_reading(self, namespace).await?.into_iter();
            Ok(keys.filter(|key| key.as_str() > after.as_str()).take(limit).collect())
        }

        /// A page of the open failures in these queues. `after` is the `next` of the previous page.
        async fn failures(&self, queues: Vec<Namespace>, after: Option<u64>) -> Result<FailurePage> {
            failures::by_search(self, &queues, after).await
        }

        /// Up to `limit` of the oldest ready jobs of each of these queues, as from [`Store::outline`].
        async fn oldest_ready(&self, queues: Vec<Namespace>, limit: usize) -> Result<Vec<Found>> {
            let mut jobs = Vec::new();
            for queue in &queues {
                let query = JobQuery::new().queue(queue).state(State::Ready).oldest_first().limit(limit);
                match self.search(query.without_payloads()).await {
                    Err(error) if error.is_not_found() => {}
                    page => jobs.extend(page?.jobs),
                }
            }
            Ok(jobs)
        }

        /// The lanes of a namespace that have live members or are paused, by name.
        async fn lanes(&self, filter: LaneFilter) -> Result<Vec<LaneView>>;

        /// Namespaces with their job counts and activity.
        async fn queues(&self, filter: QueueFilter) -> Result<Overview>;

        /// Whether each of these queues exists, with exactly this name.
        async fn existing(&self, queues: Vec<Namespace>) -> Result<Vec<bool>> {
            let mut existing = Vec::with_capacity(queues.len());
            for queue in queues {
                existing.push(match self.queues(QueueFilter { namespace: Some(queue), activity: None }).await {
                    Err(Error::CaseDiffers { .. } | Error::Forbidden { .. }) => false,
                    found => !found?.queues.is_empty(),
                });
            }
            Ok(existing)
        }

        /// The settings of a queue; the defaults if the queue does not exist.
        async fn config(&self, namespace: Namespace) -> Result<QueueConfig> {
            Err(Error::unsupported("config"))
        }

        /// [`Store::config`] for each of these queues, in order, without the lease and the retention.
        async fn policies(&self, queues: Vec<Namespace>) -> Result<Vec<QueueConfig>> {
            Err(Error::unsupported("policies"))
        }

        /// The partitions of a queue's limits that have running jobs or recent starts.
        async fn limit_usage(&self, namespace: Namespace) -> Result<Vec<LimitUsage>> {
            Err(Error::unsupported("limit_usage"))
        }

        /// Whether the queue has jobs that this claim could take but for its limits. It stays true if a limit gains
        /// room just after an empty claim. The default tells only whether a limit is reached.
        async fn awaits_limits(&self, claim: Claim) -> Result<bool> {
            Ok(if_supported(self.limit_usage(claim.namespace).await)?.iter().any(LimitUsage::is_blocking))
        }

        /// Those of these claimed jobs that their holder could not claim now, because of a pause, the breaker, a held
        /// limit or a job that must run alone. The default finds none.
        async fn held_back(&self, namespace: Namespace, ids: Vec<JobId>) -> Result<Vec<JobId>> {
            Ok(Vec::new())
        }

        /// For each of these queues, in order: its running jobs, and up to 10,000 more that could start now, given
        /// pauses, lanes, limits and the breaker. Due jobs and expired leases count. If none could start, jobs that a
        /// claim would end count as one, unless the queue is paused. A missing queue has none.
        async fn demand(&self, queues: Vec<Namespace>) -> Result<Vec<u64>> {
            Err(Error::unsupported("demand"))
        }

        /// The number of failures that are marked as handled in each of these queues, in order.
        async fn handled_counts(&self, queues: Vec<Namespace>) -> Result<Vec<u64>> {
            failures::count_handled(self, &queues).await
        }

        /// The last `minutes` of one queue or of all, up to one day. The default has no [`Measures`](crate::trend::Measures).
        async fn trends(&self, only: Option<Namespace>, minutes: usize) -> Result<Vec<Trend>> {
            let Overview { queues, activity, .. } =
                self.queues(QueueFilter { namespace: only, activity: Some(minutes) }).await?;
            let trend = |(queue, jobs): (Queue, _)| {
                let activity = activity.get(&queue.namespace)?;
                Some(Trend::new(queue.namespace, activity.at, &jobs, &activity.minutes, [].into()))
            };
            Ok(queues.into_iter().filter_map(trend).collect())
        }

        // Records.

        /// The records of a kind in key order, or only the one with `key`.
        async fn records(&self, kind: String, key: Option<String>) -> Result<Vec<Record>> {
            Err(Error::unsupported("records"))
        }

        /// A page of records. The default reads all of the kind.
        async fn record_page(&self, query: RecordQuery) -> Result<Vec<Record>> {
            Ok(query.select(self.records(query.kind.name().into(), None).await?))
        }

        /// Writes a record if its current value is `expected` (`None`: absent), and returns whether it did.
        async fn swap_record(&self, expected: Option<Json>, record: Record) -> Result<bool> {
            Err(Error::unsupported("swap_record"))
        }

        // Maintenance.

        /// Processes due jobs, expired leases and the ends of related jobs, without claiming. Returns the number of jobs changed.
        async fn recover(&self, namespace: Namespace) -> Result<usize> {
            Err(Error::unsupported("recover"))
        }

        /// Like [`Store::recover`], but leaves their jobs to the workers that an outage may have silenced.
        #[doc(hidden)]
        async fn recover_with(&self, namespace: Namespace, contact: Contact) -> Result<usize> {
            self.recover(namespace).await
        }

        /// Deletes up to `limit` finished jobs past their retention and up to `limit` expired tombstones, and returns
        /// the numbers of jobs and of freed keys. Also prunes throughput buckets and workers older than a day.
        async fn prune(&self, namespace: Namespace, limit: usize) -> Result<(usize, usize)> {
            Err(Error::unsupported("prune"))
        }

        /// Frees some storage of deleted queues, and of files that belong to no job. Returns whether more may remain.
        async fn purge(&self) -> Result<bool> {
            Ok(false)
        }

        /// Removes the remains of deleted data from the store's files, as far as the store controls them.
        async fn wipe_deleted(&self) -> Result<()> {
            Ok(())
        }

        /// The queues in which [`Store::recover`] or [`Store::prune`] may have work, and an error for each that cannot
        /// be read. The store also does its ledger-wide maintenance here. The default lists all queues.
        async fn due_queues(&self) -> Result<Vec<Result<Namespace>>> {
            let Overview { queues, unreadable, .. } = self.queues(QueueFilter::default()).await?;
            Ok(unreadable
                .into_iter()
                .map(Err)
                .chain(queues.into_iter().map(|(queue, _)| Ok(queue.namespace)))
                .collect())
        }

        /// Like [`Store::due_queues`], for these queues only. The default lists them all.
        async fn due_among(&self, queues: Vec<Namespace>) -> Result<Vec<Namespace>> {
            Ok(queues)
        }

        /// The queues in which [`Store::recover`] has jobs to check because a related job has changed.
        async fn notified_queues(&self) -> Result<Vec<Namespace>> {
            Err(Error::unsupported("notified_queues"))
        }

        /// The oldest 1,000 jobs that were cancelled because of a failed dependency that has since been restarted.
        async fn cancelled_dependents(&self) -> Result<Vec<(Namespace, JobId)>> {
            Err(Error::unsupported("cancelled_dependents"))
        }

        // The whole ledger.

        /// The ledger's format. It can be read even if this release is no longer admitted.
        async fn format(&self) -> Result<Format> {
            Err(Error::unsupported("format"))
        }

        /// Stops admitting releases older than this one. After it returns, they can only finish their claimed jobs.
        async fn finalize(&self) -> Result<()> {
            Err(Error::unsupported("finalize"))
        }

        /// The time on the database's clock, if the store uses that clock instead of this machine's.
        async fn database_time(&self) -> Result<Option<Timestamp>> {
            Ok(None)
        }

        /// Makes a test write that leaves no data behind. It fails if the storage is full, read-only or closed.
        async fn check_writable(&self) -> Result<()> {
            self.swap_record(None, Record::new("probe", "", &())?.expiring(Timestamp::MIN)).await.map(drop)
        }

        /// Checks the underlying storage for problems.
        async fn examine(&self) -> Result<Vec<Finding>> {
            Err(Error::unsupported("examine"))
        }

        /// Writes a snapshot of the ledger to `path`, which must not exist. The ledger can stay in use.
        async fn backup(&self, path: PathBuf) -> Result<()> {
            Err(Error::unsupported("backup"))
        }

        /// Exports a namespace, or only the ledger-wide data if none is given.
        async fn export(&self, namespace: Option<Namespace>) -> Result<ExportChunk> {
            Err(Error::unsupported("export"))
        }

        /// Streams one snapshot of a queue. The default sends it as a single part.
        async fn export_parts(&self, namespace: Namespace, parts: PartSender) -> Result<()> {
            let contents = self.export(Some(namespace)).await?.contents.ok_or_else(parts::interrupted)?;
            parts.send(Some(contents)).await?;
            parts.send(None).await
        }

        /// Imports one part of a copy atomically. A part that already exists is left unchanged.
        async fn import(&self, chunk: ExportChunk) -> Result<()> {
            Err(Error::unsupported("import"))
        }

        /// Like [`Store::import`], from a stream. The default collects it in memory.
        async fn import_parts(&self, common: Common, parts: PartReceiver) -> Result<()> {
            self.import(ExportChunk { common, contents: Some(parts.collect().await?) }).await
        }

        /// Moves the ledger to another phase of a copy.
        async fn mark(&self, mark: Mark) -> Result<()> {
            Err(Error::unsupported("mark"))
        }

        /// The jobs of a queue that have a log.
        async fn logged_jobs(&self, namespace: Namespace) -> Result<Vec<JobId>> {
            Err(Error::unsupported("logged_jobs"))
        }

        /// The jobs of a queue that have files.
        async fn jobs_with_attachments(&self, namespace: Namespace) -> Result<Vec<JobId>> {
            Err(Error::unsupported("jobs_with_attachments"))
        }
    }
);
