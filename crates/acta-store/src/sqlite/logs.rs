//! Job logs.

use acta_core::model::log;
use acta_core::{JobId, Namespace, Result};

use super::codec;
use super::connection::statement;
use super::session::Session;

pub(super) fn append(session: &mut Session<'_>, id: &JobId, text: &str) -> Result<()> {
    let (_, job) = session.locate(id)?;
    let length = session.db.first(statement!("log_length"), [job], |row| codec::number(row, 0))?.unwrap_or(0);
    let chunk = log::fit(length, text);
    if !chunk.is_empty() {
        session.db.execute(statement!("append_log"), (job, (length + chunk.len() as u64).cast_signed(), chunk))?;
    }
    Ok(())
}

pub(super) fn read(session: &mut Session<'_>, id: &JobId, offset: u64) -> Result<String> {
    let params = (session.locate(id)?.1, offset.cast_signed());
    Ok(log::join(
        session.db.all(statement!("read_log"), params, |row| Ok((codec::number(row, 0)?, row.get(1)?)))?,
        offset,
    ))
}

pub(super) fn jobs(session: &Session<'_>, namespace: &Namespace) -> Result<Vec<JobId>> {
    session
        .db
        .all(statement!("logged_jobs"), [namespace.to_string()], |row| row.get::<_, String>(0).map(JobId::trusted))
}
