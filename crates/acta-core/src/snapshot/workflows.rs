//! Workflows for stores that load whole queues. An operation that follows links reads the other queues too.

use std::collections::HashMap;

use super::{SnapshotBackend, SnapshotStore, StreamWrite};
use crate::interface::{
    AddAnswer, Contents, Enqueued, Found, Inheritance, JobBatch, LinkPage, LinkQuery, Record, Relation, Spawn, Spawned,
};
use crate::memory::{Edges, MemoryQueue};
use crate::model::{ChildCounts, LinkStatus, SPAWN_PREFIX};
use crate::rules::Rules;
use crate::rules::links::MAX_LISTED_DEPENDENTS;
use crate::value::{Error, JobId, Json, Namespace, Result, State, Timestamp};

/// The kind of record that lets the next write finish a spawn that a crash interrupted. Its key is
/// `<parent id> <step>`.
const SPAWN_INTENT: &str = "spawn";

impl<K: SnapshotBackend> SnapshotStore<K> {
    /// Gives a loaded queue a view of the other queues. That happens if `is_needed`, if the queue has unfinished linked
    /// jobs or suspects, or if it shares a limit.
    pub(super) fn introduce(&mut self, loaded: &mut MemoryQueue, is_needed: bool) -> Result<()> {
        let own = loaded.contents().queue.namespace.clone();
        let policy = loaded.common().policy_of(&own)?;
        let sharers = policy.sharers();
        let others = if is_needed || loaded.linked_rows().next().is_some() || loaded.may_have_suspects() {
            self.keeper.namespaces()?
        } else {
            sharers.iter().copied().cloned().collect()
        };
        if others.is_empty() {
            return Ok(());
        }
        for namespace in others.into_iter().filter(|namespace| *namespace != own) {
            match self.keeper.load(&namespace) {
                Ok(None) => {}
                Ok(Some(other)) => {
                    loaded.meet(Some(&other));
                    self.keeper.put_back(other);
                }
                Err(error @ Error::Unavailable { .. }) => return Err(error),
                Err(_) => loaded.meet(None),
            }
        }
        for other in loaded.neighbours().filter(|other| sharers.contains(&other.contents().queue.namespace)) {
            other.lend_vitals(self.keeper.vitals(&other.contents().queue.namespace)?);
        }
        if !sharers.is_empty() {
            loaded.lend_vitals(self.keeper.vitals(&own)?);
        }
        // Loading a manually edited file may have allocated row numbers to its jobs.
        loaded.common_mut().last_number = self.keeper.view_common()?.last_number;
        Ok(())
    }

    pub(super) fn add(&mut self, batch: &JobBatch) -> Result<Vec<Enqueued>> {
        let has_links = batch.jobs.iter().any(|job| !job.attributes.after.is_empty());
        self.add_with(&batch.namespace, has_links, batch.inheritance.as_deref(), |rules| rules.add(&batch.jobs))
    }

