"""A bad job harms only itself, in each client. Their workers are bad.py and bad.mjs."""

import os
import signal
import socket
from pathlib import Path

import httpx
import pytest
from stage import QUEUE, WORKERS, log_of

from support import TIMEOUT, eventually, run

# Each job's timeout, and the code of its failure in Python and in TypeScript.
BAD_JOBS = {
    "hang": (5, "timeout", "timeout"),
    "spin": (5, "timeout", "timeout"),
    "leave": (5, "timeout", "timeout"),
    "exit": (None, "exit-code-3", "exit-code-3"),
    "abort": (None, "killed-by-signal-6", "killed-by-signal-6"),
    "exhaust": (None, "MemoryError", "killed-by-signal-6"),
    "signal": (None, "CalledProcessError", "Error"),
    "flood": (None, "invalid-outcome", "invalid-outcome"),
}

HEALTHY = (200, "ok\n")

either_way = pytest.mark.parametrize("isolation", [None, {}], ids=["in-process", "isolated"])


def probe(port, path="/"):
    try:
        response = httpx.get(f"http://127.0.0.1:{port}{path}", timeout=TIMEOUT, trust_env=False, verify=False)
    except httpx.ConnectError:
        return None
    return response.status_code, response.text


def processes_of(stage, lane):
    """The process of the lane's job, and the one that it has started."""
    stage.wait_for("left")
    return [int(pid) for pid in (stage.folder / f"{lane}.pids").read_text().split()]


def state_of(pid):
    return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0]


def is_alive(pid):
    try:
        return state_of(pid) not in "ZX"
    except OSError:
        return False


def test_with_isolation_every_healthy_job_runs_once_beside_each_bad_one(stage, language, start):
    lanes = [*BAD_JOBS, "other", None]
    bad = stage.queue.enqueue_many(
        {"name": name, "lane": name, "timeout": timeout, "max_attempts": 1} for name, (timeout, *_) in BAD_JOBS.items()
    )
    healthy = stage.queue.enqueue_many({"name": "healthy", "lane": lanes[n % len(lanes)]} for n in range(200))
    run(*stage.server.command, "limits", "set", "all", "--queue", QUEUE, "--concurrency", "5")
    assert start(isolation={}, concurrency=6, untilIdle=True).wait(2 * TIMEOUT) == 0, log_of(stage)

    causes = [codes[list(WORKERS).index(language)] for _, *codes in BAD_JOBS.values()]
    assert [stage.ended(added).failure.code for added in bad] == causes
    jobs = list(stage.queue.find(name="healthy"))
    assert [(job.state, job.raw["fence"], job.output["overlaps"]) for job in jobs] == [("succeeded", 1, False)] * 200
    assert [stage.count(added.id) for added in healthy] == [1] * 200
    assert not any(is_alive(job.output["pid"]) for job in jobs)


def test_a_child_has_steps_waits_logs_and_files(stage, start):
    job = stage.queue.enqueue({}, name="durable", attachments={"in.txt": b"total"})
    start(isolation={"maxJobs": 1}, concurrency=1)
    eventually(lambda: stage.client.job(job.id).state == "waiting")
    stage.client.signal(job.id, "approved", 7)
    assert (stage.client.result(job.id, TIMEOUT), stage.count("paid")) == ([2**64 + 1, 7, 1], 1)
    assert (stage.client.read_attachment(job.id, "out.txt"), stage.client.logs(job.id)[:9]) == (b"TOTAL", "approved\n")


@pytest.mark.parametrize("name", ["spin", "leave"])
def test_a_cancel_ends_the_child_and_its_descendants_before_the_lane_goes_on(stage, start, name):
    bad, follower = stage.queue.enqueue_many(
        [{"name": name, "lane": "l", "lease": 6}, {"name": "healthy", "lane": "l"}]
    )
    start(isolation={}, concurrency=2)
    stage.wait_for("left")
    stage.client.cancel(bad.id)
    assert stage.client.result(follower.id, TIMEOUT)["overlaps"] is False
    assert (stage.ended(bad).state, stage.ended(bad).raw["fence"]) == ("cancelled", 1)


