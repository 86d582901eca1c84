//! Waits for children, and the failed children that a handler has not looked at.

use super::{Lookup, Outcomes, OutcomesNote, PendingWait, Resolver, WaitAnswer, WaitCall};
use crate::interface::StoreExt as _;
use crate::interface::{Link, LinkQuery, Relation, Spawned, Store};
use crate::model::steps::{StepKind, StepName};
use crate::model::{CHILDREN_SIGNAL, ChildCounts, LinkStatus};
use crate::rules::journal::{Replay, wait_title};
use crate::value::{JobId, Json, Name, Result};

/// What an answer needs to know about a job's children. The saved steps do not have their outcomes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ChildLookup {
    /// The counts of the `first` children, and the `note` of their outcomes.
    Counts { first: u64, note: Option<String> },
    /// Whether one of the `first` children has failed, apart from those that the handler has `seen`.
    Unseen { seen: u64, first: u64 },
}

impl Resolver<'_> {
    /// A wait covers the children that were spawned before it was first reached, so later spawns add none.
    pub(super) fn children(&mut self, call: &WaitCall, spawned: u64) -> Result<WaitAnswer> {
        let id = format!("{}:{}", call.count, call.label()?);
        let (step, note) = (StepName::Children(&id), StepName::Outcomes(&id));
        let recorded = self.get::<Outcomes>(note)?.map(|outcomes| outcomes.counts);
        let (mut answer, covered) = match self.get(step)? {
            Some(covered) => (WaitAnswer::reaching(step), covered),
            None => match self.take_over_children(call, &id)? {
                Some((unnamed, covered)) => (WaitAnswer::reaching(step).and(unnamed), covered),
                None => (WaitAnswer { is_new: true, ..WaitAnswer::reaching(step) }, self.spawned_children()?),
            },
        };
        // A changed handler may now have another spawn before this wait.
        let covered = self.mark(call, step, covered)?.max(spawned);
        if let Some(counts) = recorded.filter(|counts| counts.total() == covered) {
            let outcomes = Some(OutcomesNote { name: note.to_string(), value: None });
            return Ok(WaitAnswer { children: Some(counts), outcomes, ..answer });
        }
        let lookup = ChildLookup::Counts { first: covered, note: recorded.is_none().then(|| note.to_string()) };
        (answer.children, answer.lookup) =
            (Some(ChildCounts::default()), (covered > 0).then_some(Lookup::Children(lookup)));
        Ok(answer)
    }

    /// Each spawn also counts the children of the earlier ones.
    fn spawned_children(&self) -> Result<u64> {
        let spawns: Vec<_> = match self.excerpt {
            Some(_) => self.last(StepKind::Spawn).map(|(spawn, _)| spawn).into_iter().collect(),
            None => self.names().filter(|name| matches!(name, StepName::Spawn(_))).collect(),
        };
        let mut values = spawns.into_iter().filter_map(|spawn| self.value(&spawn.to_string()));
        values.try_fold(0, |most, value| Ok(Spawned::from_step(value)?.children.max(most)))
    }

    pub(super) fn unseen(first: u64, seen: u64) -> WaitAnswer {
        let lookup = (seen < first).then_some(Lookup::Children(ChildLookup::Unseen { seen, first }));
        WaitAnswer { lookup, ..WaitAnswer::default() }
    }
}

impl WaitAnswer {
    pub(super) async fn read_children(&mut self, store: &dyn Store, id: &JobId, lookup: ChildLookup) -> Result<()> {
        match lookup {
            ChildLookup::Counts { first, note } => {
                let counts = store.child_counts(id.clone(), Some(first)).await?;
                let waiting = PendingWait { signal: Some(Name::trusted(CHILDREN_SIGNAL)), until: None };
                (self.pending, self.children) = ((counts.unfinished > 0).then_some(waiting), Some(counts));
                if let Some(name) = note.filter(|_| counts.unfinished == 0 && counts.succeeded < counts.total()) {
                    let value = serde_json::json!(Outcomes::read(store, id, counts).await?).to_string();
                    self.outcomes = Some(OutcomesNote { name, value: Some(Json::new(value)?) });
                }
            }
            ChildLookup::Unseen { seen, first } => self.unseen = find_unseen(store, id, seen, first).await?,
        }
        Ok(())
    }
}

/// Describes a child that has failed unseen, now or when the handler went on from its wait.
async fn find_unseen(store: &dyn Store, id: &JobId, seen: u64, first: u64) -> Result<Option<String>> {
    let journal = store.steps(id.clone()).await?;
    // An earlier run may have looked inside a step, which this run has skipped.
    let seen = Replay::of(&journal).seen.max(seen);
    if seen >= first {
        return Ok(None);
    }
    let query = LinkQuery::new(id.clone(), Relation::Children).after(seen).first(Some(first));
    if let Some(child) = first_unsuccessful(store, query.without_payloads()).await? {
        return Ok(Some(describe(&child)));
    }
    for (name, value) in &journal {
        let note @ StepName::Outcomes(_) = StepName::parse(name) else { continue };
        let outcomes = Outcomes::from_step(value)?;
        if outcomes.counts.total() > seen {
            let wait = wait_title(note).unwrap_or_default();
            return Ok(outcomes.have_changed(store, id).await?.then(|| gone_on_without_children(id, &wait)));
        }
    }
    Ok(None)
}

/// What to do about a job whose children have changed since its handler went on from the `wait` for them.
pub fn gone_on_without_children(id: &JobId, wait: &str) -> String {
    format!(
        "its handler went on after the wait {wait:?} although a child had not succeeded. To use the children's new \
         outcomes, run `orchestrator jobs restart {id}` with --from-step {wait:?}, which repeats the later steps, or with \
         --keep-steps, which does not"
    )
}

/// An operator has decided about a child that is marked as handled, so such a child does not count.
async fn first_unsuccessful(store: &dyn Store, query: LinkQuery) -> Result<Option<Link>> {
    for status in [LinkStatus::Failed, LinkStatus::Cancelled, LinkStatus::Missing] {
        let mut next = Some(query.after);
        while let Some(after) = next {
            let page = store.links(query.clone().status(status).after(after)).await?;
            let is_open = |link: &Link| link.found.as_ref().is_none_or(|found| found.job.handled().is_none());
            if let Some(link) = page.links.into_iter().find(is_open) {
                return Ok(Some(link));
            }
            next = page.next;
        }
    }
    Ok(None)
}

fn describe(Link { id, status, found, .. }: &Link) -> String {
    let ending = match status {
        LinkStatus::Failed => "has failed",
        LinkStatus::Cancelled => "was cancelled",
        _ => "was deleted",
    };
    let exception = found.as_ref().and_then(|found| found.job.detail.exception.as_ref());
    let cause = exception.map_or_default(|exception| format!(" ({})", exception.message));
    format!(
        "the child {id} {ending}{cause}; run `orchestrator jobs retry {id}` once that is fixed. A handler that can do \
         without a child must look at the counts or the results of its wait"
    )
}
