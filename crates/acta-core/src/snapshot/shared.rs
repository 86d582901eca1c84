//! Implements [`Store`] for backends that serialise access to whole namespaces.

use std::future::Future;
use std::path::PathBuf;

use async_trait::async_trait;

use super::{SnapshotBackend, SnapshotStore};
use crate::interface::{
    Amendments, Beat, Claim, ClaimAnswer, ClaimOptions, Define, Delivered, Enqueued, ExportChunk, Finding, Found,
    Heartbeats, Hold, JobBatch, JobQuery, LaneFilter, Life, LifeParts, LinkPage, LinkQuery, Mark, Operated, Operation,
    Overview, Page, QueueFilter, Record, Report, Reported, SettleAnswer, Spawn, Spawned, Store, Wave,
};
use crate::model::{
    ChildCounts, Diagnosis, Entry, Identity, JobSpec, KeyRecord, LaneView, LimitUsage, Period, QueueConfig, Trend,
};
use crate::value::{Format, JobId, Json, Label, Namespace, Result, Timestamp};

/// The access that an operation needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Read-only access.
    Look,
    /// Exclusive write access.
    Change,
}

/// Serialises concurrent callers' access to a backend. Every implementor is a [`Store`].
pub trait Shared: Send + Sync {
    /// The storage backend.
    type Keeper: SnapshotBackend + 'static;

    /// Runs one operation.
    fn run<T: Send + 'static>(
        &self,
        access: Access,
        operation: impl FnOnce(&mut SnapshotStore<Self::Keeper>) -> Result<T> + Send + 'static,
    ) -> impl Future<Output = Result<T>> + Send;

    /// [`Store::changed`].
    fn changed(&self, namespace: Namespace, seen: Option<u64>) -> impl Future<Output = Result<u64>> + Send;
}

/// Runs a write, unless this release is no longer admitted. Calls for jobs that are already claimed skip this check.
async fn change<S: Shared, T: Send + 'static>(
    shared: &S,
    operation: impl FnOnce(&mut SnapshotStore<S::Keeper>) -> Result<T> + Send + 'static,
) -> Result<T> {
    let checked = |store: &mut SnapshotStore<S::Keeper>| {
        let format = store.keeper.view_common()?.format;
        format.check_admitted(store.keeper.place())?;
        store.finish_spawns()?;
        operation(store)
    };
    shared.run(Access::Change, checked).await
}

async fn read<S: Shared, T: Send + 'static>(
    shared: &S,
    query: impl FnOnce(&mut SnapshotStore<S::Keeper>) -> Result<T> + Send + 'static,
) -> Result<T> {
    shared.run(Access::Look, query).await
}

#[expect(clippy::redundant_closure_for_method_calls, reason = "a bare method is not general enough in its lifetimes")]
#[async_trait]
impl<S: Shared> Store for S {
    async fn claim(&self, claim: Claim) -> Result<ClaimAnswer> {
        change(self, move |store| store.claim(&claim)).await
    }

    async fn settle(&self, wave: Wave) -> Result<Vec<Result<SettleAnswer>>> {
        self.run(Access::Change, move |store| store.settle(&wave)).await
    }

    async fn exchange(&self, wave: Wave, claim: Claim) -> Result<(Vec<Result<SettleAnswer>>, ClaimAnswer)> {
        change(self, move |store| store.exchange(&wave, &claim)).await
    }

    async fn heartbeat(&self, beats: Heartbeats) -> Result<Vec<Result<Beat>>> {
        self.run(Access::Change, move |store| store.heartbeat(&beats)).await
    }

    async fn report(&self, report: Report, ran: Option<Period>) -> Result<Reported> {
        self.run(Access::Change, move |store| store.report(&report, ran)).await
    }

    async fn operate(&self, operation: Operation) -> Result<Vec<Result<Operated>>> {
        change(self, move |store| store.operate(&operation)).await
    }

    async fn hold(&self, hold: Hold) -> Result<()> {
        change(self, move |store| store.hold(&hold)).await
    }

    async fn recover(&self, namespace: Namespace) -> Result<usize> {
        change(self, move |store| store.recover(&namespace)).await
    }

    async fn recover_with(&self, namespace: Namespace, contact: crate::interface::Contact) -> Result<usize> {
        change(self, move |store| store.recover_with(&namespace, &contact)).await
    }

    async fn prune(&self, namespace: Namespace, limit: usize) -> Result<(usize, usize)> {
        change(self, move |store| store.prune(&namespace, limit)).await
    }

    async fn define(&self, define: Define) -> Result<()> {
        change(self, move |store| store.define(define)).await
    }
    async fn changed(&self, namespace: Namespace, seen: Option<u64>) -> Result<u64> {
        Shared::changed(self, namespace, seen).await
    }

    async fn job(&self, id: JobId) -> Result<Found> {
        read(self, move |store| store.job(&id)).await
    }

    async fn key_holder(&self, namespace: Namespace, key: Label) -> Result<Option<JobId>> {
        read(self, move |store| store.key_holder(&namespace, &key)).await
    }

