"""The same event ends an attempt in the same way in each language's worker, and in the one that runs programs."""

import json
import os
import signal
import socket
import subprocess
import time
from itertools import permutations

import httpx
import pytest
from stage import IS_LONG, PLAYERS, PROGRAMS, QUEUE

from support import BINARY, TIMEOUT, eventually, run

each_player = pytest.mark.parametrize("language", PLAYERS)
each_worker = pytest.mark.parametrize("language", [*PLAYERS, "program"])

# Like pg_dump, it answers SIGTERM with an ordinary failure. A second run succeeds.
DUMP = "[ -e pid ] && exit; trap 'exit 1' TERM; echo $$ > pid; echo dumping >> events; while :; do sleep 1 & wait; done"
# The counterparts of the players' handlers.
SCRIPTS = {
    "down": "echo tried >> events; exit 1",
    "echo": "true",
    "hang": "trap '' TERM; echo hanging >> events; sleep 600",
    "shell": DUMP,
    "tidy": "trap 'sleep 1; echo tidied >> events; exit 1' TERM; echo waiting >> events; sleep 600 & wait",
    "wait": "echo waiting >> events; until [ -e go ]; do sleep 0.05; done",
}


def start_worker(stage, language):
    if language != "program":
        return stage.start(language, "work", concurrency=1)
    for name, script in SCRIPTS.items():
        jobdef = {"name": name, "queue": QUEUE, "command": ["sh", "-c", script]}
        (stage.folder / f"{name}.json").write_text(json.dumps(jobdef))
    jobdefs = [f"--jobdefs={name}.json" for name in SCRIPTS]
    return stage.spawn_logged([BINARY, "worker", *jobdefs, "--robots=1", "--server", stage.url])


@each_worker
def test_a_job_that_times_out_after_a_freeze_gets_a_free_run(stage, language):
    """The freeze ends before the deadline, and is far shorter than the lease."""
    timeout, freeze = (60, 11) if IS_LONG else (6, 3)
    worker = start_worker(stage, language)
    stage.ended(stage.queue.enqueue(name="echo"))
    job = stage.queue.enqueue(name="wait", timeout=timeout, lease=600, max_attempts=1)
    stage.wait_for("waiting")
    worker.send_signal(signal.SIGSTOP)
    time.sleep(freeze)
    worker.send_signal(signal.SIGCONT)
    time.sleep(timeout - freeze - 1)
    assert eventually(lambda: stage.endings(job)) == ["interrupted"]
    stage.let_go()
    assert stage.ended(job).state == "succeeded"


@pytest.mark.parametrize(("retryable", "ending"), [(True, "interrupted"), (False, "failed")])
@each_worker
def test_a_failure_after_the_stop_signal_is_free_if_the_job_may_run_again(stage, language, retryable, ending):
    job = stage.queue.enqueue(DUMP, name="shell", max_attempts=1, retryable=retryable)
    worker = start_worker(stage, language)
    stage.wait_for("dumping")
    # In the order of systemd.
    for pid in (worker.pid, int((stage.folder / "pid").read_text())):
        os.kill(pid, signal.SIGTERM)
    assert worker.wait(TIMEOUT) == 0
    # The worker may claim the job once more, in the moment before it acts on the signal.
    assert (stage.endings(job)[0], stage.client.job(job.id).state == "failed") == (ending, not retryable)


@each_worker
def test_a_forced_cancel_frees_the_slot_of_a_handler_that_hangs(stage, language):
    hung, after = stage.queue.enqueue_many([{"name": "hang", "lease": 6}, {"name": "echo"}])
    start_worker(stage, language)
    stage.wait_for("hanging")
    run(*stage.server.command, "jobs", "cancel", "--force", hung.id)
    assert stage.ended(after).state == "succeeded"
    # Rust drops its handler, and a program is killed.
    is_left = language in ("python", "typescript")
    eventually(lambda: ("1 stuck" in run(*stage.server.command[:-1], "queues", "show", "--queue", QUEUE)) == is_left)


def test_a_program_can_clean_up_after_the_timeout_of_its_job(stage):
    start_worker(stage, "program")
    job = stage.begin_with_timeout("tidy", "waiting", lane="l")
    following = stage.queue.enqueue(name="wait", lane="l")
    stage.let_go()
    assert (stage.ended(job).failure.code, stage.ended(following).state) == ("timeout", "succeeded")
    assert (stage.folder / "events").read_text().split()[-3:] == ["waiting", "tidied", "waiting"]


@pytest.mark.parametrize(("language", "other"), [*permutations(PROGRAMS), ("rust", "rust")])
def test_work_whose_result_was_refused_is_not_repeated_by_another_worker(stage, language, other):
    job = stage.client.queue("jobs/q").enqueue(name="unsavable", max_attempts=2, backoff=3600)
    stage.call(language, "drain", queue="jobs/q")
    run(*stage.server.command, "jobs", "run-now", job.id)
    stage.call(other, "drain", queue="jobs/q")
    assert (stage.client.job(job.id).state, stage.count("charged")) == ("failed", 1)


