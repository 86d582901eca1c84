//! The streams of jobs.

use acta_core::interface::{Append, ChunkQuery, StreamOf};
use acta_core::model::stream::{self, Chunk, ChunkKind, MAX_COUNT, PAGE_BYTES, StoredChunk};
use acta_core::rules::StreamEnd;
use acta_core::{JobId, Namespace, Result};
use rusqlite::types::Value;
use rusqlite::{Row, params};

use super::codec;
use super::connection::{Db, statement};
use super::session::Session;
use super::writes::existing;

fn chunk(row: &Row<'_>) -> rusqlite::Result<StoredChunk> {
    let code = row.get(6)?;
    let kind = ChunkKind::of(code).ok_or(rusqlite::Error::IntegralValueOutOfRange(6, code.into()))?;
    Ok(StoredChunk {
        job: codec::id(row, 0)?,
        number: codec::number(row, 1)?,
        fence: codec::number(row, 2)?,
        batch: row.get(3)?,
        total: row.get::<_, u32>(4)? as usize,
        is_landmark: row.get(5)?,
        chunk: Chunk { kind, step: row.get(7)?, count: row.get(8)?, body: row.get(9)? },
    })
}

fn row_of(stream: &StreamOf) -> Option<i64> {
    stream.job.as_ref().map(|(row, _)| row.cast_signed())
}

fn family_end(db: &Db, root: &JobId) -> Result<u64> {
    Ok(db.first(statement!("family_end"), [root.as_str()], |row| codec::number(row, 0))?.unwrap_or(0))
}

pub(super) fn append(session: &mut Session<'_>, append: Append) -> Result<JobId> {
    session.check_open()?;
    let (stream, fence, now) = existing(session, &append.namespace, |rules| rules.open_stream(&append))?;
    let (db, job) = (session.db, row_of(&stream));
    let end = StreamEnd {
        last: db.first(statement!("last_chunk"), [job], chunk)?,
        number: family_end(db, &stream.root)?,
        now,
    };
    if !end.has(fence, &append) {
        let mut freed = 0;
        for (from, reset) in append.chunks.iter().filter_map(|chunk| Some((chunk.voids_from()?, chunk))) {
            let params = (job, from.cast_signed(), &reset.step);
            freed +=
                db.all(statement!("void_chunks"), params, |row| row.get::<_, u32>(0))?.iter().sum::<u32>() as usize;
        }
        insert(db, &stream, &end.place(fence, append, freed)?)?;
        session.wake(&stream::channel());
    }
    Ok(stream.root)
}

pub(super) fn insert(db: &Db, stream: &StreamOf, chunks: &[StoredChunk]) -> Result<()> {
    for StoredChunk { job, number, fence, batch, total, is_landmark, chunk } in chunks {
        let ([size, total], [number, fence]) =
            ([chunk.size(), *total].map(usize::cast_signed), [*number, *fence].map(u64::cast_signed));
        let (root, row, id, kind) = (stream.root.as_str(), row_of(stream), job.as_str(), chunk.kind as i16);
        let Chunk { step, count, body, .. } = chunk;
        let params = params![root, row, size, id, number, fence, batch, total, is_landmark, kind, step, count, body];
        db.execute(statement!("insert_chunk"), params)?;
    }
    Ok(())
}

pub(super) fn read(db: &Db, stream: &StreamOf, query: ChunkQuery) -> Result<Vec<StoredChunk>> {
    let ChunkQuery::After(number) = query else { return db.all(statement!("landmarks"), [row_of(stream)], chunk) };
    let (sql, key) = match row_of(stream) {
        Some(row) => (statement!("job_chunks"), Value::from(row)),
        None => (statement!("family_chunks"), Value::from(stream.root.to_string())),
    };
    let params = (key, number.cast_signed(), MAX_COUNT.cast_signed());
    db.within_budget(sql, params, chunk, (PAGE_BYTES, |stored: &StoredChunk| stored.chunk.size()))
}

pub(super) fn end(db: &Db, stream: &StreamOf) -> Result<u64> {
    let Some(row) = row_of(stream) else { return family_end(db, &stream.root) };
    Ok(db.first(statement!("last_chunk"), [row], |row| codec::number(row, 1))?.unwrap_or(0))
}

pub(super) fn of_queue(db: &Db, namespace: &Namespace) -> Result<Vec<StreamOf>> {
    db.all(statement!("streams"), [namespace.to_string()], |row| {
        Ok(StreamOf { root: codec::id(row, 0)?, job: Some((codec::number(row, 1)?, codec::id(row, 2)?)) })
    })
}