    async fn newest_by_key(&self, queue: Namespace, keys: Vec<(Label, Option<u64>)>) -> Result<Vec<Option<Identity>>> {
        read(self, move |store| store.newest_by_key(&queue, &keys)).await
    }

    async fn keys_after(&self, queue: Namespace, after: String, limit: usize) -> Result<Vec<Label>> {
        read(self, move |store| store.keys_after(&queue, &after, limit)).await
    }

    async fn history(&self, id: JobId) -> Result<Vec<Entry>> {
        read(self, move |store| store.history(&id)).await
    }

    async fn steps(&self, id: JobId) -> Result<Vec<(String, Json)>> {
        read(self, move |store| store.steps(&id)).await
    }

    async fn life(&self, id: JobId, parts: LifeParts) -> Result<Life> {
        read(self, move |store| store.life(&id, parts)).await
    }

    async fn lanes(&self, filter: LaneFilter) -> Result<Vec<LaneView>> {
        read(self, move |store| store.lanes(&filter)).await
    }

    async fn queues(&self, filter: QueueFilter) -> Result<Overview> {
        read(self, move |store| store.queues(&filter)).await
    }

    async fn export(&self, namespace: Option<Namespace>) -> Result<ExportChunk> {
        read(self, move |store| store.export(namespace.as_ref())).await
    }

    async fn import(&self, chunk: ExportChunk) -> Result<()> {
        change(self, move |store| store.import(chunk)).await
    }

    async fn mark(&self, mark: Mark) -> Result<()> {
        change(self, move |store| store.mark(&mark)).await
    }

    async fn backup(&self, path: PathBuf) -> Result<()> {
        self.run(Access::Change, move |store| store.backup(&path)).await
    }

    async fn examine(&self) -> Result<Vec<Finding>> {
        read(self, SnapshotStore::examine).await
    }

    async fn search(&self, query: JobQuery) -> Result<Page> {
        read(self, move |store| store.search(&query)).await
    }

    async fn add(&self, batch: JobBatch) -> Result<Vec<Enqueued>> {
        change(self, move |store| store.add(&batch)).await
    }

    async fn add_if(&self, batch: JobBatch, record: Record) -> Result<Vec<Enqueued>> {
        change(self, move |store| {
            let is_held = record.is_among(&store.records(&record.kind, Some(&record.key))?);
            if is_held { store.add(&batch) } else { Ok(Vec::new()) }
        })
        .await
    }

    async fn add_once(&self, namespace: Namespace, jobs: Vec<(Label, JobSpec)>) -> Result<Vec<Delivered>> {
        let has_links = jobs.iter().any(|(_, job)| !job.attributes.after.is_empty());
        change(self, move |store| store.on_linked(&namespace, (true, has_links), |rules| rules.add_once(&jobs))).await
    }

    async fn close_deliveries(&self, namespace: Namespace, keys: Vec<Label>) -> Result<Vec<Delivered>> {
        change(self, move |store| store.on_new(&namespace, |rules| rules.close_deliveries(&keys))).await
    }

    async fn policies(&self, queues: Vec<Namespace>) -> Result<Vec<QueueConfig>> {
        let common = read(self, |store| store.keeper.common()).await?;
        queues.iter().map(|queue| common.policy_of(queue)).collect()
    }

    async fn diagnose(&self, id: JobId) -> Result<Diagnosis> {
        read(self, move |store| store.diagnose(&id)).await
    }

    async fn config(&self, namespace: Namespace) -> Result<QueueConfig> {
        read(self, move |store| store.config(&namespace)).await
    }

    async fn swap_config(&self, namespace: Namespace, expected: QueueConfig, config: QueueConfig) -> Result<bool> {
        change(self, move |store| store.swap_config(&namespace, &expected, &config)).await
    }

    async fn limit_usage(&self, namespace: Namespace) -> Result<Vec<LimitUsage>> {
        read(self, move |store| store.under_limits(&namespace, |rules| rules.limit_usage())).await
    }

    async fn held_back(&self, namespace: Namespace, ids: Vec<JobId>) -> Result<Vec<JobId>> {
        read(self, move |store| store.under_limits(&namespace, |rules| rules.held_back_jobs(&ids))).await
    }

    async fn awaits_limits(&self, claim: Claim) -> Result<bool> {
        read(self, move |store| store.under_limits(&claim.namespace, |rules| rules.awaits_limits(&claim))).await
    }

    async fn demand(&self, queues: Vec<Namespace>) -> Result<Vec<u64>> {
        read(self, move |store| queues.iter().map(|queue| store.under_limits(queue, |rules| rules.demand())).collect())
            .await
    }

    async fn hold_limit(&self, namespace: Namespace, key: String, until: Option<Timestamp>) -> Result<()> {
        change(self, move |store| store.on(&namespace, |rules| rules.hold_limit(&key, until))).await
    }

    async fn delete_queue(&self, namespace: Namespace, force: bool) -> Result<()> {
        change(self, move |store| store.delete_queue(&namespace, force)).await
    }

