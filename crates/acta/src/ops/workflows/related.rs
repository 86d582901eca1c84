//! Reading a job's children and dependencies, and propagating a job's end to its linked jobs.

use std::collections::{HashSet, VecDeque};
use std::time::Duration;

use acta_core::interface::{Link, LinkPage, LinkQuery, Relation};
use acta_core::model::steps::StepName;
use acta_core::model::{ChildCounts, Exception, JobSpec, LinkStatus};
use acta_core::rules::links::UNKNOWN_DEPENDENCY;
use acta_core::rules::waits::{Excerpt, Outcomes};
use acta_core::{Error, JobId, Json, Label, Name, Namespace, Result, StoreExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::encryption::misfit;
use crate::ops::Jobs;
use crate::{Context, Ledger};

/// The time limit of one `follow_links` call. Claims and maintenance do the rest.
const FOLLOW_FOR: Duration = Duration::from_secs(2);

/// A child or a dependency, with what has become of it.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct JobResult {
    /// Its id.
    pub id: JobId,
    /// What has become of it. A missing job has no further fields.
    pub status: LinkStatus,
    /// Its queue.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "qualified")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    pub queue: Option<Namespace>,
    /// Its business key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Label>,
    /// Its input.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<Json>,
    /// Its result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output: Option<Json>,
    /// Its most recent failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exception: Option<Exception>,
    /// Whether its values may have been encrypted.
    #[serde(skip)]
    is_secret: bool,
}

#[expect(clippy::ref_option, reason = "serde passes the field by reference")]
pub(crate) fn qualified<S: serde::Serializer>(queue: &Option<Namespace>, serializer: S) -> Result<S::Ok, S::Error> {
    queue.as_ref().map(Namespace::path).serialize(serializer)
}

impl JobResult {
    /// Decodes the job's output. A missing output is decoded as `null`.
    pub fn output<T: DeserializeOwned>(&self) -> Result<T> {
        serde_json::from_str(self.output.as_ref().map_or("null", Json::as_str)).map_err(|error| {
            Error::invalid(
                "output of",
                self.id.as_str(),
                format!("does not decode: {}", misfit(&error, self.is_secret)),
            )
        })
    }

    /// Only the id and the status, for a reader who may not see its queue.
    #[must_use]
    pub fn concealed(self) -> Self {
        Self {
            id: self.id,
            status: self.status,
            queue: None,
            key: None,
            payload: None,
            output: None,
            exception: None,
            is_secret: false,
        }
    }
}

impl From<Link> for JobResult {
    fn from(Link { id, status, found, .. }: Link) -> Self {
        let mut result =
            Self { id, status, queue: None, key: None, payload: None, output: None, exception: None, is_secret: false };
        if let Some(acta_core::interface::Found { namespace, job }) = found {
            (result.queue, result.key, result.payload) =
                (Some(namespace), job.identity.key, Some(job.identity.payload));
            (result.output, result.exception) = (job.detail.output, job.detail.exception);
        }
        result
    }
}

/// Related jobs in order, read a page at a time.
#[derive(Debug)]
pub struct JobResults {
    ledger: Ledger,
    /// The next page, unless the last has been read.
    query: Option<LinkQuery>,
    page: VecDeque<Link>,
    /// The handler that reads them.
    reader: Option<Context>,
    /// How an earlier run of that handler has seen them.
    recorded: Option<Outcomes>,
}

impl JobResults {
    /// Leaves out the jobs that have another status.
    #[must_use]
    pub fn with_status(mut self, status: LinkStatus) -> Self {
        self.query = self.query.map(|query| query.status(status));
        self.page.retain(|link| link.status == status);
        self
    }

    /// The next job, or `None` after the last.
    pub async fn next(&mut self) -> Result<Option<JobResult>> {
        let result = self.next_link().await?.map(|link| self.ledger.result_of(link)).transpose();
        result.inspect_err(|error| self.reader.iter().for_each(|reader| reader.note_if_undecrypted(error)))
    }

    pub(crate) fn read_by(self, handler: &Context, recorded: Option<Outcomes>) -> Self {
        Self { reader: Some(handler.clone()), recorded, ..self }
    }

    /// All remaining jobs.
    pub async fn collect(mut self) -> Result<Vec<JobResult>> {
        let mut results = Vec::new();
        while let Some(result) = self.next().await? {
            results.push(result);
        }
        Ok(results)
    }

