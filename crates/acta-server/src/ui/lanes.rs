//! Lanes: what each head is doing, and which lanes are stuck.

use std::collections::BTreeSet;

use acta::ops::{JobQuery, LaneSummary};
use acta_core::explain::LaneView;
use acta_core::{Job, Namespace, Result, State, Timestamp};

use super::format::{MillisExt, TimeExt};
use crate::app::App;

/// A head that is due sooner than this does not make its lane stuck.
const SHORT_DELAY_MS: i64 = 30_000;
/// The search for stuck lanes reads this many lanes by name, and the lanes of the oldest blocked jobs.
const SAMPLED_LANES: usize = 100;
const SAMPLED_JOBS: usize = 20;
const MAX_DOTS: u64 = 12;

pub(super) struct Lane {
    pub(super) view: LaneSummary,
    pub(super) head: Option<Job>,
    now: Timestamp,
}

impl Lane {
    pub(super) async fn load(app: &App, view: LaneSummary) -> Result<Self> {
        let head = match &view.head {
            Some(head) => optional(app.ledger.job(&head.id).await)?.map(|found| found.job),
            None => None,
        };
        Ok(Self { view, head, now: app.now() })
    }

    pub(super) fn behind(&self) -> u64 {
        self.view.live.saturating_sub(self.head.is_some().into())
    }

    pub(super) fn dots(&self) -> u64 {
        self.behind().min(MAX_DOTS)
    }

    /// The time left on the head's lease: in percent, and as text.
    pub(super) fn lease(&self) -> Option<(i64, String)> {
        let head = self.head.as_ref()?;
        let until = head.standing.lease_expires_at.filter(|until| *until > self.now)?;
        let (left, whole) = (until.since_ms(self.now), until.since_ms(head.standing.claimed_at?));
        Some((left * 100 / whole.max(left), left.duration()))
    }
}

/// Treats something that was deleted while a page was loading as absent.
pub(super) fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    result.map(Some).or_else(|error| if error.is_not_found() { Ok(None) } else { Err(error) })
}

/// The stuck lanes in a sample of a queue, each with the reason.
pub(super) async fn stuck(app: &App, queue: &Namespace) -> Result<Vec<(LaneSummary, String)>> {
    let all = app.ledger.queue_at(queue).lanes();
    let mut lanes = all.list(None, SAMPLED_LANES).await?.items;
    if lanes.len() == SAMPLED_LANES {
        let query =
            JobQuery::new().queue(queue).state(State::Blocked).oldest_first().without_payloads().limit(SAMPLED_JOBS);
        let oldest = app.ledger.jobs().list(query).await?.jobs;
        let mut names: BTreeSet<_> = oldest.into_iter().filter_map(|found| found.job.identity.lane.clone()).collect();
        names.retain(|name| lanes.iter().all(|lane| lane.name != *name));
        for name in names {
            lanes.extend(all.get(name.as_str()).await?);
        }
    }
    Ok(lanes.into_iter().filter_map(|lane| obstacle(&lane, app.now()).map(|reason| (lane, reason))).collect())
}

fn obstacle(lane: &LaneView, now: Timestamp) -> Option<String> {
    let head = lane.head.as_ref().filter(|_| lane.live > 1)?;
    Some(match (head.state, head.until) {
        _ if lane.paused => "The lane is paused".into(),
        _ if head.paused => "Its head is paused".into(),
        (State::Waiting, _) => "Its head is waiting for a signal".into(),
        (State::Scheduled, Some(at)) if at.since_ms(now) > SHORT_DELAY_MS => {
            format!("Its head is due {}", at.relative(now))
        }
        (State::Claimed | State::Running, Some(at)) if at <= now => "The lease on its head has expired".into(),
        _ => return None,
    })
}
