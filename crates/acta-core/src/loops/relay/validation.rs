//! Validates the rows of one poll.

use std::collections::HashSet;

use super::batch::{Deliverable, batches};
use super::{Reason, RelayLease, Row};

/// Polled rows, split into deliverable and undeliverable.
#[derive(Debug, Default)]
pub struct Polled {
    /// The deliverable rows.
    pub batches: Vec<Deliverable>,
    /// The rows to quarantine.
    pub bad: Vec<(Row, Reason)>,
    /// The ids of all polled rows.
    pub ids: Vec<i64>,
}

impl Polled {
    /// Validates and batches the rows of outbox `id`, in order. Rows that follow an undeliverable row in its lane are
    /// left for a later poll, after that row has been quarantined.
    pub fn of(rows: Vec<Row>, id: &str, held: RelayLease, is_parallel: bool) -> Self {
        let ids = rows.iter().map(|row| row.id).collect();
        let (mut good, mut bad) = (Vec::with_capacity(rows.len()), Vec::new());
        let mut stopped: HashSet<(String, String)> = HashSet::new();
        let owned = |(namespace, lane): (&str, &str)| (namespace.to_owned(), lane.to_owned());
        for row in rows {
            if !stopped.is_empty() && row.lane_key().map(owned).is_some_and(|lane| stopped.contains(&lane)) {
                continue;
            }
            match row.delivery(id, held) {
                Ok(delivery) => good.push((row, delivery)),
                Err(reason) => {
                    stopped.extend(row.lane_key().map(owned));
                    bad.push((row, reason));
                }
            }
        }
        Self { batches: batches(good, |delivery| &delivery.namespace, is_parallel), bad, ids }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::Timestamp;

    #[test]
    fn rows_behind_a_malformed_row_are_skipped() {
        let row = Row::staged;
        let (a, b) = (Some("a"), Some("b"));
        let rows = vec![
            row(1, a, "1"),
            row(2, a, "oops"),
            row(3, a, "1"),
            row(4, b, "1"),
            row(5, None, "oops"),
            row(6, None, "1"),
            row(7, a, "oops"),
        ];
        let held = RelayLease { since: Timestamp::from_millis(0), now: Timestamp::from_millis(0) };
        let Polled { batches, bad, ids } = Polled::of(rows, "shop", held, false);
        let good: Vec<i64> = batches.iter().flatten().map(|(row, _)| row.id).collect();
        assert_eq!(good, [1, 4, 6]);
        assert_eq!(bad.iter().map(|(row, _)| row.id).collect::<Vec<_>>(), [2, 5]);
        assert_eq!(ids, [1, 2, 3, 4, 5, 6, 7]);
    }
}
