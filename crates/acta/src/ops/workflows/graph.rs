//! The workflow around a job, small enough to draw.

use std::collections::{BTreeMap, BTreeSet};

use acta_core::internal::if_supported;
use acta_core::store::Found;
use acta_core::workflow::{ChildCounts, LinkQuery, LinkStatus, Relation};
use acta_core::{Identity, JobId, Label, Name, Namespace, Result, State};
use serde::Serialize;

use crate::ops::Jobs;

/// The most jobs in a graph.
const MAX_NODES: usize = 100;
/// A parent with more children than this shows only their counts and the first few that failed.
const MAX_CHILDREN: usize = 8;
const MAX_FAILED: usize = 3;

/// The jobs that are connected to one by dependencies and children.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Graph {
    /// Oldest first, after the missing ones.
    pub nodes: Vec<GraphNode>,
    /// The links between them.
    pub edges: Vec<GraphEdge>,
    /// Jobs were left out, because the graph has at most 100.
    pub truncated: bool,
}

/// A job in a [`Graph`]. One that is missing, or in a queue that the reader may not see, has only an id.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct GraphNode {
    /// Its id.
    pub id: JobId,
    /// Its queue.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "super::related::qualified")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    pub queue: Option<Namespace>,
    /// Its state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<State>,
    /// Its job name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<Name>,
    /// Its business key, or else its `ref`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Its children, if it has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub children: Option<ChildCounts>,
    /// It has too many children for the graph to hold them all.
    pub folded: bool,
    /// It was cancelled because a dependency did not succeed.
    #[serde(skip)]
    pub is_cancelled_by_dependency: bool,
}

/// A link in a [`Graph`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct GraphEdge {
    /// A dependency, or a parent.
    pub from: JobId,
    /// The job that runs after it, or its child.
    pub to: JobId,
    /// Whether `to` is a child.
    pub child: bool,
}

impl GraphNode {
    fn new(id: JobId, found: Option<&Found>) -> Self {
        let (job, identity) = (found.map(|found| &found.job), found.map(|found| &found.job.identity));
        let key = identity.and_then(|job| job.key.as_ref()).map(Label::to_string);
        Self {
            id,
            queue: found.map(|found| found.namespace.clone()),
            state: job.map(|job| job.standing.state),
            name: identity.and_then(|job| job.name.clone()),
            label: key.or_else(|| identity?.attributes().reference.as_ref().map(Name::to_string)),
            children: None,
            folded: false,
            is_cancelled_by_dependency: job
                .is_some_and(|job| job.standing.state == State::Cancelled && job.detail.is_cancelled_by_dependency()),
        }
    }
}

/// A breadth-first walk, so that a truncated graph keeps the jobs nearest to the start.
#[derive(Default)]
struct Walk {
    seen: BTreeSet<JobId>,
    /// The jobs of the next level, each with whether it may have children or dependents.
    pending: Vec<(JobId, Option<Found>, bool)>,
    edges: BTreeSet<GraphEdge>,
    is_truncated: bool,
}

impl Walk {
    /// Follows a link from the job `source` to its `relation`, the job `id`.
    fn follow(&mut self, source: &JobId, relation: Relation, id: &JobId, (found, leads_on): (Option<Found>, bool)) {
        let (from, to) = if relation == Relation::Dependencies { (id, source) } else { (source, id) };
        let edge = GraphEdge { from: from.clone(), to: to.clone(), child: relation == Relation::Children };
        self.reach(id, (found, leads_on), edge);
    }

    fn reach(&mut self, id: &JobId, (found, leads_on): (Option<Found>, bool), edge: GraphEdge) {
        if !self.seen.contains(id) {
            if self.seen.len() == MAX_NODES {
                self.is_truncated = true;
                return;
            }
            self.seen.insert(id.clone());
            self.pending.push((id.clone(), found, leads_on));
        }
        self.edges.insert(edge);
    }
}

fn links_of(id: &JobId, relation: Relation, limit: usize) -> LinkQuery {
    LinkQuery::new(id.clone(), relation).limit(limit).without_payloads()
}

