//! How a queue's [`Gate`] affects claims: it pauses robots, admits the breaker's trials, and runs suspects alone.
//!
//! A *suspect* has lost two leases in a row, so it may be what crashes its workers. A suspect or a trial is claimed
//! only when it is first in order, and then alone.

use std::collections::BTreeMap;

use super::claim::Candidate;
use super::{Rows, Rules};
use crate::interface::{Claim, EmptyClaim, EmptyReason, Record, RecordKind};
use crate::model::{APART_AFTER, Apart, Aside, Gate, Identity, JobState};
use crate::value::{Label, Name, Result, State, Timestamp, if_supported};

/// How long a robot waits for its other jobs before it takes a suspect. Long jobs must not hold up the queue.
const QUIET_MS: i64 = 30_000;

pub(super) fn name_of(job: &Identity) -> &str {
    job.name.as_ref().map_or("", Name::as_str)
}

fn is_wanted(claim: &Claim, name: &str) -> bool {
    claim.names.as_ref().is_none_or(|names| names.iter().any(|wanted| wanted.as_str() == name))
}

impl<R: Rows> Rules<'_, R> {
    pub(super) fn gate(&mut self) -> Result<&Gate> {
        let gate = if let Some(gate) = self.gate.take() {
            gate
        } else {
            let key = self.rows.queue().namespace.to_string();
            let record = if_supported(self.rows.shared(RecordKind::Gate, &key, self.now))?;
            // A damaged record must not stop the queue.
            record.and_then(|record| record.decode().ok()).unwrap_or_default()
        };
        Ok(self.gate.insert(gate))
    }

    pub(super) fn save_gate(&mut self, gate: Gate) -> Result<()> {
        if *self.gate()? != gate {
            let record = Record::new(RecordKind::Gate.name(), &self.rows.queue().namespace.to_string(), &gate)?;
            if_supported(self.rows.save_shared(if gate.is_empty() {
                record.expiring(Timestamp::MIN)
            } else {
                record
            }))?;
            self.gate = Some(gate);
        }
        Ok(())
    }

    /// Removes the gate's outdated entries, and requeues the set-aside jobs that are needed.
    pub(super) fn tidy_gate(&mut self, claim: &Claim) -> Result<()> {
        if self.rows.queue().paused || self.gate()?.is_empty() {
            return Ok(());
        }
        let mut gate = self.gate()?.clone();
        match self.policy()?.breaker {
            Some(_) => gate.forget_old(self.now.as_millis()),
            None => gate.close_circuits(None),
        }
        for (robot, apart) in std::mem::take(&mut gate.apart) {
            if self.suspect_of(&apart)?.is_some() {
                gate.apart.insert(robot, apart);
            }
        }
        // Requeue one job of each name per claim. If the jobs are bad, requeuing all would start a new run of failures.
        let (now, mut returned) = (self.now.as_millis(), Vec::new());
        for aside in std::mem::take(&mut gate.aside) {
            if aside.until > now && (returned.contains(&aside.name) || self.stays_aside(&gate, &aside, claim)?) {
                gate.aside.push(aside);
            } else {
                self.bring_back(&aside)?;
                returned.extend((aside.due <= now).then_some(aside.name));
            }
        }
        self.save_gate(gate)
    }

    /// A job stays set aside until its name succeeds, or until a robot could run it and has no other job of that name.
    fn stays_aside(&mut self, gate: &Gate, aside: &Aside, claim: &Claim) -> Result<bool> {
        let now = self.now.as_millis();
        if !gate.is_failing(&aside.name) {
            return Ok(false);
        }
        let trial_at = gate.suspended_names(&claim.robot).get(&*aside.name).copied();
        let could_run = is_wanted(claim, &aside.name)
            && !gate.paused.contains_key(&claim.robot)
            && aside.due.max(trial_at.unwrap_or(now)) <= now;
        Ok(!could_run || self.has_candidates(Some(&[Name::trusted(&*aside.name)]))?)
    }

    fn bring_back(&mut self, aside: &Aside) -> Result<()> {
        let is_untouched = |job: &JobState| job.state == State::Scheduled && job.run_at == Some(at(aside.until));
        let Some((row, mut job)) = self.rows.find(&aside.job)?.filter(|(_, job)| is_untouched(job)) else {
            return Ok(());
        };
        job.run_at = Some(self.now.max(at(aside.due)));
        self.rows.save(row, &job)?;
        self.move_due().map(drop)
    }

    /// The suspect's state, if it is still waiting for the claim that `apart` records or is held under that claim.
    fn suspect_of(&mut self, apart: &Apart) -> Result<Option<JobState>> {
        Ok(self.rows.find(&apart.job)?.map(|(_, job)| job).filter(|job| match job.state {
            State::Ready => job.fence == apart.fence,
            state => state.is_held() && job.fence == apart.fence + 1,
        }))
    }

    /// The time until which a robot gets no jobs because of a suspect.
    fn kept_apart_until(&mut self, robot: &Label) -> Result<Option<Timestamp>> {
        let Some(apart) = self.gate()?.apart.get(robot).cloned() else { return Ok(None) };
        let until = match self.suspect_of(&apart)? {
            Some(job) if job.state.is_held() => job.lease_expires_at.filter(|_| job.claimed_by.as_ref() == Some(robot)),
            Some(_) if self.rows.is_busy(robot, self.now)? => Some(at(apart.until)),
            _ => None,
        };
        Ok(until.filter(|until| *until > self.now))
    }

    pub(super) fn is_shut_out(&mut self, robot: &Label) -> Result<bool> {
        Ok(self.gate()?.paused.contains_key(robot) || self.kept_apart_until(robot)?.is_some())
    }

    /// The requested job names that are still suspended, each with the time of its next trial.
    fn barred_names(&mut self, claim: &Claim) -> Result<BTreeMap<String, Timestamp>> {
        let now = self.now.as_millis();
        let suspended = self.gate()?.suspended_names(&claim.robot).into_iter();
        let barred = suspended.filter(|(name, trial_at)| *trial_at > now && is_wanted(claim, name));
        Ok(barred.map(|(name, trial_at)| (name.into(), at(trial_at))).collect())
    }

    /// The job names that a claim may take, or `None` if the breaker excludes none of the requested names.
    pub(super) fn narrowed_names(&mut self, claim: &Claim) -> Result<Option<Vec<Name>>> {
        let barred = self.barred_names(claim)?;
        if barred.is_empty() {
            return Ok(None);
        }
        let mut names = match &claim.names {
            Some(names) => names.clone(),
            None => [self.rows.names()?, vec![Name::trusted("")]].concat(),
        };
        names.retain(|name| !barred.contains_key(name.as_str()));
        Ok(Some(names))
    }

    /// The reason for an empty claim, if the gate keeps jobs from it.
    pub(super) fn held_back(&mut self, claim: &Claim) -> Result<Option<EmptyClaim>> {
        let at = self.now;
        let held = |next_at| EmptyClaim { why: EmptyReason::Held, at, next_at };
        if self.gate()?.paused.contains_key(&claim.robot) {
            return Ok(Some(held(None)));
        }
        let trial_at = self.barred_names(claim)?.into_values().min();
        Ok(self.kept_apart_until(&claim.robot)?.or(trial_at).map(|until| held(Some(until))))
    }

    /// How many of the candidates a claim takes, and the new gate if the claim changes it.
    pub(super) fn passing(&mut self, robot: &Label, candidates: &[Candidate]) -> Result<(usize, Option<Gate>)> {
        let (now, gate) = (self.now.as_millis(), self.gate()?);
        let suspended = gate.suspended_names(robot);
        let is_special =
            |(_, state, job): &Candidate| state.lost_leases >= APART_AFTER || suspended.contains_key(name_of(job));
        match candidates.iter().position(is_special) {
            Some(0) => {}
            ordinary => return Ok((ordinary.unwrap_or(candidates.len()), None)),
        }
        let (mut gate, (_, state, job)) = (gate.clone(), &candidates[0]);
        if state.lost_leases >= APART_AFTER {
            let apart = Apart { job: job.id.clone(), fence: state.fence, until: now + QUIET_MS };
            let earlier = gate.apart.insert(robot.clone(), apart);
            let has_waited = earlier.is_some_and(|earlier| earlier.job == job.id);
            if !has_waited && self.rows.is_busy(robot, self.now)? {
                return Ok((0, Some(gate)));
            }
        }
        gate.begin_trial(&job.id, name_of(job), robot, now);
        Ok((1, Some(gate)))
    }
}

fn at(millis: i64) -> Timestamp {
    Timestamp::from_millis(millis)
}
