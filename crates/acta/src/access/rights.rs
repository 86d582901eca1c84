//! The access rules of a server, for its HTTP API and for remote commands alike.

use std::collections::{BTreeMap, BTreeSet};

use acta_core::interface::{Found, RecordKind};
use acta_core::model::{JobSpec, follower, set_follower};
use acta_core::rules::files::UPLOAD_MS;
use acta_core::{AttachmentId, Error, Label, Namespace, Result};

use super::grants::{Right, Scope};
use super::tokens::Token;
use crate::Ledger;
use crate::ops::Queue;
use crate::records::Records;

const UPLOADS: Records<bool> = Records::of(RecordKind::Request);
const MAX_UPLOADS: usize = 1_000;

/// A caller's rights. A caller without a token, on a server that allows such callers, has all rights.
#[derive(Clone, Copy, Debug)]
pub struct Rights<'t>(pub Option<&'t Token>);

impl<'t> Rights<'t> {
    pub fn name(self) -> &'t str {
        self.0.map_or("anonymous", |token| token.name.as_str())
    }

    pub fn may(self, right: Right, scope: Scope<'_>) -> bool {
        self.0.is_none_or(|token| token.allows(right, scope))
    }

    pub fn sees(self, queue: &Namespace) -> bool {
        self.may(Right::Read, Scope::Queue(queue))
    }

    pub fn require(self, right: Right, scope: Scope<'_>) -> Result<()> {
        self.require_on(right, scope, " on this queue")
    }

    /// A change to a shared limit affects all its queues.
    pub fn require_sharer(self, queue: &Namespace) -> Result<()> {
        self.require_on(Right::Operate, Scope::Queue(queue), " on a queue that shares the limit")
    }

    /// `queue` describes the scope's queue for the error without naming it, because the caller may not know the name.
    fn require_on(self, right: Right, scope: Scope<'_>, queue: &str) -> Result<()> {
        let (place, condition) = match scope {
            _ if self.may(right, scope) => return Ok(()),
            Scope::SomeQueue => ("", ""),
            Scope::Queue(_) => (queue, ""),
            Scope::AllQueues | Scope::Ledger => (" on the whole ledger", ", not bound to queues"),
        };
        let (name, role, right) = (self.name(), right.role().name(), right.name());
        if name.contains('@') {
            return Err(Error::forbidden(format!("no group of {name} has the {right} right{place}")));
        }
        Err(Error::forbidden(format!(
            "the token {name} lacks the {right} right{place}; use one with that grant or the {role} role{condition}"
        )))
    }

    /// For a queue's counts and settings, and the caller's own jobs, the right to consume is enough.
    pub fn require_read_own(self, scope: Scope<'_>) -> Result<()> {
        if self.may(Right::Consume, scope) { Ok(()) } else { self.require(Right::Read, scope) }
    }

    /// Whether the job's latest claim was made with this token.
    pub fn has_claimed(self, found: &Found) -> bool {
        found.job.standing.claimed_by.as_ref().is_some_and(|robot| self.owns(robot))
    }

    pub(crate) fn owns(self, robot: &Label) -> bool {
        robot.as_str().split('/').next() == Some(self.name())
    }

    pub fn require_read_job(self, found: &Found) -> Result<()> {
        let scope = Scope::Queue(&found.namespace);
        if self.has_claimed(found) { self.require_read_own(scope) } else { self.require(Right::Read, scope) }
    }

    /// Whether this token added the job and may follow it.
    pub fn follows(self, found: &Found) -> bool {
        let is_own = follower(&found.job.identity).is_some_and(|token| token.as_str() == self.name());
        is_own && self.may(Right::Follow, Scope::Queue(&found.namespace))
    }

    /// Marks new jobs as added by this token, if the token could not otherwise follow them.
    #[doc(hidden)]
    pub fn sign(self, queue: &Namespace, jobs: &mut [JobSpec]) {
        if let Some(token) = self.0.filter(|_| self.may(Right::Follow, Scope::Queue(queue)) && !self.sees(queue)) {
            for job in jobs {
                set_follower(&mut job.attributes, token.name.clone());
            }
        }
    }

    /// Whether the caller may read a child or dependency of `of` in `queue`. The robot running `of` may read them all.
    pub fn sees_related(self, of: &Found, queue: &Namespace) -> bool {
        (of.job.standing.state.is_held() && self.has_claimed(of)) || self.sees(queue)
    }

    /// The name that jobs are claimed under. It starts with the token's, so that no token can act for another.
    pub fn robot(self, robot: Label) -> Result<Label> {
        match self.0 {
            Some(token) if !self.owns(&robot) => Label::new("robot", &format!("{}/{robot}", token.name)),
            _ => Ok(robot),
        }
    }

    /// Counts an upload against a token that may only attach results, until it is [forgotten](Rights::forget_upload) or
    /// has expired.
    pub async fn count_upload(self, queue: &Queue, file: &AttachmentId) -> Result<()> {
        let Some(prefix) = self.upload_prefix(queue) else { return Ok(()) };
        let (ledger, key) = (&queue.ledger, format!("{prefix}{file}"));
        let pending = UPLOADS.first(ledger, &prefix, MAX_UPLOADS).await?;
        let earlier = pending.iter().find(|record| record.key == key).map(|record| record.version.clone());
        if earlier.is_none() && pending.len() == MAX_UPLOADS {
            return Err(Error::forbidden(format!(
                "the token {} has {MAX_UPLOADS} uploads that no job has taken; each expires after a day",
                self.name()
            )));
        }
        UPLOADS.put(ledger, &key, earlier, &true, ledger.clock().now().plus_ms(UPLOAD_MS)).await.map(drop)
    }

    /// Stops counting an upload that was attached or discarded.
    pub async fn forget_upload(self, queue: &Queue, file: &AttachmentId) -> Result<()> {
        let Some(prefix) = self.upload_prefix(queue) else { return Ok(()) };
        UPLOADS.withdraw(&queue.ledger, &format!("{prefix}{file}"), &true).await.map(drop)
    }

    fn upload_prefix(self, queue: &Queue) -> Option<String> {
        (!self.may(Right::Add, Scope::Queue(queue.namespace()))).then(|| format!("upload {} ", self.name()))
    }

    /// A job can read its dependencies' outputs, so a token that could run the job must be allowed to read them too.
    #[doc(hidden)]
    pub async fn check_dependencies(self, ledger: &Ledger, queue: &Namespace, jobs: &[JobSpec]) -> Result<()> {
        if self.may(Right::Read, Scope::AllQueues) {
            return Ok(());
        }
        let (mut references, mut ids, mut config) = (BTreeMap::<_, &JobSpec>::new(), BTreeSet::new(), None);
        let may_claim = self.may(Right::Consume, Scope::Queue(queue));
        for job in jobs {
            for id in &job.attributes.after {
                let item = references.get(id.as_str());
                // A `ref` stands for an existing job if its item is a duplicate.
                if let Some(item) = item.filter(|_| may_claim && !self.may(Right::Read, Scope::Queue(queue))) {
                    let config = match &config {
                        Some(config) => config,
                        None => config.insert(ledger.queue_at(queue).config().await?),
                    };
                    if config.complete(item).dedup.is_some() {
                        self.require(Right::Read, Scope::Queue(queue))?;
                    }
                }
                ids.extend((item.is_none() || id.row().is_some()).then_some(id));
            }
            references.extend(job.attributes.reference.as_ref().map(|name| (name.as_str(), job)));
        }
        // The ledger refuses an unknown id, and says which item has it.
        for of in ledger.jobs().by_ids(&Vec::from_iter(ids), false).await?.into_values() {
            if may_claim || !self.may(Right::Add, Scope::Queue(&of.namespace)) {
                self.require_on(Right::Read, Scope::Queue(&of.namespace), " on the queue of a dependency")?;
            }
        }
        Ok(())
    }
}