impl Jobs {
    /// The workflow around a job. It ends at jobs in queues that `sees` refuses. A job without links is its only node.
    pub async fn graph(&self, id: &JobId, sees: impl Fn(&Namespace) -> bool) -> Result<Graph> {
        let (mut walk, mut nodes) = (Walk::default(), BTreeMap::new());
        walk.seen.insert(id.clone());
        walk.pending.push((id.clone(), Some(self.outline(id).await?.into_stored()), true));
        while !walk.pending.is_empty() {
            let (mut queries, mut parents) = (Vec::new(), Vec::new());
            for (id, found, leads_on) in std::mem::take(&mut walk.pending) {
                let place = (found.as_ref().map_or(0, |found| found.job.row), id.clone());
                let found = found.filter(|found| sees(&found.namespace));
                nodes.insert(place.clone(), GraphNode::new(id.clone(), found.as_ref()));
                let Some(Found { job, .. }) = found else { continue };
                queries.extend(self.look_back(&job.identity, &mut walk).await?);
                if leads_on {
                    queries.push(links_of(&id, Relation::Dependents, MAX_NODES));
                    // Only a job that has run can have children.
                    parents.extend((job.standing.fence > 0).then_some(place));
                }
            }
            for (place, counts) in parents.iter().zip(self.count_children(&parents).await?) {
                if let Some(node) = nodes.get_mut(place).filter(|_| counts.total() > 0) {
                    (node.children, node.folded) = (Some(counts), counts.total() > MAX_CHILDREN as u64);
                    if !node.folded {
                        queries.push(links_of(&node.id, Relation::Children, MAX_CHILDREN));
                    } else if counts.failed > 0 {
                        queries.push(links_of(&node.id, Relation::Children, MAX_FAILED).status(LinkStatus::Failed));
                    }
                }
            }
            self.follow_links(queries, &mut walk).await?;
        }
        Ok(Graph {
            nodes: nodes.into_values().collect(),
            edges: walk.edges.into_iter().collect(),
            truncated: walk.is_truncated,
        })
    }

    /// Reaches a job's parent and dependencies. If those have to be read, it returns their query instead.
    async fn look_back(&self, job: &Identity, walk: &mut Walk) -> Result<Option<LinkQuery>> {
        if let Some(parent) = job.awaiting_parent() {
            let found = if walk.seen.contains(parent) { None } else { self.find_parent(parent).await? };
            walk.reach(parent, (found, true), GraphEdge { from: parent.clone(), to: job.id.clone(), child: true });
        }
        let after = &job.attributes().after;
        if walk.seen.len() < MAX_NODES && !after.iter().all(|dependency| walk.seen.contains(dependency)) {
            return Ok(Some(links_of(&job.id, Relation::Dependencies, MAX_NODES)));
        }
        for dependency in after {
            walk.follow(&job.id, Relation::Dependencies, dependency, (None, false));
        }
        Ok(None)
    }

    async fn count_children(&self, parents: &[(u64, JobId)]) -> Result<Vec<ChildCounts>> {
        if parents.is_empty() {
            return Ok(Vec::new());
        }
        if_supported(self.ledger.store().child_counts_of(parents.iter().map(|(_, id)| id.clone()).collect()).await)
    }

    async fn follow_links(&self, queries: Vec<LinkQuery>, walk: &mut Walk) -> Result<()> {
        if queries.is_empty() {
            return Ok(());
        }
        for (query, page) in queries.iter().zip(if_supported(self.ledger.store().link_pages(queries.clone()).await)?) {
            for link in page.links {
                walk.follow(&query.id, query.relation, &link.id, (link.found, link.leads_on));
            }
        }
        Ok(())
    }

    pub(crate) async fn find_parent(&self, id: &JobId) -> Result<Option<Found>> {
        match self.outline(id).await {
            Err(error) if error.is_not_found() || error.is_forbidden() => Ok(None),
            found => Ok(Some(found?.into_stored())),
        }
    }
}
