//! Uploads and attachments.

use acta_core::interface::{FileWrite, Found};
use acta_core::rules::files;
use acta_core::rules::files::{FileContext, FileRows, Owner, StoredFile};
use acta_core::{Attachment, AttachmentId, Clock, Error, JobId, Namespace, Result, Timestamp};
use tokio_postgres::Row;

use super::codec::{self, get};
use super::connection::Param;
use super::query::locate;
use super::session::{Session, count_of, params, statement};
use super::transaction::{existing, with_rules};

/// With the row of one file, or its absence, if that was read ahead.
struct PgFiles<'s>(&'s Session, Option<(&'s AttachmentId, Vec<Row>)>);

impl PgFiles<'_> {
    fn decode(&self, row: &Row) -> Result<StoredFile> {
        let texts = (get(row, 0)?, get(row, 1)?, get(row, 2)?, get(row, 3)?);
        StoredFile::of_row(texts, (get(row, 4)?, get(row, 5)?), (get(row, 6)?, get(row, 7)?))
            .map_err(|error| self.0.unreadable("attachments", error))
    }
}

impl FileRows for PgFiles<'_> {
    fn file(&mut self, id: &AttachmentId) -> Result<Option<StoredFile>> {
        let rows = match self.1.take().filter(|(read, _)| *read == id) {
            Some((_, rows)) => rows,
            None => self.0.all(statement!("find_file"), params![id.as_str() => TEXT])?,
        };
        rows.first().map(|row| self.decode(row)).transpose()
    }

    fn files_of(&mut self, (_, row): Owner<'_>) -> Result<Vec<StoredFile>> {
        let rows = self.0.all(statement!("files_of_job"), params![row.cast_signed() => INT8])?;
        rows.iter().map(|row| self.decode(row)).collect()
    }

    fn save_file(&mut self, file: &StoredFile, job: Option<Owner<'_>>) -> Result<()> {
        let Attachment { id, name, size, sha256, fence, created_at, .. } = &file.attachment;
        let params = params![
            id.as_str() => TEXT,
            file.queue.to_string() => TEXT,
            name.as_str() => TEXT,
            name.as_str().to_lowercase() => TEXT,
            sha256.as_str() => TEXT,
            size.cast_signed() => INT8,
            fence.map(u64::cast_signed) => INT8,
            created_at.as_millis() => INT8,
            file.expires_at.map(Timestamp::as_millis) => INT8,
            job.map(|(_, row)| row.cast_signed()) => INT8,
        ];
        self.0.defer(statement!("save_file"), params)
    }

    fn save_chunk(&mut self, id: &AttachmentId, nth: u32, bytes: &[u8]) -> Result<()> {
        self.0.defer(statement!("save_chunk"), params![id.as_str() => TEXT, count_of(nth) => INT4, bytes => BYTEA])
    }

    fn stored_bytes(&mut self, id: &AttachmentId) -> Result<u64> {
        codec::number(&self.0.one(statement!("stored_bytes"), params![id.as_str() => TEXT])?, 0)
    }
}

pub(super) fn write(session: &Session, clock: Option<&dyn Clock>, write: &FileWrite) -> Result<Attachment> {
    let file: &[Param<'_>] = params![write.id.as_str() => TEXT];
    session.defer(statement!("lock_files"), file)?;
    let lock = |id| {
        let (namespace, row) = locate(session, id)?;
        session.defer(statement!("lock_holder"), params![row => INT8])?;
        let job = existing(&namespace, with_rules(session, clock, &namespace, |rules| rules.job(id))?)?;
        Ok::<_, Error>(Found { namespace, job })
    };
    let job = write.step.job().map(lock).transpose()?;
    let [ledger, found] = session.together([(statement!("openness"), &[]), (statement!("find_file"), file)])?;
    let (openness, now) = session.openness_in(&ledger)?;
    let context = FileContext { job, place: session.place(), openness, now: clock.map_or(now, Clock::now) };
    files::write_file(&mut PgFiles(session, Some((&write.id, found))), write, &context)
}

pub(super) fn of_job(session: &Session, id: &JobId) -> Result<Vec<Attachment>> {
    PgFiles(session, None).files_of((id, locate(session, id)?.1.cast_unsigned())).map(files::in_order)
}

pub(super) fn chunk(session: &Session, id: &JobId, file: &AttachmentId, nth: u32) -> Result<Vec<u8>> {
    let (_, job) = locate(session, id)?;
    let row =
        session.first(statement!("read_chunk"), params![job => INT8, file.as_str() => TEXT, count_of(nth) => INT4])?;
    get(&row.ok_or_else(|| Error::not_found("attachment", file.as_str()))?, 0)
}

pub(super) fn upload_chunk(session: &Session, file: &AttachmentId, nth: u32) -> Result<Vec<u8>> {
    let row = session.first(statement!("upload_chunk"), params![file.as_str() => TEXT, count_of(nth) => INT4])?;
    get(&row.ok_or_else(|| Error::not_found("attachment", file.as_str()))?, 0)
}

pub(super) fn jobs(session: &Session, queue: &Namespace) -> Result<Vec<JobId>> {
    let rows = session.all(statement!("jobs_with_files"), params![queue.to_string() => TEXT])?;
    rows.iter().map(|row| get::<&str>(row, 0).map(JobId::trusted)).collect()
}
