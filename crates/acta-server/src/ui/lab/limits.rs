//! The limits on the board of the concurrency and rate page.

use acta_core::model::{Limit, Quota, Rate};
use acta_core::{Job, Result};

use super::sandbox::{QUEUE, Sandbox, name_of};
use super::tours::Group;

/// The job definitions that have a limit.
pub(super) const EXPORT: &str = "export";
pub(super) const MAIL: &str = "mail";
pub(super) const MAX_SLOTS: u32 = 3;

/// How much of its limit a group of jobs uses.
pub(super) struct Gauge {
    pub(super) group: &'static Group,
    pub(super) quota: Quota,
    pub(super) holders: Vec<String>,
    pub(super) seconds_to_start: u64,
}

impl Gauge {
    /// The number of free slots. It is zero if the limit was lowered below the number of running jobs.
    pub(super) fn free_slots(&self) -> usize {
        self.quota.concurrency.map_or(0, |slots| (slots as usize).saturating_sub(self.holders.len()))
    }
}

impl Sandbox {
    pub(super) async fn set_limits(&self, slots: u32) -> Result<()> {
        let exports = Limit::new(EXPORT, Quota::default().concurrency(slots))?.job(EXPORT)?.by("/tenant");
        let mail = Limit::new(MAIL, Quota::default().rate("1/10s".parse::<Rate>()?))?.job(MAIL)?;
        self.ledger.set_limit(QUEUE, exports).await?;
        self.ledger.set_limit(QUEUE, mail).await
    }

    /// Why a limit would keep this job from starting now.
    pub(super) async fn limit_reason(&self, job: &Job) -> Result<Option<String>> {
        let usage = self.ledger.queue(QUEUE)?.limits().usage().await?;
        let blocking = self.ledger.queue(QUEUE)?.config().await?.limits.into_iter().find_map(|limit| {
            let partition = limit.partition_of(&job.identity)?;
            usage.iter().find(|used| used.limit == limit.name && used.partition == partition && used.is_blocking())
        });
        Ok(blocking.map(|used| match self.seconds_until(used.next_start_at) {
            0 => "no free slot".into(),
            seconds => format!("throttled for {seconds} s"),
        }))
    }

    pub(super) async fn gauges(&self, groups: &'static [Group]) -> Result<Vec<Gauge>> {
        let (limits, usage) =
            (self.ledger.queue(QUEUE)?.config().await?.limits, self.ledger.queue(QUEUE)?.limits().usage().await?);
        let gauge = |group: &'static Group| {
            let limit = limits.iter().find(|limit| limit.name.as_str() == group.job)?;
            let partition = if limit.by.is_some() { group.letter } else { "" };
            let used = usage.iter().find(|used| used.limit == limit.name && used.partition == partition);
            let holds_slot = |job: &&Job| used.is_some_and(|used| used.holders.contains(&job.identity.id));
            Some(Gauge {
                group,
                quota: limit.quota,
                holders: self.jobs.iter().filter(holds_slot).map(|job| name_of(job).into()).collect(),
                seconds_to_start: self.seconds_until(used.and_then(|used| used.next_start_at)),
            })
        };
        Ok(groups.iter().filter_map(gauge).collect())
    }
}
