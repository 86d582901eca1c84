//! Groups outbox rows into delivery batches.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::{Row, ValidatedRow};

/// Smaller batches are not split, because the extra call would cost more than the parallelism saves.
const MIN_SPLIT_ROWS: usize = 100;

/// Rows to deliver to one namespace, in order.
#[derive(Clone, Debug)]
pub struct Batch {
    /// Each row with the job parsed from it.
    pub rows: Vec<(Row, ValidatedRow)>,
}

/// The rows removed from a batch after a rejection.
#[derive(Clone, Debug)]
pub struct Cut {
    /// The rejected row.
    pub refused: Row,
    /// The ids of the later rows in the same lane, which must wait for the rejected row.
    pub behind: Vec<i64>,
}

impl Batch {
    /// Groups rows by namespace into batches that can be delivered concurrently.
    ///
    /// If the ledger `is_parallel`, a large batch is split in two by lane, provided that every row has a lane and none
    /// has a deduplication key. Rows without a lane must keep their staging order, and the first row with a given key
    /// must win.
    pub fn of(rows: Vec<(Row, ValidatedRow)>, is_parallel: bool) -> Vec<Self> {
        let mut batches: BTreeMap<String, Vec<(Row, ValidatedRow)>> = BTreeMap::new();
        for (row, arrival) in rows {
            batches.entry(arrival.namespace.to_string()).or_default().push((row, arrival));
        }
        let parts = batches.into_values().flat_map(|rows| {
            let is_ordered = |(row, _): &(Row, ValidatedRow)| row.lane.is_none() || row.dedup_key.is_some();
            if !is_parallel || rows.len() < MIN_SPLIT_ROWS || rows.iter().any(is_ordered) {
                return [rows, Vec::new()];
            }
            let (one, other) = rows.into_iter().partition(|(row, _)| is_even(row.lane.as_deref()));
            [one, other]
        });
        parts.filter(|rows| !rows.is_empty()).map(|rows| Self { rows }).collect()
    }

    /// Removes the rejected row at `index` and the later rows of its lane. The rest can be retried immediately.
    pub fn cut(&mut self, index: usize) -> Option<Cut> {
        if index >= self.rows.len() {
            return None;
        }
        let (refused, _) = self.rows.remove(index);
        let mut behind = Vec::new();
        if let Some(lane) = refused.lane_key() {
            let later = self.rows.split_off(index);
            for (row, arrival) in later {
                if row.lane_key() == Some(lane) {
                    behind.push(row.id);
                } else {
                    self.rows.push((row, arrival));
                }
            }
        }
        Some(Cut { refused, behind })
    }
}

/// Assigns a lane to one half of a split batch.
fn is_even(lane: Option<&str>) -> bool {
    let mut hasher = DefaultHasher::new();
    lane.hash(&mut hasher);
    hasher.finish() & 1 == 0
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::loops::relay::RelayLease;
    use crate::value::Timestamp;

    /// The lease on an outbox that no relay has used before.
    fn first_lease() -> RelayLease {
        RelayLease { since: Timestamp::from_millis(0), now: Timestamp::from_millis(0) }
    }

    fn row(id: i64, lane: Option<u8>) -> (Row, ValidatedRow) {
        let row = Row::staged(id, lane.map(|lane| lane.to_string()).as_deref(), "1");
        let arrival = row.judge("s", first_lease()).unwrap();
        (row, arrival)
    }

    #[test]
    fn large_batch_with_lanes_is_split_in_two() {
        let rows = |count: i64| (0..count).zip((0..20).cycle()).map(|(id, lane)| row(id, Some(lane))).collect();
        assert_eq!(Batch::of(rows(99), true).len(), 1);
        let [one, other] = &Batch::of(rows(1_000), true)[..] else { panic!("expected two batches") };
        assert!(one.rows.len().min(other.rows.len()) > 200, "{} and {}", one.rows.len(), other.rows.len());
    }

    proptest! {
        /// Each row is in exactly one batch, together with every row that it is ordered against.
        #[test]
        fn ordered_rows_share_a_batch(
            rows in proptest::collection::vec((0..2_u8, prop::option::of(0..40_u8), prop::option::weighted(0.001, 0..3_u8)), 1..300),
            all_in_lanes in any::<bool>(),
            is_parallel in any::<bool>(),
        ) {
            let rows: Vec<(Row, ValidatedRow)> = rows.iter().zip(0_i64..).map(|((queue, lane, key), id)| {
                let (mut row, _) = row(id, lane.or(all_in_lanes.then_some(0)));
                row.namespace = format!("queue{queue}");
                row.dedup_key = key.map(|key| key.to_string());
                let arrival = row.judge("s", first_lease()).unwrap();
                (row, arrival)
            }).collect();
            let batches = Batch::of(rows.clone(), is_parallel);
            let mut seen = std::collections::BTreeMap::new();
            for (nth, batch) in batches.iter().enumerate() {
                prop_assert!(batch.rows.is_sorted_by_key(|(row, _)| row.id) && !batch.rows.is_empty());
                for (row, arrival) in &batch.rows {
                    prop_assert_eq!(&arrival.namespace, &batch.rows[0].1.namespace);
                    prop_assert!(seen.insert(row.id, nth).is_none());
                }
            }
            prop_assert_eq!(seen.len(), rows.len());
            let are_ordered = |one: &Row, other: &Row| one.namespace == other.namespace
                && (one.lane == other.lane || one.lane.is_none() || one.dedup_key.is_some());
            for (one, _) in &rows {
                for (other, _) in rows.iter().filter(|(other, _)| are_ordered(one, other)) {
                    prop_assert_eq!(seen[&one.id], seen[&other.id]);
                }
            }
            let queues = rows.iter().map(|(row, _)| &row.namespace).collect::<std::collections::BTreeSet<_>>().len();
            let limit = if is_parallel { 2 * queues } else { queues };
            prop_assert!(batches.len() <= limit);
        }

        #[test]
        fn cut_removes_only_the_rest_of_the_lane(lanes in proptest::collection::vec(prop::option::of(0..3_u8), 1..20), at in any::<prop::sample::Index>()) {
            let rows: Vec<(Row, ValidatedRow)> = lanes.iter().zip(0_i64..).map(|(lane, id)| row(id, *lane)).collect();
            let at = at.index(rows.len());
            let refused = rows[at].0.clone();
            let mut batch = Batch { rows };
            let cut = batch.cut(at).unwrap();
            prop_assert_eq!(&cut.refused, &refused);
            let left: Vec<i64> = batch.rows.iter().map(|(row, _)| row.id).collect();
            prop_assert!(left.is_sorted());
            prop_assert_eq!(left.len() + cut.behind.len() + 1, lanes.len());
            for (lane, id) in lanes.iter().zip(0_i64..) {
                let is_removed = id > refused.id && lane.is_some() && *lane == lanes[at];
                prop_assert_eq!(cut.behind.contains(&id), is_removed);
            }
        }
    }
}
