//! The moves that build and retry workflows.

use acta_core::interface::{Claimant, Contact, JobBatch, Spawn, wait_for_children};
use acta_core::model::JobSpec;
use acta_core::{Error, Json, Label, Name, Result, State};

use super::sandbox::{Sandbox, name_of};
use super::tours::Group;

/// How many children a worker spawns.
const CHILDREN: usize = 2;

pub(super) enum FlowMove {
    /// Adds a job that runs after the named one.
    After {
        group: &'static Group,
        job: String,
        always: bool,
    },
    /// The worker with this index spawns children in a group, and waits for them.
    Spawn(usize, &'static Group),
    Retry(String),
}

impl Sandbox {
    pub(super) async fn change_workflow(&mut self, action: &FlowMove) -> Result<()> {
        match action {
            FlowMove::After { group, job, always } => {
                let dependency = self.named(job)?.identity.id.clone();
                let (name, mut spec) = self.next_job(group)?;
                (spec.attributes.after, spec.attributes.always) = (vec![dependency], *always);
                self.store().add(JobBatch::new(self.queue.clone(), vec![spec])).await?;
                let outcome = if *always { ", whatever its outcome" } else { "" };
                self.log(format!("{name} is enqueued to run after {job}{outcome}."));
            }
            FlowMove::Spawn(worker, group) => self.spawn(*worker, group).await?,
            FlowMove::Retry(job) => {
                let restarted = self.ledger.jobs().retry(&self.named(job)?.identity.id).await?.changed;
                self.log(format!("You retry the workflow of {job}. Jobs restarted: {restarted}."));
            }
        }
        Ok(())
    }

    async fn spawn(&mut self, index: usize, group: &Group) -> Result<()> {
        let worker = self.workers[index].name.clone();
        let task = self.workers[index].task.clone().ok_or_else(|| Error::conflict(format!("{worker} has no job")))?;
        let (names, jobs): (Vec<_>, Vec<_>) = (0..CHILDREN).map(|_| self.next_job(group)).collect::<Result<_>>()?;
        let (claims, claimant) = (self.ledger.queue_at(&self.queue).claims(), Claimant::fence(task.fence));
        let (step, children) = (format!("run {}", task.fence), JobBatch::new(self.queue.clone(), jobs));
        claims.spawn(Spawn::new(self.queue.clone(), task.id.clone(), claimant.clone(), &step, children)).await?;
        claims.settle_one(&task.id, claimant, wait_for_children()).await?;
        self.workers[index].task = None;
        let parent = name_of(self.job(&task.id)?).to_owned();
        self.log(format!("{parent} spawns {} and waits for them. {worker} is free again.", names.join(" and ")));
        Ok(())
    }

    fn next_job(&mut self, group: &Group) -> Result<(String, JobSpec)> {
        let (name, mut job) = (self.next_name(group)?, JobSpec::new(Json::null()));
        (job.name, job.key) = (Some(Name::trusted(group.job)), Some(Label::trusted(name.as_str())));
        job.lane = group.explicit_lane().map(Label::trusted);
        Ok((name, job))
    }

    /// Propagates the last move's effects to linked jobs, as the next claim would, and logs them.
    pub(super) async fn follow_links(&mut self) -> Result<()> {
        if self.store().notified_queues().await?.is_empty() {
            return Ok(());
        }
        let before = self.jobs.clone();
        self.store().recover(self.queue.clone(), Contact::unbroken()).await?;
        self.refresh().await?;
        for (before, after) in before.iter().zip(self.jobs.clone()) {
            let name = name_of(&after);
            match (after.standing.state, &after.detail.exception) {
                (state, _) if state == before.standing.state => {}
                (State::Cancelled, Some(exception)) => {
                    self.log(self.with_names(format!("{name} is {}.", exception.message)));
                }
                (State::Ready, _) if before.standing.state == State::Waiting => {
                    self.log(format!("The wait of {name} is over."));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
