//! A wrapper that adds spans and metrics to any store.

use std::collections::BTreeMap;
use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use acta_core::QueueConfig;
use acta_core::explain::{Diagnosis, Explanation, LaneView};
use acta_core::history::Entry;
use acta_core::job::FailureKind;
use acta_core::limit::LimitUsage;
use acta_core::memory::Common;
use acta_core::rows::KeyRecord;
use acta_core::store::{
    Amendments, Beat, Claim, ClaimAnswer, ClaimOutcome, Define, Deliver, Delivered, Enqueue, Enqueued, ExportChunk,
    FailurePage, Finding, Found, Heartbeats, Hold, JobBatch, JobFilter, JobQuery, JobSpec, LaneFilter, Mark, Operated,
    Operation, Outcome, Overview, Page, PartReceiver, PartSender, QueueFilter, Record, RecordQuery, Report,
    SettleAnswer, Wave,
};
use acta_core::trend::Trend;
use acta_core::workflow::{ChildCounts, LinkPage, LinkQuery, Spawn, Spawned};
use acta_core::{Error, JobId, Json, Label, Namespace, Result, Store, Timestamp};
use async_trait::async_trait;
use tracing::Instrument as _;

/// A store whose calls are counted, timed and traced.
///
/// Every call has a debug-level span named `acta` with `verb` and `namespace` fields. A failed call also emits an event
/// with a `fault` field. These metrics go to the application's recorder:
///
/// | metric | kind | labels |
/// | --- | --- | --- |
/// | `acta_calls_total` | counter | `verb` |
/// | `acta_call_errors_total` | counter | `verb` |
/// | `acta_call_failures_total` | counter | `verb` |
/// | `acta_call_seconds` | histogram | `verb` |
/// | `acta_jobs_enqueued_total` | counter | `namespace`, `queue` |
/// | `acta_jobs_claimed_total` | counter | `namespace`, `queue` |
/// | `acta_jobs_settled_total` | counter | `namespace`, `queue`, `outcome` |
///
/// Errors include refused requests, such as one for an unknown job. Failures are only those of the ledger itself.
/// Waiting for changes ([`Store::changed`]) is not counted.
pub struct Observed {
    store: Arc<dyn Store>,
}

impl std::fmt::Debug for Observed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Observed").finish_non_exhaustive()
    }
}

impl Observed {
    /// Observes the calls of a store. Install the recorder first, so that it gets the metrics' descriptions.
    pub fn over(store: Arc<dyn Store>) -> Self {
        describe_metrics();
        Self { store }
    }
}

fn describe_metrics() {
    for (name, description) in [
        ("acta_calls_total", "Calls to the ledger."),
        ("acta_call_errors_total", "Calls that were refused or failed."),
        ("acta_call_failures_total", "Calls that failed because the ledger was unavailable, locked or unreadable."),
        ("acta_jobs_enqueued_total", "Jobs that this process added."),
        ("acta_jobs_claimed_total", "Jobs that this process claimed."),
        ("acta_jobs_settled_total", "Claims that this process settled."),
        ("acta_results_dropped_total", "Results that could not be settled."),
        ("acta_outbox_delivered_total", "Outbox rows that this process delivered."),
        ("acta_outbox_quarantined_total", "Outbox rows that this process quarantined."),
    ] {
        metrics::describe_counter!(name, description);
    }
    metrics::describe_histogram!("acta_call_seconds", "Duration of calls to the ledger.");
}

/// Runs a call inside a span and records its metrics.
async fn call<T>(
    verb: &'static str,
    namespace: Option<&Namespace>,
    call: impl Future<Output = Result<T>> + Send,
) -> Result<T> {
    let span = tracing::debug_span!("acta", verb, namespace = namespace.map(tracing::field::display));
    let start = Instant::now();
    let answer = call.instrument(span.clone()).await;
    metrics::counter!("acta_calls_total", "verb" => verb).increment(1);
    metrics::histogram!("acta_call_seconds", "verb" => verb).record(start.elapsed());
    if let Err(fault) = &answer {
        // Workers poll their queue before its first job creates it.
        if !matches!((verb, fault), ("recover" | "heartbeat", Error::NotFound { what: "queue", .. })) {
            metrics::counter!("acta_call_errors_total", "verb" => verb).increment(1);
        }
        if !fault.is_job_specific() {
            metrics::counter!("acta_call_failures_total", "verb" => verb).increment(1);
        }
        span.in_scope(|| tracing::debug!(%fault, "refused or failed"));
    }
    answer
}

