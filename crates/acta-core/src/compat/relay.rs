//! The released forms of what a relay makes of its rows, which have no attributes.

use crate::internal::{Delivery, Polled, batches, cut};
use crate::relay::{Cut, Reason, RelayLease, Row, Staged};
use crate::store::{JobSpec, NewJob};
use crate::{Label, Namespace, Result};

/// A validated row, ready for delivery to the ledger.
#[derive(Clone, Debug)]
pub struct ValidatedRow {
    /// The target namespace.
    pub namespace: Namespace,
    /// The idempotency key of the delivery.
    pub key: Label,
    /// The job.
    pub job: NewJob,
}

/// Rows to deliver to one namespace, in order.
#[derive(Clone, Debug)]
pub struct Batch {
    /// Each row with the job parsed from it.
    pub rows: Vec<(Row, ValidatedRow)>,
}

/// Polled rows, split into deliverable and undeliverable.
#[derive(Debug, Default)]
pub struct ValidatedRows {
    /// The deliverable rows.
    pub batches: Vec<Batch>,
    /// The rows to quarantine.
    pub bad: Vec<(Row, Reason)>,
    /// The ids of all polled rows.
    pub ids: Vec<i64>,
}

impl ValidatedRow {
    fn of(Delivery { namespace, key, job }: Delivery) -> Self {
        Self { namespace, key, job: NewJob::without_attributes(job) }
    }
}

impl Row {
    /// Converts the row to a job, or returns the reason to quarantine it.
    pub fn judge(&self, source: &str, held: RelayLease) -> Result<ValidatedRow, Reason> {
        self.delivery(source, held).map(ValidatedRow::of)
    }

    /// The job of a row that was judged `valid`, with its attributes.
    pub fn job(&self, valid: &ValidatedRow) -> JobSpec {
        let attributes = self.parse_options().map(|(_, attributes)| attributes).unwrap_or_default();
        JobSpec { attributes, ..valid.job.clone().into() }
    }
}

impl Batch {
    /// Groups rows into batches that can be delivered concurrently.
    pub fn of(rows: Vec<(Row, ValidatedRow)>, is_parallel: bool) -> Vec<Self> {
        batches(rows, |valid| &valid.namespace, is_parallel).into_iter().map(|rows| Self { rows }).collect()
    }

    /// Removes the rejected row at `index` and the later rows of its lane.
    pub fn cut(&mut self, index: usize) -> Option<Cut> {
        cut(&mut self.rows, index)
    }
}

impl ValidatedRows {
    /// Validates and batches the rows of outbox `id`, in order.
    pub fn of(rows: Vec<Row>, id: &str, held: RelayLease, is_parallel: bool) -> Self {
        let Polled { batches, bad, ids } = Polled::of(rows, id, held, is_parallel);
        let released = |(row, delivery)| (row, ValidatedRow::of(delivery));
        let batches = batches.into_iter().map(|rows| Batch { rows: rows.into_iter().map(released).collect() });
        Self { batches: batches.collect(), bad, ids }
    }
}

impl Staged {
    /// See [`Staged::new`].
    pub fn of(namespace: &Namespace, job: &NewJob) -> Result<Self> {
        Self::new(namespace, &job.clone().into())
    }
}
