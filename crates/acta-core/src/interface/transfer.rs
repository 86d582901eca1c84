//! The requests and results of a store during a copy or a check.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::value::{Error, JobId, Result, Timestamp};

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
    /// The copy was cancelled. The target becomes writable if it is still empty.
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
