//! Job logs.

use acta_core::interface::Claimant;
use acta_core::model::log;
use acta_core::{JobId, Label, Namespace, Result};

use super::claimants::refusal;
use super::codec::{self, get};
use super::connection::Connections;
use super::query::locate;
use super::session::{Session, params, statement};

pub(super) async fn append(
    db: &Connections,
    id: &JobId,
    text: &str,
    writer: Option<(Namespace, Claimant)>,
) -> Result<()> {
    let (queue, claimant) = writer.map_or_default(|(queue, claimant)| (Some(queue.to_string()), claimant));
    // Only a text that fills the log needs a second try, which knows the log's length.
    let mut length = 0;
    loop {
        let chunk = log::fit(length, text);
        let most = length.max(log::MAX_BYTES.saturating_sub(chunk.len() as u64));
        let params = params![
            id.row().map(u64::cast_signed) => INT8, id.as_str() => TEXT, chunk => TEXT, most.cast_signed() => INT8,
            queue => TEXT, claimant.fence.map(u64::cast_signed) => INT8,
            claimant.robot.as_ref().map(Label::as_str) => TEXT,
        ];
        let row = db.all(None, statement!("append_log"), params).await?.remove(0);
        if let Some(fault) = get(&row, 0)? {
            return Err(refusal(fault, id, &claimant, get(&row, 1)?, get(&row, 2)?, get(&row, 3)?));
        }
        length = codec::number(&row, 4)?;
        if length <= most {
            return Ok(());
        }
    }
}

pub(super) fn read(session: &Session, id: &JobId, offset: u64) -> Result<String> {
    let (_, job) = locate(session, id)?;
    let rows = session.last(statement!("read_log"), params![job => INT8, offset.cast_signed() => INT8])?;
    Ok(log::join(rows.iter().map(|row| Ok((codec::number(row, 0)?, get(row, 1)?))).collect::<Result<_>>()?, offset))
}

pub(super) fn jobs(session: &Session, namespace: &Namespace) -> Result<Vec<JobId>> {
    let rows = session.last(statement!("logged_jobs"), params![namespace.to_string() => TEXT])?;
    rows.iter().map(|row| get::<&str>(row, 0).map(JobId::trusted)).collect()
}
