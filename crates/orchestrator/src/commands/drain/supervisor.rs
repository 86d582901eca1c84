//! Runs the drains that are stored in the ledger, and takes over those whose server has stopped.

use std::collections::HashSet;
use std::sync::Arc;

use acta::Ledger;
use acta::internal::drains::{self, Counters, Drain, DrainCounts, DrainState};
use acta_core::Name;
use acta_store::health::{Health, Recurring};
use anyhow::Result;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::INTERVAL;
use super::robots::Robots;
use crate::jobdef::Jobdef;

/// A drain without a progress report for this long is taken over. Leases on items keep an overlap safe.
const TAKEOVER_MS: i64 = 5_000;

pub(crate) struct Supervisor {
    pub(crate) ledger: Ledger,
    pub(crate) jobdefs: Vec<Jobdef>,
    pub(crate) runner: String,
    pub(crate) stop: CancellationToken,
    pub(crate) abort: CancellationToken,
}

impl Supervisor {
    pub(crate) async fn run(self) -> Result<()> {
        let this = Arc::new(self);
        let (mut health, mut tasks, mut running) =
            (Health::new("the drain supervisor"), FuturesUnordered::new(), HashSet::new());
        while !this.stop.is_cancelled() {
            for (drain, jobdef) in health.observe(this.adopt(&running).await).into_iter().flatten() {
                running.insert(drain.id.clone());
                let this = Arc::clone(&this);
                tasks.push(tokio::spawn(async move {
                    this.work(&drain, &jobdef).await;
                    drain.id
                }));
            }
            tokio::select! {
                Some(id) = tasks.next() => { running.remove(&id?); }
                _ = this.stop.run_until_cancelled(sleep(INTERVAL)) => {}
            }
        }
        while tasks.next().await.transpose()?.is_some() {}
        Ok(())
    }

    fn owns(&self, drain: &Drain) -> bool {
        drain.runner.as_ref() == Some(&self.runner)
    }

    async fn adopt(&self, running: &HashSet<Name>) -> acta::Result<Vec<(Drain, Jobdef)>> {
        let now = self.ledger.clock().now();
        let is_free = |drain: &Drain| {
            drain.is_running() && (drain.runner.is_none() || now.since_ms(drain.updated_at) > TAKEOVER_MS)
        };
        let mut adopted = Vec::new();
        for drain in drains::list(&self.ledger).await? {
            let jobdef = self.jobdefs.iter().find(|jobdef| jobdef.name == drain.processor);
            let Some(jobdef) = jobdef.filter(|_| is_free(&drain) && !running.contains(&drain.id)) else { continue };
            let drain = drains::update(&self.ledger, &drain.id, |drain| {
                if is_free(drain) {
                    (drain.runner, drain.updated_at) = (Some(self.runner.clone()), now);
                }
            })
            .await?;
            adopted.extend((self.owns(&drain) && drain.is_running()).then(|| (drain, jobdef.clone())));
        }
        Ok(adopted)
    }

    async fn work(&self, drain: &Drain, jobdef: &Jobdef) {
        static INTERRUPTIONS: Recurring = Recurring::new("the ledger interrupted a drain; it will be resumed");
        // Some of the stored system exceptions may yet turn out to be business exceptions.
        let known = DrainCounts { system_exceptions: 0, ..drain.counts };
        let (counts, stop, abort) = (watch::Sender::new(known), self.stop.child_token(), self.abort.clone());
        let robots =
            Robots { ledger: self.ledger.clone(), drain: drain.clone(), jobdef: jobdef.clone(), counts, stop, abort };
        let mut health = Health::new(format!("the progress report of {}", drain.id));
        let reporting = async {
            loop {
                sleep(INTERVAL).await;
                if health
                    .observe(self.report(&robots, None).await)
                    .is_some_and(|drain| !drain.is_running() || !self.owns(&drain))
                {
                    robots.stop.cancel();
                }
            }
        };
        let result = tokio::select! {
            result = robots.run() => result,
            never = reporting => never,
        };
        if let Err(error) = &result {
            if error.downcast_ref::<acta::Error>().is_some_and(|error| !error.is_job_specific()) {
                // Once progress reports stop, the drain is taken over within a few seconds.
                return INTERRUPTIONS.warn(error);
            }
            tracing::error!(drain = %drain.id, error = format!("{error:#}"), "a drain failed");
        }
        health.observe(self.report(&robots, Some(&result)).await);
    }

    /// Stores the progress. With a `result`, also records the end of this server's work on the drain.
    async fn report(&self, robots: &Robots, result: Option<&Result<Vec<String>>>) -> acta::Result<Drain> {
        let counters = match Counters::read(&self.ledger, &robots.drain.queue).await {
            Err(error) if error.is_not_found() => None,
            counters => Some(counters?),
        };
        drains::update(&self.ledger, &robots.drain.id, |drain| {
            match result.filter(|_| drain.is_running()) {
                _ if !self.owns(drain) => return,
                Some(Err(error)) => (drain.state, drain.error) = (DrainState::Failed, Some(format!("{error:#}"))),
                Some(Ok(_)) if robots.stop.is_cancelled() => drain.runner = None,
                Some(Ok(left)) => (drain.state, drain.left) = (DrainState::Finished, left.clone()),
                None => {}
            }
            let now = self.ledger.clock().now();
            (drain.remaining, drain.seconds_left, drain.updated_at) = (0, None, now);
            if let Some(counters) = &counters {
                drain.set_progress(counters, *robots.counts.borrow(), now);
            }
        })
        .await
    }
}
