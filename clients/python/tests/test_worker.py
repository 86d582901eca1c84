import asyncio
import gc
import logging
import signal
import sys
import threading
import weakref
from contextlib import suppress

import httpx
import pytest

import acta
from endings import endings
from support import TIMEOUT, background, eventually
from support.clocks import reach_timeout


def test_handlers_run_concurrently_and_settles_carry_the_next_claim(queue, proxy, proxied):
    queue.enqueue_many([{}] * 40)
    worker, barrier, claims = acta.Worker(proxied, concurrency=4), threading.Barrier(4), set()

    @worker.handler
    def meet(item):
        claims.add(proxy.operations.count("claim"))
        barrier.wait(TIMEOUT)
        return threading.current_thread().name

    worker.run(wait=0)
    outputs = [job.output for job in queue.find(status="successful")]
    assert (len(outputs), len(set(outputs)), claims) == (40, 4, {1})


def test_lanes_keep_their_order(queue):
    queue.enqueue_many({"payload": n, "lane": lane} for n in range(15) for lane in "abc")
    worker, seen = acta.Worker(queue, concurrency=4, prefetch=8), {lane: [] for lane in "abc"}
    worker.handler(lambda item: seen[item.lane].append(item.payload))
    worker.run(wait=0)
    assert seen == {lane: list(range(15)) for lane in "abc"}


def test_names_select_handlers(queue):
    queue.enqueue_many({"name": name} for name in ("other", "explicit", "async"))
    worker = acta.Worker(queue)
    worker.handler("explicit")(lambda item: item.succeed(1))

    @worker.handler("async")
    async def two(item):
        return 2

    with pytest.raises(ValueError, match="already a handler"):
        worker.handler("async")(print)
    worker.run(wait=0)
    assert [(job.attempts, job.output) for job in queue.find()] == [(1, 2), (1, 1), (0, None)]


def test_a_bad_handler_fails_only_its_own_job(queue):
    handlers = {"huge": lambda: "x" * 2**20, "object": object, "exit": sys.exit, "good": int}
    queue.enqueue_many({"name": name, "max_attempts": 1} for name in ("good", *handlers))
    worker = acta.Worker(queue, concurrency=5)
    worker.handler(lambda item: handlers[item.name]())
    worker.run(wait=0)
    outcomes = [job.failure.code if job.failure else job.state for job in queue.find()]
    assert outcomes == ["succeeded", "SystemExit", "ActaError", "invalid-outcome", "succeeded"]


def test_a_signal_finishes_running_jobs_and_releases_the_others(client, queue):
    _, prefetched = queue.enqueue_many([{}] * 2)
    worker = acta.Worker(queue, prefetch=1, grace=TIMEOUT)

    @worker.handler
    def terminate(item):
        signal.raise_signal(signal.SIGTERM)
        eventually(lambda: client.job(prefetched.id).state == "ready")
        item.check()

    worker.run()
    assert [(job.state, job.attempts) for job in queue.find()] == [("ready", 0), ("succeeded", 1)]


def test_the_end_of_the_grace_period_releases_a_job_that_checks(client, queue):
    added = queue.enqueue()
    worker = acta.Worker(queue, grace=0)
    worker.handler(lambda item: worker.stop() or eventually(item.check))
    worker.run()
    assert [(job.state, job.attempts) for job in queue.find()] == [("ready", 0)]
    assert endings(client, added) == ["shut-down"]


@pytest.mark.parametrize(("retryable", "expected"), [(True, ("scheduled", 0)), (False, ("failed", 1))])
def test_a_stuck_handler_has_its_job_given_back_and_does_not_block_shutdown(queue, monkeypatch, retryable, expected):
    monkeypatch.setattr("acta._worker.pool._ABORT_TIMEOUT", 0)
    queue.enqueue(retryable=retryable)
    worker, done = acta.Worker(queue, grace=0), threading.Event()
    worker.handler(lambda _: worker.stop() or done.wait(TIMEOUT))
    worker.run()
    assert [(job.state, job.attempts) for job in queue.find()] == [expected]
    done.set()


@pytest.mark.parametrize("is_async", [False, True])
def test_an_idle_worker_keeps_no_finished_job(queue, is_async):
    worker, items = acta.Worker(queue, concurrency=2), []

    def note(item):
        items.append(weakref.ref(item))

    async def note_async(item):
        note(item)

    worker.handler(note_async if is_async else note)
    queue.enqueue_many([{}] * 4)
    running = background(worker.run)
    eventually(lambda: len(items) == 4 and gc.collect() >= 0 and not any(item() for item in items))
    worker.stop()
    running.result(TIMEOUT)


def test_an_async_handler_that_ignores_its_timeout_gives_up_its_slot(client, queue, monkeypatch):
    monkeypatch.setattr("acta._worker.in_process._PATIENCE", 0)
    stubborn, healthy = queue.enqueue_many([{"payload": True, "timeout": 600, "max_attempts": 1}, {"payload": False}])
    worker, done = acta.Worker(queue), threading.Event()

    @worker.handler
    async def ignore(item):
        if item.payload:
            reach_timeout(item)
        while item.payload and not done.is_set():
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(0.01)

    worker.run(wait=0)
    done.set()
    assert (client.job(stubborn.id).failure.code, client.job(healthy.id).state) == ("timeout", "succeeded")


def test_a_worker_whose_event_loop_is_stuck_stops(queue, monkeypatch):
    for name in ("in_process._LOOP_PATIENCE", "pool._ABORT_TIMEOUT"):
        monkeypatch.setattr(f"acta._worker.{name}", 0)
    queue.enqueue(timeout=600)
    worker, done = acta.Worker(queue, grace=0), threading.Event()

    @worker.handler
    async def block(item):
        reach_timeout(item)
        done.wait(TIMEOUT)

    with pytest.raises(acta.ActaError, match="its event loop is stuck"):
        worker.run()
    done.set()


def test_a_worker_is_listed_while_it_runs(server, client, queue):
    def listed():
        return "listed-robot" in httpx.get(f"{server.url}/workers", timeout=TIMEOUT, verify=False).text

    job, worker = queue.enqueue(), acta.Worker(queue, robot="listed-robot")
    worker.handler(lambda _: eventually(listed))
    worker.run(wait=0)
    assert client.result(job.id, timeout=0) is True
    eventually(lambda: not listed())


@pytest.mark.parametrize("place", ["handler", "step", "returned coroutine"])
def test_a_failed_async_handler_frees_its_locals_without_the_collector(queue, caplog, place):
    class Buffer:
        pass

    async def fail():
        buffer = Buffer()
        buffers.append(weakref.ref(buffer))
        await asyncio.sleep(0)
        raise ValueError

    async def handle(item):
        await (item.aio.step("fail", fail) if place == "step" else fail())

    caplog.set_level(logging.CRITICAL, "acta")  # A captured record holds the traceback.
    worker, buffers = acta.Worker(queue), []
    worker.handler((lambda item: handle(item)) if place == "returned coroutine" else handle)
    queue.enqueue(max_attempts=1)
    gc.disable()
    try:
        worker.run(wait=0)
        eventually(lambda: [buffer() for buffer in buffers] == [None])
    finally:
        gc.enable()
