//! Uploads and attachments.

use acta_core::interface::FileWrite;
use acta_core::rules::files;
use acta_core::rules::files::{FileContext, FileRows, Owner, StoredFile};
use acta_core::{Attachment, AttachmentId, Error, JobId, Namespace, Result, Timestamp};

use super::connection::{Db, Statement, statement};
use super::session::Session;
use super::{codec, list};

/// The maximum number of chunks that one purge deletes. SQLite must read their pages to free them.
const MAX_PURGED: usize = 32;

type Columns = (String, String, String, String, i64, Option<i64>, i64, Option<i64>);

fn select(db: &Db, statement: Statement, params: impl rusqlite::Params) -> Result<Vec<StoredFile>> {
    let file = |(id, queue, name, sha256, size, fence, created_at, expires_at): Columns| {
        StoredFile::of_row((&id, &queue, &name, sha256), (size, fence), (created_at, expires_at))
            .map_err(|error| db.unreadable("acta_attachments", error))
    };
    db.all(statement, params, |row| row.try_into())?.into_iter().map(file).collect()
}

impl FileRows for Session<'_> {
    fn file(&mut self, id: &AttachmentId) -> Result<Option<StoredFile>> {
        Ok(select(self.db, statement!("find_file"), [id.as_str()])?.pop())
    }

    fn files_of(&mut self, (_, row): Owner<'_>) -> Result<Vec<StoredFile>> {
        select(self.db, statement!("files_of_job"), [row.cast_signed()])
    }

    fn save_file(&mut self, file: &StoredFile, job: Option<Owner<'_>>) -> Result<()> {
        let Attachment { id, name, size, sha256, fence, created_at, .. } = &file.attachment;
        let params = (
            id.as_str(),
            file.queue.to_string(),
            name.as_str(),
            sha256,
            size.cast_signed(),
            fence.map(u64::cast_signed),
            created_at.as_millis(),
            file.expires_at.map(Timestamp::as_millis),
            job.map(|(_, row)| row.cast_signed()),
        );
        self.db.execute(statement!("save_file"), params).map(drop)
    }

    fn save_chunk(&mut self, id: &AttachmentId, nth: u32, bytes: &[u8]) -> Result<()> {
        self.db.execute(statement!("save_chunk"), (id.as_str(), nth, bytes)).map(drop)
    }

    fn stored_bytes(&mut self, id: &AttachmentId) -> Result<u64> {
        Ok(self.db.first(statement!("stored_bytes"), [id.as_str()], |row| codec::number(row, 0))?.unwrap_or(0))
    }
}

pub(super) fn write(session: &mut Session<'_>, write: &FileWrite, place: &str) -> Result<Attachment> {
    let job = write.step.job().map(|id| list::Indexes(session).job(id, true)).transpose()?;
    let (openness, now) = (session.openness()?, session.environment.clock.now());
    files::write_file(session, write, &FileContext { place, openness, now, job })
}

pub(super) fn of_job(session: &mut Session<'_>, id: &JobId) -> Result<Vec<Attachment>> {
    let (_, row) = session.locate(id)?;
    session.files_of((id, row.cast_unsigned())).map(files::in_order)
}

pub(super) fn chunk(session: &mut Session<'_>, id: &JobId, file: &AttachmentId, nth: u32) -> Result<Vec<u8>> {
    let params = (session.locate(id)?.1, file.as_str(), nth);
    let chunk = session.db.first(statement!("read_chunk"), params, |row| row.get(0))?;
    chunk.ok_or_else(|| Error::not_found("attachment", file.as_str()))
}

pub(super) fn upload_chunk(db: &Db, file: &AttachmentId, nth: u32) -> Result<Vec<u8>> {
    let chunk = db.first(statement!("upload_chunk"), (file.as_str(), nth), |row| row.get(0))?;
    chunk.ok_or_else(|| Error::not_found("attachment", file.as_str()))
}

pub(super) fn jobs(db: &Db, queue: &Namespace) -> Result<Vec<JobId>> {
    db.all(statement!("jobs_with_files"), [queue.to_string()], |row| row.get::<_, String>(0).map(JobId::trusted))
}

pub(super) fn expired(db: &Db, now: Timestamp) -> Result<Vec<String>> {
    db.all(statement!("expired_files"), (now.as_millis(), MAX_PURGED.cast_signed()), |row| row.get(0))
}

/// Deletes some chunks of expired files, and the files that have none left. Returns whether more remain.
pub(super) fn purge(db: &Db, now: Timestamp) -> Result<bool> {
    let mut room = MAX_PURGED;
    for id in expired(db, now)? {
        room -= db.execute(statement!("purge_chunks"), (&id, room.cast_signed()))?;
        if room == 0 {
            db.execute(statement!("doom_file"), [&id])?;
            break;
        }
        db.execute(statement!("purge_file"), [&id])?;
    }
    Ok(!expired(db, now)?.is_empty())
}
