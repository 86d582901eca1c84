//! Durable waits. The rules are those of [`resolve`]; this only counts the calls and suspends the handler.

use std::sync::{Arc, Weak};
use std::time::Duration;

use acta_core::interface::Outcome;
use acta_core::model::steps::StepName;
use acta_core::rules::waits::{
    Deadline, PendingWait, WaitAnswer, WaitCall, WaitQuestion, ended_wait, resolve, suspension,
};
use acta_core::{Json, Name, Span, Timestamp};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::journal::Unsaved;
use super::polls::{self, Branch, Start};
use super::progress::within;
use super::races::late_note;
use super::signals::DroppedCall;
use super::values::decode;
use super::{Context, spans};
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
    name: &'c str,
}

/// An entry of the job's log of signals. A timeout has no payload.
#[derive(Deserialize)]
struct Entry<T> {
    #[serde(default = "Option::default")]
    payload: Option<T>,
}

/// An entry that is known to be a signal.
#[derive(Deserialize)]
struct Taken<T> {
    payload: T,
}

/// Notes that the handler has dropped a wait, unless `key` is taken first.
struct Unfinished<'c> {
    context: &'c Context,
    key: Option<String>,
    within: Vec<String>,
    since: Instant,
    /// Whether it is a call for signals, of whose drop the ledger has not heard in an earlier run.
    may_have_signals: bool,
    /// Whether this run has asked the ledger about it.
    has_asked: bool,
}

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        let Some(key) = self.key.take().filter(|_| !self.context.is_waiting()) else { return };
        // A replay can lose a race against a timer although the earlier run got the signals, and acted on them.
        let returns_signals = self.may_have_signals && (self.has_asked || !self.context.is_behind_at(&key));
        let mut run = self.context.run();
        run.unsaved.push(Unsaved::note((StepName::Dropped(&key).to_string(), Json::trusted("[]"))));
        if returns_signals {
            let within = std::mem::take(&mut self.within);
            run.dropped_calls.push(DroppedCall { key, within, open_for: self.since.elapsed() });
        }
    }
}

/// # Waits
impl Context {
    /// A wait that later runs recognise by name, even if it moves within the handler. Each iteration of a loop is a new
    /// wait. Parallel branches need different names.
    pub fn named<'c>(&'c self, name: &'c str) -> Wait<'c> {
        Wait { context: self, name }
    }

    /// Resolves a question, and saves what later runs need to get the same answer.
    pub(super) async fn ask(&self, question: WaitQuestion) -> Result<WaitAnswer, JobError> {
        let _asking = self.asking();
        let answer = match &question {
            WaitQuestion::Signal { .. } | WaitQuestion::Inbox { .. } => self.ask_for_signals(&question).await,
            _ => self.ask_here(&question).await,
        };
        let answer = answer.map_err(|error| if error.is_invalid() { error.into() } else { self.halt(error.into()) })?;
        self.reach(answer.reached.iter().cloned());
        if answer.is_new {
            self.run().silent_until = None;
            spans::mark_wait(&question, &answer).in_scope(|| ());
        }
        Ok(answer)
    }

    /// Answers from the steps that this run has read and saved.
    async fn ask_here(&self, question: &WaitQuestion) -> acta_core::Result<WaitAnswer> {
        let (answer, unsaved) = {
            let mut saved = self.saved().await?;
            let (answer, unsaved) = resolve(&saved, question, self.now())?;
            // Update the cached steps now, so that other branches agree with this one. A patch is the exception: it must
            // be durable before any branch uses it.
            if answer.patched.is_none() {
                saved.extend(unsaved.iter().cloned());
            }
            (answer, unsaved)
        };
        for (name, value) in unsaved {
            self.save(&name, value, None).await?;
        }
        let complete = || async {
            let mut answer = answer.clone();
            answer.complete(&*self.queue().store, self.id()).await.map(|()| answer)
        };
        self.with_retries(complete).await
    }

    /// Whether the handler has dropped any wait, in this run or an earlier one.
    async fn has_had_races(&self) -> acta_core::Result<bool> {
        let prefix = StepName::Dropped("").to_string();
        Ok(self.saved().await?.range(prefix.clone()..).next().is_some_and(|(name, _)| name.starts_with(&prefix)))
    }

