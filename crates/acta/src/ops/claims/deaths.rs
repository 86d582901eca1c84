//! Ends the claims of workers whose processes are known to have ended.

use std::collections::BTreeMap;

use acta_core::interface::{Amendment, Found, JobQuery, RecordKind};
use acta_core::model::{HolderId, WORKER_LOST};
use acta_core::value::check_size;
use acta_core::{JobId, Label, Namespace, Result, State, Timestamp};
use tokio::time::Instant;

use crate::Ledger;
use crate::access::grants::{Right, Scope};
use crate::access::rights::Rights;
use crate::maintenance::contact::lock;
use crate::ops::{BATCH, CallerOps};
use crate::records::Records;
use crate::signs::{ECHO, dead_among};

const MAX_CALLERS: usize = 10_000;

/// By the id in the list of workers. A record lasts until the worker's silence says the same.
pub(super) const DEATHS: Records<()> = Records::of(RecordKind::Death);

/// The workers that have sent heartbeats to this server.
#[derive(Default)]
pub(crate) struct Callers(BTreeMap<HolderId, Caller>);

struct Caller {
    listed_id: Label,
    heard_at: Timestamp,
    reported_at: Option<Instant>,
}

impl Ledger {
    /// Reports the deaths of those of a server's workers that ran on its own machine.
    pub(crate) async fn watch_callers(&self) -> Result<()> {
        let dead: BTreeMap<_, _> = {
            let (callers, now) = (&mut lock(self.contacts()).callers.0, self.clock().now());
            callers.retain(|_, caller| now.since_ms(caller.heard_at) <= WORKER_LOST.as_millis());
            let is_due =
                |id| callers.get(&id).is_some_and(|caller| caller.reported_at.is_none_or(|at| at.elapsed() >= ECHO));
            let dead = if callers.is_empty() { Vec::new() } else { dead_among(is_due) };
            dead.into_iter().map(|id| (id, callers[&id].listed_id.clone())).collect()
        };
        if dead.is_empty() {
            return Ok(());
        }
        CallerOps::new(self.clone(), Rights(None)).take_back(&dead).await?;
        let is_first = |caller: &mut Caller| caller.reported_at.replace(Instant::now()).is_none();
        lock(self.contacts()).callers.0.retain(|id, caller| !dead.contains_key(id) || is_first(caller));
        Ok(())
    }

    /// See [`CallerOps::report_deaths`].
    #[doc(hidden)]
    pub async fn report_deaths(&self, dead: Vec<HolderId>) -> Result<usize> {
        self.perform().report_deaths(dead).await
    }
}

impl CallerOps<'_> {
    /// Lists these workers as lost, and takes back their jobs. Returns the number of those jobs. A token can report only
    /// its own workers.
    pub async fn report_deaths(&self, dead: Vec<HolderId>) -> Result<usize> {
        self.rights.require(Right::Consume, Scope::SomeQueue)?;
        check_size("number of workers", dead.len(), BATCH)?;
        self.take_back(&dead.into_iter().map(|id| (id, self.listed_id(&id.label()))).collect()).await
    }

    /// Follows a claim whose answer has not reached its worker. That may have been reported dead before the commit.
    #[doc(hidden)]
    pub async fn take_back_if_dead(&self, worker: HolderId) -> Result<()> {
        let listed_id = self.listed_id(&worker.label());
        if DEATHS.get(&self.ledger, listed_id.as_str()).await?.is_some() {
            self.take_back(&[(worker, listed_id)].into()).await?;
        }
        Ok(())
    }

    /// `dead` has the id under which each worker is listed.
    async fn take_back(&self, dead: &BTreeMap<HolderId, Label>) -> Result<usize> {
        // The record comes first, so that a claim which commits too late for the search finds it.
        let until = self.ledger.clock().now().plus_ms(WORKER_LOST.as_millis());
        for id in dead.values() {
            DEATHS.put(&self.ledger, id.as_str(), None, &(), until).await?;
        }
        let mut taken = 0;
        for (queue, jobs) in self.held_by(dead).await? {
            for part in jobs.chunks(BATCH) {
                let results = self.ledger.jobs().amend(&queue, part.to_vec()).await?;
                taken += results.into_iter().flatten().filter(|job| job.changed).count();
            }
        }
        if taken > 0 {
            tracing::info!(jobs = taken, "took back the jobs of a dead worker");
        }
        Ok(taken)
    }

    /// Notes that a worker has sent a heartbeat to this server, and returns its [`CallerOps::listed_id`].
    pub fn hear_from(&self, id: &Label) -> Label {
        let listed_id = self.listed_id(id);
        if let Ok(id) = id.as_str().parse() {
            let (callers, now) = (&mut lock(self.ledger.contacts()).callers.0, self.ledger.clock().now());
            // A server without maintenance never removes any.
            if callers.len() < MAX_CALLERS || callers.contains_key(&id) {
                callers.insert(id, Caller { listed_id: listed_id.clone(), heard_at: now, reported_at: None });
            }
        }
        listed_id
    }

    /// The id under which the caller's worker is listed. A server ties it to the token, so that no token can register
    /// or remove another token's worker.
    pub(crate) fn listed_id(&self, id: &Label) -> Label {
        if !self.ledger.is_serving() {
            return id.clone();
        }
        Label::trusted(&crate::internal::sha256(format!("{} {id}", self.rights.name()))[..16])
    }

    async fn held_by(&self, dead: &BTreeMap<HolderId, Label>) -> Result<BTreeMap<Namespace, Vec<(JobId, Amendment)>>> {
        let is_own = |found: &Found| self.rights.0.is_none() || self.rights.has_claimed(found);
        let mut held = BTreeMap::<_, Vec<_>>::new();
        let mut query = Some(JobQuery::new().state(State::Running).without_payloads().limit(BATCH));
        while let Some(asked) = query {
            let page = self.ledger.store().search(asked.clone()).await?;
            for found in page.jobs.into_iter().filter(is_own) {
                if let Some(holder) = found.job.standing.holder().filter(|holder| dead.contains_key(&holder.id)) {
                    let amendment = Amendment::HolderDied { holder: holder.id };
                    held.entry(found.namespace).or_default().push((found.job.identity.id, amendment));
                }
            }
            query = page.next.map(|next| asked.after(Some(next)));
        }
        Ok(held)
    }
}