/// The labels of a queue. Kubernetes scrapes overwrite `namespace`.
pub(crate) fn labels(queue: &Namespace) -> Vec<(&'static str, String)> {
    vec![("namespace", queue.to_string()), ("queue", queue.path())]
}

fn count_enqueued(namespace: &Namespace, created: usize) {
    metrics::counter!("acta_jobs_enqueued_total", &labels(namespace)).increment(created as u64);
}

async fn added(queue: &Namespace, add: impl Future<Output = Result<Vec<Enqueued>>> + Send) -> Result<Vec<Enqueued>> {
    let results = call("enqueue", Some(queue), add).await?;
    count_enqueued(queue, results.iter().filter(|result| result.created).count());
    Ok(results)
}

async fn delivered(
    queue: &Namespace,
    deliver: impl Future<Output = Result<Vec<Delivered>>> + Send,
) -> Result<Vec<Delivered>> {
    let results = call("deliver", Some(queue), deliver).await?;
    count_enqueued(
        queue,
        results.iter().filter(|result| matches!(result, Delivered::Now { created: true, .. })).count(),
    );
    Ok(results)
}

/// The `outcome` label of a settlement.
fn outcome_label(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::Succeeded(_) => "succeeded",
        Outcome::Failed(failure) if failure.kind == FailureKind::Business => "business-exception",
        Outcome::Failed(_) => "system-exception",
        Outcome::Wait { .. } => "wait",
        Outcome::Snooze(_) => "snooze",
        Outcome::Release => "release",
        Outcome::Cancelled => "cancelled",
    }
}

fn outcome_labels(wave: &Wave) -> Vec<&'static str> {
    wave.settlements.iter().map(|settlement| outcome_label(&settlement.outcome)).collect()
}

