//! Handlers that change between the runs of a job, or wait in parallel branches.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use acta::ops::{Action, JobQuery};
use acta::testing::TestLedger;
use acta::{Context, Job, JobError, JobId, State, Timestamp, Worker};
use acta_core::interface::{Claim, ClaimOutcome, Claimant, JobUpdate, Outcome};
use acta_core::{Json, Label, Random as _, Seeded, StoreExt as _};
use futures_util::future::{BoxFuture, FutureExt as _, try_join_all};
use serde::{Deserialize, Serialize};

use Op::{Children, Computed, Inside, Parallel, Patch, Signal, Sleep, Spawn, Step};

#[derive(Serialize, Deserialize)]
struct Script;

impl Job for Script {
    const NAME: &'static str = "script";
    const QUEUE: &'static str = "plain/scripts";
}

#[derive(Serialize, Deserialize)]
struct Child;

impl Job for Child {
    const NAME: &'static str = "child";
    const QUEUE: &'static str = "plain/children";
}

/// A line of a handler.
#[derive(Clone, Debug)]
enum Op {
    Step(&'static str),
    Sleep(&'static str, u64),
    /// A sleep until the next multiple of these seconds.
    Computed(&'static str, i64),
    Signal(&'static str, &'static str, Option<u64>),
    Spawn(&'static str),
    Children(&'static str),
    Patch(&'static str),
    Inside(&'static str, Vec<Op>),
    Parallel(Vec<Vec<Op>>),
}

/// The seconds at which a line was first reached and first passed, and what it has returned in each run.
#[derive(Clone, Debug, Default)]
struct Seen {
    reached: i64,
    passed: Option<i64>,
    values: Vec<Option<u64>>,
}

#[derive(Default)]
struct Shared {
    start: Timestamp,
    code: Mutex<Vec<Op>>,
    seen: Mutex<BTreeMap<&'static str, Seen>>,
}

fn run(ops: Vec<Op>, context: Context, shared: Arc<Shared>) -> BoxFuture<'static, Result<(), JobError>> {
    async move {
        for op in ops {
            let (Step(label)
            | Sleep(label, _)
            | Computed(label, _)
            | Signal(label, ..)
            | Spawn(label)
            | Children(label)
            | Patch(label)
            | Inside(label, _)) = op
            else {
                let Parallel(branches) = op else { unreachable!() };
                try_join_all(branches.into_iter().map(|ops| run(ops, context.clone(), Arc::clone(&shared)))).await?;
                continue;
            };
            let second = || context.now().since_ms(shared.start) / 1000;
            shared.seen.lock().unwrap().entry(label).or_insert(Seen { reached: second(), ..Seen::default() });
            let value = run_one(op, &context, &shared).await?;
            let mut seen = shared.seen.lock().unwrap();
            let seen = seen.get_mut(label).unwrap();
            seen.passed.get_or_insert(second());
            seen.values.push(value);
        }
        Ok(())
    }
    .boxed()
}

async fn run_one(op: Op, context: &Context, shared: &Arc<Shared>) -> Result<Option<u64>, JobError> {
    let seconds = Duration::from_secs;
    match op {
        Step(name) => {
            // A longer name makes a slower step.
            let work = async move || {
                for _ in 0..name.len() * 3 {
                    tokio::task::yield_now().await;
                }
                Ok(())
            };
            context.step(name, work).await?;
        }
        Sleep(name, length) => context.named(name).sleep(seconds(length)).await?,
        Computed(name, period) => {
            let left = period - context.now().since_ms(shared.start) / 1000 % period;
            context.named(name).sleep(seconds(left.cast_unsigned())).await?;
        }
        Signal(label, signal, timeout) => {
            let until = timeout.map(|timeout| context.after(seconds(timeout)));
            return context.named(label).wait_signal(signal, until).await;
        }
        Spawn(name) => drop(context.spawn(name, [&Child]).await?),
        Children(name) => return Ok(Some(context.named(name).wait_for_children().await?.counts().total())),
        Patch(name) => return Ok(Some(context.patched(name).await?.into())),
        Inside(name, ops) => {
            let inner = run(ops, context.clone(), Arc::clone(shared));
            context.step(name, async move || inner.await).await?;
        }
        Parallel(_) => unreachable!(),
    }
    Ok(None)
}

struct Trial {
    test: TestLedger,
    worker: Worker,
    shared: Arc<Shared>,
    id: JobId,
}

impl Trial {
    async fn enqueue(code: Vec<Op>) -> Self {
        let test = TestLedger::new();
        let shared = Arc::new(Shared { start: test.now(), code: Mutex::new(code), ..Shared::default() });
        let of_handler = Arc::clone(&shared);
        let worker = Worker::new(test.ledger(), Script::QUEUE).handle(move |_: Script, context| {
            let code = of_handler.code.lock().unwrap().clone();
            run(code, context, Arc::clone(&of_handler))
        });
        let id = test.ledger().enqueue(&Script).await.unwrap().id;
        Self { test, worker, shared, id }
    }

    async fn start(code: Vec<Op>) -> Self {
        let trial = Self::enqueue(code).await;
        trial.skip(0).await;
        trial
    }

    fn deploy(&self, code: Vec<Op>) {
        *self.shared.code.lock().unwrap() = code;
    }

    async fn skip(&self, seconds: u64) {
        self.test.skip(&[&self.worker], Duration::from_secs(seconds)).await.unwrap();
    }

    async fn signal(&self, name: &str, value: u64) {
        self.test.ledger().signal(&self.id, name, &value).await.unwrap();
        self.skip(0).await;
    }

    async fn finish(&self) {
        let item = self.test.finish(&[&self.worker], &self.id).await.unwrap();
        assert_eq!(item.state, Some(State::Succeeded), "{:?}", item.exception);
    }

    fn passed<const N: usize>(&self, labels: [&str; N]) -> [Option<i64>; N] {
        labels.map(|label| self.shared.seen.lock().unwrap().get(label)?.passed)
    }

    fn value(&self, label: &str) -> Option<u64> {
        *self.shared.seen.lock().unwrap()[label].values.last().unwrap()
    }

    /// Runs the job as a release without notes would have.
    async fn run_as_released(&self, step: Option<(&str, Timestamp)>, outcome: Outcome) {
        let queue = self.test.ledger().queue_at(&Script::QUEUE.parse().unwrap());
        let claim = Claim::one(queue.namespace().clone(), Label::trusted("old"));
        let ClaimOutcome::Claimed(jobs) = self.test.ledger().store().claim(claim).await.unwrap().outcome else {
            panic!()
        };
        let claimant = Claimant::fence(jobs[0].standing.fence);
        if let Some((name, until)) = step {
            let step = JobUpdate::Step { name: name.into(), value: Json::trusted(format!("\"{until}\"")) };
            queue.claims().report(&self.id, claimant.clone(), step).await.unwrap();
        }
        queue.claims().settle_one(&self.id, claimant, outcome).await.unwrap();
    }
}

#[tokio::test]
async fn parallel_sleeps_keep_their_deadlines() {
    let [long, short] = ["long", "short"];
    let branches = vec![vec![Step("a slow step"), Sleep(long, 1000)], vec![Step("fast"), Sleep(short, 1)]];
    let trial = Trial::start(vec![Parallel(branches)]).await;
    trial.finish().await;
    let [Some(long), Some(short)] = trial.passed([long, short]) else { panic!() };
    assert!((1000..1005).contains(&long) && (1..5).contains(&short), "{long} and {short}");
}

#[tokio::test]
async fn a_handler_that_ignores_a_wait_neither_goes_on_nor_succeeds() {
    let (test, sent) = (TestLedger::new(), Arc::new(Mutex::new(Vec::new())));
    let (start, of_handler) = (test.now(), Arc::clone(&sent));
    let worker = Worker::new(test.ledger(), Script::QUEUE).handle(move |_: Script, context: Context| {
        let (sent, now) = (Arc::clone(&of_handler), context.now());
        async move {
            let _ = context.named("trial").sleep(Duration::from_secs(100)).await;
            let remind = async move || {
                sent.lock().unwrap().push(now.since_ms(start) / 1000);
                Ok(())
            };
            let _ = context.step("remind", remind).await;
            Ok(())
        }
    });
    let id = test.ledger().enqueue(&Script).await.unwrap().id;
    assert_eq!(test.finish(&[&worker], &id).await.unwrap().state, Some(State::Succeeded));
    assert_eq!(*sent.lock().unwrap(), [100]);
}

#[tokio::test]
async fn parallel_waits_of_every_kind_end_on_their_own() {
    let trial = Trial::start(vec![Parallel(vec![
        vec![Signal("a", "first", None)],
        vec![Signal("b", "second", Some(500))],
        vec![Signal("c", "third", Some(30))],
        vec![Sleep("d", 10)],
        vec![Spawn("child"), Children("e")],
    ])])
    .await;
    trial.skip(20).await;
    trial.signal("second", 2).await;
    trial.skip(20).await;
    let children = Worker::new(trial.test.ledger(), Child::QUEUE).handle(|_: Child, _| async { Ok(()) });
    trial.test.run_all(&[&children, &trial.worker]).await.unwrap();
    trial.skip(20).await;
    trial.signal("first", 1).await;
    assert_eq!(trial.passed(["a", "b", "c", "d", "e"]), [60, 20, 30, 10, 40].map(Some));
    assert_eq!(["a", "b", "c", "e"].map(|label| trial.value(label)), [Some(1), Some(2), None, Some(1)]);
}

#[tokio::test]
async fn an_explanation_names_the_signals_of_parallel_waits() {
    let trial =
        Trial::start(vec![Parallel(vec![vec![Signal("a", "paid", None)], vec![Signal("b", "lost", None)]])]).await;
    let causes = trial.test.ledger().jobs().explain(&trial.id).await.unwrap().causes;
    assert_eq!(causes[0].message, "it is waiting for the signal lost or paid");
}

#[tokio::test]
async fn a_computed_duration_keeps_its_first_deadline() {
    let trial = Trial::enqueue(vec![Computed("a", 100), Step("s"), Computed("b", 70), Sleep("c", 500)]).await;
    trial.test.advance(Duration::from_secs(80));
    trial.finish().await;
    let [Some(a), Some(b)] = trial.passed(["a", "b"]) else { panic!() };
    assert_eq!([a, b], [100, 140]);
}

#[tokio::test]
async fn a_name_in_a_loop_is_a_new_wait_each_time() {
    let trial = Trial::start(vec![Sleep("poll", 10), Sleep("poll", 10), Sleep("poll", 10), Step("end")]).await;
    trial.finish().await;
    assert_eq!(trial.passed(["end"]), [Some(30)]);
}

#[tokio::test]
async fn a_name_is_counted_for_each_step_that_it_is_inside() {
    let ask = |step| Inside(step, vec![Signal("answer", "go", None)]);
    let trial = Trial::start(vec![ask("one"), ask("other"), Sleep("rest", 1), Step("end")]).await;
    trial.signal("go", 1).await;
    trial.skip(10).await;
    assert_eq!(trial.passed(["other"]), [None]);
    trial.signal("go", 2).await;
    trial.finish().await;
    assert_eq!(trial.value("answer"), Some(2));
}

#[tokio::test]
async fn parallel_branches_cannot_share_a_name() {
    let branches = vec![vec![Step("a slow step"), Sleep("cool", 1000)], vec![Step("fast"), Sleep("cool", 1)]];
    let trial = Trial::start(vec![Parallel(branches)]).await;
    let message = trial.test.item(&trial.id).await.unwrap().exception.unwrap().message;
    assert!(message.contains("give each branch its own name"), "{message}");
}

#[tokio::test]
async fn a_timeout_that_a_release_without_notes_has_seen_stands() {
    let trial = Trial::enqueue(vec![Signal("a", "go", None), Signal("b", "go", Some(10))]).await;
    let wait = |until| Outcome::Wait { until, signal: Some(acta::Name::trusted("go")) };
    trial.run_as_released(None, wait(None)).await;
    trial.test.ledger().signal(&trial.id, "go", &1).await.unwrap();
    trial.run_as_released(None, wait(Some(trial.test.now().plus_ms(10_000)))).await;
    trial.finish().await;
    assert_eq!((trial.value("b"), trial.passed(["b"])), (None, [Some(10)]));
}

#[tokio::test]
async fn waits_inside_a_step_do_not_shift_later_ones() {
    let inside = Inside("ask", vec![Signal("first", "answer", None), Sleep("nap", 10)]);
    let trial = Trial::start(vec![inside, Signal("second", "answer", None), Sleep("rest", 10), Patch("p")]).await;
    trial.signal("answer", 1).await;
    trial.skip(100).await;
    assert_eq!(trial.passed(["nap", "second"]), [Some(10), None]);
    trial.signal("answer", 2).await;
    trial.finish().await;
    assert_eq!(["first", "second", "p"].map(|label| trial.value(label)), [Some(1), Some(2), Some(1)]);
    assert_eq!(trial.passed(["rest"]), [Some(110)]);
}

#[tokio::test]
async fn a_wait_for_children_covers_a_spawn_that_has_moved_before_it() {
    let trial = Trial::start(vec![Children("one"), Spawn("s"), Sleep("rest", 10)]).await;
    trial.deploy(vec![Spawn("s"), Children("one")]);
    trial.skip(100).await;
    assert_eq!(trial.test.state(&trial.id).await.unwrap(), State::Waiting);
}

#[tokio::test]
async fn the_waits_of_a_release_without_notes_resume() {
    let code = vec![Signal("a", "go", Some(10)), Signal("b", "go", None), Patch("p"), Sleep("c", 100)];
    let trial = Trial::enqueue(code).await;
    let wait = |until| Outcome::Wait { until, signal: Some(acta::Name::trusted("go")) };
    trial.run_as_released(None, wait(Some(trial.test.now().plus_ms(10_000)))).await;
    trial.test.advance(Duration::from_secs(10));
    trial.run_as_released(None, wait(None)).await;
    trial.test.ledger().signal(&trial.id, "go", &7).await.unwrap();
    let until = trial.test.now().plus_ms(100_000);
    trial.run_as_released(Some(("sleep:1", until)), Outcome::Snooze(until)).await;
    trial.finish().await;
    assert_eq!(["a", "b", "p"].map(|label| trial.value(label)), [None, Some(7), Some(0)]);
    assert_eq!(trial.passed(["c"]), [Some(110)]);
}

#[tokio::test]
async fn run_now_ends_one_sleep() {
    let [first, second] = ["a", "b"];
    let trial = Trial::start(vec![Sleep(first, 100), Sleep(second, 100)]).await;
    trial.test.ledger().jobs().apply(&trial.id, &Action::Postpone(Timestamp::MIN)).await.unwrap();
    trial.finish().await;
    assert_eq!(trial.passed([first, second]), [Some(0), Some(100)]);
}

#[tokio::test]
async fn a_patch_is_off_only_for_a_job_that_was_past_it() {
    let counts = async |trial: &Trial| {
        let counts = trial.test.ledger().jobs().count_patch("p", JobQuery::new()).await.unwrap();
        [counts.old, counts.undecided, counts.new]
    };
    for (seconds, expected) in [(5, 1), (15, 0)] {
        let rest = [Sleep("b", 10), Signal("c", "go", None)];
        let trial = Trial::start([&[Sleep("a", 10)], &rest[..]].concat()).await;
        trial.skip(seconds).await;
        assert_eq!(counts(&trial).await, [0, 1, 0]);
        trial.deploy([&[Sleep("a", 10), Patch("p")], &rest[..]].concat());
        trial.skip(100).await;
        assert_eq!(counts(&trial).await, [1 - expected, 0, expected]);
        trial.signal("go", 1).await;
        assert!(trial.shared.seen.lock().unwrap()["p"].values.iter().all(|value| *value == Some(expected)));
        assert_eq!(counts(&trial).await, [0, 0, 0]);
    }
}

#[tokio::test]
async fn a_patch_is_off_for_a_job_that_sleeps_inside_a_later_step() {
    let step = Inside("s", vec![Sleep("a", 10)]);
    let trial = Trial::start(vec![step.clone()]).await;
    trial.deploy(vec![Patch("p"), step]);
    trial.finish().await;
    assert_eq!(trial.value("p"), Some(0));
}

#[tokio::test]
async fn a_patch_is_on_for_a_new_job_beside_another_branch() {
    let branches = vec![vec![Sleep("a", 10), Patch("p")], vec![Step("s"), Sleep("b", 100)]];
    let trial = Trial::start(vec![Parallel(branches)]).await;
    trial.finish().await;
    assert_eq!((trial.value("p"), trial.passed(["p"])), (Some(1), [Some(10)]));
}

#[tokio::test]
async fn a_patch_is_on_for_a_new_job_whose_failed_step_has_steps_inside() {
    let test = TestLedger::new();
    let worker = Worker::new(test.ledger(), Script::QUEUE).handle(move |_: Script, context: Context| async move {
        let charge = async || {
            context.step("reserve", async || Ok(())).await?;
            Err::<(), _>(JobError::system("declined"))
        };
        context.step("charge", charge).await.unwrap_err();
        context.named("rest").sleep(Duration::from_secs(10)).await?;
        context.patched("p").await
    });
    let id = test.ledger().enqueue(&Script).await.unwrap().id;
    assert_eq!(test.finish(&[&worker], &id).await.unwrap().output.unwrap().as_str(), "true");
}

#[tokio::test]
#[ignore = "slow; runs in ./test full"]
async fn random_edits_end_no_named_wait_early_and_use_no_signal_twice() {
    let lines = [
        Step("s"),
        Step("a slow step"),
        Sleep("a", 5),
        Sleep("b", 40),
        Sleep("c", 300),
        Sleep("d", 7),
        Signal("e", "go", None),
        Signal("f", "go", Some(60)),
        Signal("g", "go", Some(9)),
        Signal("h", "stop", Some(200)),
    ];
    let mut checked = 0;
    for seed in 0..acta_testkit::scaled(100, 3_000) {
        let mut random = Seeded::new(seed);
        let mut below = |most: usize| usize::try_from(random.next_u64() % most as u64).unwrap();
        let (trial, mut sent) = (Trial::enqueue(Vec::new()).await, 0);
        for _ in 0..12 {
            let (mut unused, mut branches) = (lines.to_vec(), vec![Vec::new(); 1 + below(3)]);
            for _ in 0..4 + below(7) {
                let branch = below(branches.len());
                branches[branch].push(unused.remove(below(unused.len())));
            }
            trial.deploy(vec![Parallel(branches), Signal("last", "never", Some(150))]);
            trial.skip(below(100) as u64).await;
            if below(2) == 0 && !trial.test.state(&trial.id).await.unwrap().is_final() {
                sent += 1;
                trial.signal(["go", "stop"][below(2)], sent).await;
            }
        }
        assert_eq!(trial.test.item(&trial.id).await.unwrap().exception, None, "seed {seed}");
        let (seen, mut used) = (trial.shared.seen.lock().unwrap(), Vec::new());
        for line in &lines {
            let (label, length) = match *line {
                Sleep(label, length) => (label, Some(length)),
                Signal(label, _, timeout) => (label, timeout),
                _ => continue,
            };
            let Some(Seen { reached, passed: Some(passed), values }) = seen.get(label) else { continue };
            assert!(values.iter().all(|value| *value == values[0]), "seed {seed}: {label} returned {values:?}");
            match values[0] {
                Some(signal) => assert!(!used.contains(&signal), "seed {seed}: signal {signal} was used twice"),
                None => assert!(passed - reached >= length.unwrap().cast_signed(), "seed {seed}: {label} ended early"),
            }
            used.extend(values[0]);
            checked += 1;
        }
    }
    assert!(checked > 200, "{checked}");
}