    async fn next_link(&mut self) -> Result<Option<Link>> {
        while let Some(query) = self.query.clone().filter(|_| self.page.is_empty()) {
            let read = || self.ledger.links(query.clone(), self.recorded.as_ref());
            let page = match &self.reader {
                Some(handler) => handler.with_retries(read).await?,
                None => read().await?,
            };
            (self.query, self.page) = (page.next.map(|next| query.after(next)), page.links.into());
        }
        Ok(self.page.pop_front())
    }
}

/// # Children and dependencies
impl Jobs {
    /// The children that a job awaits, in the order in which it spawned them.
    pub fn children(&self, id: &JobId) -> JobResults {
        self.related(LinkQuery::new(id.clone(), Relation::Children))
    }

    /// The jobs that a job runs after, in the order of its `after`.
    pub fn dependencies(&self, id: &JobId) -> JobResults {
        self.related(LinkQuery::new(id.clone(), Relation::Dependencies))
    }

    /// The jobs of this page and of all later ones.
    pub fn related(&self, query: LinkQuery) -> JobResults {
        JobResults {
            ledger: self.ledger.clone(),
            query: Some(query),
            page: VecDeque::new(),
            reader: None,
            recorded: None,
        }
    }

    /// One page of related jobs, and where the next starts.
    pub async fn related_page(&self, query: LinkQuery) -> Result<(Vec<JobResult>, Option<u64>)> {
        self.related_page_as_seen(query, None).await
    }

    /// The same, with the children as the job's saved step `outcomes` has recorded them.
    #[doc(hidden)]
    pub async fn related_page_as_seen(
        &self,
        query: LinkQuery,
        outcomes: Option<&str>,
    ) -> Result<(Vec<JobResult>, Option<u64>)> {
        let recorded = match outcomes.filter(|name| matches!(StepName::parse(name), StepName::Outcomes(_))) {
            Some(name) => Excerpt::default().value(&**self.ledger.store(), &query.id, name).await?,
            None => None,
        };
        let page = self.ledger.links(query, recorded.as_ref().map(Outcomes::from_step).transpose()?.as_ref()).await?;
        Ok((page.links.into_iter().map(|link| self.ledger.result_of(link)).collect::<Result<_>>()?, page.next))
    }

    /// Counts a job's children, or only the `first` ones.
    pub async fn child_counts(&self, id: &JobId, first: Option<u64>) -> Result<ChildCounts> {
        self.ledger.store().child_counts(id.clone(), first).await
    }
}

impl Ledger {
    async fn links(&self, query: LinkQuery, recorded: Option<&Outcomes>) -> Result<LinkPage> {
        match recorded {
            Some(outcomes) => outcomes.page(&**self.store(), query).await,
            None => self.store().links(query).await,
        }
    }

    fn result_of(&self, mut link: Link) -> Result<JobResult> {
        link.found.iter_mut().try_for_each(|found| self.encryption().decrypt_job(&mut found.job))?;
        Ok(JobResult { is_secret: self.encryption().has_keys(), ..link.into() })
    }

    /// Refuses unknown dependencies up front, for an operation that makes several writes or is a dry run.
    #[doc(hidden)]
    pub async fn check_dependencies(&self, jobs: &[JobSpec]) -> Result<()> {
        let ids: Vec<_> = jobs.iter().flat_map(|job| &job.attributes.after).collect();
        // Jobs that this misses are checked one by one. It misses all if the token may not read one of them.
        let found = self.jobs().by_rows(&ids, false).await.unwrap_or_default();
        let mut known: HashSet<_> = found.keys().map(JobId::as_str).collect();
        for (index, job) in jobs.iter().enumerate() {
            for id in &job.attributes.after {
                if known.insert(id.as_str())
                    && let Err(error) = self.jobs().outline(id).await
                    && !error.is_forbidden()
                {
                    let unknown = || Error::invalid("after", id.as_str(), UNKNOWN_DEPENDENCY).at(index);
                    return Err(if error.is_not_found() { unknown() } else { error });
                }
            }
            known.extend(job.attributes.reference.as_ref().map(Name::as_str));
        }
        Ok(())
    }

    /// Lets each queue react to finished jobs that its own jobs are linked to, as its next claim would.
    pub(crate) async fn follow_links(&self) -> Result<()> {
        // A server does this itself after each action.
        if self.is_remote() {
            return Ok(());
        }
        let start = Instant::now();
        while start.elapsed() < FOLLOW_FOR {
            let mut changed = 0;
            for queue in self.store().notified_queues().await? {
                changed += self.recover(queue).await.or_else(|error| error.is_not_found().then_some(0).ok_or(error))?;
            }
            if changed == 0 {
                break;
            }
        }
        Ok(())
    }
}
