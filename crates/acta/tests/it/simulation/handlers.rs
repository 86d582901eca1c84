//! The simulated application: its jobs, and handlers that record each of their runs.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use acta::{Clock as _, Context, Job, JobError, JobId, Timestamp, Worker};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::process::Connection;
use super::world::{OTHER_QUEUE, QUEUE};

pub(super) const BATCH_SIZE: usize = 16;
const PACED_STEPS: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Act {
    /// It never looks for a request to stop.
    Work,
    Listen,
    SaveSteps,
    Sleep,
    HoldLimit,
    /// It waits for a signal that carries its number.
    AwaitSignal,
    /// It spawns two children, and waits for them.
    Spawn,
    /// Its steps take units of the queue's limit.
    Pace,
    Fail,
    Hang,
    Crash,
    /// It sends SIGTERM to its own worker, and hangs.
    Terminate,
}

impl Act {
    /// The healthy acts that need no setting.
    pub(super) const USUAL: [Self; 7] =
        [Self::Work, Self::Listen, Self::SaveSteps, Self::Sleep, Self::HoldLimit, Self::AwaitSignal, Self::Spawn];

    pub(super) fn is_healthy(self) -> bool {
        self == Self::Pace || Self::USUAL.contains(&self)
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Single {
    /// The order in which it was added. A schedule's jobs and children have 0.
    pub(super) number: u64,
    pub(super) tenant: u64,
    pub(super) act: Act,
    pub(super) seconds: u64,
}

impl Job for Single {
    const NAME: &'static str = "single";
    const QUEUE: &'static str = QUEUE;
}

#[derive(Serialize, Deserialize)]
pub(super) struct Batched(Single);

impl Job for Batched {
    const NAME: &'static str = "batched";
    const QUEUE: &'static str = QUEUE;
}

#[derive(Serialize, Deserialize)]
pub(super) struct Elsewhere(Single);

impl Job for Elsewhere {
    const NAME: &'static str = "elsewhere";
    const QUEUE: &'static str = OTHER_QUEUE;
}

/// One time that a job was handed to its handler.
pub(super) struct Run {
    pub(super) job: acta_core::Job,
    pub(super) task: Single,
    pub(super) process: Arc<Connection>,
    /// The index of the first run of its call.
    pub(super) call: usize,
    pub(super) started_at: Timestamp,
    pub(super) ended_at: Option<Timestamp>,
    /// The indexes of the runs that were in progress at its start.
    pub(super) beside: Vec<usize>,
}

#[derive(Default)]
pub(super) struct Journal {
    pub(super) runs: Vec<Run>,
    /// The jobs whose on-failure handler has begun, each with the time of that claim.
    pub(super) undone: Vec<(JobId, Timestamp)>,
    /// The jobs whose on-failure handler has ended.
    pub(super) reported: Vec<JobId>,
    /// When each step with a limit has run, with its job and the fence of that claim.
    pub(super) paced: Vec<(JobId, u64, Timestamp)>,
    pub(super) story: Vec<String>,
}

#[derive(Clone)]
pub(super) struct Application {
    pub(super) process: Arc<Connection>,
    pub(super) journal: Arc<Mutex<Journal>>,
}

/// Records the end of a call, however it ends.
struct Call<'a>(&'a Application, usize);

/// Keeps a process from being skipped as idle.
struct Busy(Arc<Connection>);

impl Busy {
    fn new(process: &Arc<Connection>) -> Self {
        process.condition().running_calls += 1;
        Self(Arc::clone(process))
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        if !self.0.condition.is_poisoned() {
            self.0.condition().running_calls -= 1;
            self.0.wake();
        }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        let Ok(mut journal) = self.0.journal.lock() else { return };
        for run in journal.runs[self.1..].iter_mut().take_while(|run| run.call == self.1) {
            run.ended_at = Some(self.0.process.clock.now());
        }
    }
}

impl Application {
    pub(super) fn handle_elsewhere(self, worker: Worker) -> Worker {
        worker.handle(move |task: Elsewhere, context| self.clone().call(vec![(task.0, context)]))
    }

