//! What a run needs in order to take the path of the runs before it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Journal, Nesting, has_history};
use crate::interface::Failure;
use crate::model::steps::{CallId, StepName};
use crate::model::waits::is_taken_id;
use crate::model::{FailureKind, Span};
use crate::rules::waits::Outcomes;
use crate::value::Json;

/// How much longer than twice its first time a later run waits for a late start.
const LATE_PATIENCE_MS: u64 = 5_000;

/// The calls that a job's earlier runs have made, and how far they came.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Replay {
    /// By name and number. A run's first call of a name inside one step takes the first of these with that `name` and
    /// `within`, and so on. A call beyond them gets the next number of its name.
    pub calls: Vec<SavedCall>,
    /// The id of the call, or the saved step of the wait, that was saved last. A run sends no progress and no log lines
    /// before it has reached that, or has begun something new.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub last: Option<String>,
    /// The ids of the steps around `last`, whose functions are nothing new.
    pub around: Vec<String>,
    /// The most children that a wait has covered although some had not succeeded. A run may skip that wait inside a
    /// step, so it asks the question `unseen` about them before it succeeds.
    pub children: u64,
    /// The most of those that the handler has looked at.
    #[serde(skip)]
    pub seen: u64,
}

/// A call of a step or a spawn that has left something in the journal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SavedCall {
    /// The name of its result. Its failure has the prefix `acta.wait:failed:`.
    pub id: String,
    /// The id of the first call of this name.
    pub name: String,
    /// Its number among the calls of this name, from 1.
    pub number: u32,
    /// The id of the innermost step around it.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub within: Option<String>,
    /// The place of its result or failure in the journal. Parallel branches are replayed in this order.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub position: Option<usize>,
    /// How many of its tries have failed and were to be repeated.
    pub tries: u32,
    /// Present if it may have lost a race against a timer or other work of the handler's own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overtaken: Option<Overtaken>,
    /// Present if it followed a call that was rolled back. Unless its transaction is rolled back again, the job fails for
    /// good, with this message and the code `uncommitted`, at a new call of its name, or at any new call before `last`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub doubt: Option<String>,
}

/// What a run must reach before a call returns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct Overtaken {
    /// The ids of the calls, and the saved steps of the waits, that began late while it was open.
    pub by: Vec<String>,
    /// How long to wait for them. A changed handler may no longer have them.
    pub patience_ms: u64,
}

/// The value of a [`StepName::Late`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LateStart {
    /// The ids of the calls that were open.
    pub open: Vec<String>,
    /// The longest that one of them had been open.
    pub after_ms: u64,
}

impl SavedCall {
    /// Lists a call inside the steps `around`, unless it is listed already.
    fn add<'c>(calls: &'c mut BTreeMap<(String, u32), Self>, call: CallId<'_>, around: &[String]) -> &'c mut Self {
        let (name, number) = (CallId { number: 1, ..call }.to_string(), call.number);
        calls.entry((name.clone(), number)).or_insert_with(|| {
            let within = around.last().cloned();
            Self { id: call.to_string(), name, number, within, ..Self::default() }
        })
    }
}

impl Replay {
    /// Reads a journal. It needs no value of the application, and so no encryption key.
    pub fn of(journal: &Journal) -> Self {
        let (nesting, mut calls, mut last) = (Nesting::of(journal), BTreeMap::new(), None);
        let (mut children, mut seen) = (0, seen_without_record(journal));
        // A step has taken its number once something has begun inside it.
        for around in nesting.0.values() {
            for (depth, id) in around.iter().enumerate() {
                SavedCall::add(&mut calls, CallId::parse(id), &around[..depth]);
            }
        }
        let mut note = |call: CallId<'_>, position: Option<usize>, tries: u32| {
            let saved = SavedCall::add(&mut calls, call, nesting.around(&call.to_string()));
            (saved.position, saved.tries) = (position.or(saved.position), tries.max(saved.tries));
            saved.id.clone()
        };
        for (position, (name, value)) in journal.iter().enumerate() {
            let step = StepName::parse(name);
            if let Some(call) = step.outcome_of() {
                last = Some(note(call, Some(position), 0));
            } else if let Some((call, tries)) = step.try_of() {
                last = Some(note(call, None, tries));
            } else if let StepName::Inner(_) = step {
                // The call has taken its number, even if it has no outcome.
                let inner = serde_json::from_str::<String>(value.as_str()).unwrap_or_default();
                StepName::parse(&inner).outcome_of().map(|call| note(call, None, 0));
            } else if let StepName::Ended(id) = step
                && !is_taken_id(id)
            {
                last = Some(StepName::Begun(id).to_string());
            } else if step.marks_a_place() && !matches!(step, StepName::Entry(_)) {
                last = Some(name.clone());
            }
            match step {
                StepName::Outcomes(_) => {
                    children = Outcomes::from_step(value).map_or(0, |outcomes| outcomes.counts.total()).max(children);
                }
                StepName::Seen(count) => seen = count.parse().unwrap_or(0).max(seen),
                _ => {}
            }
        }
        note_races_and_rollbacks(journal, &nesting, &mut calls);
        let around = last.as_deref().map_or_default(|last| nesting.around(last).to_vec());
        Self { calls: calls.into_values().collect(), last, around, children, seen }
    }
}

