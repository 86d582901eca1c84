//! Finding the job that a person means by an id or a key.

use acta_core::internal::failure_queue;
use acta_core::store::JobQuery;
use acta_core::{Error, Label, Namespace, Result};

use crate::ops::{JobView, Jobs};

/// How many of the jobs with a key are read.
const MAX_MATCHES: usize = 100;
const MAX_LISTED: usize = 5;

impl Jobs {
    /// Like [`Jobs::find_outline`], or else the one job that has `text` as its business key. If several have it, the
    /// error lists them. Without `queue` it looks everywhere, except among the jobs of on-failure handlers.
    pub async fn find_by_id_or_key(&self, text: &str, queue: Option<&Namespace>) -> Result<JobView> {
        // A job's key may be the id of a pruned job, for which it must not stand in.
        let may_be_key = Label::new("key", text).is_ok() && !looks_generated(text);
        let missing = match (self.find_outline(text).await, queue) {
            (Ok(job), Some(queue)) if job.namespace != *queue => {
                return Err(Error::invalid("job", text, format!("is in {:#}, not in {queue:#}", job.namespace)));
            }
            (Err(error), _) if may_be_key && (error.is_not_found() || error.is_invalid()) => error,
            (found, _) => return found,
        };
        let query = queue.into_iter().fold(JobQuery::new(), JobQuery::queue).key(text);
        let mut page = match self.list(query.without_payloads().limit(MAX_MATCHES)).await {
            Err(error) if error.is_forbidden() => return Err(missing),
            page => page?,
        };
        page.unreadable.pop().map_or(Ok(()), Err)?;
        page.jobs.retain(|job| queue.is_some() || failure_queue::source(&job.namespace).is_none());
        match (&page.jobs[..], page.next) {
            ([], None) if missing.is_invalid() => {
                Err(Error::invalid("job", text, "is neither an id nor any job's key"))
            }
            ([], None) => Err(missing),
            ([only], None) => Ok(only.clone()),
            (several, _) => {
                let describe = |job: &JobView| format!("{} ({} in {:#})", job.id(), job.state(), job.namespace);
                let newest = several.iter().take(MAX_LISTED).map(describe).collect::<Vec<_>>().join(", ");
                Err(Error::conflict(format!(
                    "several jobs have the key {text:?}, so give an id or a queue; the newest: {newest}"
                )))
            }
        }
    }
}

/// Whether the text has the form `QUEUE-item-TIME-RANDOM` or `job-QUEUE-TIME-RANDOM`.
fn looks_generated(text: &str) -> bool {
    let [random, time, start] = text.rsplitn(3, '-').collect::<Vec<_>>()[..] else { return false };
    (start.ends_with("-item") || start.starts_with("job-")) && time.len() >= 8 && random.len() >= 4
}
