//! Lanes, and what each head is doing.

use acta::ops::LaneSummary;
use acta_core::{Job, Result, Timestamp};

use super::format::MillisExt;
use crate::app::App;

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
