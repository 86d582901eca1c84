//! What a token may do, and where.

use std::fmt;
use std::str::FromStr;

use acta_core::model::failure_queue;
use acta_core::{Error, Namespace, Result};
use serde::{Deserialize, Serialize};

use super::tokens::Role;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Right {
    /// Read jobs with their payloads. On the whole ledger, also metrics, outboxes and the audit log.
    Read,
    Add,
    Signal,
    /// Claim and settle, and read the queue's counts and the jobs that the token claimed last.
    Consume,
    Metrics,
    /// Read and wait for the jobs that the token has added.
    Follow,
    /// Includes all other rights.
    Operate,
}

impl Right {
    const ALL: [Self; 7] =
        [Self::Read, Self::Add, Self::Follow, Self::Signal, Self::Consume, Self::Metrics, Self::Operate];

    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Add => "add",
            Self::Follow => "follow",
            Self::Signal => "signal",
            Self::Consume => "consume",
            Self::Metrics => "metrics",
            Self::Operate => "operate",
        }
    }

    /// The least privileged role that has this right.
    pub fn role(self) -> Role {
        match self {
            Self::Read | Self::Follow | Self::Metrics => Role::Reader,
            Self::Add => Role::Producer,
            Self::Consume => Role::Robot,
            Self::Signal | Self::Operate => Role::Operator,
        }
    }

    pub(crate) fn includes(self, other: Self) -> bool {
        self == other || self == Self::Operate || (self, other) == (Self::Read, Self::Metrics)
    }
}

/// Where a right is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope<'q> {
    SomeQueue,
    Queue(&'q Namespace),
    AllQueues,
    /// All queues, and everything that belongs to no queue.
    Ledger,
}

impl Scope<'_> {
    /// Whether a right on these queues is enough. An empty list stands for the whole ledger. Every right but that
    /// to add covers the failure queues too.
    pub(crate) fn is_within(self, right: Right, queues: &[Namespace]) -> bool {
        match self {
            Self::SomeQueue => true,
            Self::Queue(queue) if queues.is_empty() || queues.contains(queue) => true,
            Self::Queue(queue) => {
                right != Right::Add && failure_queue::source(queue).is_some_and(|source| queues.contains(&source))
            }
            Self::AllQueues | Self::Ledger => queues.is_empty(),
        }
    }
}

/// A right on one queue or on the whole ledger, written `RIGHT=QUEUE` or `RIGHT`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub(crate) right: Right,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) queue: Option<Namespace>,
}

impl FromStr for Grant {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let invalid = |why| Err(Error::invalid("grant", text, why));
        let (name, queue) = text.split_once('=').map_or((text, None), |(name, queue)| (name, Some(queue)));
        match (Right::ALL.into_iter().find(|right| right.name() == name), queue) {
            (None, _) => invalid(
                "is not RIGHT or RIGHT=QUEUE; the rights are read, add, follow, signal, consume, metrics and operate",
            ),
            (Some(Right::Metrics), Some(_)) => {
                invalid("names a queue, but metrics cover the whole ledger; write metrics")
            }
            // A bare name means different kinds of queue in different clients.
            (_, Some(queue)) if !queue.contains('/') => {
                invalid("needs the kind of queue: transactions/NAME, jobs/NAME or plain/NAME")
            }
            (Some(right), queue) => Ok(Self { right, queue: queue.map(str::parse).transpose()? }),
        }
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.right.name())?;
        self.queue.iter().try_for_each(|queue| write!(f, "={}", queue.path()))
    }
}
