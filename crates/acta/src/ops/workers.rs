//! Registered workers, the job names that they run, and what keeps them from working.

use std::collections::{BTreeMap, HashMap};
use std::ops::Deref;

use acta_core::internal::gate::Gate;
use acta_core::internal::if_supported;
use acta_core::policy::{WORKER_KEPT, WORKER_LOST};
use acta_core::stats::{Activity, WorkerView};
use acta_core::store::{QueueFilter, RecordKind};
use acta_core::{Label, Name, Namespace, Result, Timestamp};
use serde::Serialize;

use super::remote::Call;
use super::suspensions::GATES;
use super::{BATCH, Queue};
use crate::Ledger;
use crate::internal::records::Records;

const NAMES: Records<Vec<Name>> = Records::of(RecordKind::Worker);
const STUCK: Records<u32> = Records::of(RecordKind::Stuck);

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
    /// How many of its handlers have not stopped after their timeout. It has given their slots to other jobs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stuck: Option<u32>,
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

/// The gates of queues and the stuck handlers of workers, by the keys of their records. Most have none.
#[derive(Debug, Default)]
pub(crate) struct Troubles {
    pub(super) gates: BTreeMap<String, Gate>,
    pub(super) stuck: BTreeMap<String, u32>,
}

impl Troubles {
    /// Reads those of all queues, or at least those of one.
    pub(super) async fn read(ledger: &Ledger, only: Option<&Namespace>) -> Result<Self> {
        if let Some(remote) = ledger.remote() {
            return match remote.call(Call::Troubles { only: only.cloned() }).await {
                // A server of 0.2.0 does not know the call.
                Err(error) if error.is_invalid() => Ok(Self::default()),
                troubles => troubles,
            };
        }
        let prefix = only.map(ToString::to_string).unwrap_or_default();
        let gates = if_supported(GATES.first(ledger, &prefix, BATCH).await)?;
        let stuck = if_supported(STUCK.first(ledger, &prefix, BATCH).await)?;
        Ok(Self {
            gates: gates.into_iter().map(|record| (record.key, record.value)).collect(),
            stuck: stuck.into_iter().map(|record| (record.key, record.value)).collect(),
        })
    }

    /// Keeps those of some queues.
    pub(super) fn retain(&mut self, keeps: impl Fn(&Namespace) -> bool) {
        let is_kept =
            |key: &str| key.split(' ').next().and_then(|queue| queue.parse().ok()).is_some_and(|of| keeps(&of));
        self.gates.retain(|key, _| is_kept(key));
        self.stuck.retain(|key, _| is_kept(key));
    }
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

    pub(super) fn attach(&self, queue: &Namespace, workers: Vec<WorkerView>, troubles: &Troubles) -> Vec<WorkerStatus> {
        let status = |view: WorkerView| {
            let key = key(queue, view.worker.card.id.as_str());
            WorkerStatus { names: self.0.get(&key).cloned(), stuck: troubles.stuck.get(&key).copied(), view }
        };
        workers.into_iter().map(status).collect()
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
            &Troubles::read(&self.ledger, Some(&self.namespace)).await?,
        ))
    }

    /// Stores a worker's number of stuck handlers, for as long as a silent worker counts as live.
    pub(crate) async fn keep_stuck(&self, worker: &Label, count: u32) -> Result<()> {
        let (key, now) = (key(&self.namespace, worker.as_str()), self.ledger.clock().now());
        let expires_at = if count == 0 { Timestamp::MIN } else { now.plus_ms(WORKER_LOST.as_millis()) };
        let read = STUCK.get(&self.ledger, &key).await?.map(|stored| stored.version);
        STUCK.put(&self.ledger, &key, read, &count, expires_at).await.map(drop)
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
