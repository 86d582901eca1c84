//! Copying, backing up and checking a whole ledger.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{FileStep, FileWrite, QueueFilter, Store};
use crate::audit;
use crate::clock::Timestamp;
use crate::error::{Error, Result};
use crate::id::JobId;
use crate::memory::{Common, Contents};

/// An exported part of a ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportChunk {
    /// The ledger-wide data shared by all namespaces.
    pub common: Common,
    /// One namespace, or `None` if only ledger-wide data was exported.
    pub contents: Option<Contents>,
}

/// Whether a ledger accepts writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "camelCase")]
pub enum Openness {
    /// Writable.
    #[default]
    Open,
    /// Read-only, because it was copied to another ledger.
    Moved {
        /// The target's address.
        to: String,
    },
    /// The target of an unfinished copy.
    Arriving {
        /// The source's address.
        from: String,
    },
    /// Writable, and the target of a finished copy.
    Arrived {
        /// The source's address.
        from: String,
    },
}

/// A phase change in a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mark {
    /// The ledger becomes the source of a copy.
    Leaving {
        /// The target's address.
        to: String,
    },
    /// The ledger becomes the target of a copy.
    Arriving {
        /// The source's address.
        from: String,
    },
    /// The target has received all data.
    Arrived,
    /// The copy was called off. The target becomes writable if it is still empty.
    Withdrawn,
    /// The copy was abandoned, and the source becomes writable again.
    Staying {
        /// The target's address.
        to: String,
    },
}

/// The facts about a ledger that a phase change depends on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopyPreconditions {
    /// Whether the ledger contains data.
    pub is_used: bool,
    /// A leased job and its lease expiry.
    pub held: Option<(JobId, Timestamp)>,
}

impl Openness {
    /// Fails unless the ledger is writable. `place` names the ledger in the error.
    pub fn check(&self, place: impl fmt::Display) -> Result<()> {
        let why = match self {
            Self::Open | Self::Arrived { .. } => return Ok(()),
            Self::Moved { to } => format!("was moved to {to} and is read-only; use the new ledger"),
            Self::Arriving { from } => {
                format!("is incomplete: the copy from {from} did not finish; run the same `copy` command to resume it")
            }
        };
        Err(Error::Closed { place: place.to_string(), why })
    }

    /// The mode after a phase change. Changes are idempotent, so running an interrupted copy again resumes it.
    pub fn after(&self, mark: &Mark, evidence: &CopyPreconditions, place: impl fmt::Display) -> Result<Self> {
        let refuse = |why: String| Err(Error::Closed { place: place.to_string(), why });
        match (self, mark) {
            (Self::Open | Self::Arrived { .. }, Mark::Leaving { to }) => match &evidence.held {
                Some((id, until)) => refuse(format!(
                    "cannot be copied while a job is claimed: {id} is leased until {until}; settle or cancel it, or wait"
                )),
                None => Ok(Self::Moved { to: to.clone() }),
            },
            (Self::Moved { to }, Mark::Leaving { to: again }) if to == again => Ok(self.clone()),
            (Self::Open | Self::Arrived { .. }, Mark::Arriving { .. }) if evidence.is_used => {
                refuse("is not empty; copy into an empty or new ledger".into())
            }
            (Self::Open | Self::Arrived { .. }, Mark::Arriving { from }) => Ok(Self::Arriving { from: from.clone() }),
            (Self::Arriving { from }, Mark::Arriving { from: again }) if from == again => Ok(self.clone()),
            (Self::Arriving { from }, Mark::Arrived) => Ok(Self::Arrived { from: from.clone() }),
            (Self::Arriving { .. }, Mark::Withdrawn) if !evidence.is_used => Ok(Self::Open),
            (Self::Moved { to }, Mark::Staying { to: again }) if to == again => Ok(Self::Open),
            (Self::Open | Self::Arrived { .. }, Mark::Staying { to }) => {
                refuse(format!("was not copied to {to}: there is no copy to abort"))
            }
            (Self::Open | Self::Arrived { .. }, Mark::Arrived) | (_, Mark::Withdrawn) => Ok(self.clone()),
            (Self::Moved { .. } | Self::Arriving { .. }, _) => {
                self.check(place)?;
                Ok(self.clone())
            }
        }
    }

