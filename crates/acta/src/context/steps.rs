//! Saved steps, and a run's progress through them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use acta_core::internal::waits::{self, BEGUN_PREFIX, LOG_PREFIX, NOTE_PREFIX, PATCH_PREFIX, SLEEP_PREFIX, short};
use acta_core::job::FailureKind;
use acta_core::store::{Failure, JobUpdate};
use acta_core::workflow::WAIT_PREFIX;
use acta_core::{Error, Json};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Context;
use super::waits::Pending;
use crate::JobError;
use crate::encryption::misfit;

/// The prefix of a note whose value names something that was saved inside a step.
const INNER_PREFIX: &str = "acta.wait:inner:";
/// The prefix of the matching note that lists the enclosing steps.
const OUTER_PREFIX: &str = "acta.wait:outer:";
/// The limit for a wait in a separate task, which cannot tell whether a step spawned that task and is awaiting it.
const MAX_WAIT_IN_TASK: Duration = Duration::from_mins(10);

tokio::task_local! {
    /// The steps that enclose the current future, outermost first.
    static WITHIN: Vec<String>;
}

/// What has happened in this run.
#[derive(Debug, Default)]
pub(super) struct Trail {
    /// The saved steps that this run has reached, or taken from the signal log.
    pub(super) met: BTreeSet<String>,
    /// The steps that this run has saved.
    pub(super) fresh: BTreeSet<String>,
    /// The handler's steps and spawns that have ended.
    pub(super) passed: BTreeSet<String>,
    /// The last step or spawn in `passed` that was not nested in a step.
    pub(super) anchor: Option<String>,
    /// The notes of unnamed waits that should record the name of the next step to start.
    pub(super) unfollowed: Vec<String>,
    /// Whether operations have overlapped, so that their order says nothing about the handler's code.
    pub(super) has_branches: bool,
    /// The named waits that have been called and are not over.
    pub(super) open: BTreeMap<String, Weak<()>>,
    /// The number of children covered by the spawns that this run has passed.
    pub(super) children: u64,
    /// The waits that are not over. An entry is dead once the handler has dropped its wait.
    pub(super) pending: Vec<Weak<Pending>>,
    /// The waits that the handler is being suspended for.
    pub(super) left: Vec<Arc<Pending>>,
    counts: BTreeMap<String, usize>,
}

impl Trail {
    /// Increments this run's counter for `what` and returns the new count.
    pub(super) fn count(&mut self, what: String) -> usize {
        *self.counts.entry(what).and_modify(|count| *count += 1).or_insert(1)
    }

    pub(super) fn counted(&self, what: &str) -> usize {
        self.counts.get(what).copied().unwrap_or_default()
    }
}

/// Adds to the number of operations in progress, until it is dropped.
pub(super) struct Busy<'c>(&'c Context, isize);

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.0.inner.busy.send_modify(|busy| *busy -= self.1);
    }
}

/// The innermost step that encloses the caller.
pub(super) fn within() -> Option<String> {
    WITHIN.try_with(|steps| steps.last().map(|name| short(name))).ok().flatten()
}

fn depth() -> isize {
    WITHIN.try_with(Vec::len).unwrap_or_default().cast_signed()
}

/// Whether a saved step marks a position in the handler's code.
fn is_marker(name: &str) -> bool {
    match name.strip_prefix(NOTE_PREFIX) {
        Some(note) => ["sleep:", "until:", "children:"].iter().any(|kind| note.starts_with(kind)),
        None => !name.starts_with(PATCH_PREFIX),
    }
}

