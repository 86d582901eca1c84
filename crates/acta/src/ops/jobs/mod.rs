//! Finding and reading jobs.

pub(crate) mod actions;
pub(crate) mod adding;
pub(crate) mod attachments;
pub(crate) mod diagnosis;
pub(crate) mod failures;
pub(crate) mod following;
pub(crate) mod forking;
mod life;
pub(crate) mod lookup;
mod pauses;
#[doc(hidden)]
pub mod phases;
pub(crate) mod restart_plans;
pub(crate) mod search;
#[doc(hidden)]
pub mod timeline;
pub(crate) mod view;
mod wait_titles;

use std::collections::{HashMap, HashSet};

use acta_core::interface::{JobQuery, LifeParts};
use acta_core::model::Entry;
use acta_core::rules::journal::{self, JournalEntry};
use acta_core::{Error, Family, JobId, Json, Label, Name, Namespace, Result, StoreExt as _};

use super::{BATCH, JobView, ScanProgress};
use crate::Ledger;

/// Fewer ids than this are cheaper to look up one by one than with a search, which reads the list of queues.
const MIN_SEARCHED: usize = 4;

/// The operations on the jobs of all queues. See [`Ledger::jobs`].
#[derive(Clone, Debug)]
pub struct Jobs {
    pub(super) ledger: Ledger,
}

/// A page of jobs.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct JobPage {
    /// The jobs.
    pub jobs: Vec<JobView>,
    /// The cursor for [`JobQuery::after`], if there may be another page.
    pub next: Option<u64>,
    /// The errors of queue files that cannot be read. The other queues are listed.
    pub unreadable: Vec<Error>,
    /// How far the search got, if it had to check jobs one by one.
    pub scanned: Option<ScanProgress>,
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

    /// The existing jobs with these ids, which it reads in batches. The payloads may be null unless `with_payloads`.
    #[doc(hidden)]
    pub async fn by_ids(&self, ids: &[&JobId], with_payloads: bool) -> Result<HashMap<JobId, JobView>> {
        let (store, mut found) = (self.ledger.store(), self.by_rows(ids, with_payloads).await?);
        for id in ids.iter().copied().collect::<HashSet<_>>() {
            if !found.contains_key(id) {
                match if with_payloads { store.job(id.clone()).await } else { store.outline(id.clone()).await } {
                    Err(error) if error.is_not_found() => {}
                    job => drop(found.insert(id.clone(), job?.into())),
                }
            }
        }
        Ok(found)
    }

    /// Like `by_ids`, but it may miss a few jobs, and misses those from another ledger whose ids do not name their rows.
    pub(super) async fn by_rows(&self, ids: &[&JobId], with_payloads: bool) -> Result<HashMap<JobId, JobView>> {
        let (wanted, mut found) = (ids.iter().copied().collect::<HashSet<_>>(), HashMap::new());
        let rows: Vec<u64> = wanted.iter().filter_map(|id| id.row()).collect();
        for rows in rows.chunks(BATCH).filter(|rows| rows.len() >= MIN_SEARCHED) {
            let mut query = if with_payloads { JobQuery::new() } else { JobQuery::new().without_payloads() };
            query.rows = rows.to_vec();
            let keep = |job: JobView| {
                found.extend(wanted.contains(job.id()).then(|| (job.id().clone(), job)));
                Ok(())
            };
            self.for_each(query, keep).await?;
        }
        Ok(found)
    }

    /// Finds a job by its id, or by the id that `orchestrator run` gave it, `job-<queue>-<time>-<random>`.
    pub async fn find(&self, text: &str) -> Result<JobView> {
        self.get(&self.resolve(text).await?).await
    }

    /// Like [`Jobs::find`], but the payload may be null and the output missing.
    pub async fn find_outline(&self, text: &str) -> Result<JobView> {
        self.outline(&self.resolve(text).await?).await
    }

    /// Resolves `text` to a job id. Text that only resembles an id from `run` is returned unchanged.
    async fn resolve(&self, text: &str) -> Result<JobId> {
        let id = JobId::new(text)?;
        if let Some(queue) = text.strip_prefix("job-").and_then(|rest| rest.rsplitn(3, '-').nth(2))
            && let Ok(name) = Name::new("queue", queue)
            && self.outline(&id).await.is_err_and(|error| error.is_not_found())
        {
            for family in [Family::JobQueue, Family::TransactionQueue, Family::Plain] {
                let queue = Namespace::new(family, name.clone());
                match self.ledger.perform().key_holder(queue, Label::new("job id", text)?).await {
                    Ok(Some(id)) => return Ok(id),
                    Ok(None) | Err(Error::CaseDiffers { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(id)
    }

    /// A page of the matching jobs. If the jobs are large, a page may be short without being the last.
    ///
    /// Conditions that need a scan, such as a text, are checked on at most 100,000 jobs or 64 MiB, for at most half a
    /// second. The page may then be empty, and its cursor continues the search.
    pub async fn list(&self, query: JobQuery) -> Result<JobPage> {
        query.check()?;
        let (mut query, scan) = query.split();
        if let Some(id) = scan.import() {
            self.ledger.import_rules().narrow(&self.ledger, id, &mut query).await?;
        }
        if !scan.is_empty() {
            return self.scan(query, &scan).await;
        }
        let page = self.ledger.store().search(query).await?;
        Ok(JobPage {
            jobs: page.jobs.into_iter().map(Into::into).collect(),
            next: page.next,
            unreadable: page.unreadable,
            scanned: None,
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
        let mut steps = self.ledger.store().steps(id.clone()).await?;
        for (name, value) in &mut steps {
            *value = self.ledger.encryption().decrypt_step(name, value)?;
        }
        Ok(steps)
    }

    /// What a job's handler has called, in order: its steps, spawns and waits, with their values, failures and times.
    pub async fn journal(&self, id: &JobId) -> Result<Vec<JournalEntry>> {
        let (found, life) = tokio::try_join!(self.outline(id), self.life(id, LifeParts::Steps))?;
        Ok(journal::entries(&found.job, &life.steps))
    }

    /// A job's log from a byte offset on.
    pub async fn log(&self, id: &JobId, offset: u64) -> Result<String> {
        self.ledger.store().read_log(id.clone(), offset).await
    }

    /// Appends to a job's log, which is cut at 16 MiB.
    pub async fn append_log(&self, id: &JobId, text: String) -> Result<()> {
        self.ledger.store().append_log(id.clone(), text, None).await
    }
}
