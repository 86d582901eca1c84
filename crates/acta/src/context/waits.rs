//! Durable waits, and how a handler's pending waits combine into one outcome.

use std::collections::BTreeSet;
use std::panic::Location;
use std::sync::{Arc, Weak};
use std::time::Duration;

use acta_core::internal::waits::{
    self, ANY_SIGNAL, ANY_SIGNAL_OR_CHILDREN, BEGUN_PREFIX, ENDED_PREFIX, LOG_PREFIX, NOTE_PREFIX, short,
};
use acta_core::store::Outcome;
use acta_core::workflow::CHILDREN_SIGNAL;
use acta_core::{Error, Name, Span, Timestamp};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

use super::Context;
use super::steps::{check_name, decode, decode_as, within};
use crate::JobError;

/// A durable wait with a name. See [`Context::named`].
///
/// A wait that is not over returns an error for the handler to propagate, which frees the worker's slot. Parallel
/// branches first go on as far as they can, and the job wakes for whichever wait ends first. If the handler ignores the
/// error, no further step starts, and the job waits instead of succeeding.
#[derive(Clone, Copy, Debug)]
#[must_use = "nothing waits before one of its methods is called"]
pub struct Wait<'c> {
    pub(super) context: &'c Context,
    name: Option<&'c str>,
    call: &'static Location<'static>,
}

/// A wait that is not over.
#[derive(Clone, Debug)]
pub(super) enum Pending {
    Sleep(Timestamp),
    Signal(Name, Option<Timestamp>),
    Children,
}

/// An entry of the job's log of signals.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Entry<T> {
    signal: String,
    #[serde(default = "Option::default")]
    payload: Option<T>,
    #[serde(default)]
    timed_out: bool,
}

/// The log entry that ended a wait and, for an unnamed wait, the step before the wait.
#[derive(Serialize, Deserialize)]
struct End {
    step: String,
    after: Option<String>,
}

/// Which logged timeouts may belong to a wait. The log also has timeouts of other branches and of removed waits.
#[derive(Clone, Copy)]
enum Timeouts {
    None,
    /// The wait's deadline has passed.
    Due,
    /// The wait has no note, so it may have begun under a release that saves no notes.
    Unexplained,
}

/// # Waits
impl Context {
    /// A wait that later runs recognise by name, even if it moves within the handler. Each iteration of a loop is a new
    /// wait. Parallel branches need different names.
    pub fn named<'c>(&'c self, name: &'c str) -> Wait<'c> {
        Wait { context: self, name: Some(name), call: Location::caller() }
    }