    /// Lets the other branches reach their waits, and returns the error that suspends the handler.
    pub(super) async fn leave(&self, pending: PendingWait) -> JobError {
        let pending = Arc::new(pending);
        self.run().pending.push(Arc::downgrade(&pending));
        // Yield for more turns than `patched` does, so that a branch in that call can continue.
        self.let_branches_run(3).await;
        let mut run = self.run();
        let all = std::mem::take(&mut run.pending);
        run.left.extend(all.iter().filter_map(Weak::upgrade));
        self.suspend_for(&pending)
    }

    /// Like [`Context::leave`], for a caller that cannot wait for the other branches.
    pub(super) fn leave_now(&self, pending: PendingWait) -> JobError {
        let error = self.suspend_for(&pending);
        self.run().left.push(Arc::new(pending));
        error
    }

    fn suspend_for(&self, pending: &PendingWait) -> JobError {
        JobError::of(suspension(std::slice::from_ref(pending), self.now()))
    }

    /// Whether a wait has returned its error in this run.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.run().left.is_empty()
    }

    /// Returns a wait's error again to a handler that has ignored it.
    pub(super) fn check_not_waiting(&self) -> Result<(), JobError> {
        self.run().left.first().map_or(Ok(()), |pending| Err(self.suspend_for(pending)))
    }

    /// Combines all pending waits into one outcome, if the handler returned a wait's error or ignored it and succeeded.
    pub(crate) fn with_all_waits(&self, returned: Outcome) -> Outcome {
        if !matches!(returned, Outcome::Wait { .. } | Outcome::Snooze(_) | Outcome::Succeeded(_)) {
            return returned;
        }
        let left: Vec<_> = std::mem::take(&mut self.run().left).into_iter().map(Arc::unwrap_or_clone).collect();
        suspension(&left, self.now())
    }
}

