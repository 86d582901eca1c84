//! The server's side: checks a call against the caller's rights, and makes it.

use acta_core::internal::check_size;
use acta_core::internal::wire::Wire;
use acta_core::stats::Presence;
use acta_core::store::{Action, Amendment, Claimant, Heartbeats, JobSpec, Report, Settlement};
use acta_core::{Error, JobId, Label, Namespace, QueueConfig, Result};

use super::calls::{Call, Request, ScheduleChange, WATCH, frame};
use crate::Ledger;
use crate::internal::grants::{Right, Scope};
use crate::internal::rights::Rights;
use crate::internal::{random_hex, sha256};
use crate::ops::claims::timed_out_holder;
use crate::ops::{AddRequest, BATCH, ConfigChange, Exported, JobAction, Queue, Renewal};

/// Answers the calls of remote commands.
#[derive(Debug)]
pub struct Host {
    ledger: Ledger,
    /// Tells this process's change tokens from those of others.
    instance: String,
}

/// The answer to a call that has failed.
pub fn refusal(error: Error) -> Vec<u8> {
    // The client's release is not at fault, and a newer server will replace this one.
    let is_outdated = error.is_not_admitted();
    let error = if is_outdated { Error::misconfigured("the server", error.to_string()) } else { error };
    frame(&Err::<(), _>(error), &[])
}

pub(super) fn answer<T: Wire>(result: Result<T>) -> Result<Vec<u8>> {
    Ok(frame(&Ok(result?), &[]))
}

impl Host {
    /// A host for this ledger.
    pub fn new(ledger: &Ledger) -> Self {
        Self { ledger: ledger.clone(), instance: random_hex::<8>().unwrap_or_default() }
    }

    /// On an error, send its [`refusal`].
    pub async fn answer(&self, rights: Rights<'_>, Request { call, author, chunk }: Request) -> Result<Vec<u8>> {
        let (user, reason) = author.map(|author| (author.actor, author.reason)).unwrap_or_default();
        // The user is the client's word, so it is recorded under the token's name.
        let user = user.map(|user| rights.robot(user)).transpose()?;
        let actor = user.as_ref().map_or(if rights.0.is_some() { rights.name() } else { "" }, Label::as_str);
        let session = Session { ledger: self.ledger.acting_as(actor, reason.as_deref())?, rights };
        match call {
            Call::Changed { queue, seen } => {
                let (claims, seen) =
                    (session.queue(Right::Consume, &queue)?.claims(), seen.get(&self.instance).copied());
                let token = match tokio::time::timeout(WATCH, claims.changed(seen)).await {
                    Ok(token) => token?,
                    Err(_) => seen.unwrap_or_default(),
                };
                answer(Ok((self.instance.clone(), token)))
            }
            Call::WriteFile { queue, file, step, claim } => {
                answer(Box::pin(session.write_file(&queue, &file, step, claim, chunk)).await)
            }
            call => Box::pin(session.for_robot(call)).await,
        }
    }
}

/// Keeps the settings that the clients of 0.2.0 do not know, and so leave out.
fn keep_newer_settings(ConfigChange { before, after }: &mut ConfigChange, current: QueueConfig) {
    fn keep<T: Copy>(before: &mut Option<T>, after: &mut Option<T>, current: Option<T>) {
        if before.is_none() && after.is_none() {
            (*before, *after) = (current, current);
        }
    }
    keep(&mut before.breaker, &mut after.breaker, current.breaker);
    keep(&mut before.alert_run_time, &mut after.alert_run_time, current.alert_run_time);
    keep(&mut before.alert_wait_time, &mut after.alert_wait_time, current.alert_wait_time);
    keep(&mut before.alert_silence, &mut after.alert_silence, current.alert_silence);
    keep(&mut before.alert_failure_percent, &mut after.alert_failure_percent, current.alert_failure_percent);
    (before.jobdefs, after.jobdefs) = (current.jobdefs.clone(), current.jobdefs);
}

/// One call's ledger and rights. Each group of calls passes those that are not its own to the next.
pub(super) struct Session<'t> {
    pub(super) ledger: Ledger,
    pub(super) rights: Rights<'t>,
}