    #[track_caller]
    pub(super) fn unnamed(&self) -> Wait<'_> {
        Wait { context: self, name: None, call: Location::caller() }
    }

    /// [`Wait::sleep`] without a name. A change to the handler can make it start again.
    #[track_caller]
    pub fn sleep(&self, duration: Duration) -> impl Future<Output = Result<(), JobError>> + Send + '_ {
        self.unnamed().sleep(duration)
    }

    /// [`Wait::sleep_until`] without a name.
    #[track_caller]
    pub fn sleep_until(&self, until: Timestamp) -> impl Future<Output = Result<(), JobError>> + Send + '_ {
        self.unnamed().sleep_until(until)
    }

    /// [`Wait::wait_signal`] without a name. A change to the steps around it can fail the job.
    pub async fn wait_signal<T: DeserializeOwned>(
        &self,
        name: &str,
        until: Option<Timestamp>,
    ) -> Result<Option<T>, JobError> {
        self.unnamed().wait_signal(name, until).await
    }

    /// Lets the other branches reach their waits, and returns the error that suspends the handler.
    pub(super) async fn leave(&self, pending: Pending) -> JobError {
        let pending = Arc::new(pending);
        self.trail().pending.push(Arc::downgrade(&pending));
        // Yield for more turns than `patched` does, so that a branch in that call can continue.
        Box::pin(self.let_branches_run(3)).await;
        let mut trail = self.trail();
        let all = std::mem::take(&mut trail.pending);
        trail.left.extend(all.iter().filter_map(Weak::upgrade));
        JobError::wait(combine(&[&pending], self.now(), false))
    }

    /// Whether a wait has returned its error in this run.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.trail().left.is_empty()
    }

    /// Returns a wait's error again to a handler that has ignored it.
    pub(super) fn check_not_waiting(&self) -> Result<(), JobError> {
        let first = self.trail().left.first().cloned();
        first.map_or(Ok(()), |pending| Err(JobError::wait(combine(&[&pending], self.now(), false))))
    }

    /// Combines all pending waits into one outcome, if the handler returned a wait's error or ignored it and succeeded.
    pub(crate) async fn with_all_waits(&self, returned: Outcome) -> Outcome {
        if !matches!(returned, Outcome::Wait { .. } | Outcome::Snooze(_) | Outcome::Succeeded(_)) {
            return returned;
        }
        let left = std::mem::take(&mut self.trail().left);
        let can_wait_for_any = left.len() > 1
            && self.with_retries(|| self.queue().store.format()).await.is_ok_and(waits::can_wait_for_any);
        combine(&left.iter().map(Arc::as_ref).collect::<Vec<_>>(), self.now(), can_wait_for_any)
    }

    /// Finds an unconsumed log entry for this signal and takes it at once, so that no other branch can.
    async fn take_entry(&self, signal: &str, timeouts: Timeouts) -> Result<Option<String>, JobError> {
        let (saved, mut trail) = (self.saved().await?, self.trail());
        let ids = |prefix| {
            let notes = saved.iter().filter_map(move |(name, value)| Some((name.strip_prefix(prefix)?, value)));
            notes.filter(|(id, _)| id.split(':').nth(1) == Some(&short(signal)))
        };
        let taken = ids(ENDED_PREFIX).map(|(id, end)| Ok(decode::<End>(id, end)?.step));
        let taken = taken.collect::<Result<BTreeSet<_>, JobError>>()?;
        let have_all_ended = ids(BEGUN_PREFIX).all(|(id, _)| saved.contains_key(&format!("{ENDED_PREFIX}{id}")));
        let (mut payload, mut last_timeout, mut unexplained) = (None, None, None);
        for (step, entry) in (1..=saved.len()).map_while(|number| saved.get_key_value(&format!("{LOG_PREFIX}{number}")))
        {
            let entry: Entry<IgnoredAny> = decode(step, entry)?;
            if entry.signal != signal {
                continue;
            }
            if taken.contains(step) || trail.met.contains(step) {
                unexplained = None;
            } else if entry.timed_out {
                last_timeout = Some(step);
                unexplained = unexplained.or(payload.is_none().then_some(step));
            } else {
                payload = payload.or(Some(step));
            }
        }
        let step = match timeouts {
            Timeouts::None => payload,
            Timeouts::Due => payload.or(last_timeout),
            Timeouts::Unexplained => unexplained.filter(|_| have_all_ended).or(payload),
        };
        trail.met.extend(step.cloned());
        Ok(step.cloned())
    }

    /// Fails if the steps around an unnamed wait show that its saved result belongs to a different wait.
    async fn check_place(&self, signal: &str, id: &str, after: Option<&str>) -> Result<(), JobError> {
        let note = format!("{NOTE_PREFIX}next:{id}");
        let next: Option<String> = self.kept(&note).await?.map(|next| decode(&note, &next)).transpose()?;
        let mut trail = self.trail();
        let change = match (after, next) {
            (Some(step), _) if !trail.passed.contains(step) => {
                format!("after the step {step:?}, and now comes without it")
            }
            (_, Some(step)) if trail.passed.contains(&step) => {
                format!("before the step {step:?}, and now comes after it")
            }
            (_, next) => {
                trail.unfollowed.extend(next.is_none().then_some(note));
                return Ok(());
            }
        };
        let message = format!(
            "the unnamed wait for the signal {signal:?} took its signal {change}; restore the order for jobs in flight with \
             patched(), and name the waits"
        );
        Err(JobError::system(message).with_code("wait-changed"))
    }
}

