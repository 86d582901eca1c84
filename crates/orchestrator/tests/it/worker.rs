//! `orchestrator worker`, with real worker and job processes.

mod endings;
mod queues;
mod streams;

use crate::common;

use std::io::{BufRead, BufReader, Lines};
use std::path::PathBuf;
use std::process::{Child, ChildStderr, Command, ExitStatus};
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

use crate::common::Fixture;
use acta_core::interface::JobBatch;
use acta_core::model::{Dedup, Entry, JobSpec};
use acta_core::{Job, JobId, Json, Label, Name, Namespace, State, StoreExt as _};
use acta_testkit::block_on;
use acta_testkit::process::kill;
use acta_testkit::spec;

/// A running worker and its output.
struct Running {
    child: Child,
    lines: Lines<BufReader<ChildStderr>>,
    said: Vec<String>,
}

impl Running {
    /// Reads until a line contains all these parts. After three minutes the worker is killed, which ends its output.
    fn until_says(&mut self, parts: &[&str]) -> String {
        let ((_is_reading, has_returned), worker) = (std::sync::mpsc::channel::<()>(), self.child.id());
        std::thread::spawn(move || {
            has_returned.recv_timeout(Duration::from_mins(3)) == Err(RecvTimeoutError::Timeout)
                && kill("-KILL", &[worker])
        });
        for line in self.lines.by_ref() {
            let line = line.unwrap();
            self.said.push(line.clone());
            if parts.iter().all(|part| line.contains(part)) {
                return line;
            }
        }
        panic!("it never said {parts:?}: {:#?}", self.said);
    }

    fn signal(&self, name: &str) {
        assert!(kill(name, &[self.child.id()]));
    }

    /// Waits for the worker to exit and returns all its output.
    fn end(mut self) -> (ExitStatus, String) {
        self.said.extend(self.lines.by_ref().map(Result::unwrap));
        (self.child.wait().unwrap(), self.said.join("\n"))
    }

