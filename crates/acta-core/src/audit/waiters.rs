//! Finds jobs that wait for others and will never be woken.

use std::collections::HashMap;

use super::MAX_REPORTED;
use crate::memory::Contents;
use crate::store::{Finding, Store};
use crate::workflow::{LinkQuery, LinkStatus, Relation};
use crate::{JobId, Label, Namespace, Result, State};

/// Whether a member of a lane is blocked, its position and its number.
type Member = (bool, u64, usize);

struct Waiter {
    id: JobId,
    queue: Namespace,
    fence: u64,
    relation: Relation,
    after: Vec<JobId>,
}

/// The unfinished jobs of a ledger, and what each waits for.
#[derive(Default)]
pub(super) struct Waiters {
    /// Each job's number in the graph.
    numbers: HashMap<JobId, usize>,
    waiting: Vec<Waiter>,
    children: HashMap<JobId, Vec<usize>>,
    lanes: HashMap<(Namespace, Label), Vec<Member>>,
}

impl Waiters {
    pub(super) fn add(&mut self, part: &Contents) {
        let queue = &part.queue.namespace;
        for job in part.jobs.values().filter(|job| !job.standing.state.is_final()) {
            let (identity, standing, next) = (&job.identity, &job.standing, self.numbers.len());
            let id = JobId::trusted(identity.id.as_str());
            let number = *self.numbers.entry(id.clone()).or_insert(next);
            if let Some(parent) = identity.awaiting_parent() {
                self.children.entry(parent.clone()).or_default().push(number);
            }
            if let Some(lane) = identity.lane.clone().filter(|_| standing.lane.is_some()) {
                let member = (standing.state == State::Blocked, standing.place, number);
                self.lanes.entry((queue.clone(), lane)).or_default().push(member);
            }
            let (relation, after) = if job.detail.awaits_dependencies() {
                (Relation::Dependencies, identity.attributes().after.clone())
            } else if job.detail.awaits_children() {
                (Relation::Children, Vec::new())
            } else {
                continue;
            };
            self.waiting.push(Waiter { id, queue: queue.clone(), fence: standing.fence, relation, after });
        }
    }

    fn awaited(&self, waiter: &Waiter) -> Vec<usize> {
        match waiter.relation {
            Relation::Children => self.children.get(&waiter.id).cloned().unwrap_or_default(),
            _ => waiter.after.iter().filter_map(|id| self.numbers.get(id)).copied().collect(),
        }
    }

    pub(super) async fn finish(mut self, store: &dyn Store) -> Result<Vec<Finding>> {
        let mut found = Vec::new();
        for waiter in self.waiting.iter().filter(|waiter| self.awaited(waiter).is_empty()) {
            if found.len() < MAX_REPORTED && is_stranded(store, waiter).await? {
                let fix = format!("`jobs resume {}` makes the ledger look at them again", waiter.id);
                found.push(Finding::new(&waiter.id, "is stranded: the jobs that it waits for have finished", fix));
            }
        }
        let blocked = self.deadlocked();
        for waiter in self.waiting.iter().filter(|waiter| blocked[self.numbers[&waiter.id]] > 0).take(MAX_REPORTED) {
            let fix = format!("`jobs graph {}` shows them; cancel the job that heads their lane", waiter.id);
            found.push(Finding::new(&waiter.id, "is stranded: it depends on jobs that wait for each other", fix));
        }
        Ok(found)
    }

    /// For each job, how many jobs it would still wait for after all that can run have finished.
    fn deadlocked(&mut self) -> Vec<usize> {
        let (mut waits, mut followers) = (vec![0; self.numbers.len()], vec![Vec::new(); self.numbers.len()]);
        let mut link = |job: usize, awaited: usize| {
            waits[job] += 1;
            followers[awaited].push(job);
        };
        for members in self.lanes.values_mut() {
            members.sort_unstable();
            members.windows(2).for_each(|pair| link(pair[1].2, pair[0].2));
        }
        for waiter in &self.waiting {
            self.awaited(waiter).into_iter().for_each(|awaited| link(self.numbers[&waiter.id], awaited));
        }
        let mut free: Vec<_> = (0..waits.len()).filter(|job| waits[*job] == 0).collect();
        while let Some(job) = free.pop() {
            for &follower in &followers[job] {
                waits[follower] -= 1;
                free.extend((waits[follower] == 0).then_some(follower));
            }
        }
        waits
    }
}

/// The queues were read one after another, so this checks again, in the order in which a healthy ledger would act.
async fn is_stranded(store: &dyn Store, waiter: &Waiter) -> Result<bool> {
    let query = LinkQuery::new(waiter.id.clone(), waiter.relation).status(LinkStatus::Unfinished).without_payloads();
    let check = async {
        let mut awaited = store.links(query).await?.links.into_iter().filter_map(|link| link.found);
        if awaited.any(|found| !found.job.standing.state.is_final())
            || store.notified_queues().await?.contains(&waiter.queue)
        {
            return Ok(false);
        }
        let job = store.outline(waiter.id.clone()).await?.job;
        Ok(job.standing.fence == waiter.fence && (job.detail.awaits_dependencies() || job.detail.awaits_children()))
    };
    check.await.or_else(|error: crate::Error| if error.is_not_found() { Ok(false) } else { Err(error) })
}