impl Wait<'_> {
    /// Sleeps for `duration` from the first run that gets here.
    pub async fn sleep(self, duration: Duration) -> Result<(), JobError> {
        Box::pin(self.sleep_for(Span::of(duration).as_millis(), self.context.after(duration))).await
    }

    /// Sleeps until `until`. The first run's deadline is saved, and later runs reuse it.
    pub async fn sleep_until(self, until: Timestamp) -> Result<(), JobError> {
        Box::pin(self.sleep_for(until.since_ms(self.context.now()), until)).await
    }

    async fn sleep_for(self, ms: i64, until: Timestamp) -> Result<(), JobError> {
        let (context, _busy) = (self.context, self.context.operation());
        let _open = self.open("sleep")?;
        let pending = match self.note("sleep")? {
            Some(note) => context.unless_over(&note, context.keep(&note, until).await?).await?,
            None => context.unnamed_sleep(ms, until, self.call).await?,
        };
        match pending {
            Some(until) => Err(context.leave(Pending::Sleep(until)).await),
            None => Ok(()),
        }
    }

    /// Waits for a signal and returns its payload, or `None` if the first run's `until` passes first.
    ///
    /// A signal sent before the wait begins is kept. Each signal is consumed by one wait.
    pub async fn wait_signal<T: DeserializeOwned>(
        self,
        signal: &str,
        until: Option<Timestamp>,
    ) -> Result<Option<T>, JobError> {
        let entry = Box::pin(self.await_entry(signal, until)).await?;
        Ok(decode_as::<Entry<T>>(&format!("the signal {signal:?}"), &entry, self.context.encryption().has_keys())?
            .payload)
    }

    async fn await_entry(self, signal: &str, until: Option<Timestamp>) -> Result<acta_core::Json, JobError> {
        let (context, name) = (self.context, Name::new("signal", signal)?);
        if waits::is_reserved(signal) {
            return Err(Error::invalid("signal", signal, "is reserved for the ledger; use wait_for_children").into());
        }
        let _open = self.open(&format!("signal {signal}"))?;
        let label = self.label()?.or_else(|| within().map(|step| format!("in {step}")));
        let id = format!("{}:{}", short(signal), label.as_deref().unwrap_or_default());
        let id = format!("{}:{id}", context.trail().count(format!("signal {id}")));
        let after = context.trail().anchor.clone().filter(|_| label.is_none());
        let _busy = context.operation();
        let (begun, ended) = (format!("{BEGUN_PREFIX}{id}"), format!("{ENDED_PREFIX}{id}"));
        let deadline =
            context.kept(&begun).await?.map(|saved| decode::<Option<Timestamp>>(&begun, &saved)).transpose()?;
        let end: End = if let Some(end) = context.kept(&ended).await? {
            decode(&ended, &end)?
        } else {
            let timeouts = match deadline {
                Some(Some(at)) if at <= context.now() => Timeouts::Due,
                None if self.name.is_none() && until.is_some() => Timeouts::Unexplained,
                _ => Timeouts::None,
            };
            let Some(step) = context.take_entry(signal, timeouts).await? else {
                let until = context.keep(&begun, until).await?;
                return Err(context.leave(Pending::Signal(name, until)).await);
            };
            let after = after.filter(|_| !context.trail().has_branches);
            context.keep(&ended, End { step, after }).await?
        };
        if label.is_none() {
            context.check_place(signal, &id, end.after.as_deref()).await?;
        }
        context.kept(&end.step).await?.ok_or_else(|| JobError::system(format!("the step {} is missing", end.step)))
    }

    /// The note of this wait, if it has a name.
    pub(super) fn note(self, kind: &str) -> Result<Option<String>, Error> {
        let count = |label: &str| self.context.trail().count(format!("{kind} named {label}"));
        Ok(self.label()?.map(|label| format!("{NOTE_PREFIX}{kind}:{}:{label}", count(&label))))
    }

    fn label(self) -> Result<Option<String>, Error> {
        // Later runs skip the waits inside a saved step, so those must not be counted with others of their name.
        let label = |name| within().map_or_else(|| short(name), |step| short(&format!("{name} in {step}")));
        self.name.map(|name| check_name("wait", name).map(|()| label(name))).transpose()
    }

    /// Reserves the name until the result is dropped. Branches that shared a name could swap waits in a later run.
    pub(super) fn open(self, kind: &str) -> Result<Arc<()>, JobError> {
        let (Some(name), Some(label), open) = (self.name, self.label()?, Arc::new(())) else {
            return Ok(Arc::default());
        };
        let other = self.context.trail().open.insert(format!("{kind} {label}"), Arc::downgrade(&open));
        if other.is_some_and(|other| other.strong_count() > 0) {
            return Err(JobError::system(format!(
                "two parallel branches wait under the name {name:?}; give each branch its own name"
            )));
        }
        Ok(open)
    }
}

/// The outcome that wakes a job when the first of these waits ends.
fn combine(pending: &[&Pending], now: Timestamp, can_wait_for_any: bool) -> Outcome {
    let (mut earliest, mut signals, mut has_children) = (None, Vec::new(), false);
    for wait in pending {
        let until = match wait {
            Pending::Sleep(until) => Some(*until),
            Pending::Signal(name, until) => {
                signals.push((name, *until));
                *until
            }
            Pending::Children => {
                has_children = true;
                None
            }
        };
        earliest = earliest.into_iter().chain(until).min();
    }
    // Only the ledger knows whether a signal arrived before the deadline.
    if let Some((name, until)) = signals.iter().find(|(_, until)| until.is_some_and(|at| at <= now)) {
        return Outcome::Wait { until: *until, signal: Some((*name).clone()) };
    }
    let is_single = |first: &Name| {
        !has_children
            && signals.iter().all(|(name, _)| *name == first)
            && signals.iter().any(|(_, until)| *until == earliest)
    };
    let signal = match signals.first() {
        None if has_children => CHILDREN_SIGNAL,
        None => return Outcome::Snooze(earliest.unwrap_or(now)),
        Some((first, _)) if is_single(first) || !can_wait_for_any => first.as_str(),
        Some(_) if has_children => ANY_SIGNAL_OR_CHILDREN,
        Some(_) => ANY_SIGNAL,
    };
    Outcome::Wait { until: earliest, signal: Some(Name::trusted(signal)) }
}