    /// Shuts down an idle worker gracefully.
    fn stop(self) {
        self.signal("-TERM");
        let (status, said) = self.end();
        assert_eq!(status.code(), Some(0), "{said}");
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Clean up after a failed test. This also kills a suspended worker.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A fixture with a folder of job definitions.
struct Shop {
    fixture: Fixture,
}

impl Shop {
    fn new() -> Self {
        let fixture = Fixture::new();
        std::fs::create_dir_all(fixture.path().join("root/jobdefs")).unwrap();
        Self { fixture }
    }

    /// Defines a shell command; its queue is `work`.
    fn define(&self, name: &str, script: &str, more: &str) -> PathBuf {
        let script = serde_json::to_string(script).unwrap();
        let text = format!(r#"{{"name": "{name}", "queue": "work", "command": ["sh", "-c", {script}]{more}}}"#);
        self.fixture.write(&format!("root/jobdefs/{name}.json"), &text)
    }

    fn namespace() -> Namespace {
        Namespace::job_queue("work").unwrap()
    }

    /// Puts a job of this name into the queue.
    fn put(&self, name: &str, payload: &str) -> JobId {
        self.put_in(name, payload, None)
    }

    fn put_in(&self, name: &str, payload: &str, lane: Option<&str>) -> JobId {
        let job = spec! {
            name: Some(Name::new("name", name).unwrap()),
            lane: lane.map(|lane| Label::new("lane", lane).unwrap()),
            ..JobSpec::new(Json::new(payload).unwrap())
        };
        self.enqueue(job)
    }

    fn enqueue(&self, job: JobSpec) -> JobId {
        let enqueue = JobBatch::new(Self::namespace(), vec![job]);
        block_on(self.fixture.store().add(enqueue)).unwrap().remove(0).id
    }

    /// Starts a worker on `work`.
    fn start(&self, arguments: &[&str]) -> Running {
        let arguments = [&["worker", "--queue", "work"], arguments].concat();
        let mut child = self.fixture.start(&arguments);
        let lines = BufReader::new(child.stderr.take().unwrap()).lines();
        Running { child, lines, said: Vec::new() }
    }

    fn job(&self, id: &JobId) -> Job {
        block_on(self.fixture.store().job(id.clone())).unwrap().job
    }

    fn state(&self, id: &JobId) -> State {
        self.job(id).standing.state
    }

    /// The job's history events, as text.
    fn history(&self, id: &JobId) -> Vec<String> {
        let entries: Vec<Entry> = block_on(self.fixture.store().history(id.clone())).unwrap();
        entries.iter().map(|entry| format!("{:?} {:?}", entry.event, entry.fence)).collect()
    }

    /// Creates a named pipe for synchronising with a job.
    fn pipe(&self, name: &str) -> PathBuf {
        let path = self.fixture.path().join(name);
        assert!(Command::new("mkfifo").arg(&path).status().unwrap().success());
        path
    }

    /// Waits for a line that a job writes into a pipe.
    fn hear(path: &PathBuf) -> String {
        std::fs::read_to_string(path).unwrap().trim().to_owned()
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.fixture.path().join(name)).unwrap()
    }

    /// Registers the definitions first, because a job's attempts and back-off are fixed at enqueue.
    fn register(&self) {
        assert_eq!(self.once("1").code, Some(4));
    }

    fn once(&self, robots: &str) -> common::Ended {
        self.fixture.run(&["worker", "--queue", "work", "--robots", robots, "--once"])
    }
}

/// Whether a process exists and is not a zombie.
fn is_alive(pid: &str) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit(") ").next().is_some_and(|rest| !rest.is_empty() && !rest.starts_with('Z'))
}

/// The workers that `queues show` lists for `work`.
fn workers(shop: &Shop) -> Vec<serde_json::Value> {
    let shown = shop.fixture.run(&["queues", "show", "--queue", "work", "--json"]);
    assert_eq!(shown.code, Some(0), "{}", shown.err);
    let printed: serde_json::Value = serde_json::from_str(&shown.out).unwrap();
    printed["workers"].as_array().unwrap().clone()
}

/// Waits until a worker has registered, and returns the list.
fn listed(shop: &Shop) -> Vec<serde_json::Value> {
    let began = std::time::Instant::now();
    loop {
        let workers = workers(shop);
        if !workers.is_empty() {
            return workers;
        }
        assert!(began.elapsed() < std::time::Duration::from_mins(1), "it is never listed");
        std::thread::yield_now();
    }
}

#[test]
fn a_queue_lists_its_workers_until_they_exit() {
    let shop = Shop::new();
    shop.define("quick", "exit 0", "");
    let job = shop.put("quick", "1");
    let mut worker = shop.start(&["--robots", "3", "--robot", "r"]);
    worker.until_says(&["succeeded", job.as_str()]);
    let one = listed(&shop).remove(0);
    let pid = u64::from(worker.child.id());
    assert_eq!((one["robot"].as_str(), one["pid"].as_u64()), (Some("r"), Some(pid)));
    assert_eq!((one["concurrency"].as_u64(), one["lost"].as_bool()), (Some(3), Some(false)));
    let shown = shop.fixture.run(&["queues", "show", "--queue", "work"]).out;
    assert!(shown.contains("last hour") && shown.contains(" active "), "{shown}");
    worker.stop();
    assert!(workers(&shop).is_empty(), "it said that it ended");
    // A killed worker stays listed until its registration times out.
    let mut killed = shop.start(&["--robots", "1"]);
    let job = shop.put("quick", "2");
    killed.until_says(&["succeeded", job.as_str()]);
    assert_eq!(listed(&shop).len(), 1);
    killed.signal("-KILL");
    killed.end();
    assert_eq!(workers(&shop).len(), 1);
}

#[test]
fn each_outcome_is_printed_on_its_own_line() {
    let shop = Shop::new();
    let script = r#"read code; echo "code $code" >&2; echo "[$code]" > "$ACTA_RESULT_FILE"; exit $code"#;
    shop.define("exits", script, "");
    let ids = ["0", "65", "3"].map(|code| shop.put("exits", code));
    let ended = shop.once("1");
    assert_eq!((ended.code, ended.out.as_str()), (Some(0), ""), "{ended:?}");
    let [done, business, system] = ids.map(|id| shop.job(&id));
    assert_eq!(done.standing.state, State::Succeeded);
    assert_eq!(done.detail.output, Some(Json::new("[0]").unwrap()));
    assert_eq!((business.standing.state, business.standing.business), (State::Failed, true));
    assert_eq!((system.standing.state, system.standing.business), (State::Failed, false));
    for (job, word) in [(&done, "succeeded"), (&business, "failed"), (&system, "failed")] {
        let id = &job.identity.id;
        assert!(ended.err.contains(&format!("Z started {id} exits (attempt 1 of 1)\n")), "{ended:?}");
        assert!(ended.err.contains(&format!("Z {word} {id} exits in ")), "{ended:?}");
    }
    assert_eq!(ended.err.lines().count(), 6, "{ended:?}");
    let logs = shop.fixture.run(&["jobs", "logs", business.identity.id.as_str()]);
    assert_eq!(logs.out, "code 65\n");
}

#[test]
fn json_output_has_one_event_per_line_and_escapes_text() {
    let shop = Shop::new();
    shop.define("bad", r#"printf '{"message": "a\\u001b[2J\\nb"}' > "$ACTA_RESULT_FILE"; exit 1"#, "");
    let id = shop.put("bad", "null");
    let printed = shop.once("1");
    assert!(printed.err.contains(r"a\u{1b}[2J\u{a}b") && !printed.err.contains('\u{1b}'), "{printed:?}");
    shop.fixture.run(&["jobs", "restart", id.as_str()]);
    let ended = shop.fixture.run(&["worker", "--queue", "work", "--robots", "1", "--once", "--json"]);
    assert_eq!((ended.code, ended.err.as_str()), (Some(0), ""), "{ended:?}");
    let lines: Vec<serde_json::Value> = ended.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines.len(), 2);
    assert_eq!(
        (&lines[0]["event"], &lines[0]["name"], &lines[0]["attempt"]),
        (&"started".into(), &"bad".into(), &1.into())
    );
    assert_eq!((&lines[1]["event"], &lines[1]["outcome"]), (&"ended".into(), &"failed".into()));
    assert_eq!((&lines[1]["id"], &lines[1]["message"]), (&id.as_str().into(), &"a\u{1b}[2J\nb".into()));
    assert!(lines[1]["tookMs"].is_u64() && lines[1]["fence"] == 2);
}

#[test]
fn a_process_gets_the_same_input_as_under_run() {
    let shop = Shop::new();
    let script = r#"read input; echo "$ACTA_JOB_ID|$ACTA_ITEM_ID|$ACTA_QUEUE|$ACTA_ROBOT|$ACTA_ATTEMPT|$ACTA_FENCE|$input|$COLOUR|$SECRET""#;
    shop.define("show", script, r#", "input": "the definition's", "env": {"COLOUR": "blue"}"#);
    // A job left by `run` keeps its original input, even if the definition has changed.
    let run_id = "job-work-abc-def";
    let dedup = Dedup { key: Label::new("job id", run_id).unwrap(), while_live: false };
    let payload = Json::new(format!(r#"{{"jobId":"{run_id}","input":{{ "a": 1.0 }}}}"#)).unwrap();
    let name = Some(Name::new("name", "show").unwrap());
    let run = shop.enqueue(spec! { name, dedup: Some(dedup), ..JobSpec::new(payload) });
    let other = shop.put("show", r#"{"jobId": "x", "input": 1}"#);
    let mut worker = shop.fixture.command(&["worker", "--queue", "work", "--robots", "1", "--once", "--robot", "r7"]);
    let ended = worker.env("SECRET", "s").output().unwrap();
    assert!(ended.status.success(), "{ended:?}");
    let log = |id: &JobId| shop.fixture.run(&["jobs", "logs", id.as_str()]).out;
    assert_eq!(log(&run), format!("{run_id}|{run}|work|r7|1|1|{{ \"a\": 1.0 }}|blue|\n"));
    assert_eq!(log(&other), format!("{other}|{other}|work|r7|1|1|{{\"jobId\": \"x\", \"input\": 1}}|blue|\n"));
}

#[test]
fn concurrency_reaches_but_never_exceeds_the_robot_count() {
    let shop = Shop::new();
    // Each job reports its start and then blocks, using its own pipes.
    shop.define("meet", "read n; echo here > ../../there-$n; read line < ../../go-$n", "");
    let pipes = ["1", "2", "3"].map(|n| (shop.pipe(&format!("there-{n}")), shop.pipe(&format!("go-{n}"))));
    let ids = ["1", "2", "3"].map(|n| shop.put("meet", n));
    let mut worker = shop.start(&["--robots", "2"]);
    pipes[..2].iter().for_each(|(there, _)| assert_eq!(Shop::hear(there), "here"));
    let held = ids.iter().filter(|id| shop.state(id).is_held()).count();
    assert_eq!((held, shop.state(&ids[2])), (2, State::Ready), "two at once, and the third waits");
    listed(&shop);
    let shows = |load: &str| {
        for command in ["workers", "queues show --queue work"] {
            let shown = shop.fixture.ok(command);
            assert!(shown.contains(load), "{shown}");
        }
    };
    shows(" 2 of 2 ");
    std::fs::write(&pipes[1].1, "go\n").unwrap();
    worker.until_says(&["succeeded", ids[1].as_str()]);
    Shop::hear(&pipes[2].0);
    for number in [0, 2] {
        std::fs::write(&pipes[number].1, "go\n").unwrap();
        worker.until_says(&["succeeded", ids[number].as_str()]);
    }
    shows(" 0 of 2 ");
    worker.stop();
    assert!(ids.iter().all(|id| shop.state(id) == State::Succeeded));
}

#[test]
fn a_lane_keeps_its_order_through_retries() {
    let shop = Shop::new();
    let script = r#"read n; echo "$n" >> ../../order; test "$n$ACTA_ATTEMPT" != 21"#;
    shop.define("lane", script, r#", "maxAttempts": 3, "backoff": "none""#);
    shop.register();
    for lane in ["a", "b"] {
        for number in ["1", "2", "3"] {
            shop.put_in("lane", number, Some(lane));
        }
    }
    let ended = shop.once("4");
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert_eq!(ended.err.matches(" retried ").count(), 2, "{ended:?}");
    let order = shop.read("order");
    assert_eq!(order.lines().count(), 8, "{order}");
    let jobs = shop.fixture.jobs();
    for lane in ["a", "b"] {
        let members = jobs.iter().filter(|found| found.job.identity.lane.as_ref().unwrap().as_str() == lane);
        let ends: Vec<_> = members.map(|found| (found.job.standing.state, found.job.standing.finished_at)).collect();
        assert!(ends.iter().all(|(state, _)| *state == State::Succeeded) && ends.is_sorted_by_key(|end| end.1));
    }
}

#[test]
fn a_job_fails_after_its_last_attempt() {
    let shop = Shop::new();
    shop.define("fails", "echo $ACTA_ATTEMPT $ACTA_FENCE; exit 1", r#", "maxAttempts": 3, "backoff": "none""#);
    shop.register();
    let id = shop.put("fails", "null");
    let ended = shop.once("1");
    assert_eq!((ended.code, ended.err.matches(" retried ").count()), (Some(0), 2), "{ended:?}");
    assert_eq!(shop.state(&id), State::Failed);
    assert_eq!(shop.fixture.run(&["jobs", "logs", id.as_str()]).out, "1 1\n2 2\n3 3\n");
}

#[test]
fn a_timeout_stops_a_group_that_writes_continuously() {
    // On a busy machine, a short timeout can come before the script has started its child.
    for timeout in ["300ms", "3s", "30s"] {
        let shop = Shop::new();
        shop.define("writes", "sleep 300 & echo $! > ../../pid; yes", &format!(r#", "timeout": "{timeout}""#));
        let id = shop.put("writes", "null");
        let ended = shop.once("1");
        assert!(ended.err.contains(&format!("the job exceeded its timeout of {timeout}")), "{ended:?}");
        assert_eq!(shop.state(&id), State::Failed);
        if let Some(pid) = shop.fixture.read("pid").lines().next() {
            return assert!(!is_alive(pid));
        }
    }
    panic!("the script never started its child");
}

#[test]
fn a_cancel_from_another_process_ends_the_group_and_nothing_else() {
    let shop = Shop::new();
    let there = shop.pipe("there");
    shop.define("waits", "trap '' TERM; sleep 300 & echo $! > ../../there; wait; sleep 300", "");
    shop.define("other", "read line < ../../go", "");
    let go = shop.pipe("go");
    let (id, other) = (shop.put("waits", "null"), shop.put("other", "null"));
    let mut worker = shop.start(&["--robots", "2"]);
    let sleeper = Shop::hear(&there);
    let asked = shop.fixture.run(&["jobs", "cancel", id.as_str()]);
    assert!(asked.code == Some(0) && asked.out.contains("cancellation requested"), "{asked:?}");
    worker.until_says(&["cancelled", id.as_str()]);
    assert_eq!(shop.state(&id), State::Cancelled);
    assert!(!is_alive(&sleeper), "it was killed with its group");
    assert!(shop.state(&other).is_held());
    std::fs::write(&go, "go\n").unwrap();
    worker.until_says(&["succeeded", other.as_str()]);
    worker.stop();
}

/// Suspends a worker between writes, so that it does not keep SQLite's write lock.
fn stop_between_writes(shop: &Shop, worker: &Running) {
    let halt = || {
        worker.signal("-STOP");
        let stat = format!("/proc/{}/stat", worker.child.id());
        while !std::fs::read_to_string(&stat).unwrap().contains(") T ") {
            std::thread::yield_now();
        }
    };
    match shop.fixture.provider() {
        "file" => {
            let lock = std::fs::File::open(shop.fixture.path().join("root/.lock")).unwrap();
            lock.lock().unwrap();
            halt();
        }
        "sqlite" => {
            let lock = rusqlite::Connection::open(shop.fixture.path().join("root/acta.db")).unwrap();
            lock.busy_timeout(std::time::Duration::from_secs(10)).unwrap();
            lock.execute_batch("BEGIN IMMEDIATE").unwrap();
            halt();
            lock.execute_batch("COMMIT").unwrap();
        }
        // A database server finishes the statement and releases its locks without the client.
        _ => halt(),
    }
}

#[test]
fn a_worker_that_lost_its_lease_kills_its_process_and_settles_nothing() {
    let shop = Shop::new();
    let (there, go) = (shop.pipe("there"), shop.pipe("go"));
    let script = r"echo $$ > ../../there; test $ACTA_FENCE = 1 && sleep 300; read line < ../../go";
    shop.define("long", script, r#", "lease": "1s", "maxAttempts": 1"#);
    let id = shop.put("long", "null");
    let mut first = shop.start(&["--robots", "1", "--robot", "first"]);
    let process = Shop::hear(&there);
    stop_between_writes(&shop, &first);
    // Only the first worker's lease is meant to expire.
    shop.define("long", script, r#", "lease": "10m", "maxAttempts": 1"#);
    let mut second = shop.start(&["--robots", "1", "--robot", "second"]);
    Shop::hear(&there);
    assert!(is_alive(&process), "nobody could end it meanwhile");
    first.signal("-CONT");
    let line = first.until_says(&["lost", id.as_str()]);
    assert!(line.contains("lease lost"), "{line}");
    assert!(!is_alive(&process));
    let job = shop.job(&id);
    assert!(job.standing.state.is_held() && job.standing.claimed_by.unwrap().as_str() == "second");
    std::fs::write(&go, "go\n").unwrap();
    second.until_says(&["succeeded", id.as_str()]);
    let job = shop.job(&id);
    assert_eq!((job.standing.state, job.standing.fence), (State::Succeeded, 2));
    let history = shop.history(&id);
    assert!(history.len() == 1 && history[0].to_lowercase().contains("lost"), "{history:?}");
    first.stop();
    second.stop();
}

#[test]
fn shutdown_stops_claiming_and_lets_jobs_finish() {
    let shop = Shop::new();
    let (there, go) = (shop.pipe("there"), shop.pipe("go"));
    shop.define("waits", "echo here > ../../there; read line < ../../go", "");
    let ids = [shop.put("waits", "null"), shop.put("waits", "null")];
    let mut worker = shop.start(&["--robots", "1", "--grace", "10m"]);
    Shop::hear(&there);
    worker.signal("-TERM");
    worker.until_says(&["shutting down: 1 running"]);
    std::fs::write(&go, "go\n").unwrap();
    let (status, said) = worker.end();
    assert_eq!(status.code(), Some(0), "{said}");
    assert!(said.contains(&format!("succeeded {}", ids[0])), "{said}");
    let job = shop.job(&ids[1]);
    assert_eq!((job.standing.state, job.standing.attempts), (State::Ready, 0));
}

#[test]
fn a_signal_for_the_worker_and_its_job_together_releases_the_job() {
    for (trap, is_job_first) in [("", true), ("", false), ("trap 'exit 143' TERM;", true)] {
        let shop = Shop::new();
        let there = shop.pipe("there");
        shop.define("waits", &format!("{trap} echo $$ > ../../there; sleep 600 & wait"), "");
        let id = shop.put("waits", "null");
        let worker = shop.start(&["--robots", "1", "--grace", "10m"]);
        let mut processes = [worker.child.id().to_string(), Shop::hear(&there).trim().to_owned()];
        processes.rotate_left(is_job_first.into());
        assert!(kill("-TERM", &processes));
        let ((status, said), job) = (worker.end(), shop.job(&id).standing);
        assert_eq!((status.code(), job.state, job.attempts), (Some(0), State::Ready, 0), "{said}");
    }
}

#[test]
fn after_the_grace_period_the_group_is_killed_before_the_job_is_released() {
    let shop = Shop::new();
    let there = shop.pipe("there");
    // The job ignores TERM and keeps recording that it is alive.
    let script = "trap '' TERM; echo $$ > ../../there; while :; do echo alive >> ../../alive; sleep 0.02; done";
    shop.define("stays", script, r#", "maxAttempts": 1"#);
    let id = shop.put("stays", "null");
    let mut worker = shop.start(&["--robots", "1", "--grace", "50ms"]);
    let process = Shop::hear(&there);
    worker.signal("-TERM");
    worker.until_says(&["released", id.as_str()]);
    assert!(!is_alive(&process), "dead before it is given back");
    let (status, said) = worker.end();
    assert_eq!(status.code(), Some(0), "{said}");
    let job = shop.job(&id);
    assert_eq!((job.standing.state, job.standing.attempts), (State::Ready, 0), "at no cost");
}

#[test]
fn a_second_signal_kills_at_once() {
    let shop = Shop::new();
    let there = shop.pipe("there");
    shop.define("stays", "trap '' TERM; sleep 300 & echo $! > ../../there; while :; do sleep 0.05; done", "");
    let id = shop.put("stays", "null");
    let mut worker = shop.start(&["--robots", "1", "--grace", "10m"]);
    let sleeper = Shop::hear(&there);
    worker.signal("-INT");
    worker.until_says(&["shutting down"]);
    worker.signal("-INT");
    let (status, said) = worker.end();
    assert_eq!(status.code(), Some(130), "{said}");
    assert!(!is_alive(&sleeper));
    let job = shop.job(&id);
    assert_eq!((job.standing.state, job.standing.attempts), (State::Ready, 0), "{said}");
}

#[test]
fn once_exits_when_idle_and_reports_an_empty_queue() {
    let shop = Shop::new();
    shop.define("work", "true", "");
    assert_eq!(shop.once("2").code, Some(4), "no such queue yet");
    let id = shop.put("work", "null");
    let later = shop.put("someone-else", "null");
    assert_eq!(shop.once("2").code, Some(0));
    assert_eq!((shop.state(&id), shop.state(&later)), (State::Succeeded, State::Ready));
    assert_eq!(shop.once("2").code, Some(4), "only another's");
}

#[test]
fn two_workers_share_a_queue_by_names() {
    let shop = Shop::new();
    let (a, b) = (shop.define("a", "true", ""), shop.define("b", "true", ""));
    let jobs: Vec<(&str, JobId)> =
        ["a", "b", "a", "b", "a"].into_iter().map(|name| (name, shop.put(name, "null"))).collect();
    let mut workers: Vec<Running> = [(&a, "ra"), (&b, "rb")]
        .into_iter()
        .map(|(path, robot)| shop.start(&["--robots", "1", "--robot", robot, "--jobdefs", path.to_str().unwrap()]))
        .collect();
    for (name, _) in &jobs {
        workers[usize::from(*name == "b")].until_says(&["succeeded"]);
    }
    for (name, id) in &jobs {
        let job = shop.job(id);
        assert_eq!((job.standing.state, job.standing.fence), (State::Succeeded, 1));
        assert_eq!(job.standing.claimed_by.unwrap().as_str(), format!("r{name}"));
    }
    workers.into_iter().for_each(Running::stop);
}

#[test]
fn invalid_definitions_are_rejected_before_any_claim() {
    let shop = Shop::new();
    let worker = |arguments: &[&str]| {
        let ended = shop.fixture.run(&[&["worker", "--queue", "work", "--robots", "1", "--once"], arguments].concat());
        assert_eq!(ended.code, Some(2), "{ended:?}");
        ended.err
    };
    assert!(worker(&[]).contains("no job definition uses queue work"));
    let good = shop.define("good", "true", "");
    let id = shop.put("good", "null");
    shop.fixture.write("root/jobdefs/bad.json", "{\n  \"name\": \"bad\",\n  \"comand\": [\"true\"]\n}\n");
    let printed = worker(&[]);
    assert!(printed.contains("bad.json: line 3, column 10: unknown field `comand`"), "{printed}");
    assert!(printed.contains("hint: nothing was claimed"), "{printed}");
    std::fs::remove_file(shop.fixture.path().join("root/jobdefs/bad.json")).unwrap();
    std::fs::copy(&good, shop.fixture.path().join("root/jobdefs/again.json")).unwrap();
    let printed = worker(&[]);
    assert!(
        printed.contains("again.json") && printed.contains("good.json") && printed.contains("both define good"),
        "{printed}"
    );
    std::fs::remove_file(shop.fixture.path().join("root/jobdefs/again.json")).unwrap();
    assert!(worker(&["--jobdefs", "nowhere"]).contains("nowhere"));
    assert!(worker(&["--grace", "soon"]).contains("--grace"));
    assert_eq!((shop.state(&id), shop.job(&id).standing.fence), (State::Ready, 0));
    let other = shop.fixture.write("other.json", r#"{"name": "other", "command": ["true"]}"#);
    let printed = worker(&["--jobdefs", other.to_str().unwrap()]);
    assert!(printed.contains("skipping") && printed.contains("its queue is other"), "{printed}");
    let both = [good.to_str().unwrap(), other.to_str().unwrap(), good.to_str().unwrap()];
    let arguments = [&["worker", "--queue", "work", "--robots", "1", "--once", "--jobdefs"], &both[..]].concat();
    let ended = shop.fixture.run(&arguments);
    assert!(ended.code == Some(0) && ended.err.contains("other.json: its queue is other"), "{ended:?}");
    assert_eq!(shop.state(&id), State::Succeeded);
}

#[test]
fn a_transaction_is_processing_while_its_process_runs() {
    let shop = Shop::new();
    let (there, go) = (shop.pipe("there"), shop.pipe("go"));
    shop.define("work", "echo here > ../../there; read line < ../../go; exit 65", "");
    let added =
        shop.fixture.run(&["buildout", "add", "--queue", "transactions/work", "--payload", "1", "--job-name", "work"]);
    let id = JobId::new(added.out.trim()).unwrap();
    let worker = shop.fixture.start(&["worker", "--queue", "transactions/work", "--robots", "1", "--once"]);
    Shop::hear(&there);
    assert_eq!(shop.state(&id), State::Running);
    std::fs::write(&go, "go\n").unwrap();
    assert_eq!(common::wait(worker).code, Some(0));
    let shown = shop.fixture.run(&["jobs", "show", id.as_str()]);
    assert!(shown.out.contains("business-exception"), "{shown:?}");
}