    /// Some on-failure handlers hang at first, if they have a timeout.
    pub(super) fn handle(self, worker: Worker, reports_failures: bool, has_timeout: bool) -> Worker {
        let (for_one, for_many) = (self.clone(), self.clone());
        let worker = worker.handle(move |task: Single, context| for_one.clone().call(vec![(task, context)]));
        let worker = worker.handle_batch(BATCH_SIZE, Duration::from_secs(2), move |jobs: Vec<(Batched, Context)>| {
            let results = jobs.iter().map(|_| Ok(())).collect();
            let call = for_many.clone().call(jobs.into_iter().map(|(task, context)| (task.0, context)).collect());
            async { call.await.map(|()| results) }
        });
        if !reports_failures {
            return worker;
        }
        worker.on_failure(move |task: Single, context| {
            let (mut journal, id) = (self.journal.lock().unwrap(), context.failure().unwrap().id.clone());
            let hangs = has_timeout && task.tenant == 1 && context.attempt() == 1;
            journal.undone.push((id.clone(), context.job().standing.claimed_at.unwrap()));
            journal.reported.extend((!hangs).then_some(id));
            let busy = Busy::new(&self.process);
            async move {
                let _busy = busy;
                if hangs { std::future::pending().await } else { Ok::<_, JobError>(()) }
            }
        })
    }

    fn begin(&self, jobs: &[(Single, Context)]) -> Call<'_> {
        let (mut journal, started_at) = (self.journal.lock().unwrap(), self.process.clock.now());
        let call = journal.runs.len();
        for (task, context) in jobs {
            let beside = (0..journal.runs.len()).filter(|index| journal.runs[*index].ended_at.is_none()).collect();
            let (job, process) = (context.job().clone(), Arc::clone(&self.process));
            journal.story.push(format!("{started_at} {} runs {task:?}, fence {}", process.name, context.fence()));
            journal.runs.push(Run { job, task: *task, process, call, started_at, ended_at: None, beside });
        }
        Call(self, call)
    }

    async fn call(self, jobs: Vec<(Single, Context)>) -> Result<(), JobError> {
        self.process.unless_crashed().await;
        let (_call, _busy) = (self.begin(&jobs), Busy::new(&self.process));
        for (task, context) in &jobs {
            self.act(*task, context).await?;
        }
        Ok(())
    }

    async fn act(&self, task: Single, context: &Context) -> Result<(), JobError> {
        let work = sleep(Duration::from_secs(task.seconds));
        tokio::select! {
            biased;
            _ = context.cancelled(), if task.act == Act::Listen => return Err(JobError::system("it was told to stop")),
            () = work => {}
        }
        match task.act {
            Act::SaveSteps => {
                context.emit("begin").await?;
                let answer = async || {
                    for token in ["a", "b", "c"] {
                        context.emit(token).await?;
                        sleep(Duration::from_secs(1)).await;
                    }
                    Ok(1)
                };
                context.step("first", answer).await?;
                context.emit("end").await?;
                context.progress("half").await?;
            }
            Act::Sleep => {
                for name in ["a", "b", "c"] {
                    context.emit(name).await?;
                    context.named(name).sleep(Duration::from_secs(10)).await?;
                }
            }
            Act::AwaitSignal => {
                assert_eq!(context.named("go").wait_signal::<u64>("go", None).await?, Some(task.number));
            }
            Act::Spawn => {
                context.spawn("two", &[Single { number: 0, act: Act::Work, ..task }; 2]).await?;
                // The operator may have cancelled a child, which this handler can do without.
                assert_eq!(context.named("two").wait_for_children().await?.counts().total(), 2);
            }
            Act::Pace => {
                let call = async || {
                    let (mut journal, now) = (self.journal.lock().unwrap(), self.process.clock.now());
                    journal.story.push(format!("{now} {} runs a paced step of {task:?}", self.process.name));
                    journal.paced.push((context.id().clone(), context.fence(), now));
                    Ok(())
                };
                for _ in 0..PACED_STEPS {
                    context.prepare_step("call").limit("api").run(call).await?;
                }
            }
            Act::HoldLimit if context.fence() <= 8 => return Err(context.hold_limit(Duration::from_secs(3)).await),
            Act::Fail => return Err(JobError::system("it is bad")),
            Act::Crash => _ = self.process.condition().crashed_by.get_or_insert(task.number),
            Act::Terminate => self.process.terminate(),
            Act::Work | Act::Listen | Act::HoldLimit | Act::Hang => {}
        }
        if !task.act.is_healthy() {
            std::future::pending::<()>().await;
        }
        Ok(())
    }
}
