//! Groups outbox rows into delivery batches.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use super::row::{Delivery, Row};
use crate::value::Namespace;

/// Smaller batches are not split, because the extra call would cost more than the parallelism saves.
const MIN_SPLIT_ROWS: usize = 100;

/// Rows to deliver to one queue, in order.
pub type Deliverable = Vec<(Row, Delivery)>;

/// The rows removed from a batch after a rejection.
#[derive(Clone, Debug)]
pub struct Cut {
    /// The rejected row.
    pub refused: Row,
    /// The ids of the later rows in the same lane, which must wait for the rejected row.
    pub behind: Vec<i64>,
}

/// Groups rows by `queue` into batches that can be delivered concurrently.
///
/// If the ledger `is_parallel`, a large batch is split in two by lane, provided that every row has a lane and none has
/// a deduplication key. Rows without a lane must keep their staging order, and the first row with a given key must win.
pub fn batches<T>(rows: Vec<(Row, T)>, queue: fn(&T) -> &Namespace, is_parallel: bool) -> Vec<Vec<(Row, T)>> {
    let mut batches: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for (row, delivery) in rows {
        batches.entry(queue(&delivery).to_string()).or_default().push((row, delivery));
    }
    let parts = batches.into_values().flat_map(|rows| {
        let is_ordered = |(row, _): &(Row, T)| row.lane.is_none() || row.dedup_key.is_some();
        if !is_parallel || rows.len() < MIN_SPLIT_ROWS || rows.iter().any(is_ordered) {
            return [rows, Vec::new()];
        }
        let (one, other) = rows.into_iter().partition(|(row, _)| is_even(row.lane.as_deref()));
        [one, other]
    });
    parts.filter(|rows| !rows.is_empty()).collect()
}

/// Removes the rejected row at `index`, the later rows of its lane, and the rows that [follow](take_followers) any of
/// those. The followers stay pending. The rest of the batch can be retried immediately.
pub fn cut<T>(batch: &mut Vec<(Row, T)>, index: usize) -> Option<Cut> {
    let (refused, _) = (index < batch.len()).then(|| batch.remove(index))?;
    let lane = refused.lane_key();
    let is_behind = |(row, _): &mut (Row, T)| lane.is_some() && row.lane_key() == lane;
    let behind: Vec<_> = batch.extract_if(index.., is_behind).map(|(row, _)| row).collect();
    // In reverse, so that each key keeps its first id.
    let keys = behind.iter().rev().chain([&refused]).filter_map(|row| Some((row.dedup_key.clone()?, row.id)));
    take_followers(batch, keys);
    Some(Cut { behind: behind.iter().map(|row| row.id).collect(), refused })
}

/// Removes and returns the *followers*: each row with a deduplication key in `keys` and a higher id than the one given
/// there, and each later row that shares a key or a lane with a follower. If they were delivered now, an older payload
/// would later replace a newer one.
pub fn take_followers<T>(batch: &mut Vec<(Row, T)>, keys: impl Iterator<Item = (String, i64)>) -> Vec<Row> {
    let (mut keys, mut lanes) = (keys.collect::<HashMap<_, _>>(), HashSet::new());
    let follows = |(row, _): &mut (Row, T)| {
        let follows_key = row.dedup_key.as_ref().and_then(|key| keys.get(key)).is_some_and(|first| *first < row.id);
        let follows = follows_key || row.lane.as_ref().is_some_and(|lane| lanes.contains(lane));
        if follows {
            lanes.extend(row.lane.clone());
            keys.extend(row.dedup_key.clone().map(|key| (key, row.id)));
        }
        follows
    };
    batch.extract_if(.., follows).map(|(row, _)| row).collect()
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

    fn row(id: i64, lane: Option<u8>) -> (Row, Delivery) {
        let row = Row::staged(id, lane.map(|lane| lane.to_string()).as_deref(), "1");
        let arrival = row.delivery("s", first_lease()).unwrap();
        (row, arrival)
    }

    fn grouped(rows: Deliverable, is_parallel: bool) -> Vec<Deliverable> {
        batches(rows, |delivery| &delivery.namespace, is_parallel)
    }

    #[test]
    fn large_batch_with_lanes_is_split_in_two() {
        let rows = |count: i64| (0..count).zip((0..20).cycle()).map(|(id, lane)| row(id, Some(lane))).collect();
        assert_eq!(grouped(rows(99), true).len(), 1);
        let [one, other] = &grouped(rows(1_000), true)[..] else { panic!("expected two batches") };
        assert!(one.len().min(other.len()) > 200, "{} and {}", one.len(), other.len());
    }

    proptest! {
        /// Each row is in exactly one batch, together with every row that it is ordered against.
        #[test]
        fn ordered_rows_share_a_batch(
            rows in proptest::collection::vec((0..2_u8, prop::option::of(0..40_u8), prop::option::weighted(0.001, 0..3_u8)), 1..300),
            all_in_lanes in any::<bool>(),
            is_parallel in any::<bool>(),
        ) {
            let rows: Vec<(Row, Delivery)> = rows.iter().zip(0_i64..).map(|((queue, lane, key), id)| {
                let (mut row, _) = row(id, lane.or(all_in_lanes.then_some(0)));
                row.namespace = format!("queue{queue}");
                row.dedup_key = key.map(|key| key.to_string());
                let arrival = row.delivery("s", first_lease()).unwrap();
                (row, arrival)
            }).collect();
            let batches = grouped(rows.clone(), is_parallel);
            let mut seen = std::collections::BTreeMap::new();
            for (nth, batch) in batches.iter().enumerate() {
                prop_assert!(batch.is_sorted_by_key(|(row, _)| row.id) && !batch.is_empty());
                for (row, arrival) in batch {
                    prop_assert_eq!(&arrival.namespace, &batch[0].1.namespace);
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
            let rows: Vec<(Row, Delivery)> = lanes.iter().zip(0_i64..).map(|(lane, id)| row(id, *lane)).collect();
            let at = at.index(rows.len());
            let refused = rows[at].0.clone();
            let mut batch = rows;
            let cut = cut(&mut batch, at).unwrap();
            prop_assert_eq!(&cut.refused, &refused);
            let left: Vec<i64> = batch.iter().map(|(row, _)| row.id).collect();
            prop_assert!(left.is_sorted());
            prop_assert_eq!(left.len() + cut.behind.len() + 1, lanes.len());
            for (lane, id) in lanes.iter().zip(0_i64..) {
                let is_removed = id > refused.id && lane.is_some() && *lane == lanes[at];
                prop_assert_eq!(cut.behind.contains(&id), is_removed);
            }
        }
    }
}
