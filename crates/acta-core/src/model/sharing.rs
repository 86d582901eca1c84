//! Limits that several queues share.
//!
//! Such a limit is stored once, with its usage, in its *owner*: the first of its queues by path. Each other queue stores
//! a reference, which has only what a job's limit key needs. A queue's settings are [resolved](resolve) when they are
//! read, so each queue seems to have the limit itself. A change is [planned](plan) for all its queues and stored in one
//! transaction.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::{Limit, QueueConfig, Quota};
use crate::value::{Error, Name, Namespace, Result};

/// The owner of a limit that these queues share.
pub(crate) fn owner_among<'q>(queues: impl IntoIterator<Item = &'q Namespace>) -> Option<&'q Namespace> {
    queues.into_iter().min_by_key(ToString::to_string)
}

impl Limit {
    /// The limit as it appears in the settings of `queue`, which is one of the `members` that share it.
    fn seen_from<'q>(&self, queue: &Namespace, members: impl IntoIterator<Item = &'q Namespace>) -> Self {
        let others: BTreeSet<_> = members.into_iter().filter(|member| *member != queue).cloned().collect();
        Self { shared_with: Vec::from_iter(others), owner: None, ..self.clone() }
    }

    /// This limit, which `owner` stores, as it appears in the settings of `queue`.
    fn lent(&self, owner: &Namespace, queue: &Namespace) -> Self {
        self.seen_from(queue, self.shared_with.iter().chain([owner]))
    }
}

/// The queues whose settings [`resolve`] reads.
pub fn owners(stored: &QueueConfig) -> impl Iterator<Item = &Namespace> {
    stored.limits.iter().filter_map(|limit| limit.owner.as_ref())
}

/// Replaces the references in a queue's stored settings by their limits. `read` gives another queue's stored settings.
pub fn resolve(
    queue: &Namespace,
    mut stored: QueueConfig,
    mut read: impl FnMut(&Namespace) -> Result<QueueConfig>,
) -> Result<QueueConfig> {
    for limit in &mut stored.limits {
        if let Some(owner) = limit.owner.take()
            && let Some(owned) = read(&owner)?.limit(&limit.name)
        {
            *limit = owned.lent(&owner, queue);
        }
    }
    Ok(stored)
}

/// The settings of a queue that has left the limits which it shared.
pub fn without_shared_limits(mut config: QueueConfig) -> QueueConfig {
    config.limits.retain(|limit| limit.shared_with.is_empty());
    config
}

/// What happens to the settings of one queue.
#[derive(Clone, Debug)]
pub struct Change {
    /// The queue, which may be new.
    pub queue: Namespace,
    /// The resolved settings that the plan has read.
    pub before: QueueConfig,
    /// The new resolved settings.
    pub after: QueueConfig,
    /// What to store for them.
    pub stored: QueueConfig,
}

/// A limit that queues have joined or left. Its usage must move to its owner.
#[derive(Clone, Debug)]
pub struct Regrouping {
    pub(crate) limit: Name,
    pub(crate) owner: Namespace,
    /// The queues that had the limit.
    pub(crate) former: BTreeSet<Namespace>,
}

/// All that one change of a queue's settings entails.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The queue itself and those that share a changed limit with it, in a fixed order.
    pub changes: Vec<Change>,
    /// See [`Rules::gather_usage`](crate::Rules::gather_usage).
    pub regroupings: Vec<Regrouping>,
}

/// Plans a change of the settings of `queue`. `read` gives another queue's resolved settings.
///
/// A queue joins a limit by listing one of its queues, and leaves it by removing the limit.
pub fn plan(
    queue: &Namespace,
    (before, after): (&QueueConfig, &QueueConfig),
    read: &mut dyn FnMut(&Namespace) -> Result<QueueConfig>,
) -> Result<Plan> {
    let mut planner = Planner {
        own: queue,
        read,
        before: [(queue.clone(), before.clone())].into(),
        after: [(queue.clone(), after.clone())].into(),
    };
    let shared = before.limits.iter().chain(&after.limits).filter(|limit| !limit.shared_with.is_empty());
    let names: BTreeSet<_> = shared.map(|limit| &limit.name).collect();
    let mut regroupings = Vec::new();
    for name in names.into_iter().filter(|name| before.limit(name) != after.limit(name)) {
        regroupings.extend(planner.spread(name, before.limit(name), after.limit(name))?);
    }
    let mut changes = Vec::new();
    for (queue, after) in planner.after.clone() {
        let stored = planner.stored(&queue, &after)?;
        changes.push(Change { before: planner.before(&queue)?.clone(), queue, after, stored });
    }
    Ok(Plan { changes, regroupings })
}

