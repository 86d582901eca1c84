//! Operator actions on many jobs, in transactions that are short enough for workers to wait for.

use std::cell::OnceCell;
use std::ops::Range;

use acta_core::interface::{Amendments, Operated, Operation};
use acta_core::model::MAX_PER_CALL;
use acta_core::{Clock, JobId, Namespace, Result, Rows, Rules};

/// How long a transaction keeps taking on further jobs.
const MAX_MS: i64 = 100;

/// An action, or amendments, for jobs of one queue.
pub(crate) enum Bulk {
    Operate(Operation),
    Amend(Amendments),
}

impl Bulk {
    pub(crate) fn namespace(&self) -> &Namespace {
        match self {
            Self::Operate(operation) => &operation.namespace,
            Self::Amend(amendments) => &amendments.namespace,
        }
    }

    pub(crate) fn ids(&self) -> Vec<&JobId> {
        match self {
            Self::Operate(operation) => operation.ids.iter().collect(),
            Self::Amend(amendments) => amendments.jobs.iter().map(|(id, _)| id).collect(),
        }
    }

    fn part(&self, range: Range<usize>) -> Self {
        match self {
            Self::Operate(Operation { namespace, ids, action, actor, reason }) => Self::Operate(Operation {
                namespace: namespace.clone(),
                ids: ids[range].to_vec(),
                action: action.clone(),
                actor: actor.clone(),
                reason: reason.clone(),
            }),
            Self::Amend(all) => {
                let mut part = Amendments::new(all.namespace.clone(), all.jobs[range].to_vec());
                (part.actor, part.reason) = (all.actor.clone(), all.reason.clone());
                Self::Amend(part)
            }
        }
    }

    /// Acts on as many of the jobs as one transaction has time for, and returns their results.
    pub(crate) fn apply(&self, rules: &mut Rules<'_, impl Rows>, clock: &dyn Clock) -> Result<Vec<Result<Operated>>> {
        // The time starts after the first job, which loads the data of all jobs. Over a slow network, those reads alone
        // would use up the time.
        let end = OnceCell::new();
        let has_time = || {
            let now = clock.now();
            now < *end.get_or_init(|| now.plus_ms(MAX_MS))
        };
        match self {
            Self::Operate(operation) => rules.operate_while(operation, &has_time),
            Self::Amend(amendments) => rules.amend_while(amendments, &has_time),
        }
    }

    /// Passes up to `most` jobs at a time to `write`, which [applies](Bulk::apply) them in a transaction.
    pub(crate) async fn in_parts<F>(&self, most: usize, write: impl Fn(Self) -> F) -> Result<Vec<Result<Operated>>>
    where
        F: Future<Output = Result<Vec<Result<Operated>>>>,
    {
        let count = self.ids().len();
        acta_core::value::check_size("number of jobs", count, MAX_PER_CALL)?;
        let mut results = write(self.part(0..count.min(most))).await?;
        let mut done = results.len();
        while results.len() < count {
            // A transaction locks all the jobs that it is given, so give it at most twice what the last one managed.
            let end = count.min(results.len() + most.min(2 * done));
            match write(self.part(results.len()..end)).await {
                Ok(part) => {
                    done = part.len();
                    results.extend(part);
                }
                Err(error) => results.resize(count, Err(error)),
            }
        }
        Ok(results)
    }
}

#[cfg(test)]
mod tests {
    use acta_core::interface::Action;
    use acta_core::{Error, State};

    use super::*;

    #[tokio::test]
    async fn the_error_of_a_later_part_leaves_the_results_of_the_earlier_ones() {
        let (ids, action) = (["a", "b", "c", "d", "e"].map(JobId::trusted).to_vec(), Action::Pause);
        let bulk = Bulk::Operate(Operation { namespace: "q".parse().unwrap(), ids, action, actor: None, reason: None });
        let write = async |part: Bulk| match part.ids()[0].as_str() {
            "a" => Ok(vec![Ok(Operated { state: State::Ready, changed: true, cancel_requested: false }); 2]),
            _ => Err(Error::conflict("down")),
        };
        let results = bulk.in_parts(2, write).await.unwrap();
        assert_eq!(results.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, true, false, false, false]);
    }
}
