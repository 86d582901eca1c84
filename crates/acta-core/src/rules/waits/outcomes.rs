//! What a wait has seen of children that did not succeed. Those can be restarted, which must not change a replay.

use serde::{Deserialize, Serialize};

use crate::interface::StoreExt as _;
use crate::interface::{Link, LinkPage, LinkQuery, Relation, Store};
use crate::model::{ChildCounts, Exception, FailureKind, LinkStatus};
use crate::value::{Error, JobId, Json, Result, Timestamp};

/// The most unsuccessful children that a note lists, so that it stays below the size limit of a step.
const MAX_LISTED: u64 = 2_000;

/// The value of a [`StepName::Outcomes`](crate::model::steps::StepName::Outcomes). It has no messages, because a reader
/// of the parent may have no right to its children's queues.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outcomes {
    /// The counts that the wait has returned.
    pub counts: ChildCounts,
    /// The children that had failed or were cancelled, unless there were too many.
    children: Option<Vec<EndedChild>>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct EndedChild {
    id: JobId,
    status: LinkStatus,
    at: Option<Timestamp>,
    code: Option<String>,
}

impl Outcomes {
    /// Reads the children of the job `id`, which has these `counts`.
    pub(super) async fn read(store: &dyn Store, id: &JobId, counts: ChildCounts) -> Result<Self> {
        if counts.failed + counts.cancelled > MAX_LISTED {
            return Ok(Self { counts, children: None });
        }
        let query = LinkQuery::new(id.clone(), Relation::Children).first(Some(counts.total())).without_payloads();
        let mut children = Vec::new();
        for (status, count) in [(LinkStatus::Failed, counts.failed), (LinkStatus::Cancelled, counts.cancelled)] {
            let mut next = (count > 0).then_some(0);
            while let Some(after) = next {
                let page = store.links(query.clone().status(status).after(after)).await?;
                children.extend(page.links.into_iter().map(EndedChild::of));
                next = page.next;
            }
        }
        Ok(Self { counts, children: Some(children) })
    }

    /// Decodes a saved note.
    pub fn from_step(value: &Json) -> Result<Self> {
        let invalid = |error| Error::invalid("step", "", format!("does not have the outcomes of children: {error}"));
        serde_json::from_str(value.as_str()).map_err(invalid)
    }

    /// Whether the children of the job `id` no longer have these counts.
    pub async fn have_changed(&self, store: &dyn Store, id: &JobId) -> Result<bool> {
        Ok(store.child_counts(id.clone(), Some(self.counts.total())).await? != self.counts)
    }

    /// Whether the restart of this child would change them.
    pub fn may_include(&self, child: &JobId) -> bool {
        self.children.as_ref().is_none_or(|children| children.iter().any(|ended| ended.id == *child))
    }

    /// A page of the children, as they were. It may be empty although another follows.
    pub async fn page(&self, store: &dyn Store, query: LinkQuery) -> Result<LinkPage> {
        if !self.have_changed(store, &query.id).await? {
            return store.links(query).await;
        }
        let Some(children) = &self.children else {
            return Err(Error::conflict(format!(
                "children of job {} were restarted after its handler had gone on from their outcomes, and more than \
                 {MAX_LISTED} had not succeeded; restart it with --from-step and the name of its wait",
                query.id
            )));
        };
        let wanted = query.status;
        let mut page = store.links(query.status(None)).await?;
        for link in &mut page.links {
            if let Some(ended) = children.iter().find(|ended| ended.id == link.id) {
                ended.restore(store, link).await?;
            }
        }
        page.links.retain(|link| wanted.is_none_or(|status| link.status == status));
        Ok(page)
    }
}

impl EndedChild {
    fn of(Link { id, status, found, .. }: Link) -> Self {
        let (at, exception) =
            found.map_or((None, None), |found| (found.job.standing.finished_at, found.job.detail.exception));
        Self { id, status, at, code: exception.and_then(|exception| exception.code) }
    }

    /// Gives a child the status and the exception that it had.
    async fn restore(&self, store: &dyn Store, link: &mut Link) -> Result<()> {
        let is_unchanged = link.status == self.status;
        link.status = self.status;
        let Some(job) = link.found.as_mut().map(|found| &mut found.job) else { return Ok(()) };
        if is_unchanged && job.standing.finished_at == self.at {
            return Ok(());
        }
        let history = match store.history(self.id.clone()).await {
            Err(error) if error.is_forbidden() => Vec::new(),
            history => history?,
        };
        let mut endings = history.iter().rev().filter(|entry| Some(entry.at) == self.at);
        let recorded = endings.find_map(|entry| serde_json::from_str(entry.exception.as_ref()?.as_str()).ok());
        // The history has no exception for a cancellation.
        let bare = || {
            let message = if self.status == LinkStatus::Failed { "failed" } else { "cancelled" }.into();
            Exception { kind: FailureKind::System, message, code: self.code.clone(), details: None, step: None }
        };
        (job.detail.output, job.detail.exception) = (None, Some(recorded.unwrap_or_else(bare)));
        Ok(())
    }
}