fn note_races_and_rollbacks(journal: &Journal, nesting: &Nesting<'_>, calls: &mut BTreeMap<(String, u32), SavedCall>) {
    for (name, value) in journal {
        match StepName::parse(name) {
            StepName::Late(key) => {
                let LateStart { open, after_ms } = serde_json::from_str(value.as_str()).unwrap_or_default();
                let patience_ms = after_ms.saturating_mul(2).saturating_add(LATE_PATIENCE_MS);
                for id in &open {
                    let call = SavedCall::add(calls, CallId::parse(id), nesting.around(id));
                    let overtaken = call.overtaken.get_or_insert_default();
                    overtaken.by.push(key.into());
                    overtaken.patience_ms = overtaken.patience_ms.max(patience_ms);
                }
            }
            StepName::Undone(id) => {
                let (own, call) = (CallId::parse(id), SavedCall::add(calls, CallId::parse(id), nesting.around(id)));
                // If only failures of its name have followed, the handler has done nothing that it could do twice.
                let is_failed_try = |name: &str| match StepName::parse(name) {
                    StepName::Failed(id) => CallId::parse(id).name == own.name,
                    _ => false,
                };
                let since = journal[call.position.unwrap_or(journal.len())..].iter().map(|(name, _)| name);
                call.doubt = has_history(since.filter(|name| !is_failed_try(name))).then(|| doubt(own));
            }
            _ => {}
        }
    }
}

/// A handler that repeats a rolled-back call looks like one that goes on to the next turn of a loop. A replay of the
/// latter gives each turn the result of the next, and does the last one again.
fn doubt(call: CallId<'_>) -> String {
    format!(
        "the step {:?} was called again after its transaction was rolled back. If that call was no repeat, the next \
         would now write twice; check what was written, and go on with `orchestrator jobs restart ID --keep-steps`. To \
         avoid this, give each turn its own name, such as \"{}-1\"",
        call.title(),
        call.name
    )
}

/// Release 0.5 did not record a look at children. So one counts as made if a step was saved after the wait, because
/// later runs skip that step.
fn seen_without_record(journal: &Journal) -> u64 {
    let (mut covered, mut seen) = (0, 0);
    for (name, value) in journal {
        match StepName::parse(name) {
            StepName::Seen(_) | StepName::Outcomes(_) => break,
            StepName::Children(_) | StepName::UnnamedChildren(_) => covered = value.as_str().parse().unwrap_or(0),
            step if step.outcome_of().is_some() => seen = covered.max(seen),
            _ => {}
        }
    }
    seen
}

/// The value of a [`StepName::Failed`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SavedFailure {
    kind: FailureKind,
    message: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    code: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    details: Option<Json>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    retry_after: Option<Span>,
    /// The handler gave the step up after this many milliseconds, so its replay never returns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abandoned_after: Option<u64>,
    /// What the Python or TypeScript client needs in order to rebuild the error's class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    class: Option<Json>,
}

impl SavedFailure {
    /// Whether only the language that has saved it can tell it from other errors.
    pub fn needs_its_class(&self) -> bool {
        self.class.is_some() && self.kind == FailureKind::System
    }
}

impl From<Failure> for SavedFailure {
    fn from(Failure { kind, message, code, details, retry_after, .. }: Failure) -> Self {
        Self { kind, message, code, details, retry_after, abandoned_after: None, class: None }
    }
}

impl From<SavedFailure> for Failure {
    fn from(SavedFailure { kind, message, code, details, retry_after, .. }: SavedFailure) -> Self {
        Self { code, details, retry_after, ..Self::new(kind, message) }
    }
}
