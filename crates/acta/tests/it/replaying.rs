//! A later run of a handler takes the path that the first one took.

mod branches;
mod corrections;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use acta::ops::{JobAction, Restart};
use acta::testing::TestLedger;
use acta::{Backoff, Context, Job, JobError, JobId, State, Worker};
use acta_core::Item;
use acta_core::model::LinkStatus;
use serde::{Deserialize, Serialize};

const HOUR: Duration = Duration::from_hours(1);

#[derive(Serialize, Deserialize)]
struct Order;

impl Job for Order {
    const NAME: &'static str = "order";
    const QUEUE: &'static str = "plain/orders";
}

/// A child that fails in its first run if it is told to.
#[derive(Serialize, Deserialize)]
struct Copy(bool);

impl Job for Copy {
    const NAME: &'static str = "copy";
    const QUEUE: &'static str = "plain/orders";
}

/// What the steps have really done.
#[derive(Clone, Default)]
struct Effects(Arc<Mutex<Vec<String>>>);

impl Effects {
    /// Records an effect, and returns how often it has happened now.
    fn add(&self, effect: &str) -> usize {
        let mut all = self.0.lock().unwrap();
        all.push(effect.into());
        all.iter().filter(|earlier| *earlier == effect).count()
    }

    /// A step that fails the first `failures` times.
    async fn step(&self, context: &Context, name: &str, failures: usize) -> Result<usize, JobError> {
        context.step(name, async || self.try_to(name, failures)).await
    }

    fn try_to(&self, effect: &str, failures: usize) -> Result<usize, JobError> {
        let count = self.add(effect);
        if count > failures { Ok(count) } else { Err(JobError::system(format!("{effect} failed")).with_code("down")) }
    }
}

struct Trial {
    test: TestLedger,
    worker: Worker,
    effects: Effects,
    id: JobId,
}

