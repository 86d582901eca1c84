//! Forks: new jobs that go on from a step of another job, their *original*.

use serde::{Deserialize, Serialize};

use crate::model::{Attributes, Identity, Job, JobSpec, LANE_PREFIX, initial_attributes, successor_lanes};
use crate::value::{JobId, Label, Namespace};

/// How many of its latest forks a job lists.
pub(crate) const MAX_FORKS_LISTED: usize = 100;

/// Where a fork comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ForkOrigin {
    /// The original job.
    pub id: JobId,
    /// The first step that the fork runs itself.
    pub step: String,
}

impl Identity {
    /// The job and the step from which this job was forked.
    pub fn fork_of(&self) -> Option<&ForkOrigin> {
        self.attributes.fork_of.as_deref()
    }

    /// The latest 100 forks of this job, oldest first.
    pub fn forks(&self) -> &[JobId] {
        self.attributes.forks.as_deref().unwrap_or_default()
    }
}

impl JobSpec {
    /// A fork of a job in this queue. It has the original's payload and options, but neither its keys nor its times,
    /// and it belongs to no parent and no import. The caller must copy the input files.
    #[doc(hidden)]
    pub fn fork(queue: &Namespace, Job { identity, standing, .. }: &Job, step: &str) -> Self {
        let is_private = |lane: &Label| {
            (identity.awaiting_parent().is_some() && lane.as_str().starts_with(LANE_PREFIX))
                || (identity.dedup_key.is_some() && lane.as_str().starts_with(successor_lanes::PREFIX))
        };
        Self {
            name: identity.name.clone(),
            lane: identity.lane.clone().filter(|lane| !is_private(lane)),
            priority: queue.family().has_priority().then_some(standing.priority),
            lease: identity.lease,
            max_attempts: Some(standing.max_attempts),
            retryable: Some(standing.retryable),
            backoff: identity.backoff,
            attributes: Attributes {
                on_duplicate: None,
                max_delay: None,
                reference: None,
                attachments: Vec::new(),
                import: None,
                fork_of: Some(Box::new(ForkOrigin { id: identity.id.clone(), step: step.into() })),
                ..initial_attributes(identity)
            },
            ..Self::new(identity.payload.clone())
        }
    }
}