def test_a_handlers_own_failure_may_have_the_code_of_rusts_unstorable_result(stage):
    queue = stage.client.queue("jobs/q")
    job = queue.enqueue(name="echo", max_attempts=2, backoff="none")
    for item in queue.items(wait=0):
        item.fail("no output yet", code="output", business=True)
        break
    stage.call("python", "drain", queue="jobs/q")
    assert stage.client.job(job.id).state == "succeeded"


@each_player
def test_a_payload_that_its_producer_has_typed_waits_for_a_newer_worker(stage, language):
    typed = stage.client.job(stage.call(language, "invite", newer=True))
    untyped = stage.queue.enqueue(typed.payload, name="greet")
    stage.call(language, "drain")
    assert (set(stage.endings(typed)), stage.endings(untyped)) == ({"not-started"}, ["failed"])
    stage.start(language, "work", newer=True)
    assert (stage.ended(typed).output, stage.ended(typed).attempts) == ("Dr", 1)


@pytest.mark.parametrize("pause", [[], ["--robot", socket.gethostname()]], ids=["queue", "robot"])
@each_player
def test_a_pause_gives_back_the_jobs_that_were_claimed_ahead(stage, language, pause):
    running, *ahead = stage.queue.enqueue_many([{"name": "wait", "lease": 6}] * 3)
    stage.start(language, "work", concurrency=1, prefetch=5)
    stage.wait_for("waiting")
    eventually(lambda: stage.client.job(ahead[-1].id).state == "claimed")
    stage.operate("queues", "pause", *pause)
    eventually(lambda: all(stage.endings(job) == ["released"] for job in ahead))
    stage.let_go()
    assert (stage.ended(running).state, stage.count("waiting")) == ("succeeded", 1)


@pytest.mark.parametrize(("name", "runs"), [("down", 2), ("throttled", 1)])
@each_player
def test_no_job_that_was_claimed_ahead_starts_after_its_worker_has_stopped_claims(stage, language, name, runs):
    """A job that is not retryable puts off the breaker's trial."""
    *_, last = stage.queue.enqueue_many([{"name": "wait"}] + [{"name": name, "retryable": False}] * 6)
    stage.configure(breaker=2)
    stage.operate("limits", "set", "api", "--window=99/1d")
    stage.start(language, "work", concurrency=1, prefetch=9)
    eventually(lambda: stage.client.job(last.id).state == "claimed")
    stage.let_go()
    assert (eventually(lambda: stage.endings(last)), stage.count("tried")) == (["released"], runs)
    # Only the jobs that have started count.
    eventually(lambda: json.loads(stage.operate("limits", "list", "--json"))["usage"][0]["used"] == [1 + runs])


@each_worker
def test_a_new_job_is_the_next_trial_after_bad_ones_have_tripped_the_breaker(stage, language):
    bad = stage.queue.enqueue_many([{"name": "down", "max_attempts": 9}] * 3)
    stage.configure(breaker=2)
    start_worker(stage, language)
    eventually(lambda: all(map(stage.endings, bad)))
    new = stage.queue.enqueue(name="down")
    tried = sum(stage.client.job(job.id).raw["fence"] for job in bad)
    eventually(lambda: stage.endings(new))
    assert sum(stage.client.job(job.id).raw["fence"] for job in bad) == tried


@each_player
def test_a_crash_in_another_queue_of_the_process_does_not_fail_a_last_run(stage, language):
    healthy = stage.queue.enqueue(name="wait")
    stage.configure(maxLostLeases=2)
    for _ in range(2):
        claim = {"robot": "killed", "lease": "1ms", "wait": "10s"}
        assert httpx.post(f"{stage.server.url}/queues/{QUEUE}/claim", json=claim).status_code == 200
    worker = stage.start(language, "share")
    stage.wait_for("waiting")
    stage.client.queue("plain/other").enqueue(name="crash")
    with pytest.raises(subprocess.TimeoutExpired):
        worker.wait(8 if IS_LONG else 2)
    stage.let_go()
    assert (worker.wait(TIMEOUT), stage.ended(healthy).state) == (3, "succeeded")


def test_a_robot_follows_its_plan_and_reports_facts_over_http(stage):
    def post(route, **body):
        return httpx.post(f"{stage.server.url}/queues/{QUEUE}/{route}", json={"robot": "r", **body})

    def claim():
        (item,) = post("claim").json()["items"]
        return item

    def settle(item, **fields):
        return post("settle", settlements=[{"id": item["id"], "fence": item["fence"], **fields}])

    job = stage.queue.enqueue(max_attempts=1)
    item = claim()
    assert "plan" not in item
    refused = settle(item, outcome="stopped")
    assert (refused.status_code, "facts.stop" in refused.text) == (400, True)

    for _repeat in range(2):
        (result,) = settle(item, outcome="failed", facts={"batch": 8}).json()["results"]
        assert (result["state"], result["reason"]) == ("ready", "batch-failed")

    item = claim()
    assert item["plan"] == {"batchDivisor": 4}
    (result,) = settle(item, outcome="stopped", facts={"plan": item["plan"], "stop": "timeout"}).json()["results"]
    assert (result["state"], stage.endings(job)) == ("failed", ["batch-failed", "timed-out"])