struct Planner<'p> {
    own: &'p Namespace,
    read: &'p mut dyn FnMut(&Namespace) -> Result<QueueConfig>,
    before: BTreeMap<Namespace, QueueConfig>,
    after: BTreeMap<Namespace, QueueConfig>,
}

impl Planner<'_> {
    fn before(&mut self, queue: &Namespace) -> Result<&QueueConfig> {
        if !self.before.contains_key(queue) {
            self.before.insert(queue.clone(), (self.read)(queue)?);
        }
        Ok(&self.before[queue])
    }

    fn after(&mut self, queue: &Namespace) -> Result<QueueConfig> {
        match self.after.get(queue) {
            Some(config) => Ok(config.clone()),
            None => self.before(queue).cloned(),
        }
    }

    /// The limits called `name` of these queues, and of all that share one of them.
    fn connected(&mut self, name: &Name, mut open: Vec<Namespace>) -> Result<BTreeMap<Namespace, Limit>> {
        let mut found = BTreeMap::new();
        while let Some(queue) = open.pop() {
            if let Some(limit) = self.before(&queue)?.limit(name).filter(|_| !found.contains_key(&queue)) {
                open.extend_from_slice(&limit.shared_with);
                found.insert(queue, limit.clone());
            }
        }
        Ok(found)
    }

    /// Carries the change of one limit to all of its queues.
    fn spread(&mut self, name: &Name, old: Option<&Limit>, new: Option<&Limit>) -> Result<Option<Regrouping>> {
        let own = self.own.clone();
        let was_listed = |queue: &&Namespace| old.is_some_and(|old| old.shared_with.contains(queue));
        let joining: Vec<_> = new.iter().flat_map(|new| &new.shared_with).filter(|queue| !was_listed(queue)).collect();
        let group = self.connected(name, vec![own.clone()])?;
        let joined = self.connected(name, joining.iter().copied().cloned().collect())?;
        let mut members: BTreeSet<_> = group.keys().chain(joined.keys()).chain(joining).cloned().collect();
        let Some(mut limit) = new.or(old).cloned() else { return Ok(None) };
        if new.is_some() {
            members.insert(own.clone());
        } else {
            members.remove(&own);
        }
        for (queue, other) in joined.iter().filter(|(queue, _)| !group.contains_key(queue)) {
            limit.absorb(queue, other)?;
        }
        for member in &members {
            let mut config = self.after(member)?;
            config.put_limit(limit.seen_from(member, &members));
            let refuse =
                |error| Error::invalid("sharedWith", &member.path(), format!("cannot take the limit: {error}"));
            config.check().map_err(refuse)?;
            self.after.insert(member.clone(), config);
        }
        let is_regrouped = !members.iter().eq(group.keys());
        let former = group.into_keys().chain(joined.into_keys()).collect();
        let owner = owner_among(&members).filter(|_| is_regrouped).cloned();
        Ok(owner.map(|owner| Regrouping { limit: name.clone(), owner, former }))
    }

    /// Replaces the limits that another queue owns by references.
    fn stored(&mut self, queue: &Namespace, config: &QueueConfig) -> Result<QueueConfig> {
        let mut stored = config.clone();
        for limit in &mut stored.limits {
            let owner = owner_among(limit.shared_with.iter().chain([queue])).filter(|owner| *owner != queue).cloned();
            let Some(owner) = owner else { continue };
            let original = self.after(&owner)?.limit(&limit.name).cloned();
            // An earlier release may have left copies that disagree. They stay until the limit is changed.
            if original.is_some_and(|its| its.shared_with.contains(queue) && its.lent(&owner, queue) == *limit) {
                (limit.quota, limit.partitions, limit.shared_with) = (Quota::default(), BTreeMap::new(), Vec::new());
                limit.owner = Some(owner);
            }
        }
        Ok(stored)
    }
}

impl Limit {
    /// Replaces the limit `other` of `queue`, keeping the quotas of its partitions. Fails if a cap would be lost.
    fn absorb(&mut self, queue: &Namespace, other: &Self) -> Result<()> {
        if self.quota.lacks_some_of(other.quota) {
            let why = format!("has a limit {} with further numbers ({}); give those too", other.name, other.quota);
            return Err(Error::invalid("sharedWith", &queue.path(), why));
        }
        for (value, quota) in other.partitions.iter().filter(|_| other.by == self.by) {
            self.partitions.entry(value.clone()).or_insert(*quota);
        }
        Ok(())
    }
}