def test_a_child_is_replaced_after_its_jobs_or_above_its_memory(stage, start):
    names = ["healthy"] * 4 + ["grow", "healthy"]
    jobs = stage.queue.enqueue_many({"name": name} for name in names)
    # One claim takes them all, because the answers to two may overtake each other.
    isolation = {"maxJobs": 3, "maxMemory": 250_000_000}
    worker = start(isolation=isolation, concurrency=1, prefetch=len(names), untilIdle=True)
    assert worker.wait(TIMEOUT) == 0
    pids = [stage.ended(job).output["pid"] for job in jobs]
    assert [pids.index(pid) for pid in pids] == [0, 0, 0, 3, 3, 5]


def test_an_idle_child_that_dies_costs_no_job_an_attempt(stage, start):
    start(isolation={}, concurrency=1)
    pid = stage.ended(stage.queue.enqueue(name="healthy")).output["pid"]
    os.kill(pid, signal.SIGKILL)
    eventually(lambda: not is_alive(pid))
    assert stage.ended(stage.queue.enqueue(name="healthy", max_attempts=1)).state == "succeeded"
    assert "an idle child process has died (killed by signal 9)" in log_of(stage)


def test_a_child_that_dies_before_it_acknowledges_a_job_costs_it_no_attempt(stage, start):
    start(isolation={}, concurrency=1)
    pid = stage.ended(stage.queue.enqueue(name="healthy")).output["pid"]
    os.kill(pid, signal.SIGSTOP)
    eventually(lambda: state_of(pid) == "T")
    job = stage.queue.enqueue(name="healthy", max_attempts=1, lease=6)
    # After a renewal the worker certainly has the job, and has sent it to the child.
    first = eventually(lambda: stage.client.job(job.id).raw.get("leaseExpiresAt"))
    eventually(lambda: stage.client.job(job.id).raw["leaseExpiresAt"] != first)
    os.kill(pid, signal.SIGKILL)
    ended = stage.ended(job)
    assert (ended.state, ended.attempts, ended.raw["fence"], stage.count(job.id)) == ("succeeded", 1, 2, 1)
    assert "an idle child process has died (killed by signal 9)" in log_of(stage)


def test_a_job_whose_receipt_kills_each_child_is_not_released_for_ever(stage, start):
    job = stage.queue.enqueue(name="healthy", max_attempts=1)
    start(isolation={}, concurrency=1, diesOnReceipt=True)
    ended = stage.ended(job)
    assert (ended.failure.code, ended.raw["fence"], stage.count(job.id)) == ("exit-code-1", 6, 0)


def test_a_job_that_kills_its_child_at_once_runs_once(stage, start):
    jobs = stage.queue.enqueue_many([{"name": "kill", "max_attempts": 1}] * 8)
    start(isolation={}, concurrency=4)
    ended = [stage.ended(job) for job in jobs]
    assert [(job.failure.code, job.raw["fence"]) for job in ended] == [("killed-by-signal-9", 1)] * 8


def test_a_replacement_that_cannot_load_is_tried_again(stage, start):
    start(isolation={}, concurrency=1)
    stage.ended(stage.queue.enqueue(name="healthy"))
    (stage.folder / "unloadable").touch()
    _, healthy = stage.queue.enqueue_many({"name": name, "max_attempts": 1} for name in ("abort", "healthy"))
    assert stage.ended(healthy).state == "succeeded"
    assert "trying again in 1 s" in log_of(stage)


@pytest.mark.parametrize("language", ["typescript"])
def test_a_promise_that_a_job_has_forgotten_does_not_fail_the_next(stage, start):
    jobs = stage.queue.enqueue_many({"name": name, "max_attempts": 1} for name in ("forget", "outlast", "healthy"))
    start(isolation={}, concurrency=1)
    _, during, later = (stage.client.result(job.id, TIMEOUT) for job in jobs)
    assert during["pid"] != later["pid"]
    assert f"an uncaught error of {jobs[0].id}" in log_of(stage)