    async fn append_log(&self, id: JobId, text: String) -> Result<()> {
        self.run(Access::Change, move |store| store.append_log(&id, &text)).await
    }

    async fn read_log(&self, id: JobId, offset: u64) -> Result<String> {
        read(self, move |store| store.read_log(&id, offset)).await
    }

    async fn logged_jobs(&self, namespace: Namespace) -> Result<Vec<JobId>> {
        read(self, move |store| store.logged_jobs(&namespace)).await
    }

    async fn records(&self, kind: String, key: Option<String>) -> Result<Vec<Record>> {
        read(self, move |store| store.records(&kind, key.as_deref())).await
    }

    async fn swap_record(&self, expected: Option<Json>, record: Record) -> Result<bool> {
        change(self, move |store| store.swap_record(expected.as_ref(), record)).await
    }

    async fn exchange_once(
        &self,
        wave: Wave,
        claim: Claim,
        key: String,
    ) -> Result<(Vec<Result<SettleAnswer>>, ClaimAnswer)> {
        self.exchange_with(Some(wave), claim, ClaimOptions::new(Some(key), false)).await
    }

    async fn exchange_with(
        &self,
        wave: Option<Wave>,
        claim: Claim,
        options: ClaimOptions,
    ) -> Result<(Vec<Result<SettleAnswer>>, ClaimAnswer)> {
        change(self, move |store| store.exchange_with(&wave.unwrap_or_else(|| claim.empty_wave()), &claim, &options))
            .await
    }

    async fn key_records(&self, namespace: Namespace, keys: Vec<Label>) -> Result<Vec<Option<KeyRecord>>> {
        read(self, move |store| {
            let queue = store.load(&namespace)?;
            store.query(queue, |rules| rules.key_records(&keys))
        })
        .await
    }

    async fn apply_retention(&self, namespace: Namespace, ids: Vec<JobId>) -> Result<()> {
        change(self, move |store| store.on(&namespace, |rules| rules.apply_retention(&ids))).await
    }

    async fn check_writable(&self) -> Result<()> {
        change(self, |store| {
            store.keeper.common()?.openness.check(store.keeper.place())?;
            store.keeper.check_writable()
        })
        .await
    }

    async fn format(&self) -> Result<Format> {
        read(self, |store| Ok(store.keeper.view_common()?.format)).await
    }

    async fn finalize(&self) -> Result<()> {
        change(self, SnapshotStore::finalize).await
    }

    async fn amend(&self, amendments: Amendments) -> Result<Vec<Result<Operated>>> {
        change(self, move |store| store.amend(&amendments)).await
    }

    async fn handled_counts(&self, queues: Vec<Namespace>) -> Result<Vec<u64>> {
        read(self, move |store| queues.iter().map(|queue| store.handled_count(queue)).collect()).await
    }

    async fn trends(&self, only: Option<Namespace>, minutes: usize) -> Result<Vec<Trend>> {
        read(self, move |store| store.trends(only, minutes)).await
    }

    async fn write_file(&self, write: crate::interface::FileWrite) -> Result<crate::value::Attachment> {
        self.run(Access::Change, move |store| store.write_file(&write)).await
    }

    async fn attachments(&self, id: JobId) -> Result<Vec<crate::value::Attachment>> {
        read(self, move |store| store.attachments(&id)).await
    }

    async fn attachment_chunk(&self, id: JobId, file: crate::value::AttachmentId, nth: u32) -> Result<Vec<u8>> {
        read(self, move |store| store.attachment_chunk(&id, &file, nth)).await
    }

    async fn upload_chunk(&self, file: crate::value::AttachmentId, nth: u32) -> Result<Vec<u8>> {
        read(self, move |store| store.upload_chunk(&file, nth)).await
    }

    async fn jobs_with_attachments(&self, namespace: Namespace) -> Result<Vec<JobId>> {
        read(self, move |store| store.jobs_with_attachments(&namespace)).await
    }

    async fn purge(&self) -> Result<bool> {
        let has_any = !read(self, SnapshotStore::decidable_files).await?.is_empty();
        Ok(has_any && change(self, SnapshotStore::purge_files).await?)
    }

    async fn spawn(&self, spawn: Spawn) -> Result<Spawned> {
        change(self, move |store| store.spawn(&spawn)).await
    }

    async fn links(&self, query: LinkQuery) -> Result<LinkPage> {
        read(self, move |store| store.links(&query)).await
    }

    async fn child_counts(&self, id: JobId, first: Option<u64>) -> Result<ChildCounts> {
        read(self, move |store| store.child_counts(&id, first)).await
    }

    async fn cancelled_dependents(&self) -> Result<Vec<(Namespace, JobId)>> {
        read(self, SnapshotStore::cancelled_dependents).await
    }

    async fn notified_queues(&self) -> Result<Vec<Namespace>> {
        read(self, SnapshotStore::notified_queues).await
    }

    fn is_parallel(&self) -> bool {
        false
    }
}