impl Session<'_> {
    pub(super) fn queue(&self, right: Right, queue: &Namespace) -> Result<Queue> {
        self.rights.require(right, Scope::Queue(queue))?;
        Ok(self.ledger.queue_at(queue))
    }

    /// Binds a claimant to the token. One that gives only a fence stands for whichever of the token's robots has the job.
    pub(super) async fn claimant(&self, id: &JobId, Claimant { fence, robot }: Claimant) -> Result<Claimant> {
        let robot = match robot {
            Some(robot) => Some(self.rights.robot(robot)?),
            None if fence.is_none() || self.rights.0.is_none() => None,
            None => match self.ledger.jobs().outline(id).await {
                Ok(found) if fence < Some(found.job.standing.fence) => {
                    let earlier = timed_out_holder(&self.ledger, id, &Claimant { fence, robot: None }).await?;
                    let latest = found.into_stored().job.standing.claimed_by;
                    let own = earlier.into_iter().chain(latest).find(|robot| self.rights.owns(robot));
                    Some(own.map_or_else(|| Label::new("robot", self.rights.name()), Ok)?)
                }
                Ok(found) if self.rights.has_claimed(&found) => found.into_stored().job.standing.claimed_by,
                Err(error) if !error.is_not_found() => return Err(error),
                _ => Some(Label::new("robot", self.rights.name())?),
            },
        };
        Ok(Claimant { fence, robot })
    }

    async fn settlements(&self, given: Vec<Settlement>) -> Result<Vec<Settlement>> {
        let mut bound = Vec::with_capacity(given.len());
        for Settlement { id, claimant, outcome } in given {
            bound.push(Settlement { claimant: self.claimant(&id, claimant).await?, id, outcome });
        }
        Ok(bound)
    }

    /// A worker's id, such that no token can list or remove the worker of another.
    fn worker(&self, id: &Label) -> Label {
        Label::trusted(&sha256(format!("{} {id}", self.rights.name()))[..16])
    }

    async fn for_robot(&self, call: Call) -> Result<Vec<u8>> {
        let claims = |queue| self.queue(Right::Consume, queue).map(|queue| queue.claims());
        match call {
            Call::Claim { ref queue, settlements, mut request } => {
                let claims = claims(queue)?;
                check_size("number of names", request.names.as_ref().map_or(0, Vec::len), BATCH)?;
                request.robot = self.rights.robot(request.robot)?;
                answer(claims.settle_and_claim(self.settlements(settlements).await?, &request).await)
            }
            Call::ClaimDetails { ref queue, empty, mut request } => {
                if let Some(request) = &mut request {
                    request.robot = self.rights.robot(request.robot.clone())?;
                }
                let mut details = claims(queue)?.details_of(request, empty).await?;
                details.namesakes.retain(|other| self.rights.require_read_own(Scope::Queue(other)).is_ok());
                answer(Ok(details))
            }
            Call::Settle { wave } => {
                let claims = self.queue(Right::Consume, &wave.namespace)?.claims();
                answer(claims.settle(self.settlements(wave.settlements).await?).await)
            }
            Call::Heartbeat { beats: Heartbeats { ref namespace, beats, lease, mut worker } } => {
                let (claims, mut bound) = (claims(namespace)?, Vec::with_capacity(beats.len()));
                for (id, claimant) in beats {
                    bound.push((id.clone(), self.claimant(&id, claimant).await?));
                }
                match &mut worker {
                    Some(Presence::Here(here)) => {
                        (here.id, here.robot) = (self.worker(&here.id), self.rights.robot(here.robot.clone())?);
                    }
                    Some(Presence::Gone(id)) => *id = self.worker(id),
                    None => {}
                }
                answer(claims.heartbeat(Renewal { worker, ..Renewal::new(bound, lease) }).await)
            }
            Call::Report { report: Report { ref namespace, id, claimant, news } } => {
                answer(claims(namespace)?.report(&id, self.claimant(&id, claimant).await?, news).await)
            }
            Call::AppendLog { id, text, fence } => {
                let found = self.ledger.jobs().outline(&id).await?;
                let claims = self.queue(Right::Consume, &found.namespace)?.claims();
                // The robots of 0.2.0 send no fence.
                let claimant = self.claimant(&id, Claimant::fence(fence.unwrap_or(found.job.standing.fence))).await?;
                answer(claims.append_log(&id, &claimant, text).await)
            }
            Call::Spawn { mut spawn } => {
                let (claims, children) = (self.queue(Right::Consume, &spawn.namespace)?.claims(), &spawn.children);
                self.rights.require(Right::Add, Scope::Queue(&children.namespace))?;
                // The ledger lets awaited children depend only on each other.
                if spawn.detached {
                    self.rights.check_dependencies(&self.ledger, &children.namespace, &children.jobs).await?;
                }
                spawn.claimant = self.claimant(&spawn.id, spawn.claimant.clone()).await?;
                answer(claims.spawn(*spawn).await)
            }
            Call::KeepWorkerNames { queue, worker, names, is_gone } => {
                let (queue, worker) = (self.queue(Right::Consume, &queue)?, self.worker(&worker));
                check_size("number of names", names.len(), BATCH)?;
                answer(if is_gone {
                    queue.forget_worker_names(&worker, &names).await
                } else {
                    queue.keep_worker_names(&worker, &names).await
                })
            }
            Call::Register { definition, queue: None } => {
                self.rights.require(Right::Consume, Scope::AllQueues)?;
                answer(self.ledger.register(definition).await)
            }
            Call::Register { definition, queue: Some(queue) } => {
                let queue = self.queue(Right::Consume, &queue)?;
                answer(if self.rights.may(Right::Consume, Scope::AllQueues) {
                    queue.register(definition).await
                } else {
                    queue.register_here(definition).await
                })
            }
            call => Box::pin(self.for_producer(call)).await,
        }
    }

    async fn adding(
        &self,
        queue: &Namespace,
        mut jobs: Vec<JobSpec>,
        origins: Option<Vec<Option<Exported>>>,
    ) -> Result<(Queue, AddRequest)> {
        let handle = self.queue(if origins.is_some() { Right::Operate } else { Right::Add }, queue)?;
        self.rights.check_dependencies(&self.ledger, queue, &jobs).await?;
        self.rights.sign(queue, &mut jobs);
        Ok((handle, AddRequest { origins, ..AddRequest::new(jobs) }))
    }

    async fn for_producer(&self, call: Call) -> Result<Vec<u8>> {
        match call {
            Call::Add { queue, jobs, origins, key: (key, digest) } => {
                let (queue, request) = self.adding(&queue, jobs, origins).await?;
                answer(queue.add(request.idempotent(&format!("{} {key}", self.rights.name()), &digest)).await)
            }
            Call::Preview { queue, jobs, origins } => {
                let (queue, request) = self.adding(&queue, jobs, origins).await?;
                answer(queue.preview(&request).await)
            }
            Call::Mapping { queue } => answer(self.queue(Right::Add, &queue)?.mapping().await),
            Call::RememberMapping { queue, mapping } => {
                let handle = self.ledger.queue_at(&queue);
                if !self.rights.may_remember_mapping(&handle).await {
                    self.rights.require(Right::Operate, Scope::Queue(&queue))?;
                }
                answer(handle.remember_mapping(&mapping).await)
            }
            call => Box::pin(self.for_operator(call)).await,
        }
    }

    async fn for_operator(&self, call: Call) -> Result<Vec<u8>> {
        let jobs = self.ledger.jobs();
        match call {
            Call::Operate { queue, ids, action } => {
                let is_signal = matches!(
                    action,
                    JobAction::Operate(Action::Signal { .. }) | JobAction::Amend(Amendment::SignalOnce { .. })
                );
                self.rights.require(if is_signal { Right::Signal } else { Right::Operate }, Scope::Queue(&queue))?;
                check_size("number of jobs", ids.len(), BATCH)?;
                let results = jobs.operate(&queue, ids, &action).await;
                jobs.pass_on(&action).await;
                answer(results)
            }
            Call::Retry { id } => {
                self.rights.require(Right::Operate, Scope::Queue(&jobs.outline(&id).await?.namespace))?;
                answer(jobs.retry_within(&id, |queue| self.rights.may(Right::Operate, Scope::Queue(queue))).await)
            }
            Call::Hold { queue, lane, paused } => {
                answer(self.queue(Right::Operate, &queue)?.set_paused(lane, paused).await)
            }
            Call::HoldRobot { queue, robot, paused } => {
                answer(self.queue(Right::Operate, &queue)?.set_robot_paused(robot, paused).await)
            }
            Call::Configure { queue, before, after } => {
                let queue = self.queue(Right::Operate, &queue)?;
                let mut change = ConfigChange { before: *before, after: *after };
                keep_newer_settings(&mut change, queue.config().await?);
                answer(queue.try_change(&change).await)
            }
            Call::ApplyRetention { queue } => answer(self.queue(Right::Operate, &queue)?.apply_retention().await),
            Call::Delete { queue, force } => answer(self.queue(Right::Operate, &queue)?.delete(force).await),
            Call::ChangeSchedule { name, change } => {
                self.rights.require(Right::Operate, Scope::SomeQueue)?;
                let schedule = self.ledger.schedule(&name);
                self.rights.require(Right::Operate, Scope::Queue(&schedule.status().await?.schedule.queue))?;
                answer(match change {
                    ScheduleChange::Trigger => schedule.trigger().await,
                    ScheduleChange::Pause => schedule.pause().await,
                    ScheduleChange::Resume => schedule.resume().await,
                    ScheduleChange::Remove => schedule.remove().await,
                })
            }
            call => Box::pin(self.read_job(call)).await,
        }
    }
}
