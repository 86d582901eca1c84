//! The ledger's side of a write to a stream.

use acta_core::interface::{Append, ChunkQuery, Claimant, Marks, StreamBatch, StreamOf};
use acta_core::rules::journal::rewind;
use acta_core::{JobId, Namespace, Result, StoreExt as _};

use super::root_of;
use crate::access::grants::Right;
use crate::ops::CallerOps;

impl CallerOps<'_> {
    /// Writes a batch to the stream of a claimed job. Returns the marks of the steps that it rewinds.
    pub async fn emit(&self, queue: Namespace, id: JobId, claimant: Claimant, batch: StreamBatch) -> Result<Marks> {
        self.queue(Right::Consume, &queue)?;
        let (store, claimant, new) = (self.ledger.store(), self.claimant(&id, claimant).await?, batch.chunks()?);
        let (mut root, mut chunks, mut marks) = Default::default();
        // Only this claim writes to the job, and the append checks that it still holds. So these reads stay true.
        if batch.batch == 1 || batch.rewind.is_some() {
            let job = store.outline(id.clone()).await?.job;
            if let Some(root) = job.identity.stream_root().cloned() {
                let stream = StreamOf { root, job: Some((job.row, id.clone())) };
                let (landmarks, journal) =
                    tokio::try_join!(store.read_stream(stream, ChunkQuery::Landmarks), store.steps(id.clone()))?;
                (chunks, marks) = rewind(&landmarks, &journal, batch.rewind.as_ref().filter(|_| batch.batch > 1));
            }
            root = Some(root_of(&self.ledger, &job.identity).await?);
        }
        chunks.extend(new);
        let append = Append { namespace: queue, id: id.clone(), claimant, batch: batch.batch, root, chunks };
        let root = store.append_stream(append).await?;
        self.ledger.followers().wake_readers([&id, &root]);
        Ok(marks)
    }
}
