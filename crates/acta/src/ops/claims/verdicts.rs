//! Why a claim was empty, and whether its robot should keep waiting.

use std::collections::BTreeMap;

use acta_core::interface::{EmptyClaim, EmptyReason, cut_short};
use acta_core::model::{LimitUsage, Suspension};
use acta_core::value::if_found;
use acta_core::{Namespace, Result, Timestamp};
use serde::Serialize;

use crate::access::grants::{Right, Scope};
use crate::ops::{CallerOps, ClaimRequest, SummaryOptions};

/// The most limits, and the most suspensions, listed in the details of an empty claim.
const MAX_LIMITS: usize = 5;

/// Additional information about why a claim was empty.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct EmptyDetails {
    /// The first partitions that are at their limit.
    pub limits: Vec<LimitUsage>,
    /// If the queue does not exist: the queues of other kinds with its name.
    pub namesakes: Vec<Namespace>,
    /// The first pauses and suspensions that apply to the robot.
    pub suspensions: Vec<Suspension>,
}

/// The answer of one queue to a claim that took nothing.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Verdict {
    /// The qualified name, such as `jobs/mail`.
    pub queue: String,
    /// What a robot that runs until it is idle should do. Part of the remainder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<NextStep>,
    /// Why nothing was claimed, such as `empty` or `deferred`.
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub reason: EmptyReason,
    /// When that may change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_at: Option<Timestamp>,
    /// A description of each limit that is reached.
    pub limits: Vec<String>,
    /// A description of each pause or suspension that binds this robot.
    pub suspensions: Vec<String>,
    /// If the queue does not exist, the queues of other kinds with its name.
    pub other_queues: Vec<String>,
    /// The queue's jobs by state. Part of the remainder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub states: Option<BTreeMap<&'static str, u64>>,
}

/// `claim`: the claim stopped early. `wait`: a limit holds ready jobs back. `finish`: this robot can get no job now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum NextStep {
    Claim,
    Wait,
    Finish,
}

impl CallerOps<'_> {
    /// [`Claims::details_for`](crate::ops::Claims::details_for) for the caller.
    pub async fn claim_details(
        &self,
        namespace: Namespace,
        empty: Option<EmptyClaim>,
        request: Option<ClaimRequest>,
    ) -> Result<EmptyDetails> {
        let queue = self.queue(Right::Consume, &namespace)?;
        let mut details = EmptyDetails::default();
        if let Some(request) = request.filter(|_| empty.is_some_and(|empty| empty.why == EmptyReason::Held)) {
            let (robot, all) = (self.rights.robot(request.robot)?, self.suspensions(&namespace).await?.into_iter());
            details.suspensions =
                all.filter(|suspension| suspension.binds(&robot, request.names.as_deref())).take(MAX_LIMITS).collect();
        }
        match empty.map(|empty| empty.why) {
            Some(EmptyReason::NoSuchQueue) => details.namesakes = queue.namesakes().await?,
            Some(EmptyReason::Leased | EmptyReason::Deferred | EmptyReason::Held) => {
                let usage = self.visible_usage(&namespace).await?;
                details.limits = usage.into_iter().filter(LimitUsage::is_blocking).take(MAX_LIMITS).collect();
            }
            _ => {}
        }
        details.namesakes.retain(|other| self.rights.require_read_own(Scope::Queue(other)).is_ok());
        Ok(details)
    }

    /// The verdict on the caller's empty claim.
    pub async fn verdict(
        &self,
        namespace: &Namespace,
        request: &ClaimRequest,
        empty: Option<EmptyClaim>,
        with_remainder: bool,
    ) -> Result<Verdict> {
        let details = self.claim_details(namespace.clone(), empty, Some(request.clone())).await?;
        let mut verdict = Verdict {
            queue: namespace.path(),
            next: None,
            // There is no reason when other robots were claiming the remaining jobs at that moment.
            reason: empty.map_or(EmptyReason::Leased, |empty| empty.why),
            next_at: empty.and_then(|empty| empty.next_at),
            limits: details.limits.iter().map(ToString::to_string).collect(),
            suspensions: details.suspensions.iter().map(|suspension| format!("the {suspension}")).collect(),
            other_queues: details.namesakes.iter().map(Namespace::path).collect(),
            states: None,
        };
        if with_remainder {
            let may_have_jobs =
                matches!(verdict.reason, EmptyReason::Leased | EmptyReason::Deferred | EmptyReason::Held);
            verdict.next = Some(if empty.is_some_and(|empty| empty == cut_short(empty.at)) {
                NextStep::Claim
            } else if may_have_jobs && self.ledger.store().awaits_limits(request.on(namespace)).await? {
                NextStep::Wait
            } else {
                NextStep::Finish
            });
            let summary = self.ledger.queue_at(namespace).summary(SummaryOptions::counts()).await;
            verdict.states = Some(if_found(summary.map(|summary| summary.states))?);
        }
        Ok(verdict)
    }
}
