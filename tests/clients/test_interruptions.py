"""An outage or a shutdown costs a job no attempt, and leaves no process behind, in each client."""

import json
import os
import signal
from datetime import datetime, timedelta, timezone

import pytest
from stage import IS_LONG, QUEUE, log_of
from test_bad_jobs import either_way, is_alive, processes_of

from acta._model.wire import parse_time
from support import BINARY, TIMEOUT, eventually


@pytest.mark.parametrize("isolation", [None, {}] if IS_LONG else [None])
def test_jobs_succeed_although_an_outage_outlasts_their_timeout(stage, start, isolation):
    start(isolation=isolation, concurrency=2)
    jobs = stage.queue.enqueue_many({"name": name, "timeout": 8, "max_attempts": 1} for name in ("linger", "report"))
    stage.wait_for("lingering", 2)
    deadline = max(parse_time(stage.client.job(job.id).raw["timeoutAt"]) for job in jobs)
    stage.server.close()
    stage.let_go()
    eventually(lambda: datetime.now(timezone.utc) > deadline + timedelta(seconds=1))
    stage.server.start()
    assert [stage.ended(job).state for job in jobs] == ["succeeded"] * 2, log_of(stage)


def test_a_handler_that_never_checks_has_its_job_given_back_as_the_process_exits(stage, start):
    job = stage.queue.enqueue(name="hang", max_attempts=1)
    worker = start(grace=0)
    stage.wait_for("hanging")
    worker.terminate()
    assert worker.wait(TIMEOUT) == 0
    assert (eventually(lambda: stage.endings(job)), stage.client.job(job.id).attempts) == (["shut-down"], 0)


@either_way
def test_earlier_sleeps_do_not_turn_a_signal_for_the_whole_service_into_a_failure(stage, start, isolation):
    job = stage.queue.enqueue(name="sleep-and-run", lane="l", max_attempts=1)
    worker = start(isolation=isolation, concurrency=1)
    for pid in dict.fromkeys([*reversed(processes_of(stage, "l")), worker.pid]):
        os.kill(pid, signal.SIGTERM)
    assert worker.wait(TIMEOUT) == 0
    assert (stage.client.job(job.id).state, stage.endings(job)[-1]) == ("ready", "interrupted")


def test_descendants_that_have_left_the_group_end_with_their_child(stage, start):
    start(isolation={}, concurrency=1)
    job = stage.begin_with_timeout("detach", "left", lane="l")
    pids = processes_of(stage, "l")
    assert stage.ended(job).failure.code == "timeout"
    eventually(lambda: not any(map(is_alive, pids)))


def test_the_programs_of_a_child_that_is_killed_end_before_its_job(stage, start):
    start(isolation={}, concurrency=1)
    job = stage.queue.enqueue(name="leave", lane="l", max_attempts=1)
    stage.wait_for("left")
    child, program = processes_of(stage, "l")
    os.kill(child, signal.SIGKILL)
    assert stage.ended(job).failure.code == "killed-by-signal-9"
    assert not is_alive(program)


def test_a_pause_outlasts_a_restart_of_a_worker_with_the_default_name(stage, start):
    job, first = stage.queue.enqueue(name="healthy"), start(untilIdle=True)
    assert first.wait(TIMEOUT) == 0
    robot, _ = stage.ended(job).raw["claimedBy"].split("~")
    stage.operate("queues", "pause", f"--robot={robot}")
    stage.queue.enqueue(name="healthy")
    assert (start(untilIdle=True).wait(TIMEOUT), stage.unfinished()) == (0, 1)


def test_a_program_with_a_result_file_succeeds_although_a_frozen_server_holds_up_its_upload(stage):
    script = 'echo lingering >> events; until [ -e go ]; do sleep 0.05; done; echo total > "$ACTA_OUTPUT_DIR/r.txt"'
    (stage.folder / "job.json").write_text(
        json.dumps({"name": "file", "queue": QUEUE, "command": ["sh", "-c", script]})
    )
    job = stage.queue.enqueue(name="file", timeout=10, max_attempts=1)
    stage.spawn_logged([BINARY, "worker", "--jobdefs=job.json", "--server", stage.server.url])
    stage.wait_for("lingering")
    deadline = parse_time(stage.client.job(job.id).raw["timeoutAt"])
    stage.server.process.send_signal(signal.SIGSTOP)
    stage.let_go()
    eventually(lambda: datetime.now(timezone.utc) > deadline + timedelta(seconds=3.5))
    stage.server.process.send_signal(signal.SIGCONT)
    assert stage.ended(job).state == "succeeded", log_of(stage)


def test_the_neighbour_of_a_handler_that_blocks_its_loop_for_good_is_given_back(stage, start):
    neighbour = stage.queue.enqueue(name="linger-async", max_attempts=1)
    start()
    stage.wait_for("lingering")
    culprit = stage.queue.enqueue(name="block", timeout=10, max_attempts=1)
    assert eventually(lambda: stage.endings(neighbour))[0] == "interrupted"
    assert stage.ended(culprit).failure.code == "timeout"
