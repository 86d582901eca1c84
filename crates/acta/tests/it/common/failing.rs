//! A ledger on a manual clock, and jobs that fail in it.

use std::sync::Arc;

use acta::ops::{AddRequest, JobSpec, Queue};
use acta::{Failure, FailureKind, JobId, Json, Ledger, Outcome};
use acta_testkit::fixture::{Fixture, label, reference};

pub(crate) const QUEUE: &str = "transactions/t";

pub(crate) struct Failing {
    pub(crate) fixture: Fixture,
    pub(crate) ledger: Ledger,
    pub(crate) queue: Queue,
}

pub(crate) fn keyed(key: &str, payload: &str) -> JobSpec {
    let mut job = JobSpec::new(Json::new(payload).unwrap());
    job.key = Some(label(key));
    job
}

pub(crate) fn failed(kind: FailureKind, code: Option<&str>, message: String) -> Outcome {
    Outcome::Failed(Failure { code: code.map(Into::into), ..Failure::new(kind, message) })
}

pub(crate) fn rejected(number: usize) -> Outcome {
    failed(FailureKind::Business, None, format!("row {number} is wrong"))
}

impl Failing {
    pub(crate) fn new() -> Self {
        let fixture = Fixture::open(reference);
        let ledger = Ledger::by_clock(Arc::clone(&fixture.store), fixture.clock.clone());
        Self { queue: ledger.queue(QUEUE).unwrap(), fixture, ledger }
    }

    /// Adds jobs with the keys `PREFIX-0` and so on, and settles one attempt of each.
    pub(crate) async fn run(&self, prefix: &str, count: usize, outcome: impl Fn(usize) -> Outcome) -> Vec<JobId> {
        let jobs = (0..count).map(|number| keyed(&format!("{prefix}-{number}"), "1")).collect();
        let added = self.queue.add(AddRequest::new(jobs)).await.unwrap().items;
        for (number, job) in self.fixture.claim(QUEUE, "r", count).await.iter().enumerate() {
            self.fixture.settle(QUEUE, job, outcome(number)).await.unwrap();
        }
        added.into_iter().map(|item| item.id).collect()
    }
}
