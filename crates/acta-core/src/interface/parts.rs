//! A queue's contents as a stream of parts, so that checking or copying it needs little memory.
//!
//! The first part holds all lanes. Jobs follow, then the rows that refer to them.

use async_channel::{Receiver, Sender};
use futures_util::future::join;

use super::Store;
use crate::interface::Contents;
use crate::value::{Error, Namespace, Result};

const PART_BYTES: usize = 2 << 20;
/// The approximate memory that a row needs in addition to its JSON values.
const ROW_BYTES: usize = 1024;

/// The channel on which a provider sends the parts of a queue.
#[derive(Debug)]
pub struct PartSender(Sender<Option<Contents>>);

/// The channel on which a provider receives the parts of a queue.
#[derive(Debug)]
pub struct PartReceiver(Receiver<Option<Contents>>);

pub(super) fn channel() -> (PartSender, PartReceiver) {
    let (sender, receiver) = async_channel::bounded(1);
    (PartSender(sender), PartReceiver(receiver))
}

pub(super) fn interrupted() -> Error {
    Error::conflict("the transfer of the queue was interrupted")
}

impl PartSender {
    /// Sends a part, or `None` after the last part. If the `None` is never sent, the receiver fails.
    pub(crate) async fn send(&self, part: Option<Contents>) -> Result<()> {
        self.0.send(part).await.map_err(|_| interrupted())
    }
}

impl PartReceiver {
    pub(super) async fn next(&self) -> Result<Option<Contents>> {
        self.0.recv().await.map_err(|_| interrupted())
    }

    /// Yields the parts, blocking the thread. An error means that the queue is incomplete and must be rolled back.
    pub fn blocking(self) -> impl Iterator<Item = Result<Contents>> {
        std::iter::from_fn(move || self.0.recv_blocking().map_err(|_| interrupted()).transpose()).fuse()
    }

    /// Joins all parts.
    pub(crate) async fn collect(self) -> Result<Contents> {
        let mut all = self.next().await?.ok_or_else(interrupted)?;
        while let Some(part) = self.next().await? {
            all.jobs.extend(part.jobs);
            all.keys.extend(part.keys);
            all.history.extend(part.history);
            all.foreign.of_queue.extend(part.foreign.of_queue);
            for (row, signals) in part.signals {
                all.signals.entry(row).or_default().extend(signals);
            }
            for (row, steps) in part.steps {
                all.steps.entry(row).or_default().extend(steps);
            }
            for (row, members) in part.foreign.of_jobs {
                all.foreign.of_jobs.entry(row).or_default().extend(members);
            }
        }
        Ok(all)
    }
}

/// Collects rows into parts, on a thread that may block.
#[derive(Debug)]
pub struct PartWriter {
    part: Contents,
    bytes: usize,
    sender: PartSender,
}

impl PartWriter {
    /// Starts with `first`, which holds the lanes.
    pub fn new(first: Contents, sender: PartSender) -> Self {
        Self { part: first, bytes: 0, sender }
    }

    /// Returns the part for a row with `bytes` of JSON, after sending the current part if it is full.
    pub fn part(&mut self, bytes: usize) -> Result<&mut Contents> {
        if self.bytes >= PART_BYTES {
            let next = Contents::new(self.part.queue.clone());
            self.sender.0.send_blocking(Some(std::mem::replace(&mut self.part, next))).map_err(|_| interrupted())?;
            self.bytes = 0;
        }
        self.bytes += ROW_BYTES + bytes;
        Ok(&mut self.part)
    }

    /// Adds a job.
    pub fn add_job(&mut self, job: crate::model::Job) -> Result<()> {
        let output = job.detail.output.as_ref().map_or(0, |output| output.as_str().len());
        self.part(job.identity.payload.as_str().len() + output)?.jobs.insert(job.row, job);
        Ok(())
    }

    /// Ends the stream.
    pub fn finish(self) -> Result<()> {
        [Some(self.part), None]
            .into_iter()
            .try_for_each(|part| self.sender.0.send_blocking(part).map_err(|_| interrupted()))
    }
}

/// Visits each part of a queue, and then passes it on to `forward`.
pub(crate) async fn read(
    store: &dyn Store,
    queue: &Namespace,
    forward: Option<PartSender>,
    mut visit: impl FnMut(&Contents) + Send,
) -> Result<()> {
    let (sender, receiver) = channel();
    let consume = async move {
        loop {
            let part = receiver.next().await?.inspect(&mut visit);
            let is_end = part.is_none();
            if let Some(forward) = &forward {
                forward.send(part).await?;
            }
            if is_end {
                return Ok(());
            }
        }
    };
    let (exported, consumed) = join(store.export(queue.clone(), sender), consume).await;
    exported.and(consumed)
}

/// Reads a whole queue into memory.
pub async fn contents(store: &dyn Store, queue: Namespace) -> Result<Contents> {
    let (sender, receiver) = channel();
    let (exported, contents) = join(store.export(queue, sender), receiver.collect()).await;
    exported.and(contents)
}

/// Copies a queue, completely or not at all.
pub async fn transfer(
    from: &dyn Store,
    to: &dyn Store,
    queue: &Namespace,
    visit: impl FnMut(&Contents) + Send,
) -> Result<()> {
    let (sender, receiver) = channel();
    let common = from.common().await?;
    let (exported, imported) = join(read(from, queue, Some(sender), visit), to.import(common, Some(receiver))).await;
    // The target stops reading when it fails, or already has the queue.
    if exported == Err(interrupted()) { imported } else { exported.and(imported) }
}
