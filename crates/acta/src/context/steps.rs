//! Saved steps, and patches.

use std::pin::pin;
use std::time::Duration;

use acta_core::model::steps::CallId;
use acta_core::rules::waits::WaitQuestion;
use acta_core::{Backoff, Error};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::call::{OpenName, StepOptions};
use super::polls::Branch;
use super::values::{check_name, encode};
use super::{Context, polls};
use crate::JobError;

/// A step with options. See [`Context::prepare_step`].
#[derive(Clone, Copy, Debug)]
#[must_use = "nothing runs before `run` is called"]
pub struct Step<'c> {
    pub(super) context: &'c Context,
    pub(super) name: &'c str,
    pub(super) options: StepOptions,
    pub(super) limit: Option<&'c str>,
}

/// An async function of a connection. Unlike `AsyncFnOnce`, it names its future. Without that, the compiler cannot prove
/// that a handler is `Send` if its connection has a lifetime, as a transaction of tokio-postgres does.
#[allow(unreachable_pub, reason = "it is in a public signature only with the feature of a driver")]
pub trait StepWork<C, T> {
    /// The function's future.
    type Future: Future<Output = Result<T, JobError>>;

    /// Calls the function.
    fn start(self, connection: C) -> Self::Future;
}

impl<C, T, F: Future<Output = Result<T, JobError>>, W: FnOnce(C) -> F> StepWork<C, T> for W {
    type Future = F;

    fn start(self, connection: C) -> F {
        self(connection)
    }
}

/// # Steps
impl Context {
    /// Runs `work` and saves its result in the ledger. Later runs of the handler get the saved result.
    ///
    /// Each call is a new step, also in a loop, but parallel branches need different names. A name has 1 to 200 bytes,
    /// and does not start with `wait:`, `sleep:` or `acta.`. If the process dies before the result is saved, `work` runs
    /// again.
    ///
    /// An error that the handler returns fails the attempt, and the retry runs the step again. If the handler instead
    /// begins another step or a wait, the error is saved, and later runs get it too. A step that the handler drops
    /// before it goes on never returns in later runs, and one that has lost a race against a timer loses it again.
    ///
    /// A rollback around the step does not undo its saving. So begin and commit a transaction inside `work`, or use
    /// `step_in`.
    pub async fn step<T, W>(&self, name: &str, work: W) -> Result<T, JobError>
    where
        T: Serialize + DeserializeOwned,
        W: AsyncFnOnce() -> Result<T, JobError>,
    {
        self.prepare_step(name).perform(once(work)).await
    }

    /// Returns a builder for a step that has retries, a timeout or a limit.
    pub fn prepare_step<'c>(&'c self, name: &'c str) -> Step<'c> {
        Step { context: self, name, options: StepOptions::default(), limit: None }
    }

    /// Tells new jobs from old ones after a change to the handler, and remembers the answer.
    ///
    /// Returns false for a job whose earlier runs passed this point before the call was added. Keep the old code for
    /// such jobs until [`Jobs::count_patch`](crate::ops::Jobs::count_patch) finds none.
    pub async fn patched(&self, name: &str) -> Result<bool, JobError> {
        polls::own(pin!(self.decide_patch(name))).await
    }

    async fn decide_patch(&self, name: &str) -> Result<bool, JobError> {
        let _busy = self.operation();
        self.check_not_rolled_back(None).await?;
        self.flush().await?;
        if let Some(answer) = self.ask_patch(name, false).await? {
            return Ok(answer);
        }
        self.let_branches_run(1).await;
        Ok(self.ask_patch(name, true).await? == Some(true))
    }

    async fn ask_patch(&self, name: &str, last: bool) -> Result<Option<bool>, JobError> {
        let ahead = {
            let (saved, run) = (self.saved().await?, self.run());
            saved.keys().filter(|step| !run.reached.contains(*step)).cloned().collect()
        };
        Ok(Box::pin(self.ask(WaitQuestion::Patch { name: name.into(), ahead, last })).await?.patched)
    }
}

