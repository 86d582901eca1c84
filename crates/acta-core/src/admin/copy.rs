//! Copying a whole ledger into another.

use super::checks;
use crate::interface::{
    ChunkQuery, CopyPreconditions, FileStep, FileWrite, Finding, Mark, Openness, QueueFilter, Store, parts,
};
use crate::value::{Error, Result, Timestamp};

/// Checks, without changing anything, that the source can be copied and that a target could accept its data.
pub async fn check_copy_source(from: &dyn Store, now: Timestamp) -> Result<()> {
    from.format().await?.check_known("a copy", "the source")?;
    let overview = from.queues(QueueFilter::default()).await?;
    if let Some(error) = overview.unreadable.first() {
        return Err(error.clone());
    }
    let mut whole = checks::UniquenessCheck::default();
    for (queue, tallies) in overview.queues {
        let (mut held, mut found, mut invariants) = (None, Vec::new(), checks::Invariants::default());
        parts::read(from, &queue.namespace, None, |part| {
            held = held.take().or_else(|| part.held(now));
            invariants.add(part);
            found.extend(whole.add(part));
        })
        .await?;
        // An unreadable log must show now, before the copy makes the source read-only.
        from.logged_jobs(queue.namespace.clone()).await?;
        if held.is_some() {
            let to = Mark::Leaving { to: String::new() };
            Openness::Open.after(&to, &CopyPreconditions { held, is_used: true }, &queue.namespace)?;
        }
        found.splice(0..0, invariants.finish(&queue.namespace, Some(&tallies)));
        if let Some(Finding { place, what, .. }) = found.into_iter().next() {
            let why = format!("cannot be copied: {what}; run `doctor` for a fix");
            return Err(Error::Closed { place, why });
        }
    }
    Ok(())
}

/// Copies a ledger into an empty one and returns the numbers of namespaces and jobs. `names` are the two addresses.
///
/// The source becomes read-only. Calling this again resumes an interrupted copy, and does nothing after a finished one.
pub async fn copy(from: &dyn Store, to: &dyn Store, names: (&str, &str), now: Timestamp) -> Result<(usize, usize)> {
    copy_with_progress(from, to, names, now, &|_| {}).await
}

/// Like [`copy`], and calls `progress` with the number of jobs in each part.
pub async fn copy_with_progress(
    from: &dyn Store,
    to: &dyn Store,
    names: (&str, &str),
    now: Timestamp,
    progress: &(dyn Fn(u64) + Sync),
) -> Result<(usize, usize)> {
    let (source, target) = (openness(from).await?, openness(to).await?);
    let has_left = source == Openness::Moved { to: names.1.to_owned() };
    let was_done = has_left && target == Openness::Arrived { from: names.0.to_owned() };
    if !has_left {
        check_copy_source(from, now).await?;
    }
    if !was_done {
        from.format().await?.check_known("a copy", names.0)?;
        to.format().await?.check_known("a copy", names.1)?;
        to.mark(Mark::Arriving { from: names.0.to_owned() }).await?;
        if let Err(error) = from.mark(Mark::Leaving { to: names.1.to_owned() }).await {
            if !has_left {
                to.mark(Mark::Withdrawn).await?;
            }
            return Err(error);
        }
    }
    // From here on nothing changes in the source.
    let overview = from.queues(QueueFilter::default()).await?;
    if let Some(error) = overview.unreadable.first() {
        return Err(error.clone());
    }
    if !was_done {
        to.import(from.common().await?, None).await?;
        for (queue, _) in &overview.queues {
            parts::transfer(from, to, &queue.namespace, |part| progress(part.jobs.len() as u64)).await?;
            for id in from.logged_jobs(queue.namespace.clone()).await? {
                // An interrupted copy may already have copied the log.
                let copied = to.read_log(id.clone(), 0).await?.len() as u64;
                to.append_log(id.clone(), from.read_log(id, copied).await?, None).await?;
            }
            copy_attachments(from, to, &queue.namespace).await?;
            copy_streams(from, to, &queue.namespace).await?;
        }
        to.mark(Mark::Arrived).await?;
    }
    let jobs: u64 = overview.queues.iter().flat_map(|(_, tallies)| tallies.values()).sum();
    Ok((overview.queues.len(), usize::try_from(jobs).unwrap_or(usize::MAX)))
}

/// The chunks keep their numbers, so that readers can resume in the target.
async fn copy_streams(from: &dyn Store, to: &dyn Store, queue: &crate::value::Namespace) -> Result<()> {
    for stream in from.streams(queue.clone()).await? {
        let mut copied = 0;
        loop {
            let chunks = from.read_stream(stream.clone(), ChunkQuery::After(copied)).await?;
            let Some(last) = chunks.last() else { break };
            copied = last.number;
            to.import_stream(stream.clone(), chunks).await?;
        }
    }
    Ok(())
}

async fn copy_attachments(from: &dyn Store, to: &dyn Store, queue: &crate::value::Namespace) -> Result<()> {
    for job in from.jobs_with_attachments(queue.clone()).await? {
        for file in from.attachments(job.clone()).await? {
            // An empty file has no chunk, and still needs one write.
            for nth in 0..file.chunks().max(1) {
                let bytes = if file.size == 0 {
                    Vec::new()
                } else {
                    from.file_chunk(Some(job.clone()), file.id.clone(), nth).await?
                };
                let step = FileStep::Import(job.clone(), file.clone(), nth, bytes);
                to.write_file(FileWrite::new(queue.clone(), file.id.clone(), step)).await?;
            }
        }
    }
    Ok(())
}

/// Abandons an unfinished copy and makes the source writable again. The target, if any, should be discarded.
///
/// Fails if the target is complete, because its jobs may already have been claimed or copied elsewhere.
pub async fn abandon_copy(from: &dyn Store, to: Option<&dyn Store>, names: (&str, &str)) -> Result<()> {
    if let Some(to) = to {
        let is_unfinished = match openness(to).await? {
            Openness::Arriving { from } => from == names.0,
            Openness::Open => to.queues(QueueFilter::default()).await?.queues.is_empty(),
            Openness::Moved { .. } | Openness::Arrived { .. } => false,
        };
        if !is_unfinished {
            let why = format!(
                "is not an unfinished copy of {}: its jobs may already have run or been copied elsewhere",
                names.0
            );
            return Err(Error::Closed { place: names.1.to_owned(), why });
        }
    }
    from.mark(Mark::Staying { to: names.1.to_owned() }).await
}

async fn openness(store: &dyn Store) -> Result<Openness> {
    Ok(store.common().await?.openness)
}
