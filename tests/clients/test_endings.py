"""The same event ends an attempt in the same way in each language's worker, and in the one that runs programs."""

import json
import os
import signal
import time
from itertools import pairwise

import httpx
import pytest
from stage import IS_LONG, PLAYERS, QUEUE

from support import BINARY, TIMEOUT, eventually, run

each_worker = pytest.mark.parametrize("language", [*PLAYERS, "program"])

# Like pg_dump, it answers SIGTERM with an ordinary failure. A second run succeeds.
DUMP = "[ -e pid ] && exit; trap 'exit 1' TERM; echo $$ > pid; echo dumping >> events; while :; do sleep 1 & wait; done"
# The counterparts of the players' handlers.
SCRIPTS = {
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
    return stage.spawn_logged([BINARY, "worker", *jobdefs, "--robots=1", "--server", stage.server.url])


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


@pytest.mark.parametrize(("language", "other"), list(pairwise([*PLAYERS, "python"])))
def test_work_whose_result_was_refused_is_not_repeated_in_another_language(stage, language, other):
    job = stage.client.queue("jobs/q").enqueue(name="unsavable", max_attempts=2, backoff=3600)
    stage.call(language, "drain", queue="jobs/q")
    run(*stage.server.command, "jobs", "run-now", job.id)
    stage.call(other, "drain", queue="jobs/q")
    assert (stage.client.job(job.id).state, stage.count("charged")) == ("failed", 1)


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
