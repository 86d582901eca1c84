//! Settlements as robots write them, over HTTP or on a wave processor's stdout.

use acta_core::interface::{Failure, Interruption, Outcome};
use acta_core::model::{EndReason, FailureKind};
use acta_core::rules::conclusion::{RunFacts, conclude};
use acta_core::rules::waits::{PendingWait, suspension};
use acta_core::{Error, JobId, Json, Name, Result, Span, Timestamp};
use serde::Deserialize;
use utoipa::ToSchema;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum OutcomeName {
    Succeeded,
    Failed,
    Wait,
    Snooze,
    Release,
    Cancelled,
    /// The handler stopped because of the `stop` in `facts`.
    Stopped,
}

/// How one claim ended.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SettlementInput {
    pub id: JobId,
    /// The fence of the claim.
    #[schema(required, value_type = u64)]
    pub fence: Option<u64>,
    outcome: OutcomeName,
    /// The result of a success.
    output: Option<Json>,
    /// The kind of a failure; `system` by default.
    kind: Option<FailureKind>,
    /// A longer one is cut.
    #[schema(max_length = 65_536)]
    message: Option<String>,
    /// A longer one is cut.
    #[schema(max_length = 1_024)]
    code: Option<String>,
    details: Option<Json>,
    /// Replaces the back-off of a failure.
    retry_after: Option<Span>,
    /// The end of a snooze, or the deadline of a wait.
    until: Option<Timestamp>,
    /// The signal to wait for.
    signal: Option<Name>,
    /// Instead of `signal` and `until`: each `pending` of the run. The job wakes when the first of them ends.
    #[serde(default, deserialize_with = "acta_core::model::bounded::list::<30_000, _, _>")]
    #[schema(max_items = 30_000)]
    waits: Vec<PendingWait>,
    /// Why a release or a snooze gives the job back: `shut-down`, `outage`, `interrupted`, `batch-failed`, `held`,
    /// `missing-key` or `not-started`. It may have a `message` and a `code`.
    reason: Option<EndReason>,
    /// What the robot saw of a run that `failed` or `stopped`. The ledger may then give the job a free run.
    facts: Option<RunFacts>,
}

impl SettlementInput {
    /// The fields of a wave processor's line.
    pub const FIELDS: [&str; 11] =
        ["id", "fence", "outcome", "output", "kind", "message", "code", "details", "retryAfter", "until", "signal"];

    /// Replaces the `waits` of a wait with the outcome that serves them all.
    pub fn join_waits(&mut self, now: Timestamp) {
        if self.outcome != OutcomeName::Wait || self.waits.is_empty() || self.signal.is_some() || self.until.is_some() {
            return;
        }
        match suspension(&std::mem::take(&mut self.waits), now) {
            Outcome::Wait { until, signal } => (self.until, self.signal) = (until, signal),
            Outcome::Snooze(until) => (self.outcome, self.until) = (OutcomeName::Snooze, Some(until)),
            _ => {}
        }
    }

    /// Whether the job was claimed ahead, and is given back before its start.
    pub fn is_held_back(&self) -> bool {
        let stop = self.facts.as_ref().and_then(|facts| facts.stop);
        self.outcome == OutcomeName::Stopped && stop == Some(acta_core::rules::conclusion::StopCause::HeldBack)
    }

    /// Takes the run to have ended at `now`, unless its facts say when it did.
    pub fn end_by(&mut self, now: Timestamp) {
        if let Some(facts) = &mut self.facts {
            facts.ended_at.get_or_insert(now);
        }
    }

    /// The fields that are given but do not apply to the outcome.
    pub fn ignored(&self) -> Vec<&'static str> {
        use OutcomeName::{Failed, Release, Snooze, Stopped, Succeeded, Wait};
        let described: &[_] = if self.reason.is_some() { &[Failed, Release, Snooze] } else { &[Failed] };
        let fields: [(_, _, &[_]); 11] = [
            ("output", self.output.is_some(), &[Succeeded]),
            ("kind", self.kind.is_some(), &[Failed]),
            ("message", self.message.is_some(), described),
            ("code", self.code.is_some(), described),
            ("details", self.details.is_some(), &[Failed]),
            ("retryAfter", self.retry_after.is_some(), &[Failed]),
            ("until", self.until.is_some(), &[Snooze, Wait]),
            ("signal", self.signal.is_some(), &[Wait]),
            ("waits", !self.waits.is_empty(), &[]),
            ("reason", self.reason.is_some(), &[Release, Snooze]),
            ("facts", self.facts.is_some(), &[Failed, Stopped]),
        ];
        let ignored =
            fields.into_iter().filter(|(_, is_given, outcomes)| *is_given && !outcomes.contains(&self.outcome));
        ignored.map(|(name, ..)| name).collect()
    }

    fn given_back(self, until: Option<Timestamp>) -> Result<Outcome> {
        use EndReason::{BatchFailed, Held, Interrupted, MissingKey, NotStarted, Outage, ShutDown};
        match self.reason {
            None => Ok(until.map_or(Outcome::Release, Outcome::Snooze)),
            Some(reason @ (ShutDown | Outage | Interrupted | BatchFailed | Held | MissingKey | NotStarted)) => {
                let message = self.message.unwrap_or_else(|| reason.word().into());
                Ok(Interruption { reason, message, code: self.code, until, step: None }.into())
            }
            Some(other) => {
                Err(Error::invalid("reason", other.word(), "is one that only the ledger records; leave it out"))
            }
        }
    }

    pub fn into_outcome(mut self) -> Result<Outcome> {
        let facts = self.facts.take().unwrap_or_default();
        let outcome = match self.outcome {
            OutcomeName::Succeeded => Outcome::Succeeded(self.output),
            OutcomeName::Failed => {
                let (kind, message) = (self.kind.unwrap_or(FailureKind::System), self.message.as_deref());
                let failure = Failure {
                    code: self.code,
                    details: self.details,
                    retry_after: self.retry_after,
                    ..Failure::new(kind, message.unwrap_or("failed"))
                };
                conclude(Outcome::Failed(failure), &facts)
            }
            OutcomeName::Stopped if facts.stop.is_none() => {
                return Err(Error::invalid("facts.stop", "", "is required for the outcome `stopped`"));
            }
            OutcomeName::Stopped => conclude(Outcome::Cancelled, &facts),
            OutcomeName::Wait => Outcome::Wait { until: self.until, signal: self.signal },
            OutcomeName::Snooze => {
                let until = self.until.ok_or_else(|| Error::invalid("until", "", "is required for a snooze"))?;
                self.given_back(Some(until))?
            }
            OutcomeName::Release => self.given_back(None)?,
            OutcomeName::Cancelled => Outcome::Cancelled,
        };
        outcome.check().map(|()| outcome)
    }
}
