//! Registered workers, and the job names that they run.

use std::collections::{BTreeMap, HashMap};
use std::ops::Deref;

use acta_core::policy::WORKER_KEPT;
use acta_core::stats::{Activity, WorkerView};
use acta_core::store::{QueueFilter, RecordKind};
use acta_core::{Label, Name, Namespace, Result};
use serde::Serialize;

use super::remote::Call;
use super::{BATCH, Queue};
use crate::Ledger;
use crate::internal::records::Records;

const NAMES: Records<Vec<Name>> = Records::of(RecordKind::Worker);

/// A registered worker. It dereferences to its registry entry.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct WorkerStatus {
    #[serde(flatten)]
    view: WorkerView,
    /// The job names that it claims. Absent if it claims any; beyond 1,000 workers, also for a lost one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub names: Option<Vec<Name>>,
}

impl Deref for WorkerStatus {
    type Target = WorkerView;

    fn deref(&self) -> &WorkerView {
        &self.view
    }
}

fn key(queue: &Namespace, worker: &str) -> String {
    format!("{queue} {worker}")
}

/// The job names of workers, by the key of their record.
pub(super) struct WorkerNames(HashMap<String, Vec<Name>>);

impl WorkerNames {
    /// Reads those of one queue or of all. If there are more than a page, it adds only those of the live workers.
    pub(super) async fn read(
        ledger: &Ledger,
        only: Option<&Namespace>,
        activity: &BTreeMap<Namespace, Activity>,
    ) -> Result<Self> {
        if activity.values().all(|activity| activity.workers.is_empty()) {
            return Ok(Self(HashMap::new()));
        }
        if let Some(remote) = ledger.remote() {
            let names: BTreeMap<_, _> = remote.call(Call::WorkerNames { only: only.cloned() }).await?;
            return Ok(Self(names.into_iter().collect()));
        }
        let page = NAMES.first(ledger, &only.map(|queue| key(queue, "")).unwrap_or_default(), BATCH).await?;
        let mut names: HashMap<_, _> = page.into_iter().map(|record| (record.key, record.value)).collect();
        if names.len() == BATCH {
            for (queue, activity) in activity {
                for view in &activity.workers {
                    let key = key(queue, view.worker.card.id.as_str());
                    if !view.lost && !names.contains_key(&key) {
                        names.extend(NAMES.get(ledger, &key).await?.map(|record| (record.key, record.value)));
                    }
                }
            }
        }
        Ok(Self(names))
    }

    /// Only those of these workers.
    pub(super) fn of_workers(
        mut self,
        activity: &BTreeMap<Namespace, Activity>,
    ) -> impl Iterator<Item = (String, Vec<Name>)> {
        let keys = activity
            .iter()
            .flat_map(|(queue, activity)| activity.workers.iter().map(|view| key(queue, view.worker.card.id.as_str())));
        keys.filter_map(move |key| self.0.remove_entry(&key))
    }

    pub(super) fn attach(&self, queue: &Namespace, workers: Vec<WorkerView>) -> Vec<WorkerStatus> {
        let names = |view: &WorkerView| self.0.get(&key(queue, view.worker.card.id.as_str())).cloned();
        workers.into_iter().map(|view| WorkerStatus { names: names(&view), view }).collect()
    }
}

impl Queue {
    /// Up to 1,000 of its workers, by their start.
    pub async fn workers(&self) -> Result<Vec<WorkerStatus>> {
        let filter = QueueFilter { namespace: Some(self.namespace.clone()), activity: Some(0) };
        let mut activity = self.ledger.store().queues(filter).await?.activity;
        let names = WorkerNames::read(&self.ledger, Some(&self.namespace), &activity).await?;
        Ok(names.attach(
            &self.namespace,
            activity.remove(&self.namespace).map(|activity| activity.workers).unwrap_or_default(),
        ))
    }

    /// Stores a worker's names for as long as a silent worker stays listed. It writes only if half of that has passed.
    pub(crate) async fn keep_worker_names(&self, worker: &Label, names: &[Name]) -> Result<()> {
        if let Some(remote) = self.ledger.remote() {
            let (queue, worker, names) = (self.namespace.clone(), worker.clone(), names.to_vec());
            return remote.call(Call::KeepWorkerNames { queue, worker, names, is_gone: false }).await;
        }
        let (key, now) = (key(&self.namespace, worker.as_str()), self.ledger.clock().now());
        let stored = NAMES.get(&self.ledger, &key).await?;
        let kept_ms = WORKER_KEPT.as_millis();
        if stored.as_ref().is_none_or(|stored| stored.value != names || stored.expires_at < now.plus_ms(kept_ms / 2)) {
            let read = stored.map(|stored| stored.version);
            NAMES.put(&self.ledger, &key, read, &names.to_vec(), now.plus_ms(kept_ms)).await?;
        }
        Ok(())
    }

    /// Deletes the names of a worker that has stopped.
    pub(crate) async fn forget_worker_names(&self, worker: &Label, names: &[Name]) -> Result<()> {
        if let Some(remote) = self.ledger.remote() {
            let (queue, worker, names) = (self.namespace.clone(), worker.clone(), names.to_vec());
            return remote.call(Call::KeepWorkerNames { queue, worker, names, is_gone: true }).await;
        }
        NAMES.withdraw(&self.ledger, &key(&self.namespace, worker.as_str()), &names.to_vec()).await.map(drop)
    }
}
