//! Finding jobs and acting on them.

use acta_core::history::Entry;
use acta_core::store::{Action, JobQuery, Operated, Operation};
use acta_core::{Error, Family, JobId, Json, Label, Name, Namespace, Result, State};

use super::{Author, BATCH, JobView};
use crate::Ledger;

/// The operations on the jobs of all queues. See [`Ledger::jobs`].
#[derive(Clone, Debug)]
pub struct Jobs {
    pub(super) ledger: Ledger,
}

/// A page of jobs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct JobPage {
    /// The jobs.
    pub jobs: Vec<JobView>,
    /// The cursor for [`JobQuery::after`], if there may be another page.
    pub next: Option<u64>,
    /// The errors of queue files that cannot be read. The other queues are listed.
    pub unreadable: Vec<Error>,
}

/// A job to act on.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Target {
    /// Its queue.
    pub namespace: Namespace,
    /// Its id.
    pub id: JobId,
    /// Its state when it was selected.
    pub state: State,
}

impl From<&JobView> for Target {
    fn from(job: &JobView) -> Self {
        Self { namespace: job.namespace.clone(), id: job.id().clone(), state: job.state() }
    }
}

/// The jobs that an action would apply to.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Selection {
    /// Oldest first.
    pub targets: Vec<Target>,
    /// The errors of queue files that cannot be read.
    pub unreadable: Vec<Error>,
}

/// The result of an action on many jobs.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct BulkOutcome {
    /// How many jobs changed.
    pub changed: usize,
    /// How many refused the action.
    pub refused: usize,
    /// The first 100 of those.
    pub refusals: Vec<(JobId, Error)>,
}

/// # Jobs
impl Ledger {
    /// Lists, explains and acts on jobs.
    pub fn jobs(&self) -> Jobs {
        Jobs { ledger: self.clone() }
    }
}

impl Jobs {
    /// Loads a job.
    pub async fn get(&self, id: &JobId) -> Result<JobView> {
        self.ledger.job(id).await.map(Into::into)
    }

    /// Like [`Jobs::get`], but the payload may be null and the output missing.
    pub async fn outline(&self, id: &JobId) -> Result<JobView> {
        self.ledger.store().outline(id.clone()).await.map(Into::into)
    }

    /// Finds a job by its id, or by the id that `orchestrator run` gave it, `job-<queue>-<time>-<random>`.
    pub async fn find(&self, text: &str) -> Result<JobView> {
        self.get(&self.resolve(text).await?).await
    }

    /// Like [`Jobs::find`], but the payload may be null and the output missing.
    pub async fn find_outline(&self, text: &str) -> Result<JobView> {
        self.outline(&self.resolve(text).await?).await
    }