fn count_settled(namespace: &Namespace, labels: &[&'static str], answers: &[Result<SettleAnswer>]) {
    let mut counts: BTreeMap<&'static str, u64> = BTreeMap::new();
    for (label, _) in labels.iter().zip(answers).filter(|(_, answer)| answer.is_ok()) {
        *counts.entry(label).or_default() += 1;
    }
    for (label, count) in counts {
        let tags = [self::labels(namespace), vec![("outcome", label.to_owned())]].concat();
        metrics::counter!("acta_jobs_settled_total", &tags).increment(count);
    }
}

fn count_claimed(namespace: &Namespace, answer: &ClaimAnswer) {
    if let ClaimOutcome::Claimed(jobs) = &answer.outcome {
        let counter = metrics::counter!("acta_jobs_claimed_total", &labels(namespace));
        counter.increment(jobs.len() as u64);
    }
}

#[async_trait]
impl Store for Observed {
    async fn enqueue(&self, enqueue: Enqueue) -> Result<Vec<Enqueued>> {
        let namespace = enqueue.namespace.clone();
        added(&namespace, self.store.enqueue(enqueue)).await
    }

    async fn deliver(&self, deliver: Deliver) -> Result<Vec<Delivered>> {
        let namespace = deliver.namespace.clone();
        delivered(&namespace, self.store.deliver(deliver)).await
    }

    async fn claim(&self, claim: Claim) -> Result<ClaimAnswer> {
        let namespace = claim.namespace.clone();
        let answer = call("claim", Some(&namespace), self.store.claim(claim)).await?;
        count_claimed(&namespace, &answer);
        Ok(answer)
    }

    async fn settle(&self, wave: Wave) -> Result<Vec<Result<SettleAnswer>>> {
        let (namespace, labels) = (wave.namespace.clone(), outcome_labels(&wave));
        let answers = call("settle", Some(&namespace), self.store.settle(wave)).await?;
        count_settled(&namespace, &labels, &answers);
        Ok(answers)
    }

    async fn exchange(&self, wave: Wave, claim: Claim) -> Result<(Vec<Result<SettleAnswer>>, ClaimAnswer)> {
        let (namespace, labels) = (wave.namespace.clone(), outcome_labels(&wave));
        let verb = if labels.is_empty() { "claim" } else { "exchange" };
        let (answers, answer) = call(verb, Some(&namespace), self.store.exchange(wave, claim)).await?;
        count_settled(&namespace, &labels, &answers);
        count_claimed(&namespace, &answer);
        Ok((answers, answer))
    }

    async fn heartbeat(&self, beats: Heartbeats) -> Result<Vec<Result<Beat>>> {
        let namespace = beats.namespace.clone();
        call("heartbeat", Some(&namespace), self.store.heartbeat(beats)).await
    }

    async fn report(&self, report: Report) -> Result<()> {
        let namespace = report.namespace.clone();
        call("report", Some(&namespace), self.store.report(report)).await
    }

    async fn operate(&self, operation: Operation) -> Result<Vec<Result<Operated>>> {
        let namespace = operation.namespace.clone();
        call("operate", Some(&namespace), self.store.operate(operation)).await
    }

    async fn hold(&self, hold: Hold) -> Result<()> {
        let namespace = hold.namespace.clone();
        call("hold", Some(&namespace), self.store.hold(hold)).await
    }

    async fn recover(&self, namespace: Namespace) -> Result<usize> {
        call("recover", Some(&namespace.clone()), self.store.recover(namespace)).await
    }

    async fn prune(&self, namespace: Namespace, limit: usize) -> Result<(usize, usize)> {
        call("prune", Some(&namespace.clone()), self.store.prune(namespace, limit)).await
    }

    async fn define(&self, define: Define) -> Result<()> {
        call("define", None, self.store.define(define)).await
    }

    async fn changed(&self, namespace: Namespace, seen: Option<u64>) -> Result<u64> {
        self.store.changed(namespace, seen).await
    }

    async fn job(&self, id: JobId) -> Result<Found> {
        call("job", None, self.store.job(id)).await
    }

    async fn key_holder(&self, namespace: Namespace, key: Label) -> Result<Option<JobId>> {
        call("key_holder", Some(&namespace.clone()), self.store.key_holder(namespace, key)).await
    }

    async fn jobs(&self, filter: JobFilter) -> Result<Page> {
        call("jobs", None, self.store.jobs(filter)).await
    }

    async fn history(&self, id: JobId) -> Result<Vec<Entry>> {
        call("history", None, self.store.history(id)).await
    }

    async fn steps(&self, id: JobId) -> Result<Vec<(String, Json)>> {
        call("steps", None, self.store.steps(id)).await
    }

    async fn explain(&self, id: JobId) -> Result<Explanation> {
        call("explain", None, self.store.explain(id)).await
    }

    async fn lanes(&self, filter: LaneFilter) -> Result<Vec<LaneView>> {
        let namespace = filter.namespace.clone();
        call("lanes", Some(&namespace), self.store.lanes(filter)).await
    }

    async fn queues(&self, filter: QueueFilter) -> Result<Overview> {
        call("queues", None, self.store.queues(filter)).await
    }

    async fn export(&self, namespace: Option<Namespace>) -> Result<ExportChunk> {
        call("export", namespace.clone().as_ref(), self.store.export(namespace)).await
    }

    async fn import(&self, parcel: ExportChunk) -> Result<()> {
        call("import", None, self.store.import(parcel)).await
    }

    async fn export_parts(&self, namespace: Namespace, parts: PartSender) -> Result<()> {
        call("export", None, self.store.export_parts(namespace, parts)).await
    }

    async fn import_parts(&self, common: Common, parts: PartReceiver) -> Result<()> {
        call("import", None, self.store.import_parts(common, parts)).await
    }

    async fn mark(&self, mark: Mark) -> Result<()> {
        call("mark", None, self.store.mark(mark)).await
    }

    async fn backup(&self, path: PathBuf) -> Result<()> {
        call("backup", None, self.store.backup(path)).await
    }

    async fn examine(&self) -> Result<Vec<Finding>> {
        call("examine", None, self.store.examine()).await
    }

    async fn search(&self, query: JobQuery) -> Result<Page> {
        call("search", None, self.store.search(query)).await
    }

    async fn add(&self, batch: JobBatch) -> Result<Vec<Enqueued>> {
        added(&batch.namespace.clone(), self.store.add(batch)).await
    }

    async fn add_once(&self, namespace: Namespace, jobs: Vec<(Label, JobSpec)>) -> Result<Vec<Delivered>> {
        delivered(&namespace.clone(), self.store.add_once(namespace, jobs)).await
    }

    async fn diagnose(&self, id: JobId) -> Result<Diagnosis> {
        call("explain", None, self.store.diagnose(id)).await
    }

    async fn config(&self, namespace: Namespace) -> Result<QueueConfig> {
        call("policy", None, self.store.config(namespace)).await
    }

    async fn swap_config(&self, namespace: Namespace, expected: QueueConfig, config: QueueConfig) -> Result<bool> {
        call("swap_policy", None, self.store.swap_config(namespace, expected, config)).await
    }

    async fn policy(&self, namespace: Namespace) -> Result<QueueConfig> {
        call("policy", None, self.store.policy(namespace)).await
    }

    async fn swap_policy(&self, namespace: Namespace, expected: QueueConfig, policy: QueueConfig) -> Result<bool> {
        call("swap_policy", None, self.store.swap_policy(namespace, expected, policy)).await
    }

    async fn limit_usage(&self, namespace: Namespace) -> Result<Vec<LimitUsage>> {
        call("limit_usage", None, self.store.limit_usage(namespace)).await
    }

    async fn delete_queue(&self, namespace: Namespace, force: bool) -> Result<()> {
        call("delete_queue", None, self.store.delete_queue(namespace, force)).await
    }

    async fn append_log(&self, id: JobId, text: String) -> Result<()> {
        call("append_log", None, self.store.append_log(id, text)).await
    }

    async fn read_log(&self, id: JobId, offset: u64) -> Result<String> {
        call("read_log", None, self.store.read_log(id, offset)).await
    }

    async fn logged_jobs(&self, namespace: Namespace) -> Result<Vec<JobId>> {
        call("logged_jobs", None, self.store.logged_jobs(namespace)).await
    }

    async fn records(&self, kind: String, key: Option<String>) -> Result<Vec<Record>> {
        call("records", None, self.store.records(kind, key)).await
    }

    async fn record_page(&self, query: RecordQuery) -> Result<Vec<Record>> {
        call("records", None, self.store.record_page(query)).await
    }

    async fn swap_record(&self, expected: Option<Json>, record: Record) -> Result<bool> {
        call("swap_record", None, self.store.swap_record(expected, record)).await
    }

    async fn exchange_once(
        &self,
        wave: Wave,
        claim: Claim,
        key: String,
    ) -> Result<(Vec<Result<SettleAnswer>>, ClaimAnswer)> {
        let (namespace, labels) = (wave.namespace.clone(), outcome_labels(&wave));
        let verb = if labels.is_empty() { "claim" } else { "exchange" };
        let (answers, answer) = call(verb, Some(&namespace), self.store.exchange_once(wave, claim, key)).await?;
        count_settled(&namespace, &labels, &answers);
        count_claimed(&namespace, &answer);
        Ok((answers, answer))
    }

    async fn key_records(&self, namespace: Namespace, keys: Vec<Label>) -> Result<Vec<Option<KeyRecord>>> {
        call("key_records", None, self.store.key_records(namespace, keys)).await
    }

    async fn apply_retention(&self, namespace: Namespace, ids: Vec<JobId>) -> Result<()> {
        call("apply_retention", None, self.store.apply_retention(namespace, ids)).await
    }

    async fn outline(&self, id: JobId) -> Result<Found> {
        call("job", None, self.store.outline(id)).await
    }

    async fn policies(&self, queues: Vec<Namespace>) -> Result<Vec<QueueConfig>> {
        call("policy", None, self.store.policies(queues)).await
    }

    async fn oldest_ready(&self, queues: Vec<Namespace>, limit: usize) -> Result<Vec<Found>> {
        call("search", None, self.store.oldest_ready(queues, limit)).await
    }

    async fn due_queues(&self) -> Result<Vec<Result<Namespace>>> {
        call("due_queues", None, self.store.due_queues()).await
    }

    async fn write_file(&self, write: acta_core::store::FileWrite) -> Result<acta_core::Attachment> {
        call("write_file", None, self.store.write_file(write)).await
    }

    async fn attachments(&self, id: JobId) -> Result<Vec<acta_core::Attachment>> {
        call("attachments", None, self.store.attachments(id)).await
    }

    async fn attachment_chunk(&self, id: JobId, file: acta_core::AttachmentId, nth: u32) -> Result<Vec<u8>> {
        call("attachment_chunk", None, self.store.attachment_chunk(id, file, nth)).await
    }

    async fn upload_chunk(&self, file: acta_core::AttachmentId, nth: u32) -> Result<Vec<u8>> {
        call("upload_chunk", None, self.store.upload_chunk(file, nth)).await
    }

    async fn jobs_with_attachments(&self, namespace: Namespace) -> Result<Vec<JobId>> {
        call("jobs_with_attachments", None, self.store.jobs_with_attachments(namespace)).await
    }

    async fn purge(&self) -> Result<bool> {
        call("purge", None, self.store.purge()).await
    }

    async fn check_writable(&self) -> Result<()> {
        call("check_writable", None, self.store.check_writable()).await
    }

    async fn database_time(&self) -> Result<Option<Timestamp>> {
        call("database_time", None, self.store.database_time()).await
    }

    async fn format(&self) -> Result<acta_core::Format> {
        call("format", None, self.store.format()).await
    }

    async fn finalize(&self) -> Result<()> {
        call("finalize", None, self.store.finalize()).await
    }

    async fn amend(&self, amendments: Amendments) -> Result<Vec<Result<Operated>>> {
        call("amend", None, self.store.amend(amendments)).await
    }

    async fn failures(&self, queues: Vec<Namespace>, after: Option<u64>) -> Result<FailurePage> {
        call("failures", None, self.store.failures(queues, after)).await
    }

    async fn handled_counts(&self, queues: Vec<Namespace>) -> Result<Vec<u64>> {
        call("handled_counts", None, self.store.handled_counts(queues)).await
    }

    async fn trends(&self, only: Option<Namespace>, minutes: usize) -> Result<Vec<Trend>> {
        call("trends", None, self.store.trends(only, minutes)).await
    }

    async fn spawn(&self, spawn: Spawn) -> Result<Spawned> {
        call("spawn", None, self.store.spawn(spawn)).await
    }

    async fn links(&self, query: LinkQuery) -> Result<LinkPage> {
        call("links", None, self.store.links(query)).await
    }

    async fn child_counts(&self, id: JobId, first: Option<u64>) -> Result<ChildCounts> {
        call("child_counts", None, self.store.child_counts(id, first)).await
    }

    async fn cancelled_dependents(&self) -> Result<Vec<(Namespace, JobId)>> {
        call("cancelled_dependents", None, self.store.cancelled_dependents()).await
    }

    async fn notified_queues(&self) -> Result<Vec<Namespace>> {
        call("notified_queues", None, self.store.notified_queues()).await
    }

    fn is_parallel(&self) -> bool {
        self.store.is_parallel()
    }
}
