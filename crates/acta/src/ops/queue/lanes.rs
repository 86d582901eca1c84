//! The lanes of a queue.

use std::ops::Deref;

use acta_core::interface::{Action, JobQuery, LaneFilter, Operated};
use acta_core::model::LaneView;
use acta_core::{Error, Label, Result};
use serde::Serialize;

use crate::ops::{BATCH, JobView, Queue, Target};

/// The operations on a queue's lanes. A lane exists while it has unfinished jobs or is paused.
#[derive(Clone, Debug)]
pub struct Lanes(Queue);

/// A lane and its head. It dereferences to their details.
#[derive(Clone, Debug, Serialize)]
pub struct LaneSummary(LaneView);

impl Deref for LaneSummary {
    type Target = LaneView;

    fn deref(&self) -> &LaneView {
        &self.0
    }
}

/// A page of lanes.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct LanePage {
    /// By name.
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<LaneView>))]
    pub items: Vec<LaneSummary>,
    /// The cursor of the next page, if there is one.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub next: Option<Label>,
}

impl Queue {
    /// The operations for listing, pausing and unblocking the queue's lanes.
    pub fn lanes(&self) -> Lanes {
        Lanes(self.clone())
    }
}

impl Lanes {
    /// Up to `limit` lanes, starting after a cursor.
    pub async fn list(&self, after: Option<Label>, limit: usize) -> Result<LanePage> {
        let limit = limit.max(1);
        let mut items = self.read(None, after, limit.saturating_add(1)).await?;
        let next = (items.len() > limit).then(|| items[limit - 1].name.clone());
        items.truncate(limit);
        Ok(LanePage { items, next })
    }

    /// One lane, if it exists.
    pub async fn get(&self, lane: &str) -> Result<Option<LaneSummary>> {
        Ok(self.read(Some(Label::new("lane", lane)?), None, 1).await?.pop())
    }

    async fn read(&self, name: Option<Label>, after: Option<Label>, limit: usize) -> Result<Vec<LaneSummary>> {
        let filter = LaneFilter { namespace: self.0.namespace.clone(), name, after, limit };
        Ok(self.0.ledger.store().lanes(filter).await?.into_iter().map(LaneSummary).collect())
    }

    /// A lane's unfinished jobs and any failed job that holds the lane, in order and without payloads.
    pub async fn members(&self, lane: &str) -> Result<Vec<JobView>> {
        let live = self.get(lane).await?.map_or(0, |lane| lane.live);
        let (mut members, mut query) =
            (Vec::new(), JobQuery::new().queue(&self.0.namespace).lane(lane).without_payloads().limit(BATCH));
        while (members.len() as u64) < live {
            let page = self.0.ledger.jobs().list(query.clone()).await?;
            members
                .extend(page.jobs.into_iter().filter(|job| !job.state().is_final() || job.job.standing.holds_lane()));
            if page.next.is_none() {
                break;
            }
            query = query.after(page.next);
        }
        members.sort_by_key(|job| job.job.standing.place);
        Ok(members)
    }

    /// Stops claims in a lane, even before its first job arrives.
    pub async fn pause(&self, lane: &str) -> Result<()> {
        self.0.ledger.perform().hold(self.0.namespace.clone(), Some(Label::new("lane", lane)?), true).await
    }

    /// Lets a lane's jobs be claimed again.
    pub async fn resume(&self, lane: &str) -> Result<()> {
        self.0.ledger.perform().hold(self.0.namespace.clone(), Some(Label::new("lane", lane)?), false).await
    }

    /// The job that a lane's other jobs wait for.
    pub async fn head(&self, lane: &str) -> Result<Target> {
        let head = self.get(lane).await?.ok_or_else(|| Error::not_found("lane", lane))?.0.head;
        let head = head.ok_or_else(|| Error::conflict(format!("the lane {lane:?} has no unfinished job")))?;
        Ok(Target { namespace: self.0.namespace.clone(), id: head.id, state: head.state })
    }

    /// Cancels a lane's head, or ends the hold of a failed one, so that the next job can run. Returns that head and the
    /// result.
    pub async fn skip(&self, lane: &str) -> Result<(Target, Operated)> {
        let head = self.head(lane).await?;
        let operated = self.0.ledger.jobs().apply(&head.id, &Action::Skip).await?;
        Ok((head, operated))
    }
}
