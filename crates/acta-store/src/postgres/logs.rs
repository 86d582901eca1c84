//! Job logs.

use acta_core::model::log;
use acta_core::{Error, JobId, Namespace, Result};

use super::codec::{self, get};
use super::connection::Param;
use super::query::locate;
use super::session::{Session, params, statement};

pub(super) fn append(session: &Session, id: &JobId, text: &str) -> Result<()> {
    let of_job: &[Param<'_>] = params![id.row().map(u64::cast_signed) => INT8, id.as_str() => TEXT];
    let [locked, length] = session.together([(statement!("lock_log"), of_job), (statement!("log_length"), of_job)])?;
    let job: i64 = get(locked.first().ok_or_else(|| Error::not_found("job", id.as_str()))?, 0)?;
    let length = codec::number(&length[0], 0)?;
    let chunk = log::fit(length, text);
    if !chunk.is_empty() {
        let end = (length + chunk.len() as u64).cast_signed();
        session.defer(statement!("append_log"), params![job => INT8, end => INT8, chunk => TEXT])?;
    }
    Ok(())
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
