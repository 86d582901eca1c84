//! Lets a step that has lost a race against the handler's own timer lose it in later runs too.

use std::time::Duration;

use acta_core::internal::steps::StepName;
use acta_core::internal::{LateStart, Overtaken};
use acta_core::{Json, Span};
use tokio::time::Instant;

use super::Context;
use super::journal::Unsaved;
use super::polls::Start;
use super::progress::within;

/// A call whose work has begun in this run, and that has not returned.
#[derive(Debug)]
pub(super) struct Working {
    /// The innermost step around it.
    pub(super) within: Option<String>,
    pub(super) start: Start,
    pub(super) since: Instant,
}

impl Context {
    /// The open calls that a step or wait overtakes by beginning now, if any.
    pub(super) fn overtaken_by(&self, start: Start) -> Option<LateStart> {
        let (around, run) = (within().pop(), self.run());
        let rivals = run.working.iter().filter(|(_, call)| call.within == around && start.overtakes(call.start));
        let longest = rivals.clone().map(|(_, call)| call.since.elapsed()).max()?;
        let open = rivals.map(|(id, _)| id.clone()).collect();
        Some(LateStart { open, after_ms: Span::of(longest).as_millis().unsigned_abs() })
    }

    /// `subject` is the id of a call, or the saved step of a wait.
    pub(super) fn note_late_start(&self, subject: &str, late: &LateStart) {
        let value = Json::trusted(serde_json::to_string(late).unwrap_or_default());
        self.run().unsaved.push(Unsaved::note((StepName::Late(subject).to_string(), value)));
    }

    /// Holds a call back until the run has come to what overtook it before.
    pub(super) async fn let_overtake(&self, Overtaken { by, patience_ms }: &Overtaken) {
        let all_reached = async {
            loop {
                let more = self.inner.has_reached_more.notified();
                if by.iter().all(|subject| self.run().reached.contains(subject)) {
                    return;
                }
                more.await;
            }
        };
        let _ = tokio::time::timeout(Duration::from_millis(*patience_ms), all_reached).await;
    }

    /// Notes that this run has come to these saved steps.
    pub(super) fn reach(&self, steps: impl IntoIterator<Item = String>) {
        self.run().reached.extend(steps);
        self.inner.has_reached_more.notify_waiters();
    }
}