    /// Fails unless the ledger is the target of an unfinished copy.
    pub fn check_arriving(&self, place: impl fmt::Display) -> Result<()> {
        match self {
            Self::Arriving { .. } => Ok(()),
            Self::Open | Self::Moved { .. } | Self::Arrived { .. } => Err(Error::Closed {
                place: place.to_string(),
                why: "is not the destination of a copy in progress".into(),
            }),
        }
    }
}

/// Something that is wrong with a ledger, or may soon be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Finding {
    /// Where: a file, a namespace, a lane, a job.
    pub place: String,
    /// What is wrong.
    pub what: String,
    /// What to do about it.
    pub fix: String,
}

impl Finding {
    /// A finding.
    pub fn new(place: impl fmt::Display, what: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { place: place.to_string(), what: what.into(), fix: fix.into() }
    }
}

/// Checks, without changing anything, that the source can be copied and that a target could accept its data.
pub async fn check_copy_source(from: &dyn Store, now: Timestamp) -> Result<()> {
    check_known_format(from, "the source").await?;
    let overview = from.queues(QueueFilter::default()).await?;
    if let Some(error) = overview.unreadable.first() {
        return Err(error.clone());
    }
    let mut whole = audit::UniquenessCheck::default();
    for (queue, tallies) in overview.queues {
        let (mut held, mut found, mut invariants) = (None, Vec::new(), audit::Invariants::default());
        super::parts::read(from, &queue.namespace, None, |part| {
            held = held.take().or_else(|| part.held(now));
            invariants.add(part);
            found.extend(whole.add(part));
        })
        .await?;
        // A store that cannot list logs or files must be refused before it is closed.
        from.logged_jobs(queue.namespace.clone()).await?;
        if let Some(job) = from.jobs_with_attachments(queue.namespace.clone()).await?.pop() {
            from.attachments(job).await?;
        }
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
        check_known_format(from, names.0).await?;
        check_known_format(to, names.1).await?;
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
        to.import(from.export(None).await?).await?;
        for (queue, _) in &overview.queues {
            super::parts::transfer(from, to, &queue.namespace, |part| progress(part.jobs.len() as u64)).await?;
            for id in from.logged_jobs(queue.namespace.clone()).await? {
                // An interrupted copy may have brought it already.
                let copied = to.read_log(id.clone(), 0).await?.len() as u64;
                to.append_log(id.clone(), from.read_log(id, copied).await?).await?;
            }
            copy_attachments(from, to, &queue.namespace).await?;
        }
        to.mark(Mark::Arrived).await?;
    }
    let jobs: u64 = overview.queues.iter().flat_map(|(_, tallies)| tallies.values()).sum();
    Ok((overview.queues.len(), usize::try_from(jobs).unwrap_or(usize::MAX)))
}

async fn copy_attachments(from: &dyn Store, to: &dyn Store, queue: &crate::Namespace) -> Result<()> {
    for job in from.jobs_with_attachments(queue.clone()).await? {
        for file in from.attachments(job.clone()).await? {
            // An empty file has no chunk, and still needs one write.
            for nth in 0..file.chunks().max(1) {
                let bytes = if file.size == 0 {
                    Vec::new()
                } else {
                    from.attachment_chunk(job.clone(), file.id.clone(), nth).await?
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

async fn check_known_format(store: &dyn Store, place: &str) -> Result<()> {
    match store.format().await {
        Err(error) if error == Error::unsupported("format") => Ok(()),
        format => format?.check_known("a copy", place),
    }
}

async fn openness(store: &dyn Store) -> Result<Openness> {
    Ok(store.export(None).await?.common.openness)
}
