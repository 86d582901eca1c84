//! The workflow around a job, small enough to draw.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use acta_core::store::Found;
use acta_core::workflow::{ChildCounts, LinkQuery, LinkStatus, Relation};
use acta_core::{JobId, Label, Name, Namespace, Result, State};
use serde::Serialize;

use super::Jobs;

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

/// A breadth-first walk, so that a truncated graph keeps the jobs nearest to the start.
#[derive(Default)]
struct Walk {
    seen: BTreeSet<JobId>,
    /// Each with whether it may have children or dependents.
    pending: VecDeque<(JobId, Option<Found>, bool)>,
    edges: BTreeSet<GraphEdge>,
    is_truncated: bool,
}

impl Walk {
    fn reach(
        &mut self,
        id: &JobId,
        (found, leads_on): (Option<Found>, bool),
        (from, to, child): (&JobId, &JobId, bool),
    ) {
        if !self.seen.contains(id) {
            if self.seen.len() == MAX_NODES {
                self.is_truncated = true;
                return;
            }
            self.seen.insert(id.clone());
            self.pending.push_back((id.clone(), found, leads_on));
        }
        self.edges.insert(GraphEdge { from: from.clone(), to: to.clone(), child });
    }
}

impl Jobs {
    /// The workflow around a job. It ends at jobs in queues that `sees` refuses. A job without links is its only node.
    pub async fn graph(&self, id: &JobId, sees: impl Fn(&Namespace) -> bool) -> Result<Graph> {
        let (mut walk, mut nodes) = (Walk::default(), BTreeMap::new());
        walk.seen.insert(id.clone());
        walk.pending.push_back((id.clone(), Some(self.outline(id).await?.into_stored()), true));
        while let Some((id, found, leads_on)) = walk.pending.pop_front() {
            let mut node = GraphNode {
                id: id.clone(),
                queue: None,
                state: None,
                name: None,
                label: None,
                children: None,
                folded: false,
                is_cancelled_by_dependency: false,
            };
            let row = found.as_ref().map_or(0, |found| found.job.row);
            if let Some(found) = found.filter(|found| sees(&found.namespace))
                && let Err(error) = self.expand(&found, leads_on, &mut node, &mut walk).await
                && !error.is_not_found()
                && !error.is_unsupported()
            {
                return Err(error);
            }
            nodes.insert((row, id), node);
        }
        Ok(Graph {
            nodes: nodes.into_values().collect(),
            edges: walk.edges.into_iter().collect(),
            truncated: walk.is_truncated,
        })
    }

    async fn expand(
        &self,
        Found { namespace, job }: &Found,
        leads_on: bool,
        node: &mut GraphNode,
        walk: &mut Walk,
    ) -> Result<()> {
        let (identity, id, store) = (&job.identity, &job.identity.id, self.ledger.store());
        let label = identity.key.as_ref().map(Label::to_string);
        (node.queue, node.state, node.name) =
            (Some(namespace.clone()), Some(job.standing.state), identity.name.clone());
        node.label = label.or_else(|| identity.attributes().reference.as_ref().map(Name::to_string));
        node.is_cancelled_by_dependency =
            job.standing.state == State::Cancelled && job.detail.is_cancelled_by_dependency();
        let query = |relation, limit| LinkQuery::new(id.clone(), relation).limit(limit).without_payloads();
        if let Some(parent) = identity.awaiting_parent() {
            let found = if walk.seen.contains(parent) { None } else { self.find_parent(parent).await? };
            walk.reach(parent, (found, true), (parent, id, true));
        }
        let after = &identity.attributes().after;
        if walk.seen.len() == MAX_NODES || after.iter().all(|dependency| walk.seen.contains(dependency)) {
            // None of them can be new to the graph, so they need not be read.
            for dependency in after {
                walk.reach(dependency, (None, false), (dependency, id, false));
            }
        } else {
            for link in store.links(query(Relation::Dependencies, MAX_NODES)).await?.links {
                walk.reach(&link.id, (link.found, link.leads_on), (&link.id, id, false));
            }
        }
        if !leads_on {
            return Ok(());
        }
        for link in store.links(query(Relation::Dependents, MAX_NODES)).await?.links {
            walk.reach(&link.id, (link.found, link.leads_on), (id, &link.id, false));
        }
        // Only a job that has run can have children.
        if job.standing.fence == 0 {
            return Ok(());
        }
        let counts = self.child_counts(id, None).await?;
        (node.children, node.folded) = ((counts.total() > 0).then_some(counts), counts.total() > MAX_CHILDREN as u64);
        let shown = if node.folded {
            query(Relation::Children, MAX_FAILED).status(LinkStatus::Failed)
        } else {
            query(Relation::Children, MAX_CHILDREN)
        };
        if (if node.folded { counts.failed } else { counts.total() }) > 0 {
            for link in store.links(shown).await?.links {
                walk.reach(&link.id, (link.found, link.leads_on), (id, &link.id, true));
            }
        }
        Ok(())
    }

    pub(super) async fn find_parent(&self, id: &JobId) -> Result<Option<Found>> {
        match self.outline(id).await {
            Err(error) if error.is_not_found() || error.is_forbidden() => Ok(None),
            found => Ok(Some(found?.into_stored())),
        }
    }
}
