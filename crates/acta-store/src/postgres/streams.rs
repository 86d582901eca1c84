//! The streams of jobs.

use acta_core::interface::{Append, ChunkQuery, StreamOf};
use acta_core::model::stream::{self, Chunk, ChunkKind, MAX_COUNT, PAGE_BYTES, StoredChunk};
use acta_core::{JobId, Label, Namespace, Result};
use tokio_postgres::Row;

use super::claimants::refusal;
use super::codec::{self, get};
use super::connection::Connections;
use super::connection::capacity::Call;
use super::session::{Session, params, statement};

/// The kinds, steps, counts, sizes and bodies of chunks.
type Columns<'c> = (Vec<i16>, Vec<&'c str>, Vec<i32>, Vec<i32>, Vec<&'c str>);

fn columns<'c>(chunks: impl Iterator<Item = &'c Chunk>) -> Columns<'c> {
    chunks
        .map(|chunk| (chunk.kind as i16, &*chunk.step, chunk.count.cast_signed(), int(chunk.size()), &*chunk.body))
        .collect()
}

fn int(size: usize) -> i32 {
    size.try_into().unwrap_or(i32::MAX)
}

fn row_of(stream: &StreamOf) -> Option<i64> {
    stream.job.as_ref().map(|(row, _)| row.cast_signed())
}

fn id(row: &Row, column: usize) -> Result<JobId> {
    get::<&str>(row, column).map(JobId::trusted)
}

pub(super) async fn append(db: &Connections, append: &Append) -> Result<JobId> {
    let Append { namespace, id: job, claimant, batch, root, chunks } = append;
    let (kinds, steps, counts, sizes, bodies) = columns(chunks.iter());
    let params = params![
        namespace.to_string() => TEXT, job.row().map(u64::cast_signed) => INT8, job.as_str() => TEXT,
        claimant.fence.map(u64::cast_signed) => INT8, claimant.robot.as_ref().map(Label::as_str) => TEXT,
        batch.cast_signed() => INT4, root.as_ref().map(JobId::as_str) => TEXT,
        kinds => INT2_ARRAY, steps => TEXT_ARRAY, counts => INT4_ARRAY, sizes => INT4_ARRAY, bodies => TEXT_ARRAY,
    ];
    let row = db.all_as(Call::Result, None, statement!("append_stream"), params).await?.remove(0);
    match get(&row, 0)? {
        None => id(&row, 4),
        Some("full") => Err(stream::full(job)),
        Some("unopened") => Err(stream::unopened()),
        Some(fault) => Err(refusal(fault, job, claimant, get(&row, 1)?, get(&row, 2)?, get(&row, 3)?)),
    }
}

pub(super) async fn read(db: &Connections, stream: &StreamOf, query: ChunkQuery) -> Result<Vec<StoredChunk>> {
    let (count, bytes) = (int(MAX_COUNT), int(PAGE_BYTES));
    let rows = match (query, row_of(stream)) {
        (ChunkQuery::Landmarks, job) => db.all(None, statement!("landmarks"), params![job => INT8]).await?,
        (ChunkQuery::After(number), Some(job)) => {
            let params = params![job => INT8, number.cast_signed() => INT8, count => INT4, bytes => INT4];
            db.all(None, statement!("job_chunks"), params).await?
        }
        (ChunkQuery::After(number), None) => {
            let root = stream.root.as_str();
            let params = params![root => TEXT, number.cast_signed() => INT8, count => INT4, bytes => INT4];
            db.all(None, statement!("family_chunks"), params).await?
        }
    };
    let chunk = |row: &Row| {
        let kind = ChunkKind::of(get(row, 6)?).ok_or_else(|| db.unreadable("acta.streams", "has an unknown kind"))?;
        Ok(StoredChunk {
            job: id(row, 0)?,
            number: codec::number(row, 1)?,
            fence: codec::number(row, 2)?,
            batch: get::<i32>(row, 3)?.cast_unsigned(),
            total: get::<i32>(row, 4)?.cast_unsigned() as usize,
            is_landmark: get(row, 5)?,
            chunk: Chunk { kind, step: get(row, 7)?, count: get::<i32>(row, 8)?.cast_unsigned(), body: get(row, 9)? },
        })
    };
    rows.iter().map(chunk).collect()
}

pub(super) async fn ends(db: &Connections, streams: &[StreamOf]) -> Result<Vec<u64>> {
    let (roots, jobs): (Vec<_>, Vec<_>) = streams.iter().map(|stream| (stream.root.as_str(), row_of(stream))).unzip();
    let rows = db.all(None, statement!("stream_ends"), params![roots => TEXT_ARRAY, jobs => INT8_ARRAY]).await?;
    rows.iter().map(|row| codec::number(row, 0)).collect()
}

pub(super) async fn of_queue(db: &Connections, namespace: &Namespace) -> Result<Vec<StreamOf>> {
    let rows = db.all(None, statement!("streams"), params![namespace.to_string() => TEXT]).await?;
    let stream = |row: &Row| Ok(StreamOf { root: id(row, 0)?, job: Some((codec::number(row, 1)?, id(row, 2)?)) });
    rows.iter().map(stream).collect()
}

pub(super) fn import(session: &Session, stream: &StreamOf, chunks: &[StoredChunk]) -> Result<()> {
    let (kinds, steps, counts, sizes, bodies) = columns(chunks.iter().map(|stored| &stored.chunk));
    let place = |it: &StoredChunk| {
        (it.number.cast_signed(), it.fence.cast_signed(), it.batch.cast_signed(), int(it.total), it.is_landmark)
    };
    let (numbers, fences, batches, totals, landmarks): (Vec<_>, Vec<_>, Vec<_>, Vec<_>, Vec<_>) =
        chunks.iter().map(place).collect();
    let params = params![
        stream.root.as_str() => TEXT, row_of(stream) => INT8, stream.id().as_str() => TEXT,
        kinds => INT2_ARRAY, steps => TEXT_ARRAY, counts => INT4_ARRAY, sizes => INT4_ARRAY, bodies => TEXT_ARRAY,
        numbers => INT8_ARRAY, fences => INT8_ARRAY, batches => INT4_ARRAY, totals => INT4_ARRAY, landmarks => BOOL_ARRAY,
    ];
    session.execute(statement!("import_stream"), params).map(drop)
}
