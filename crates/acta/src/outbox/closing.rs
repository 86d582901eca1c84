//! Closes deliveries in the ledger, so that a relay with a stale copy of a row can no longer deliver it.

use std::collections::BTreeMap;

use acta_core::interface::Delivered;
use acta_core::loops::relay::{Row, delivery_key};
use acta_core::{Label, Namespace, Result, Store};

/// The deliveries to close in one queue, with their rows.
pub(super) struct Closing<T> {
    pub(super) namespace: Namespace,
    of: Vec<(Label, T)>,
}

/// The result of closing deliveries.
pub(super) struct Closed<T> {
    /// Rows that were not delivered and now cannot be.
    pub(super) closed: Vec<T>,
    /// Rows that had already been delivered.
    pub(super) arrived: Vec<T>,
}

impl<T> Closing<T> {
    /// Groups rows by queue. Also returns the rows with an invalid queue or key, which cannot have been delivered.
    pub(super) fn of(id: &str, rows: Vec<T>, row: impl Fn(&T) -> &Row) -> (Vec<Self>, Vec<T>) {
        let mut by_queue: BTreeMap<Namespace, Self> = BTreeMap::new();
        let mut invalid = Vec::new();
        for one in rows {
            let Row { namespace: text, message, .. } = row(&one);
            let Some((namespace, key)) = text.parse::<Namespace>().ok().zip(delivery_key(id, message).ok()) else {
                invalid.push(one);
                continue;
            };
            by_queue.entry(namespace.clone()).or_insert(Self { namespace, of: Vec::new() }).of.push((key, one));
        }
        (by_queue.into_values().collect(), invalid)
    }

    pub(super) async fn close(self, ledger: &dyn Store) -> Result<Closed<T>> {
        let (keys, rows): (Vec<Label>, Vec<T>) = self.of.into_iter().unzip();
        let results = match ledger.close_deliveries(self.namespace, keys).await {
            // The ledger rejects this queue name, so it cannot have accepted these rows.
            Err(error) if error.is_job_specific() => vec![Delivered::Closed; rows.len()],
            results => results?,
        };
        let mut known = Closed { closed: Vec::new(), arrived: Vec::new() };
        for (row, delivered) in rows.into_iter().zip(results) {
            let is_arrived = matches!(delivered, Delivered::Before(_));
            if is_arrived { &mut known.arrived } else { &mut known.closed }.push(row);
        }
        Ok(known)
    }
}