impl Wait<'_> {
    /// Sleeps for `duration` from the first run that gets here.
    pub async fn sleep(self, duration: Duration) -> Result<(), JobError> {
        let until = Deadline::After(Span::of(duration).as_millis());
        Box::pin(self.pass("sleep".into(), Branch::of(&self), |call| WaitQuestion::Sleep { call, until }))
            .await
            .map(drop)
    }

    /// Sleeps until `until`. The first run's deadline is saved, and later runs reuse it.
    pub async fn sleep_until(self, until: Timestamp) -> Result<(), JobError> {
        let until = Deadline::At(until);
        Box::pin(self.pass("sleep".into(), Branch::of(&self), |call| WaitQuestion::Sleep { call, until }))
            .await
            .map(drop)
    }

    /// Waits for a signal and returns its payload, or `None` if the first run's `until` passes first.
    ///
    /// A signal sent before the wait begins is kept, and the wait then returns at once. Each signal is consumed by one wait.
    pub async fn wait_signal<T: DeserializeOwned>(
        self,
        signal: &str,
        until: Option<Timestamp>,
    ) -> Result<Option<T>, JobError> {
        let (context, name) = (self.context, Name::new("signal", signal)?);
        let question = |call| WaitQuestion::Signal { call, signal: name, until: until.map(Deadline::At) };
        let entry = Box::pin(self.pass(format!("signal {signal}"), Branch::of(&self), question)).await?.entry_value;
        let entry = entry.ok_or_else(|| JobError::system(format!("the saved signal {signal:?} is missing")))?;
        Ok(decode::<Entry<T>>(&format!("the signal {signal:?}"), &entry, context.encryption().has_keys())?.payload)
    }

    /// Returns the payloads of the signals of this name that have arrived, oldest first, without waiting.
    ///
    /// Later runs get the same ones here, even if there were none. One call takes up to 1,000 signals or 16 MiB.
    pub async fn take_signals<T: DeserializeOwned>(self, signal: &str) -> Result<Vec<T>, JobError> {
        let (has_keys, name) = (self.context.encryption().has_keys(), Name::new("signal", signal)?);
        let question = |call| WaitQuestion::Inbox { call, signal: name };
        let answer = Box::pin(self.pass(format!("inbox {signal}"), Branch::of(&self), question)).await?;
        let what = format!("the signal {signal:?}");
        answer.entry_values.iter().map(|entry| Ok(decode::<Taken<T>>(&what, entry, has_keys)?.payload)).collect()
    }

    /// Returns the answer once the wait is over. Until then, the error suspends the handler.
    pub(super) async fn pass(
        self,
        kind: String,
        branch: Branch,
        question: impl FnOnce(WaitCall) -> WaitQuestion,
    ) -> Result<WaitAnswer, JobError> {
        let (context, _busy) = (self.context, self.context.operation());
        // No step has a line break in its name.
        let (start, place) = (Start::now(), (within().pop(), format!("{kind}\n{}", self.name)));
        let ((call, _open), late) = (self.call(kind, context.may_swap(&place, branch))?, context.overtaken_by(start));
        context.check_not_halted()?;
        let question = question(call);
        let key = question.key().unwrap_or_default();
        let (note, _call) = (StepName::Dropped(&key).to_string(), context.note_call(|| key.clone()));
        let mut unfinished = Unfinished {
            context,
            key: Some(key),
            within: within(),
            since: Instant::now(),
            may_have_signals: question.signal_key().is_some(),
            has_asked: false,
        };
        let passed = async {
            start.look_for_company().await;
            context.check_not_rolled_back(None).await?;
            if matches!(question, WaitQuestion::Children { .. }) {
                context.note_that_looks_are_recorded().await?;
            }
            context.flush().await?;
            let known = ended_wait(&*context.saved().await?, &question)?;
            if let Some(WaitAnswer { abandoned_after: Some(millis), reached, .. }) = known {
                unfinished.may_have_signals = false;
                context.reach(reached);
                return Err(self.await_abandonment(Duration::from_millis(millis)).await);
            }
            // It may be over by now, so the winner of the race must go on first again.
            if context.saved().await?.contains_key(&note) {
                context.go_last().await;
            } else if context.has_had_races().await? {
                // A rival that is not polled before this returns would not be counted, and the next would take its place.
                tokio::task::yield_now().await;
            }
            unfinished.has_asked = known.is_none();
            let answer = context.ask(question).await?;
            context.check_not_halted()?;
            // An earlier try of the step around it has dropped it.
            if let Some(millis) = answer.abandoned_after {
                return Err(self.await_abandonment(Duration::from_millis(millis)).await);
            }
            if let Some((late, step)) = late.zip(answer.reached.first()).filter(|_| answer.is_new) {
                context.save_note(late_note(step, &late)).await?;
            }
            match answer.pending {
                Some(pending) => Err(context.leave(pending).await),
                None => Ok(answer),
            }
        };
        let passed = polls::operate(std::pin::pin!(passed)).await;
        unfinished.key = None;
        context.note_end(&place, start, branch);
        passed
    }

    /// Never returns to a handler that drops the call again, as it did in an earlier run.
    async fn await_abandonment(self, open_for: Duration) -> JobError {
        self.context.await_drop(open_for).await;
        let message = format!(
            "an earlier run dropped the wait {:?} and went on without it, but this run waits for it; give it a new name",
            self.name
        );
        self.context.halt(JobError::for_good("step-abandoned", message))
    }

    /// Counts the call, and reserves its name until the second value is dropped. Branches that shared a name could swap
    /// waits in a later run.
    fn call(self, kind: String, may_swap: bool) -> Result<(WaitCall, Arc<()>), JobError> {
        let (name, within, open) = (self.name, within(), Arc::new(()));
        let (identity, mut run) = ((kind, name.to_owned(), within.last().cloned()), self.context.run());
        let rival = run.open.insert(identity.clone(), Arc::downgrade(&open));
        if may_swap || rival.is_some_and(|other| other.strong_count() > 0) {
            drop(run);
            let message = format!("two parallel branches wait under the name {name:?}; give each branch its own name");
            return Err(self.context.halt(JobError::for_good("step-name-clash", message)));
        }
        let count = *run.waits.entry(identity).and_modify(|count| *count += 1).or_insert(1);
        Ok((WaitCall { name: Some(name.into()), within, count }, open))
    }
}