def test_a_job_that_signals_its_own_worker_is_not_released_for_ever(stage, start):
    job = stage.queue.enqueue(name="signal", max_attempts=1)
    for _ in range(6):
        if stage.client.job(job.id).state == "ready":
            assert start().wait(TIMEOUT) == 0
    assert (stage.ended(job).state, stage.ended(job).attempts) == ("failed", 1)


@pytest.mark.parametrize("name", ["spin", "detach"])
def test_no_child_outlives_a_killed_worker(stage, start, name):
    stage.queue.enqueue(name=name, lane="l")
    worker = start(isolation={}, concurrency=1)
    pids = processes_of(stage, "l")
    worker.kill()
    eventually(lambda: not any(map(is_alive, pids)))


def test_the_end_of_the_grace_period_kills_a_child_and_releases_its_job(stage, start):
    job = stage.queue.enqueue(name="spin", lane="l")
    worker = start(isolation={}, concurrency=1, grace=0)
    pids = processes_of(stage, "l")
    worker.terminate()
    assert (worker.wait(TIMEOUT), any(map(is_alive, pids))) == (0, False)
    assert (stage.client.job(job.id).state, stage.client.job(job.id).attempts) == ("ready", 0)


@either_way
def test_a_signal_for_the_whole_service_releases_a_job_whose_program_it_ends(stage, start, isolation):
    job = stage.queue.enqueue(name="run", lane="l", max_attempts=1)
    worker = start(isolation=isolation, concurrency=1)
    for pid in dict.fromkeys([*reversed(processes_of(stage, "l")), worker.pid]):
        os.kill(pid, signal.SIGTERM)
    assert worker.wait(TIMEOUT) == 0
    assert (stage.client.job(job.id).state, stage.client.job(job.id).attempts) == ("ready", 0)


def test_a_program_that_is_terminated_alone_fails_its_job(stage, start):
    job = stage.queue.enqueue(name="run", lane="l", max_attempts=1)
    start()
    os.kill(processes_of(stage, "l")[1], signal.SIGTERM)
    assert stage.ended(job).state == "failed"


@either_way
def test_a_job_sees_no_context_of_an_earlier_one(stage, start, isolation):
    jobs = stage.queue.enqueue_many({"name": name} for name in ["tenant", "tenant-async"] for _ in range(10))
    assert start(isolation=isolation, concurrency=2, prefetch=4, untilIdle=True).wait(TIMEOUT) == 0
    assert [stage.client.result(job.id, 0) for job in jobs] == [None] * 20


def test_hung_handlers_give_up_their_slots(stage, start):
    hung = stage.queue.enqueue(name="hang", timeout=1, max_attempts=5, backoff="none")
    start(concurrency=4)
    stage.wait_for("hanging", 4)
    for job in stage.queue.enqueue_many([{"name": "healthy"}] * 10):
        assert stage.ended(job).state == "succeeded"
    assert (stage.ended(hung).attempts, stage.ended(hung).failure.code) == (5, "timeout")
    assert f"the handler of {hung.id} has not stopped" in log_of(stage)


def test_a_worker_with_too_many_hung_handlers_exits(stage, start):
    stage.queue.enqueue_many([{"name": "hang", "timeout": 2, "max_attempts": 1}] * 100)
    assert start(concurrency=25, grace=0).wait(TIMEOUT) == 1
    assert "handlers hang; restart it" in log_of(stage)


