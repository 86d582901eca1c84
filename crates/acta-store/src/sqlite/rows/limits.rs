//! The state of concurrency and rate limits.

use std::collections::BTreeMap;

use acta_core::limit::Throttle;
use acta_core::rows::Rows;
use acta_core::{Identity, Result};
use rusqlite::Row;

use super::SqlRows;
use crate::sqlite::codec;
use crate::sqlite::connection::statement;

pub(super) fn holders(rows: &mut SqlRows<'_, '_>) -> Result<Vec<Identity>> {
    rows.flush()?;
    let numbers = rows.session.db.all(statement!("holders"), [rows.ns], |row| codec::number(row, 0))?;
    numbers.into_iter().map(|row| rows.identity(row)).collect()
}

pub(super) fn throttles(rows: &mut SqlRows<'_, '_>, now_us: i64) -> Result<BTreeMap<String, Throttle>> {
    let read = |row: &Row<'_>| Ok((row.get(0)?, Throttle::new(row.get(1)?, row.get(2)?)));
    Ok(rows.session.db.all(statement!("throttles"), (rows.ns, now_us), read)?.into_iter().collect())
}

pub(super) fn save_throttles(
    rows: &mut SqlRows<'_, '_>,
    throttles: BTreeMap<String, Throttle>,
    now_us: i64,
) -> Result<()> {
    for (key, throttle) in throttles {
        rows.session
            .db
            .execute(statement!("save_throttle"), (rows.ns, key, throttle.until_us, throttle.interval_us))?;
    }
    rows.session.db.execute(statement!("remove_throttles"), (rows.ns, now_us)).map(drop)
}