impl<'c> Step<'c> {
    /// Calls the function up to this many times, without using the job's attempts. A business exception is not retried.
    /// If the handler returns the last try's error, the job fails for good.
    pub fn max_attempts(mut self, max_attempts: u32) -> Self {
        self.options.max_attempts = Some(max_attempts);
        self
    }

    /// The delays between the tries, unless an error [has its own](JobError::retry_after). The default is that of a job.
    /// A delay of more than two seconds frees the worker, like a sleep.
    pub fn backoff(mut self, backoff: Backoff) -> Self {
        self.options.backoff = Some(backoff);
        self
    }

    /// Drops a try that takes longer, and fails it with the code `step-timeout`.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.options.timeout = Some(timeout);
        self
    }

    /// Takes a unit from the rate and the windows of the queue's limit with this name, before each try. A wait of more
    /// than two seconds frees the worker, like a sleep. If there is no such limit, the job fails with the code `step-limit`.
    pub fn limit(self, name: &'c str) -> Self {
        Self { limit: Some(name), ..self }
    }

    /// How many units of its [limit](Step::limit) each try takes, in place of one.
    pub fn cost(mut self, units: u32) -> Self {
        self.options.cost = Some(units);
        self
    }

    /// Like [`Context::step`]. Each try calls a clone of `work`.
    pub async fn run<T, W>(self, work: W) -> Result<T, JobError>
    where
        T: Serialize + DeserializeOwned,
        W: AsyncFnOnce() -> Result<T, JobError> + Clone,
    {
        self.perform(move || work.clone()).await
    }

    async fn perform<T, W>(self, mut next_work: impl FnMut() -> W) -> Result<T, JobError>
    where
        T: Serialize + DeserializeOwned,
        W: AsyncFnOnce() -> Result<T, JobError>,
    {
        let next_work = move || {
            let work = next_work()();
            move |(): &mut ()| work
        };
        let mut nothing = ();
        let branch = Branch::of(&self);
        polls::operate(pin!(self.perform_with(&mut nothing, next_work, branch))).await
    }

    /// Runs a plain step, whose function gets `argument`.
    pub(super) async fn perform_with<A, T: Serialize + DeserializeOwned, W: for<'a> StepWork<&'a mut A, T>>(
        self,
        argument: &mut A,
        mut next_work: impl FnMut() -> W,
        branch: Branch,
    ) -> Result<T, JobError> {
        let mut call = Box::pin(self.open(branch)).await?.call(self.options);
        if let Some(saved) = Box::pin(call.replay()).await? {
            return call.decode(&saved);
        }
        Box::pin(call.begin()).await?;
        let outcome = loop {
            if let Some(limit) = self.limit {
                Box::pin(call.take_units(limit)).await?;
            }
            let error = match call.run(next_work().start(argument)).await {
                Ok((result, ran)) => {
                    let value = encode(&call.title(), &result);
                    break Box::pin(call.save(value, ran)).await.map(|()| result);
                }
                Err(error) => error,
            };
            if let Err(error) = Box::pin(call.retry_after(error)).await {
                break Err(error);
            }
        };
        call.keep_place().await;
        outcome
    }

    pub(super) async fn open(self, branch: Branch) -> Result<OpenName<'c>, JobError> {
        let Self { context, name, options, limit } = self;
        check_name(name)?;
        if options.max_attempts == Some(0) || (options.max_attempts.is_none() && options.backoff.is_some()) {
            return Err(
                Error::invalid("step", name, "needs a max_attempts of at least 1 in order to be retried").into()
            );
        }
        if options.cost.is_some() && limit.is_none() {
            return Err(Error::invalid("step", name, "has a cost, but no limit to take it from").into());
        }
        context.open(CallId { is_spawn: false, name, number: 1 }, (!options.is_blocking).then_some(branch)).await
    }
}

/// Supplies the function of a step without retries.
pub(super) fn once<W>(work: W) -> impl FnMut() -> W {
    let mut work = Some(work);
    move || work.take().unwrap_or_else(|| unreachable!("a step without max_attempts has one try"))
}
