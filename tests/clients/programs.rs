//! Runs the programs of `program_generator.py`, as `programs.py` does.

use std::io::Write as _;
use std::path::Path;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use acta::{Backoff, Context, Job, JobError};
use serde::{Deserialize, Serialize};

use crate::Square;

#[derive(Serialize, Deserialize)]
pub(crate) struct Program {
    program: Vec<Operation>,
    stop: Option<Stop>,
}

impl Job for Program {
    const NAME: &'static str = "program";
    const QUEUE: &'static str = "plain/q";
}

#[derive(Serialize, Deserialize)]
struct Stop {
    at: String,
    how: String,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "lowercase")]
enum Operation {
    Step(Step),
    Try { body: Vec<Operation>, fallback: Vec<Operation>, rethrow: bool },
    Loop { times: u32, body: Vec<Operation> },
    If { then: Vec<Operation>, r#else: Vec<Operation> },
    Parallel { left: Vec<Operation>, right: Vec<Operation> },
    Sleep { name: String, ms: u64 },
    Signal { name: String, signal: String, ms: u64 },
    Spawn { name: String, numbers: Vec<i64> },
    Children { name: String, look: bool },
    Report,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Step {
    name: String,
    outcomes: Vec<String>,
    body: Vec<Operation>,
    tries: Option<u32>,
    #[serde(default)]
    backoff_ms: u64,
}

type Trace = Vec<String>;
type Boxed<'a, T> = Pin<Box<dyn Future<Output = Result<T, JobError>> + Send + 'a>>;

const DECLINED: &str = "declined";

struct Run {
    context: Context,
    key: String,
    stop: Option<Stop>,
    is_dead: AtomicBool,
}

pub(crate) async fn program(Program { program, stop }: Program, context: Context) -> Result<Trace, JobError> {
    let key = context.job().identity.key.as_ref().map_or_default(ToString::to_string);
    let run = Run { context, key, stop, is_dead: AtomicBool::new(false) };
    run.record("run")?;
    run.branch(&program, "p".into()).await
}

impl Run {
    fn record(&self, event: &str) -> std::io::Result<()> {
        let mut events = std::fs::File::options().create(true).append(true).open(format!("{}.events", self.key))?;
        events.write_all(format!("{event}\n").as_bytes())
    }

    fn count(&self, event: &str) -> std::io::Result<usize> {
        Ok(std::fs::read_to_string(format!("{}.events", self.key))?.lines().filter(|line| *line == event).count())
    }

    /// Stops the job if this is its first time at the point that the payload names.
    async fn reach(&self, place: &str, moment: &str) -> Result<(), JobError> {
        let point = format!("{place}:{moment}");
        if !self.is_dead.load(Ordering::Relaxed) {
            self.record(&format!("at {point}"))?;
            let Some(stop) = self.stop.as_ref().filter(|stop| stop.at == point) else { return Ok(()) };
            if self.count("stopped")? > 0 {
                return Ok(());
            }
            self.record("stopped")?;
            if stop.how == "fail" {
                return Err(JobError::system("interrupted"));
            }
            self.is_dead.store(stop.how != "pause", Ordering::Relaxed);
            std::fs::write(format!("{} {} {} stopped", self.key, self.context.id(), self.context.fence()), "")?;
        }
        while !Path::new(&format!("{}.go", self.key)).exists() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        if self.is_dead.load(Ordering::Relaxed) { Err(JobError::system("this run has lost its job")) } else { Ok(()) }
    }

    /// A block with a trace of its own.
    async fn branch(&self, operations: &[Operation], place: String) -> Result<Trace, JobError> {
        let mut trace = Trace::new();
        self.block(operations, place, &mut trace).await?;
        Ok(trace)
    }

    fn block<'a>(&'a self, operations: &'a [Operation], place: String, trace: &'a mut Trace) -> Boxed<'a, ()> {
        Box::pin(async move {
            for (index, operation) in operations.iter().enumerate() {
                let here = format!("{place}.{index}");
                self.reach(&here, "before").await?;
                self.perform(operation, &here, trace).await?;
                self.reach(&here, "after").await?;
            }
            Ok(())
        })
    }

    fn work<'a>(&'a self, step: &'a Step, here: &'a str) -> Boxed<'a, Trace> {
        Box::pin(async move {
            self.reach(here, "inside").await?;
            let mut trace = self.branch(&step.body, here.into()).await?;
            self.reach(here, "effect").await?;
            self.record(&format!("effect {here}"))?;
            let nth = self.count(&format!("effect {here}"))?;
            let message = format!("declined {here}@{nth}");
            match step.outcomes.get(nth - 1).map(String::as_str) {
                Some("system") => return Err(JobError::system(message).with_code(DECLINED)),
                Some("business") => return Err(JobError::business(DECLINED, message)),
                _ => self.reach(here, "unsaved").await?,
            }
            trace.push(format!("{here}@{nth}"));
            Ok(trace)
        })
    }

    async fn step(&self, step: &Step, here: &str) -> Result<Trace, JobError> {
        let work = || self.work(step, here);
        let Some(tries) = step.tries else { return self.context.step(&step.name, work).await };
        let delay = Duration::from_millis(step.backoff_ms);
        self.context
            .prepare_step(&step.name)
            .max_attempts(tries)
            .backoff(Backoff::doubling(delay, delay))
            .run(work)
            .await
    }

    async fn perform(&self, operation: &Operation, here: &str, trace: &mut Trace) -> Result<(), JobError> {
        let context = &self.context;
        match operation {
            Operation::Step(step) => trace.extend(self.step(step, here).await?),
            Operation::Try { body, fallback, rethrow } => match self.block(body, here.into(), trace).await {
                Err(error) if error.code() == Some(DECLINED) => {
                    let kind = if error.is_business() { "business" } else { "system" };
                    trace.push(format!("{kind} {}", error.message().unwrap_or_default()));
                    self.block(fallback, format!("{here}c"), trace).await?;
                    if *rethrow {
                        return Err(error);
                    }
                }
                other => other?,
            },
            Operation::Loop { times, body } => {
                for turn in 0..*times {
                    self.block(body, format!("{here}t{turn}"), trace).await?;
                }
            }
            Operation::If { then, r#else } => {
                let is_first = trace.last().is_some_and(|entry| entry.ends_with("@1"));
                let (side, operations) = if is_first { ("then", then) } else { ("else", r#else) };
                self.block(operations, format!("{here}{side}"), trace).await?;
            }
            Operation::Parallel { left, right } => {
                let left = self.branch(left, format!("{here}left"));
                let right = self.branch(right, format!("{here}right"));
                let (left, right) = tokio::try_join!(left, right)?;
                trace.extend(left.into_iter().chain(right));
            }
            Operation::Sleep { name, ms } => context.named(name).sleep(Duration::from_millis(*ms)).await?,
            Operation::Signal { name, signal, ms } => {
                let deadline = context.after(Duration::from_millis(*ms));
                let value = context.named(name).wait_signal::<u64>(signal, Some(deadline)).await?;
                trace.push(format!("{signal}@{}", value.unwrap_or(0)));
            }
            Operation::Spawn { name, numbers } => {
                let squares: Vec<_> = numbers.iter().copied().map(Square).collect();
                context.spawn(name, &squares).await?;
            }
            Operation::Children { name, look } => {
                let children = context.named(name).wait_for_children().await?;
                if *look {
                    trace.push(format!("failed@{}", children.counts().failed));
                }
            }
            Operation::Report => context.progress(here).await?,
        }
        Ok(())
    }
}