impl Trial {
    async fn of<T, F>(handler: impl Fn(Context, Effects) -> F + Send + Sync + 'static) -> Self
    where
        T: Serialize + Send + 'static,
        F: Future<Output = Result<T, JobError>> + Send + 'static,
    {
        let (test, effects) = (TestLedger::new(), Effects::default());
        let of_handler = effects.clone();
        let worker = Worker::new(test.ledger(), Order::QUEUE)
            .handle(move |_: Order, context| handler(context, of_handler.clone()))
            .handle(async |Copy(fails), context: Context| {
                if fails && context.fence() == 1 { Err(JobError::business("full", "the disk is full")) } else { Ok(()) }
            });
        let id = test.ledger().enqueue(&Order).await.unwrap().id;
        Self { test, worker, effects, id }
    }

    async fn finish(&self) -> Item {
        self.test.finish(&[&self.worker], &self.id).await.unwrap()
    }

    async fn output(&self) -> String {
        let item = self.finish().await;
        assert_eq!(item.state, Some(State::Succeeded), "{:?}", item.exception);
        item.output.map_or_default(|output| output.to_string())
    }

    /// The code and the message of a job that has failed in its first attempt.
    async fn failure(&self) -> String {
        let item = self.finish().await;
        assert_eq!((item.state, item.attempts), (Some(State::Failed), 1));
        let exception = item.exception.unwrap();
        format!("{}: {}", exception.code.unwrap_or_default(), exception.message)
    }

    async fn restart(&self, restart: Restart) {
        self.test.ledger().jobs().apply(&self.id, JobAction::restart(restart)).await.unwrap();
    }

    fn effects(&self) -> String {
        self.effects.0.lock().unwrap().join(" ")
    }
}

#[tokio::test]
async fn a_caught_failure_is_the_same_in_later_runs() {
    let trial = Trial::of(async |context: Context, effects: Effects| {
        let error = effects.step(&context, "card", 1).await.unwrap_err();
        effects.step(&context, "invoice", 0).await?;
        context.named("due").sleep(HOUR).await?;
        Ok((error.code().map(String::from), error.message().map(String::from)))
    })
    .await;
    assert_eq!((trial.output().await, trial.effects()), (r#"["down","card failed"]"#.into(), "card invoice".into()));
}

#[tokio::test]
async fn a_saved_failure_that_ends_a_run_fails_the_job_until_its_step_is_run_again() {
    let trial = Trial::of(async |context: Context, effects: Effects| {
        effects.step(&context, "reserve", 0).await?;
        if let Err(error) = effects.step(&context, "card", 1).await {
            effects.step(&context, "undo", 0).await?;
            return Err(error);
        }
        Ok(())
    })
    .await;
    assert!(trial.failure().await.contains("`max_attempts`"));
    assert_eq!(trial.finish().await.exception.unwrap().step.as_deref(), Some("card"));
    let (jobs, restart) = (trial.test.ledger().jobs(), Restart::default().from_step("card"));
    assert_eq!(jobs.plan_restart(&trial.id, &restart).await.unwrap().repeats, ["card", "undo"]);
    jobs.apply(&trial.id, JobAction::restart(restart)).await.unwrap();
    assert_eq!((trial.output().await, trial.effects()), (String::new(), "reserve card undo card".into()));
}

#[tokio::test]
async fn a_failure_that_is_not_caught_is_retried_while_other_branches_go_on() {
    let trial = Trial::of(async |context: Context, effects: Effects| {
        let other = async { Ok(effects.step(&context, "pack", 0).await? + effects.step(&context, "label", 0).await?) };
        tokio::try_join!(other, effects.step(&context, "card", 2))
    })
    .await;
    assert_eq!(trial.output().await, "[2,3]");
}

#[tokio::test]
async fn a_held_limit_runs_the_refused_step_again() {
    let trial = Trial::of(async |context: Context, effects: Effects| match effects.step(&context, "call", 1).await {
        Err(_) => Err(context.hold_limit(HOUR).await),
        done => done,
    })
    .await;
    assert_eq!(trial.output().await, "2");
}

#[tokio::test]
async fn each_call_of_a_name_is_a_new_step_or_spawn_also_inside_other_steps() {
    let trial = Trial::of(async |context: Context, effects: Effects| {
        let mut paid = Vec::new();
        for _ in 0..2 {
            paid.push(context.step("order", async || effects.step(&context, "pay", 0).await).await?);
            paid.push(effects.step(&context, "pay", 0).await?);
            context.spawn("copy", [&Copy(false)]).await?;
            context.named("pause").sleep(HOUR).await?;
        }
        Ok((paid, context.named("all").wait_for_children().await?.counts().total()))
    })
    .await;
    assert_eq!(trial.output().await, "[[1,2,3,4],2]");
}

#[tokio::test]
async fn branches_that_could_swap_the_results_of_a_name_fail_the_job() {
    let trial = Trial::of(async |context: Context, effects: Effects| {
        let pay = async |who: &str| {
            context.named(who).wait_signal::<()>(who, None).await?;
            context.step("pay", async || Ok(effects.add(who))).await
        };
        tokio::try_join!(pay("a"), pay("b"))
    })
    .await;
    for who in ["b", "a"] {
        trial.test.ledger().signal(&trial.id, who, &()).await.unwrap();
        trial.test.run(&trial.worker).await.unwrap();
    }
    assert!(trial.failure().await.starts_with("step-name-clash"));
    assert_eq!(trial.effects(), "b");
}

#[tokio::test(start_paused = true)]
async fn the_loser_of_a_race_loses_again() {
    let trial = Trial::of(async |context: Context, effects: Effects| {
        let slow = async || {
            tokio::time::sleep(Duration::from_secs(if effects.add("slow") == 1 { 60 } else { 0 })).await;
            Ok(())
        };
        let timed_out = tokio::time::timeout(Duration::from_secs(1), context.step("slow", slow)).await.is_err();
        let has_slept = tokio::select! {
            biased;
            slept = context.named("patience").sleep(HOUR) => slept.map(|()| true)?,
            done = effects.step(&context, "quick", 0) => done.map(|_| false)?,
        };
        context.named("later").sleep(2 * HOUR).await?;
        Ok([timed_out, has_slept])
    })
    .await;
    assert_eq!((trial.output().await, trial.effects()), ("[true,false]".into(), "slow quick".into()));
}

#[tokio::test]
async fn no_step_follows_a_cancel() {
    let ledger = Arc::new(std::sync::OnceLock::<acta::Ledger>::new());
    let of_handler = Arc::clone(&ledger);
    let trial = Trial::of(move |context: Context, effects: Effects| {
        let jobs = of_handler.get().unwrap().jobs();
        async move {
            let _ = context.step("first", async || Ok(jobs.cancel(context.id()).await?.cancel_requested)).await;
            let _ = effects.step(&context, "charge", 0).await;
            Ok(())
        }
    })
    .await;
    ledger.set(trial.test.ledger().clone()).unwrap();
    assert_eq!((trial.finish().await.state, trial.effects()), (Some(State::Cancelled), String::new()));
}

#[tokio::test]
async fn a_failed_child_fails_a_parent_that_has_not_looked() {
    for looks in [false, true] {
        let trial = Trial::of(move |context: Context, _| async move {
            context.spawn("copies", &[Copy(false), Copy(true)]).await?;
            let children = context.named("all").wait_for_children().await?;
            context.step("report", async || Ok(looks.then(|| children.counts().failed))).await?;
            context.named("later").sleep(HOUR).await
        })
        .await;
        if looks {
            assert_eq!(trial.output().await, "");
        } else {
            let failure = trial.failure().await;
            assert!(
                failure.starts_with("child-failed: the child ") && failure.contains("the disk is full"),
                "{failure}"
            );
        }
    }
}

#[tokio::test]
async fn a_failed_child_counts_although_later_runs_skip_its_wait() {
    let trial = Trial::of(async |context: Context, _| {
        let copy = async || {
            context.spawn("copies", &[Copy(true)]).await?;
            context.named("all").wait_for_children().await.map(drop)
        };
        context.step("copy", copy).await?;
        context.named("later").sleep(HOUR).await
    })
    .await;
    assert!(trial.failure().await.starts_with("child-failed"));
}

#[tokio::test]
async fn a_wait_sees_the_same_children_after_one_is_restarted() {
    let trial = Trial::of(async |context: Context, effects: Effects| {
        context.spawn("copies", &[Copy(false), Copy(true), Copy(false)]).await?;
        let children = context.named("all").wait_for_children().await?;
        let failed = children.results().with_status(LinkStatus::Failed).collect().await?;
        let copied = children.results().with_status(LinkStatus::Succeeded).collect().await?;
        effects.step(&context, if children.counts().failed > 0 { "refund" } else { "bill" }, 0).await?;
        context.named("later").sleep(HOUR).await?;
        let now = context.named("again").wait_for_children().await?.counts().succeeded;
        let messages: Vec<_> = failed.into_iter().map(|child| child.exception.map(|cause| cause.message)).collect();
        Ok((messages, copied.len(), now))
    })
    .await;
    trial.test.run_all(&[&trial.worker]).await.unwrap();
    let jobs = trial.test.ledger().jobs();
    jobs.restart(&jobs.children(&trial.id).collect().await.unwrap()[1].id).await.unwrap();
    assert_eq!((trial.output().await, trial.effects()), (r#"[["the disk is full"],2,3]"#.into(), "refund".into()));
}

#[tokio::test]
async fn a_retry_shows_the_new_outcomes_to_a_parent_that_has_saved_nothing_since() {
    let trial = Trial::of(async |context: Context, _| {
        context.spawn("copies", &[Copy(true)]).await?;
        let children = context.named("all").wait_for_children().await?;
        let merge = async || if children.counts().failed > 0 { Err(JobError::business("gap", "a gap")) } else { Ok(1) };
        context.step("merge", merge).await
    })
    .await;
    assert_eq!(trial.failure().await, "gap: a gap");
    assert_eq!(trial.test.ledger().jobs().retry(&trial.id).await.unwrap().changed, 2);
    assert_eq!(trial.output().await, "1");
}

#[tokio::test]
async fn a_parent_that_has_gone_on_without_a_child_needs_a_choice() {
    let choices =
        [(Restart::default().from_step("all"), "merge merge"), (Restart::default().keeping_steps(true), "merge")];
    for (choice, expected) in choices {
        let trial = Trial::of(async |context: Context, effects: Effects| {
            context.spawn("copies", &[Copy(true)]).await?;
            context.named("all").wait_for_children().await?;
            effects.step(&context, "merge", 0).await.map(drop)
        })
        .await;
        assert!(trial.failure().await.starts_with("child-failed"));
        let retried = trial.test.ledger().jobs().retry(&trial.id).await.unwrap();
        assert_eq!((retried.changed, retried.refused), (1, 1));
        assert!(retried.refusals[0].1.to_string().contains(r#"--from-step "all""#), "{:?}", retried.refusals);
        trial.restart(Restart::default()).await;
        assert!(trial.failure().await.contains(r#"--from-step "all""#));
        trial.restart(choice).await;
        assert_eq!((trial.output().await, trial.effects()), (String::new(), expected.into()));
    }
}

#[tokio::test]
async fn a_replay_reports_no_progress() {
    let trial = Trial::of(async |context: Context, effects: Effects| {
        for turn in 0..3 {
            context.progress(turn.to_string()).await?;
            context.named("pause").sleep(HOUR).await?;
            if context.fence() == 3 && effects.add("stop") == 1 {
                return Err(JobError::business("stop", "in the replay"));
            }
        }
        Ok(())
    })
    .await;
    trial.failure().await;
    assert_eq!(trial.test.ledger().jobs().get(&trial.id).await.unwrap().job.detail.progress.as_deref(), Some("1"));
}

#[tokio::test]
async fn signals_that_have_arrived_are_taken_in_one_run() {
    let trial = Trial::of(async |context: Context, _| {
        let mut sum = 0;
        while let Some(number) = context.named("next").wait_signal::<u32>("add", Some(context.now())).await? {
            sum += number;
        }
        Ok((sum, context.fence()))
    })
    .await;
    for number in 1..=100 {
        trial.test.ledger().signal(&trial.id, "add", &number).await.unwrap();
    }
    assert_eq!(trial.output().await, "[5050,1]");
}

#[tokio::test]
async fn a_step_retries_by_itself_across_runs_and_no_more_often_than_it_may() {
    for (failures, tries) in [(3, "llm llm llm llm"), (9, "llm llm llm llm llm")] {
        let trial = Trial::of(move |context: Context, effects: Effects| async move {
            let backoff = Backoff::doubling(Duration::from_millis(1_500), HOUR);
            let step = context.prepare_step("llm").max_attempts(5).backoff(backoff);
            step.run(async || effects.try_to("llm", failures)).await?;
            Ok((context.fence(), context.attempt()))
        })
        .await;
        let ending = if failures < 5 { trial.output().await } else { trial.failure().await };
        assert_eq!((&*ending, &*trial.effects()), (if failures < 5 { "[3,1]" } else { "down: llm failed" }, tries));
    }
}

#[tokio::test(start_paused = true)]
async fn a_try_that_is_too_slow_is_repeated_and_a_business_exception_is_not() {
    let trial = Trial::of(async |context: Context, effects: Effects| {
        let work = async || {
            effects.step(&context, "inner", 0).await?;
            tokio::time::sleep(Duration::from_secs(if effects.add("outer") == 1 { 60 } else { 0 })).await;
            Err::<(), _>(JobError::business("refused", "no"))
        };
        context.prepare_step("outer").max_attempts(9).timeout(Duration::from_secs(1)).run(work).await
    })
    .await;
    assert_eq!((trial.failure().await, trial.effects()), ("refused: no".into(), "inner outer outer".into()));
}

#[tokio::test]
async fn a_job_whose_steps_each_fail_once_has_enough_attempts() {
    let trial = Trial::of(async |context: Context, effects: Effects| {
        for turn in 0..32 {
            effects.step(&context, &format!("step-{turn}"), 1).await?;
        }
        Ok(())
    })
    .await;
    let start = trial.test.now();
    trial.output().await;
    assert!(trial.test.now().since_ms(start) < 70_000, "each back-off is the first");
}
