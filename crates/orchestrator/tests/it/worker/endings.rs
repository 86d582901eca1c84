//! Crashes, deploys and timeouts beside jobs that have one attempt.

use std::os::unix::fs::symlink;

use acta_core::model::EndReason;
use acta_core::{Clock as _, JobId, State, StoreExt as _, SystemClock};
use acta_testkit::block_on;
use acta_testkit::process::kill;

use super::{Shop, is_alive};
use crate::common::until;

/// Starts an orphan and a child without its environment, each in a session of its own.
const DETACH: &str = "orphan=$(setsid sleep 300 > /dev/null 2>&1 & echo $!)
    env -i setsid sleep 300 & echo $orphan $! > ../../pids; wait";

impl Shop {
    fn endings(&self, id: &JobId) -> Vec<EndReason> {
        let history = block_on(self.fixture.store().history(id.clone())).unwrap();
        history.iter().filter_map(acta_core::model::Entry::ended).collect()
    }

    /// Writes a release whose jobs print its number, and points the link `current` to it.
    fn release(&self, number: u32) {
        let jobdef = r#"{"name": "book", "queue": "work", "command": ["sh", "book.sh"]}"#;
        self.fixture.write(&format!("{number}/book.json"), jobdef);
        self.fixture.write(&format!("{number}/book.sh"), &format!("echo {number} > \"$ACTA_RESULT_FILE\""));
        let path = self.fixture.path();
        symlink(number.to_string(), path.join("next")).unwrap();
        std::fs::rename(path.join("next"), path.join("current")).unwrap();
    }
}