/// # Steps
impl Context {
    /// Runs `work` and saves its result in the ledger. Later runs of the handler get the saved result.
    ///
    /// The name must be unique in the job, 1 to 200 bytes long, and not start with `wait:`, `sleep:` or `acta.`. A
    /// repeated name is logged as a warning. If the process dies before the result is saved, `work` runs again.
    pub async fn step<T, W>(&self, name: &str, work: W) -> Result<T, JobError>
    where
        T: Serialize + DeserializeOwned,
        W: AsyncFnOnce() -> Result<T, JobError>,
    {
        let reserved = [SLEEP_PREFIX, WAIT_PREFIX, NOTE_PREFIX, PATCH_PREFIX];
        if let Some(prefix) = reserved.into_iter().find(|prefix| name.starts_with(prefix)) {
            return Err(Error::invalid("step", name, format!("starts with the reserved prefix {prefix:?}")).into());
        }
        let _busy = self.operation();
        let result = if let Some(saved) = self.kept(name).await? {
            decode_as(&format!("the step {name:?}"), &saved, self.encryption().has_keys())?
        } else {
            self.begin(name).await?;
            let mut steps = WITHIN.try_with(Clone::clone).unwrap_or_default();
            steps.push(name.into());
            let result = WITHIN.scope(steps, work()).await?;
            self.save(name, Json::new(serde_json::to_string(&result)?)?).await?;
            result
        };
        self.pass(name);
        Ok(result)
    }

    /// Tells new jobs from old ones after a change to the handler, and remembers the answer.
    ///
    /// Returns false for a job whose earlier runs passed this point before the call was added. Keep the old code for
    /// such jobs until [`Jobs::count_patch`](crate::ops::Jobs::count_patch) finds none.
    pub async fn patched(&self, name: &str) -> Result<bool, JobError> {
        check_name("patch", name)?;
        let (step, _busy) = (waits::patch_step(name), self.operation());
        if self.kept(&step).await?.is_none() && self.is_replaying().await? {
            self.let_branches_run(1).await;
        }
        self.keep(&step, !self.is_replaying().await?).await
    }

    /// Whether earlier runs have saved a step that this run has not reached yet.
    async fn is_replaying(&self) -> Result<bool, JobError> {
        let (saved, trail) = (self.saved().await?, self.trail());
        let mut skipped = BTreeSet::<String>::new();
        for (note, marker) in saved.iter().filter(|(name, _)| name.starts_with(INNER_PREFIX)) {
            let outer = saved.get(&note.replacen(INNER_PREFIX, OUTER_PREFIX, 1));
            let outer: Option<Vec<String>> = outer.map(|steps| decode(note, steps)).transpose()?;
            if outer.is_none_or(|steps| steps.iter().any(|step| saved.contains_key(step))) {
                skipped.insert(decode(note, marker)?);
            }
        }
        // Use the signal log only if there are no notes: earlier releases do not save them.
        let has_notes = saved.keys().any(|name| name.starts_with(BEGUN_PREFIX));
        let mut markers = saved.keys().filter(|name| is_marker(name) && !(has_notes && name.starts_with(LOG_PREFIX)));
        Ok(markers.any(|name| !trail.met.contains(name) && !skipped.contains(name)))
    }

    /// Records that the work of a step or a spawn starts.
    pub(super) async fn begin(&self, name: &str) -> Result<(), JobError> {
        self.check_not_waiting()?;
        let notes = std::mem::take(&mut self.trail().unfollowed);
        let has_branches = self.trail().has_branches;
        for note in notes.into_iter().filter(|_| !has_branches) {
            self.keep(&note, name.to_owned()).await?;
        }
        self.note_if_inner(name).await
    }

    /// Records that a step or a spawn has ended.
    pub(super) fn pass(&self, name: &str) {
        let mut trail = self.trail();
        if within().is_none() {
            trail.anchor = Some(name.into());
        }
        if !trail.passed.insert(name.into()) {
            tracing::warn!(
                step = name,
                "a step name was used twice, so the first result stands for both; give each its own"
            );
        }
    }

    /// Returns the value saved under `name`. If there is none, saves and returns `value`.
    pub(super) async fn keep<T: Serialize + DeserializeOwned>(&self, name: &str, value: T) -> Result<T, JobError> {
        if let Some(saved) = self.kept(name).await? {
            return decode(&format!("the step {name:?}"), &saved);
        }
        self.note_if_inner(name).await?;
        self.save(name, Json::new(serde_json::to_string(&value)?)?).await.map(|()| value)
    }