    /// The id of the job that `text` stands for. An id that only looks like one of `run` stands for itself.
    async fn resolve(&self, text: &str) -> Result<JobId> {
        let id = JobId::new(text)?;
        if let Some(queue) = text.strip_prefix("job-").and_then(|rest| rest.rsplitn(3, '-').nth(2))
            && let Ok(name) = Name::new("queue", queue)
            && self.outline(&id).await.is_err_and(|error| error.is_not_found())
        {
            for family in [Family::JobQueue, Family::TransactionQueue, Family::Plain] {
                let queue = Namespace::new(family, name.clone());
                match self.ledger.store().key_holder(queue, Label::new("job id", text)?).await {
                    Ok(Some(id)) => return Ok(id),
                    Ok(None) | Err(Error::CaseDiffers { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(id)
    }

    /// A page of the matching jobs. It may be short without being the last, if they are large.
    pub async fn list(&self, query: JobQuery) -> Result<JobPage> {
        let page = self.ledger.store().search(query).await?;
        Ok(JobPage {
            jobs: page.jobs.into_iter().map(Into::into).collect(),
            next: page.next,
            unreadable: page.unreadable,
        })
    }

    /// Visits every match, oldest first, whatever the query's page size. Returns the errors of unreadable queues.
    pub async fn for_each(&self, query: JobQuery, mut visit: impl FnMut(JobView) -> Result<()>) -> Result<Vec<Error>> {
        let mut query = query.oldest_first().limit(BATCH);
        loop {
            let page = self.list(query.clone()).await?;
            page.jobs.into_iter().try_for_each(&mut visit)?;
            if page.next.is_none() {
                return Ok(page.unreadable);
            }
            query = query.after(page.next);
        }
    }

    /// A job's failures, waits and operator actions, oldest first.
    pub async fn history(&self, id: &JobId) -> Result<Vec<Entry>> {
        self.ledger.store().history(id.clone()).await
    }

    /// The saved results of a job's steps and waits, by name.
    pub async fn steps(&self, id: &JobId) -> Result<Vec<(String, Json)>> {
        self.ledger.store().steps(id.clone()).await
    }

    /// A job's log from a byte offset on.
    pub async fn log(&self, id: &JobId, offset: u64) -> Result<String> {
        self.ledger.store().read_log(id.clone(), offset).await
    }

    /// Appends to a job's log, which is cut at 16 MiB.
    pub async fn append_log(&self, id: &JobId, text: String) -> Result<()> {
        self.ledger.store().append_log(id.clone(), text).await
    }

    /// Keeps a job from being claimed.
    pub async fn pause(&self, id: &JobId) -> Result<Operated> {
        self.apply(id, &Action::Pause).await
    }

    /// Lets a paused job be claimed again.
    pub async fn resume(&self, id: &JobId) -> Result<Operated> {
        self.apply(id, &Action::Resume).await
    }

    /// Runs a failed or cancelled job again, from the end of its queue or lane.
    pub async fn restart(&self, id: &JobId) -> Result<Operated> {
        self.apply(id, &Action::Restart).await
    }

    /// Cancels an unclaimed job immediately, or asks a running one to stop.
    pub async fn cancel(&self, id: &JobId) -> Result<Operated> {
        self.apply(id, &Action::Cancel { force: false }).await
    }

    /// Applies any action to a job, and records it in the job's history.
    pub async fn apply(&self, id: &JobId, action: &Action) -> Result<Operated> {
        let target = Target::from(&self.outline(id).await?);
        self.operate(&[target], action).await?.pop().unwrap_or_else(|| Err(Error::not_found("job", id.as_str())))
    }

    /// The matches whose state allows `action` and that `keep` accepts. It changes nothing, so it is also a dry run.
    pub async fn select(&self, query: JobQuery, action: &Action, keep: impl Fn(&JobView) -> bool) -> Result<Selection> {
        let mut targets = Vec::new();
        let visit = |job: JobView| {
            targets.extend((action.applies_to(job.state()) && keep(&job)).then(|| Target::from(&job)));
            Ok(())
        };
        let unreadable = self.for_each(query, visit).await?;
        Ok(Selection { targets, unreadable })
    }

    /// Applies an action in batches, in order within each queue. A job that refuses it does not stop the others.
    pub async fn apply_all(&self, targets: Vec<Target>, action: &Action) -> Result<BulkOutcome> {
        let mut outcome = BulkOutcome::default();
        let count = |id: &JobId, result: Result<Operated>| {
            match result {
                Ok(operated) => outcome.changed += usize::from(operated.changed),
                Err(error) => {
                    outcome.refused += 1;
                    outcome.refusals.extend((outcome.refused <= 100).then(|| (id.clone(), error)));
                }
            }
            Ok::<_, Error>(())
        };
        self.apply_each(targets, action, count).await.map(|()| outcome)
    }

    /// Like [`Jobs::apply_all`], and passes each job's result to `report`, whose error ends the run.
    pub async fn apply_each<E: From<Error>>(
        &self,
        mut targets: Vec<Target>,
        action: &Action,
        mut report: impl FnMut(&JobId, Result<Operated>) -> Result<(), E>,
    ) -> Result<(), E> {
        targets.sort_by(|one, other| one.namespace.cmp(&other.namespace));
        let queues = targets.chunk_by(|one, other| one.namespace == other.namespace);
        let batches: Vec<_> = queues.flat_map(|queue| queue.chunks(BATCH)).collect();
        for batch in batches {
            for (target, result) in batch.iter().zip(self.operate(batch, action).await?) {
                report(&target.id, result)?;
            }
        }
        Ok(())
    }

    async fn operate(&self, batch: &[Target], action: &Action) -> Result<Vec<Result<Operated>>> {
        let Author { actor, reason } = self.ledger.author().clone();
        let (namespace, ids) = (batch[0].namespace.clone(), batch.iter().map(|target| target.id.clone()).collect());
        self.ledger.store().operate(Operation { namespace, ids, action: action.clone(), actor, reason }).await
    }
}