#[test]
fn another_worker_takes_over_after_a_kill() {
    let shop = Shop::new();
    let there = shop.pipe("there");
    let script = r"test $ACTA_FENCE = 1 || exit 0; echo $$ > ../../there; exec sleep 300";
    shop.define("long", script, r#", "lease": "1s""#);
    let id = shop.put("long", "null");
    let first = shop.start(&["--robots", "1"]);
    let process = Shop::hear(&there);
    first.signal("-KILL");
    first.end();
    assert!(shop.state(&id).is_held());
    shop.define("long", script, r#", "lease": "10m""#);
    let mut second = shop.start(&["--robots", "1"]);
    second.until_says(&["succeeded", id.as_str()]);
    second.stop();
    let job = shop.job(&id);
    assert_eq!((job.standing.state, job.standing.fence, job.standing.attempts), (State::Succeeded, 2, 2));
    kill("-KILL", &[process]);
}

#[test]
fn a_killed_worker_costs_a_job_with_a_timeout_only_its_lease() {
    let shop = Shop::new();
    shop.define("detach", &format!("test $ACTA_FENCE = 1 || exit 0; {DETACH}"), "");
    shop.fixture.ok("queues set jobs/work --timeout 5m --max-attempts 1");
    let (id, killed) = (shop.put("detach", "null"), shop.start(&[]));
    until("the job runs", || shop.fixture.read("pids").ends_with('\n'));
    killed.signal("-KILL");
    let pids = shop.read("pids");
    let (orphan, unmarked) = pids.trim().split_once(' ').unwrap();
    until("the orphan has gone", || !is_alive(orphan));
    kill("-KILL", &[unmarked]);

    let later = shop.fixture.store_at(SystemClock.now().plus_ms(400_000));
    block_on(later.recover(Shop::namespace(), acta_core::interface::Contact::unbroken())).unwrap();
    assert_eq!((shop.state(&id), shop.endings(&id)), (State::Ready, vec![EndReason::WorkerLost]));
}

#[test]
fn a_timeout_ends_descendants_that_have_left_the_group() {
    // On a busy machine, a short timeout can come before the script has started them.
    for timeout in ["1s", "5s", "30s"] {
        let shop = Shop::new();
        shop.define("detach", DETACH, "");
        shop.fixture.ok(&format!("queues set jobs/work --timeout {timeout} --max-attempts 1"));
        let id = shop.put("detach", "null");
        shop.once("1");
        if let Some(pids) = shop.fixture.read("pids").lines().next() {
            until("they have gone", || !pids.split(' ').any(is_alive));
            return assert_eq!(shop.endings(&id), [EndReason::TimedOut]);
        }
    }
    panic!("the script never started its descendants");
}

#[test]
fn a_shutdown_is_recorded_as_the_reason() {
    let shop = Shop::new();
    let there = shop.pipe("there");
    shop.define("long", "echo > ../../there; exec sleep 300", "");
    let (id, worker) = (shop.put("long", "null"), shop.start(&["--grace", "0s"]));
    Shop::hear(&there);
    worker.stop();
    assert_eq!((shop.state(&id), shop.endings(&id)), (State::Ready, vec![EndReason::ShutDown]));
    assert!(shop.fixture.ok(&format!("jobs history {id}")).contains("the worker shut down"));
}

#[test]
fn a_worker_follows_the_link_to_a_new_release() {
    let shop = Shop::new();
    shop.release(1);
    let mut worker = shop.start(&["--jobdefs", "current/book.json"]);
    worker.until_says(&["succeeded", shop.put("book", "null").as_str()]);
    shop.release(2);
    std::fs::remove_dir_all(shop.fixture.path().join("1")).unwrap();
    let id = shop.put("book", "null");
    worker.until_says(&["succeeded", id.as_str()]);
    worker.stop();
    assert_eq!(shop.job(&id).detail.output.unwrap().as_str(), "2");
}

#[test]
fn a_worker_whose_release_is_removed_gives_its_jobs_back_and_exits() {
    let shop = Shop::new();
    shop.release(1);
    let mut worker = shop.start(&["--jobdefs", "1/book.json"]);
    worker.until_says(&["succeeded", shop.put("book", "null").as_str()]);
    std::fs::remove_dir_all(shop.fixture.path().join("1")).unwrap();
    let id = shop.put("book", "null");
    let (status, said) = worker.end();
    assert!(status.code() == Some(2) && said.contains("start the worker of the new release"), "{said}");
    assert_eq!((shop.job(&id).standing.attempts, shop.endings(&id)[0]), (0, EndReason::NotStarted));
}

#[test]
fn a_pause_outlasts_a_restart_of_a_worker_with_the_default_name() {
    let shop = Shop::new();
    shop.define("quick", "true", "");
    let id = shop.put("quick", "null");
    shop.once("1");
    shop.fixture.ok(&format!("queues pause jobs/work --robot {}", shop.job(&id).standing.claimed_by.unwrap()));
    let id = shop.put("quick", "null");
    shop.once("1");
    assert_eq!(shop.state(&id), State::Ready);
}

#[test]
fn a_pause_of_a_process_is_ended_by_any_name_of_its_robot() {
    let fixture = Shop::new().fixture;
    fixture.put("work", "null");
    assert!(fixture.ok("queues pause jobs/work --robot desk/vm~7").contains("robot desk/vm is paused"));
    assert_eq!(fixture.run(&["queues", "resume", "jobs/work", "--robot", "desk"]).err, "");
    fixture.ok("queues pause jobs/work --robot desk");
    assert!(fixture.run(&["queues", "resume", "jobs/work", "--robot", "desk/vm"]).err.contains("gets no jobs yet"));
}

#[test]
fn a_missing_program_leaves_its_jobs_for_later() {
    let shop = Shop::new();
    shop.fixture.write("root/jobdefs/gone.json", r#"{"name": "gone", "queue": "work", "command": ["./gone"]}"#);
    let id = shop.put("gone", "null");
    assert!(shop.once("1").err.contains("cannot be started"));
    assert_eq!((shop.job(&id).standing.attempts, shop.endings(&id)[0]), (0, EndReason::NotStarted));
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn a_timeout_that_passes_while_the_worker_is_frozen_uses_no_attempt() {
    let shop = Shop::new();
    let there = shop.pipe("there");
    shop.define("stays", "test $ACTA_FENCE = 1 || exit 0; echo > ../../there; exec sleep 300", r#", "timeout": "10s""#);
    shop.register();
    let (id, mut worker) = (shop.put("stays", "null"), shop.start(&[]));
    Shop::hear(&there);
    worker.signal("-STOP");
    let thaw = SystemClock.now().plus_ms(4_000);
    until("the freeze is over", || SystemClock.now() > thaw);
    worker.signal("-CONT");
    worker.until_says(&["succeeded", id.as_str()]);
    worker.stop();
    assert_eq!(shop.endings(&id), [EndReason::Interrupted]);
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn a_worker_stops_although_nobody_reads_its_output() {
    let shop = Shop::new();
    // Each failure is a line of over 200 bytes, and a pipe holds 64 KiB.
    shop.define("fails", "printf %0200d 0 >&2; exit 1", "");
    shop.fixture.ok("queues set jobs/work --backoff none");
    shop.fixture.ok("buildout add --queue work --job-name fails --max-attempts 250");
    let id = shop.fixture.jobs().remove(0).job.identity.id;
    let mut worker = shop.start(&[]);
    until("the job has failed", || shop.state(&id) == State::Failed);
    worker.signal("-TERM");
    until("the worker has exited", || worker.child.try_wait().unwrap().is_some());
}