    /// Records that a marker is inside a step, because no run reaches the marker again once that step is saved.
    async fn note_if_inner(&self, name: &str) -> Result<(), JobError> {
        if within().is_none() || !is_marker(name) {
            return Ok(());
        }
        let outer = Json::new(serde_json::to_string(&WITHIN.get())?)?;
        self.save(&format!("{OUTER_PREFIX}{}", short(name)), outer).await?;
        self.save(&format!("{INNER_PREFIX}{}", short(name)), Json::new(serde_json::to_string(name)?)?).await
    }

    async fn save(&self, name: &str, value: Json) -> Result<(), JobError> {
        self.report(JobUpdate::Step { name: name.into(), value: value.clone() }).await?;
        self.remember(name, value).await
    }

    pub(super) async fn remember(&self, name: &str, value: Json) -> Result<(), JobError> {
        self.saved().await?.entry(name.into()).or_insert(value);
        self.trail().fresh.insert(name.into());
        Ok(())
    }

    /// Marks the step `name` as reached, and returns its result if this run or an earlier one has saved it.
    pub(super) async fn kept(&self, name: &str) -> Result<Option<Json>, JobError> {
        self.trail().met.insert(name.into());
        Ok(self.saved().await?.get(name).cloned())
    }

    /// All saved steps. Lock them before the trail.
    pub(super) async fn saved(&self) -> Result<MutexGuard<'_, BTreeMap<String, Json>>, JobError> {
        let load = || async {
            let jobs = self.queue().ledger.jobs();
            // The first claim has no earlier run.
            let steps =
                if self.fence() == 1 { Ok(Vec::new()) } else { self.with_retries(|| jobs.steps(self.id())).await };
            let steps = steps.inspect_err(|error| self.note_if_undecrypted(error))?;
            Ok::<_, Error>(Mutex::new(steps.into_iter().collect()))
        };
        Ok(self.inner.kept.get_or_try_init(load).await?.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn trail(&self) -> MutexGuard<'_, Trail> {
        self.inner.trail.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins a step or a wait.
    pub(super) fn operation(&self) -> Busy<'_> {
        let is_beside_another = *self.inner.busy.borrow() > depth();
        let mut trail = self.trail();
        trail.has_branches |= is_beside_another || !trail.pending.is_empty() || !trail.left.is_empty();
        self.busy(1)
    }

    fn busy(&self, operations: isize) -> Busy<'_> {
        self.inner.busy.send_modify(|busy| *busy += operations);
        Busy(self, operations)
    }

    /// Called within an operation: waits until no other is in progress and none starts for `turns` scheduler turns.
    pub(super) async fn let_branches_run(&self, turns: usize) {
        let (_idle, mut busy) = (self.busy(-1 - depth()), self.inner.busy.subscribe());
        let all_idle = async {
            while busy.wait_for(|busy| *busy <= 0).await.is_ok() {
                for _ in 0..turns {
                    tokio::task::yield_now().await;
                }
                if *busy.borrow() <= 0 {
                    break;
                }
            }
        };
        if tokio::task::try_id() == self.inner.task {
            all_idle.await;
        } else {
            let _ = tokio::time::timeout(MAX_WAIT_IN_TASK, all_idle).await;
        }
    }
}

pub(super) fn check_name(what: &'static str, name: &str) -> Result<(), Error> {
    if name.is_empty() || name.len() > 200 || name.contains(char::is_control) {
        return Err(Error::invalid(what, name, "must be 1 to 200 bytes of printable text"));
    }
    Ok(())
}

/// Decodes a saved value. An error names the field and the type.
pub(super) fn decode<T: DeserializeOwned>(what: &str, json: &Json) -> Result<T, JobError> {
    decode_as(what, json, false)
}

/// Like [`decode`], for a value of the application, which an error must not quote if it `is_secret`.
pub(super) fn decode_as<T: DeserializeOwned>(what: &str, json: &Json, is_secret: bool) -> Result<T, JobError> {
    let mut text = serde_json::Deserializer::from_str(json.as_str());
    serde_path_to_error::deserialize(&mut text).map_err(|error| {
        let message = format!("{what} does not decode: at {}: {}", error.path(), misfit(error.inner(), is_secret));
        JobError::failed(Failure { code: Some("undecodable".into()), ..Failure::new(FailureKind::System, message) })
    })
}