    /// Runs an add. A fork's stream is saved first, so that a crash leaves no fork without its events.
    pub(super) fn add_with<T: AddAnswer>(
        &mut self,
        namespace: &Namespace,
        has_links: bool,
        inheritance: Option<&Inheritance>,
        add: impl FnOnce(&mut Rules<'_, MemoryQueue>) -> Result<Vec<T>>,
    ) -> Result<Vec<T>> {
        let Some(inheritance) = inheritance else { return self.on_linked(namespace, (true, has_links), add) };
        let mut loaded = self.load(namespace)?;
        self.introduce(&mut loaded, true)?;
        let before = loaded.common().clone();
        before.openness.check(self.keeper.place())?;
        let mut rules = Rules::new(&mut loaded, self.clock.now(), self.random.as_mut());
        let answers = add(&mut rules)?;
        let inherited = answers.first().and_then(T::created).map(|id| rules.inherit(id, inheritance)).transpose()?;
        if let Some((stream, chunks)) = inherited.filter(|(_, chunks)| !chunks.is_empty()) {
            self.keeper.extend_stream(&stream.root, StreamWrite(chunks))?;
        }
        self.save(loaded, &before, false).map(|()| answers)
    }

    /// Like `on` or, with `creates`, `on_new`, for an operation that may follow links.
    pub(super) fn on_linked<T>(
        &mut self,
        namespace: &Namespace,
        (creates, needs_others): (bool, bool),
        operation: impl FnOnce(&mut Rules<'_, MemoryQueue>) -> Result<T>,
    ) -> Result<T> {
        let (mut loaded, is_new) = if creates { self.find_or_new(namespace)? } else { (self.load(namespace)?, false) };
        self.introduce(&mut loaded, needs_others)?;
        self.run(loaded, is_new, operation)
    }

    /// Two queues cannot be saved together. The result is therefore recorded first, then the children are saved, and
    /// last the parent's step.
    pub(super) fn spawn(&mut self, spawn: &Spawn) -> Result<Spawned> {
        let lineage = match self.on(&spawn.namespace, |rules| rules.begin_spawn(spawn))? {
            Ok(lineage) => lineage,
            Err(saved) => return Ok(saved),
        };
        if spawn.namespace == spawn.children.namespace {
            return self.on_linked(&spawn.namespace, (false, true), |rules| {
                let spawned = rules.add_children(&spawn.children.jobs, &lineage)?;
                rules.end_spawn(spawn, &spawned).map(|()| spawned)
            });
        }
        let (mut children, is_new) = self.find_or_new(&spawn.children.namespace)?;
        self.introduce(&mut children, true)?;
        let before = children.common().clone();
        let spawned = Rules::new(&mut children, self.clock.now(), self.random.as_mut())
            .add_children(&spawn.children.jobs, &lineage)?;
        let intent = Record::new(SPAWN_INTENT, &format!("{} {}", spawn.id, spawn.step), &spawned)?;
        children.common_mut().put_record(intent.clone());
        self.save(children, &before, is_new)?;
        self.on(&spawn.namespace, |rules| rules.end_spawn(spawn, &spawned))?;
        self.swap_record(Some(&intent.value), intent.clone().expiring(Timestamp::MIN)).map(|_| spawned)
    }

    /// Completes the spawns that a crash has interrupted, before anything else can happen to their jobs.
    pub(super) fn finish_spawns(&mut self) -> Result<()> {
        for intent in self.records(SPAWN_INTENT, None)? {
            match self.finish_spawn(&intent) {
                Err(error @ Error::Unavailable { .. }) => return Err(error),
                // Skip an unreadable queue. Calls for that queue report the error, and other calls can proceed.
                Err(error) if !error.is_not_found() => {}
                _ => drop(self.swap_record(Some(&intent.value), intent.clone().expiring(Timestamp::MIN))?),
            }
        }
        Ok(())
    }

    /// Saves the parent's step. Fails as not found if the children were not saved.
    fn finish_spawn(&mut self, intent: &Record) -> Result<()> {
        let spawned: Spawned = intent.decode()?;
        let Some(child) = spawned.created().next() else { return Ok(()) };
        let child = self.job(child)?.job.identity;
        let Some(parent) = child.parent() else { return Ok(()) };
        let step = intent.key.replacen(&format!("{parent} "), SPAWN_PREFIX, 1);
        let queue = self.locate(parent)?;
        self.run(queue, false, |rules| rules.save_spawn(parent, &step, &spawned))
    }

    /// Runs `read` on all queues, and passes it the error of an unreadable queue, if there is one.
    fn read_graph<T>(&mut self, read: impl FnOnce(&Graph<'_>, Option<Error>) -> Result<T>) -> Result<T> {
        let (mut queues, mut unreadable) = (Vec::new(), None);
        for namespace in self.keeper.namespaces()? {
            match self.keeper.load(&namespace) {
                Ok(loaded) => queues.extend(loaded),
                Err(error) => unreadable = Some(error),
            }
        }
        let result = read(&Graph::of(&queues), unreadable);
        for queue in queues {
            self.keeper.put_back(queue);
        }
        result
    }

    /// Like `read_graph`, for one job. It fails if a job that it needs may be in a queue that cannot be read.
    fn read_all<T>(&mut self, id: &JobId, read: impl FnOnce(&Graph<'_>) -> T) -> Result<T> {
        self.read_graph(|graph, unreadable| {
            let mut awaited =
                [&graph.edges.children, &graph.edges.dependencies].into_iter().filter_map(|of| of.get(id)).flatten();
            match unreadable {
                Some(error) if !graph.jobs.contains_key(id) || awaited.any(|id| !graph.jobs.contains_key(id)) => {
                    Err(error)
                }
                _ if graph.jobs.contains_key(id) => Ok(read(graph)),
                _ => Err(Error::not_found("job", id.as_str())),
            }
        })
    }

    pub(super) fn cancelled_dependents(&mut self) -> Result<Vec<(Namespace, JobId)>> {
        self.read_graph(|graph, _| {
            let mut jobs: Vec<_> = graph.jobs.values().copied().collect();
            jobs.retain(|(_, job)| {
                job.standing.state == State::Cancelled
                    && job.detail.is_cancelled_by_dependency()
                    && !job.identity.attributes.after.iter().any(|id| graph.status(id).is_failure())
            });
            jobs.sort_by_key(|(_, job)| job.row);
            jobs.truncate(MAX_LISTED_DEPENDENTS);
            Ok(jobs.into_iter().map(|(queue, job)| (queue.clone(), job.identity.id.clone())).collect())
        })
    }

    pub(super) fn links(&mut self, query: &LinkQuery) -> Result<LinkPage> {
        self.read_all(&query.id, |graph| {
            let mut page = LinkPage::default();
            for (position, id) in graph.related(&query.id, query.relation, query.first) {
                let status = graph.status(id);
                if position <= query.after || query.status.is_some_and(|wanted| wanted != status) {
                    continue;
                }
                let mut found =
                    graph.jobs.get(id).map(|&(queue, job)| Found { namespace: queue.clone(), job: job.clone() });
                if let Some(Found { job, .. }) = found.as_mut().filter(|_| query.without_payloads) {
                    (job.identity.payload, job.detail.output) = (Json::null(), None);
                }
                let has_any = graph.edges.dependents.contains_key(id) || graph.edges.children.contains_key(id);
                if page.push(query, (position, id.clone(), status, has_any && found.is_some()), found) {
                    break;
                }
            }
            page
        })
    }

    pub(super) fn child_counts(&mut self, id: &JobId, first: Option<u64>) -> Result<ChildCounts> {
        self.read_all(id, |graph| {
            graph
                .related(id, Relation::Children, first)
                .into_iter()
                .map(|(_, child)| (graph.status(child), 1))
                .collect()
        })
    }

    pub(super) fn notified_queues(&mut self) -> Result<Vec<Namespace>> {
        let mut notified = Vec::new();
        for namespace in self.keeper.namespaces()? {
            // Other calls report a queue that cannot be read.
            let Ok(Some(mut loaded)) = self.find(&namespace) else { continue };
            self.introduce(&mut loaded, false)?;
            #[expect(
                clippy::redundant_closure_for_method_calls,
                reason = "the method is not general enough in its lifetimes"
            )]
            notified.extend(self.query(loaded, |rules| rules.is_notified())?.then_some(namespace));
        }
        Ok(notified)
    }
}

/// All jobs and their links.
struct Graph<'q> {
    edges: Edges,
    jobs: HashMap<&'q JobId, (&'q Namespace, &'q crate::model::Job)>,
}

impl<'q> Graph<'q> {
    fn of(queues: &'q [Contents]) -> Self {
        let mut graph = Self { edges: Edges::default(), jobs: HashMap::new() };
        for queue in queues {
            graph.edges.add(queue);
            graph.jobs.extend(queue.jobs.values().map(|job| (&job.identity.id, (&queue.queue.namespace, job))));
        }
        graph
    }

    fn status(&self, id: &JobId) -> LinkStatus {
        self.jobs.get(id).map_or(LinkStatus::Missing, |(_, job)| LinkStatus::of(job.standing.state))
    }

    /// The related jobs with their positions. A dependent's position is its row number.
    fn related(&self, id: &JobId, relation: Relation, first: Option<u64>) -> Vec<(u64, &JobId)> {
        let lists = match relation {
            Relation::Dependencies => &self.edges.dependencies,
            Relation::Children => &self.edges.children,
            Relation::Dependents => &self.edges.dependents,
        };
        let listed = lists.get(id).into_iter().flatten();
        if relation != Relation::Dependents {
            return (1..=first.unwrap_or(u64::MAX)).zip(listed).collect();
        }
        let rows = listed.filter_map(|id| Some((self.jobs.get(id)?.1.row, id)));
        rows.collect::<std::collections::BTreeMap<_, _>>().into_iter().collect()
    }
}