@pytest.mark.parametrize("language", ["typescript"])
def test_a_blocked_event_loop_costs_no_lease(stage, start):
    jobs = stage.queue.enqueue_many([{"name": name, "lane": name, "lease": 6} for name in ("healthy", "spin")])
    start()
    sleeper, expiries = processes_of(stage, "spin")[1], set()
    os.kill(sleeper, signal.SIGKILL)
    # Renewals are a third of a lease apart, so these outlast two leases.
    eventually(lambda: expiries.add(stage.client.job(jobs[0].id).raw["leaseExpiresAt"]) or len(expiries) > 7)
    stage.let_go()
    assert [(stage.ended(job).state, stage.ended(job).raw["fence"]) for job in jobs] == [("succeeded", 1)] * 2


@either_way
def test_the_probe_passes_from_the_start_through_an_outage_a_long_job_and_a_shutdown(stage, start, isolation, port):
    stage.server.close()
    worker = start(isolation=isolation, concurrency=1, health=f"127.0.0.1:{port}")
    assert eventually(lambda: probe(port)) == HEALTHY
    stage.server.start()
    job = stage.queue.enqueue(name="linger")
    stage.wait_for("lingering")
    assert probe(port, "/any/path?x=1") == HEALTHY
    stage.server.close()
    eventually(lambda: "a heartbeat failed" in log_of(stage))
    assert probe(port) == HEALTHY
    stage.server.start()
    worker.terminate()
    assert probe(port) == HEALTHY
    stage.let_go()
    assert (worker.wait(TIMEOUT), stage.ended(job).state, probe(port)) == (0, "succeeded", None)


def test_the_probe_fails_while_a_stuck_handler_stands_for_each_slot(stage, start, port):
    start(concurrency=2, health=f"127.0.0.1:{port}")
    stage.begin_with_timeout("linger", "lingering")
    eventually(lambda: "abandoned handlers: 1" in log_of(stage))
    stage.begin_with_timeout("linger", "lingering")
    assert probe(port) == HEALTHY
    eventually(lambda: probe(port) == (503, "Too many handlers are stuck: 2, with a concurrency of 2.\n"))
    stage.let_go()
    eventually(lambda: probe(port) == HEALTHY)


def test_stuck_handlers_do_not_fail_the_probe_during_a_graceful_shutdown(stage, start, port):
    worker = start(concurrency=1, grace=600, health=f"127.0.0.1:{port}")
    stage.begin_with_timeout("hang", "hanging")
    stage.queue.enqueue(name="linger")
    stage.wait_for("lingering")
    eventually(lambda: probe(port)[0] == 503)
    worker.terminate()
    eventually(lambda: probe(port) == HEALTHY)


def test_a_silent_slow_or_garbled_client_neither_blocks_the_probe_nor_is_logged(stage, stack, start, port):
    job = stage.queue.enqueue(name="healthy")
    worker = start(health=f"127.0.0.1:{port}")
    stage.ended(job)
    for sent in (b"nonsense\r\n\r\n", b"GET / HTTP/1.0\r\n\r\n"):
        with socket.create_connection(("127.0.0.1", port)) as leaving:
            leaving.sendall(sent)
    # Served in turn, they would outlast the probe's timeout.
    for sent in (b"", b"GET / HT") * 10:
        stack.enter_context(socket.create_connection(("127.0.0.1", port))).sendall(sent)
    assert probe(port) == HEALTHY
    worker.terminate()
    assert (worker.wait(TIMEOUT), log_of(stage)) == (0, "")


@either_way
def test_a_taken_health_port_stops_the_worker_before_any_claim(stage, start, isolation):
    job = stage.queue.enqueue(name="healthy")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        assert start(isolation=isolation, health=f"127.0.0.1:{port}").wait(TIMEOUT) == 1
    assert f"the health probe cannot listen on port {port} of 127.0.0.1" in log_of(stage)
    assert not stage.client.job(job.id).raw.get("fence")


@pytest.mark.parametrize("language", ["typescript"])
def test_the_probe_answers_while_the_event_loop_is_blocked(stage, start, port):
    stage.queue.enqueue(name="spin", lane="l")
    start(health=f"127.0.0.1:{port}")
    os.kill(processes_of(stage, "l")[1], signal.SIGKILL)
    assert probe(port) == HEALTHY
