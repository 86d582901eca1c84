//! Everything that keeps an unclaimed job from starting.

use std::cmp::Reverse;

use super::Rules;
use super::due::judge;
use crate::explain::{Cause, CauseCode, Diagnosis};
use crate::limit::{LimitUsage, MAX_NAMED};
use crate::policy::MAX_DUE;
use crate::transition::Event;
use crate::{Identity, JobState, Result, Rows, State};

impl<R: Rows> Rules<'_, R> {
    /// Lists the causes. A limit becomes the reason of a job that could otherwise be claimed.
    pub(super) fn add_causes(&mut self, row: u64, job: &JobState, diagnosis: &mut Diagnosis) -> Result<()> {
        let (identity, detail) = (self.rows.identity(row)?, self.rows.detail(row)?);
        let lane = identity.lane.as_ref().map(|name| self.rows.lane(name)).transpose()?.flatten();
        let limited = self.limited(&identity)?;
        let when = |applies: bool, code, message: &str| applies.then(|| Cause::new(code, message));
        let until = |until| move |cause| Cause { until, ..cause };
        let behind = |cause| Cause { blockers: diagnosis.blocker.iter().map(|job| job.id.clone()).collect(), ..cause };
        let delay = match detail.exception {
            Some(_) => "it is backing off before its next attempt",
            None => "it is scheduled for later",
        };
        let wait = detail
            .wait
            .filter(|_| job.state == State::Waiting)
            .map(|signal| Cause::new(CauseCode::WaitingForSignal, format!("it is waiting for the signal {signal}")));
        let is_behind = diagnosis.reason == CauseCode::BehindOthers;
        let causes = [
            when(job.is_expired(self.now), CauseCode::Expired, "it was not claimed before it expired"),
            when(job.paused, CauseCode::Paused, "the job is paused"),
            when(lane.is_some_and(|lane| lane.paused), CauseCode::LanePaused, "its lane is paused"),
            when(self.rows.queue().paused, CauseCode::QueuePaused, "its queue is paused"),
            when(job.state == State::Blocked, CauseCode::BehindHead, "the head of its lane must finish first")
                .map(behind),
            wait.map(until(job.wait_until)),
            when(job.run_at > Some(self.now), CauseCode::Deferred, delay).map(until(job.run_at)),
            limited.clone(),
            when(is_behind, CauseCode::BehindOthers, "other eligible jobs are ahead of it").map(behind),
        ];
        diagnosis.causes = causes.into_iter().flatten().collect();
        if let Some(cause) = limited.filter(|_| is_behind || diagnosis.reason == CauseCode::Next) {
            let holder = cause.blockers.first().map(|id| self.find(id)).transpose()?;
            diagnosis.blocker = holder.map(|(row, holder)| self.blocker(row, &holder)).transpose()?;
            (diagnosis.reason, diagnosis.until, diagnosis.advice) = (cause.code, cause.until, cause.message);
        }
        Ok(())
    }

    fn limited(&mut self, job: &Identity) -> Result<Option<Cause>> {
        let config = self.policy()?;
        let own: Vec<_> =
            config.limits.iter().filter_map(|limit| Some((&limit.name, limit.partition_of(job)?))).collect();
        let mut usage = self.limit_usage()?;
        usage.retain(|usage| usage.is_blocking() && own.contains(&(&usage.limit, usage.partition.clone())));
        let holders = usage.iter().filter(|usage| usage.full).flat_map(|usage| &usage.holders);
        Ok((!usage.is_empty()).then(|| Cause {
            code: CauseCode::Limited,
            message: usage.iter().map(LimitUsage::to_string).collect::<Vec<_>>().join("; "),
            blockers: holders.take(MAX_NAMED).cloned().collect(),
            until: usage.iter().filter_map(|usage| usage.next_start_at).max(),
        }))
    }

    /// The job that a claim would take before the one in `row`, including jobs that have become due.
    ///
    /// A job that the limits admit passes those that they hold back, of which up to 1,000 are read.
    pub(super) fn first_ahead(&mut self, row: u64) -> Result<Option<(u64, JobState)>> {
        let (max_lost, own) = (self.policy()?.lost_lease_limit(), self.rows.identity(row)?);
        let admits = self.admission()?;
        let passes = |job: &Identity| admits(&own) && !admits(job);
        let mut ready = self.rows.candidates(self.now, None, 1)?;
        if ready.iter().any(|(_, _, job)| passes(job)) {
            ready = self.rows.candidates(self.now, None, MAX_DUE)?;
        }
        let is_cut_off = ready.len() == MAX_DUE;
        if !is_cut_off || !ready.iter().all(|(_, _, job)| passes(job)) {
            ready.extend(self.rows.parked(self.now, None, &|_| 1)?);
            ready.retain(|(_, _, job)| !passes(job));
        }
        let mut jobs: Vec<_> = ready.into_iter().map(|(row, state, _)| (row, state)).collect();
        for (row, state) in self.rows.due(self.now, true, MAX_DUE)? {
            let comes = matches!(judge(&state, self.now, false, max_lost), Some(Event::Due | Event::Lapse));
            let is_passed = |rows: &mut R| rows.identity(row).map(|job| passes(&job));
            let has_limits = !self.policy()?.limits.is_empty();
            let is_candidate = comes && !state.paused && !state.lane_paused;
            if is_candidate && !(has_limits && is_passed(self.rows)?) {
                jobs.push((row, state));
            }
        }
        let first = jobs.into_iter().min_by_key(|(_, state)| (Reverse(state.priority), state.place));
        Ok(first.filter(|(first, _)| *first != row))
    }
}
