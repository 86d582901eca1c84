//! The store calls that a client sends to its server. Operations that need other store calls run on the server.

use std::sync::{Mutex, MutexGuard, PoisonError};

use acta_core::explain::LaneView;
use acta_core::history::Entry;
use acta_core::internal::life::Period;
use acta_core::internal::life::{Life, LifeParts};
use acta_core::limit::LimitUsage;
use acta_core::store::Reported;
use acta_core::store::{
    Beat, Claim, ClaimAnswer, ClaimOptions, Claimant, FailurePage, FileStep, FileWrite, Found, Heartbeats, JobQuery,
    LaneFilter, Overview, Page, QueueFilter, Report, SettleAnswer, Settlement, Wave,
};
use acta_core::trend::Trend;
use acta_core::workflow::{ChildCounts, LinkPage, LinkQuery, Spawn, Spawned};
use acta_core::{Attachment, AttachmentId, Error, JobId, Json, Label, Namespace, QueueConfig, Result, Store};
use async_trait::async_trait;
use futures_util::future::BoxFuture;

use super::Remote;
use super::api::MAX_REQUEST_BYTES;
use super::calls::{Call, MAX_LANES, Request, UploadStep, frame, remote_reads};
use crate::internal::random_hex;
use crate::ops::ClaimRequest;

/// How many server processes a worker keeps a change token for.
const MAX_SERVERS: usize = 32;

fn lock<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Remote {
    /// Adds the worker's name to a claimant, which saves the server from looking up the claim's owner.
    fn sign(&self, claimant: &mut Claimant) {
        claimant.robot = claimant.robot.take().or_else(|| self.worker.clone());
    }

    /// Settles the start of a wave until the rest fits in one request. Returns those results and the rest.
    async fn settle_excess(
        &self,
        Wave { namespace, settlements }: Wave,
    ) -> Result<(Vec<Result<SettleAnswer>>, Vec<Settlement>)> {
        let (mut settled, mut rest, mut bytes) = (Vec::new(), Vec::new(), 0);
        for mut settlement in settlements {
            if bytes > MAX_REQUEST_BYTES / 2 {
                let wave = Wave { namespace: namespace.clone(), settlements: std::mem::take(&mut rest) };
                settled.extend(self.call::<Vec<_>>(Call::Settle { wave }).await?);
                bytes = 0;
            }
            self.sign(&mut settlement.claimant);
            bytes += frame(&settlement, &[]).len();
            rest.push(settlement);
        }
        Ok((settled, rest))
    }
}

#[async_trait]
impl Store for Remote {
    remote_reads!();

    async fn claim(&self, claim: Claim) -> Result<ClaimAnswer> {
        Ok(self.exchange(claim.empty_wave(), claim).await?.1)
    }

    async fn exchange(&self, wave: Wave, claim: Claim) -> Result<(Vec<Result<SettleAnswer>>, ClaimAnswer)> {
        self.exchange_with(Some(wave), claim, ClaimOptions::default()).await
    }

    async fn exchange_with(
        &self,
        wave: Option<Wave>,
        claim: Claim,
        options: ClaimOptions,
    ) -> Result<(Vec<Result<SettleAnswer>>, ClaimAnswer)> {
        let wave = wave.unwrap_or_else(|| claim.empty_wave());
        if let Some(key) = options.receipt {
            return self.exchange_once(wave, claim, key).await;
        }
        let Claim { namespace: queue, robot, count, lease, mut names, expect, why, .. } = claim;
        let takes_unnamed =
            names.as_mut().and_then(|names| names.pop_if(|name| name.as_str().is_empty())).map(|_| true);
        let (mut settled, settlements) = self.settle_excess(wave).await?;
        let earlier = lock(&self.unanswered).remove(&queue);
        let key = earlier.map_or_else(|| Label::new("idempotency key", &random_hex::<16>()?), Ok)?;
        let request = ClaimRequest {
            robot,
            count,
            lease,
            names,
            expect,
            explain: why,
            idempotency_key: Some(key.clone()),
            takes_unnamed,
            reports_timeouts: options.reports_timeouts.then_some(true),
            holder: options.holder.map(|holder| holder.id),
            next_outlook: None,
        };
        let answer = self.call(Call::Claim { queue: queue.clone(), settlements, request }).await;
        let (rest, outcome): (Vec<_>, _) = answer.inspect_err(|_| drop(lock(&self.unanswered).insert(queue, key)))?;
        settled.extend(rest);
        Ok((settled, ClaimAnswer { outcome, trace: None }))
    }

