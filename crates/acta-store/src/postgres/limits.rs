//! The limit state that explanations, holds and the demand need. Claims use the SQL functions.

use std::collections::BTreeMap;

use acta_core::internal::MAX_DEMAND;
use acta_core::limit::Throttle;
use acta_core::{Clock, JobId, JobState, Name, Namespace, QueueConfig, Result, Timestamp};
use tokio_postgres::Row;

use super::codec::{self, get};
use super::rows::{PgRows, most};
use super::session::{Session, params, statement};
use super::transaction::{existing, now, with_rules};

pub(super) fn slots(rows: &PgRows<'_>) -> Result<Vec<(JobId, Option<String>)>> {
    let slots = rows.db()?.all(statement!("slots"), params![rows.ns => INT4])?;
    slots.iter().map(|slot| Ok((JobId::trusted(get::<&str>(slot, 0)?), get(slot, 1)?))).collect()
}

pub(super) fn keys(rows: &PgRows<'_>, jobs: &[u64], config: &QueueConfig) -> Result<Vec<Option<String>>> {
    let jobs: Vec<_> = jobs.iter().map(|row| row.cast_signed()).collect();
    let limits = serde_json::json!(config.limits).to_string();
    rows.db()?
        .all(statement!("limit_keys"), params![jobs => INT8_ARRAY, limits => TEXT])?
        .iter()
        .map(|row| get(row, 0))
        .collect()
}

/// One statement counts for all the queues that nothing restricts, and the rules count for each of the others.
#[expect(clippy::redundant_closure_for_method_calls, reason = "a bare method is not general enough in its lifetimes")]
pub(super) fn demand(session: &Session, clock: Option<&dyn Clock>, queues: &[Namespace]) -> Result<Vec<u64>> {
    let (paths, now) = (queues.iter().map(ToString::to_string).collect::<Vec<_>>(), now(session, clock)?);
    let params = params![paths => TEXT_ARRAY, now.as_millis() => INT8, most(MAX_DEMAND) => INT8];
    let of_queue = |(free, queue): (&Row, _)| {
        let demand = match get::<Option<i64>>(free, 0)? {
            Some(demand) => demand.cast_unsigned(),
            None => with_rules(session, clock, queue, |rules| rules.demand())?.unwrap_or(0),
        };
        Ok(demand.max(get::<bool>(free, 1)?.into()))
    };
    session.all(statement!("free_demand"), params)?.iter().zip(queues).map(of_queue).collect()
}

pub(super) fn parked(
    rows: &mut PgRows<'_>,
    now: Timestamp,
    names: Option<&[Name]>,
    room: &dyn Fn(&str) -> usize,
) -> Result<Vec<(u64, JobState, Option<String>)>> {
    let wanted = rows.numbers(names)?;
    let groups = rows.db()?.all(statement!("parked_groups"), params![rows.ns => INT4, wanted => INT4_ARRAY])?;
    let (mut numbers, mut keys, mut rooms) = (Vec::<i32>::new(), Vec::<&str>::new(), Vec::new());
    for group in &groups {
        let key = get(group, 1)?;
        if let room @ 1.. = room(key) {
            numbers.push(get(group, 0)?);
            keys.push(key);
            rooms.push(most(room));
        }
    }
    if rooms.is_empty() {
        return Ok(Vec::new());
    }
    let params = params![
        rows.ns => INT4, numbers => INT4_ARRAY, keys => TEXT_ARRAY, rooms => INT8_ARRAY, now.as_millis() => INT8,
    ];
    let decode = |job: &Row| {
        let (row, state) = codec::row_and_state(job, 0)?;
        Ok((row, state, get(job, job.len() - 1)?))
    };
    rows.db()?.all(statement!("parked"), params)?.iter().map(decode).collect()
}

pub(super) fn save_throttles(rows: &PgRows<'_>, throttles: BTreeMap<String, Throttle>, now_us: i64) -> Result<()> {
    for (key, Throttle { until_us, interval_us, .. }) in throttles {
        let params = params![rows.ns => INT4, key => TEXT, until_us => INT8, interval_us => INT8];
        rows.db()?.defer(statement!("save_throttle"), params)?;
    }
    rows.db()?.execute(statement!("remove_throttles"), params![rows.ns => INT4, now_us => INT8]).map(drop)
}

pub(super) fn hold(
    session: &Session,
    clock: Option<&dyn Clock>,
    queue: &Namespace,
    key: &str,
    until: Option<Timestamp>,
) -> Result<()> {
    session.defer(statement!("begin"), &[])?;
    let (ns, _) = existing(queue, session.namespace(queue)?)?;
    session.all(statement!("lock_claims"), params![ns => INT4])?;
    session.all(statement!("lock_shared_limits"), params![queue.to_string() => TEXT])?;
    existing(queue, with_rules(session, clock, queue, |rules| rules.hold_limit(key, until))?)
}
