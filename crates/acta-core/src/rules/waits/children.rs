//! Waits for children, and the failed children that a handler has not looked at.

use super::{Outcomes, OutcomesNote, PendingWait, Resolver, WaitAnswer, WaitCall};
use crate::interface::{Link, LinkQuery, Relation, Spawned, Store};
use crate::model::steps::{StepKind, StepName};
use crate::model::{CHILDREN_SIGNAL, ChildCounts, LinkStatus};
use crate::rules::journal::wait_title;
use crate::value::{JobId, Json, Name, Result};

/// What an answer needs to know about a job's children. The saved steps do not have their outcomes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ChildLookup {
    /// The counts of the `first` children, and the `note` of their outcomes.
    Counts { first: u64, note: Option<String> },
    /// Whether one of the `first` children has failed, apart from those that the handler has `seen`. `passed` has
    /// the title and the counts of a wait that the handler has gone on from without a look.
    Unseen { seen: u64, first: u64, passed: Option<(String, ChildCounts)> },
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
        (answer.children, answer.lookup) = (Some(ChildCounts::default()), (covered > 0).then_some(lookup));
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

    /// An earlier run may have looked inside a step, which this run has skipped.
    pub(super) fn unseen(&self, first: u64, seen: u64) -> Result<WaitAnswer> {
        let looks =
            self.names().filter_map(|name| if let StepName::Seen(count) = name { count.parse().ok() } else { None });
        let seen = looks.fold(seen, u64::max);
        let mut passed = None;
        for note in self.names().filter(|name| matches!(name, StepName::Outcomes(_))) {
            let counts = self.get::<Outcomes>(note)?.map(|outcomes| outcomes.counts);
            passed = passed.or(wait_title(note).zip(counts.filter(|counts| counts.total() > seen)));
        }
        let lookup = (seen < first).then_some(ChildLookup::Unseen { seen, first, passed });
        Ok(WaitAnswer { lookup, ..WaitAnswer::default() })
    }
}

impl WaitAnswer {
    /// Adds what the answer lacks about the children of the job `id`.
    pub async fn complete(&mut self, store: &dyn Store, id: &JobId) -> Result<()> {
        match self.lookup.take() {
            Some(ChildLookup::Counts { first, note }) => {
                let counts = store.child_counts(id.clone(), Some(first)).await?;
                let waiting = PendingWait { signal: Some(Name::trusted(CHILDREN_SIGNAL)), until: None };
                (self.pending, self.children) = ((counts.unfinished > 0).then_some(waiting), Some(counts));
                if let Some(name) = note.filter(|_| counts.unfinished == 0 && counts.succeeded < counts.total()) {
                    let value = serde_json::json!(Outcomes::read(store, id, counts).await?).to_string();
                    self.outcomes = Some(OutcomesNote { name, value: Some(Json::new(value)?) });
                }
            }
            Some(ChildLookup::Unseen { seen, first, passed }) => {
                let query = LinkQuery::new(id.clone(), Relation::Children).after(seen).first(Some(first));
                self.unseen = first_unsuccessful(store, query.without_payloads()).await?.as_ref().map(describe);
                if let Some((wait, then)) = passed.filter(|_| self.unseen.is_none())
                    && store.child_counts(id.clone(), Some(then.total())).await? != then
                {
                    self.unseen = Some(gone_on_without_children(id, &wait));
                }
            }
            None => {}
        }
        Ok(())
    }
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
    let cause = exception.map(|exception| format!(" ({})", exception.message)).unwrap_or_default();
    format!(
        "the child {id} {ending}{cause}; run `orchestrator jobs retry {id}` once that is fixed. A handler that can do \
         without a child must look at the counts or the results of its wait"
    )
}