    async fn settle(&self, wave: Wave) -> Result<Vec<Result<SettleAnswer>>> {
        let namespace = wave.namespace.clone();
        let (mut settled, settlements) = self.settle_excess(wave).await?;
        settled.extend(self.call::<Vec<_>>(Call::Settle { wave: Wave { namespace, settlements } }).await?);
        Ok(settled)
    }

    async fn heartbeat(&self, mut beats: Heartbeats) -> Result<Vec<Result<Beat>>> {
        beats.beats.iter_mut().for_each(|(_, claimant)| self.sign(claimant));
        self.call(Call::Heartbeat { beats }).await
    }

    /// A remote robot runs programs, which have no steps and learn of a cancellation from its heartbeats.
    async fn report(&self, mut report: Report, _: Option<Period>) -> Result<Reported> {
        self.sign(&mut report.claimant);
        self.call(Call::Report { report }).await.map(|()| Reported::default())
    }

    async fn spawn(&self, mut spawn: Spawn) -> Result<Spawned> {
        self.sign(&mut spawn.claimant);
        self.call(Call::Spawn { spawn: spawn.into() }).await
    }

    /// A change token is valid only for the server process that issued it, so the tokens of all servers are sent.
    async fn changed(&self, queue: Namespace, last: Option<u64>) -> Result<u64> {
        loop {
            let seen = last.and_then(|_| lock(&self.seen).get(&queue).cloned()).unwrap_or_default();
            let (server, token): (String, u64) = self.call(Call::Changed { queue: queue.clone(), seen }).await?;
            let mut by_queue = lock(&self.seen);
            let seen = by_queue.entry(queue.clone()).or_default();
            if seen.len() > MAX_SERVERS {
                seen.clear();
            }
            if seen.insert(server, token) != Some(token) || last.is_none() {
                return Ok(token);
            }
        }
    }

    async fn write_file(&self, FileWrite { namespace: queue, id: file, step, .. }: FileWrite) -> Result<Attachment> {
        let (step, chunk) = match step {
            FileStep::Begin(name) => (UploadStep::Begin(name), Vec::new()),
            FileStep::Chunk(nth, bytes) => (UploadStep::Chunk(nth), bytes),
            FileStep::Finish(size, sha256) => (UploadStep::Finish(size, sha256), Vec::new()),
            FileStep::Discard => (UploadStep::Discard, Vec::new()),
            FileStep::Attach(job, mut claimant) => {
                self.sign(&mut claimant);
                (UploadStep::Attach(job, claimant), Vec::new())
            }
            _ => return Err(Error::misconfigured("the server", "does not import files")),
        };
        Ok(self
            .send(Request { call: Call::WriteFile { queue, file, step, claim: None }, author: None, chunk })
            .await?
            .0)
    }

    async fn attachment_chunk(&self, id: JobId, file: AttachmentId, nth: u32) -> Result<Vec<u8>> {
        Ok(self.send::<()>(Request { call: Call::Chunk { id, file, nth }, author: None, chunk: Vec::new() }).await?.1)
    }

    async fn lanes(&self, mut filter: LaneFilter) -> Result<Vec<LaneView>> {
        let mut lanes = Vec::new();
        loop {
            let page: Vec<LaneView> = self.call(Call::Lanes { filter: filter.clone() }).await?;
            let is_last = page.len() < MAX_LANES || page.len() >= filter.limit;
            (filter.after, filter.limit) =
                (page.last().map(|lane| lane.name.clone()), filter.limit.saturating_sub(page.len()));
            lanes.extend(page);
            if is_last {
                return Ok(lanes);
            }
        }
    }

    async fn append_log(&self, id: JobId, text: String) -> Result<()> {
        self.call(Call::AppendLog { id, text, fence: None, robot: None, queue: None }).await
    }

    fn is_parallel(&self) -> bool {
        false
    }
}
