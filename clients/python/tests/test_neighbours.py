"""Handlers share an event loop and the GIL. The one that takes them from the others pays, and the others do not."""

import asyncio
import re
import sys
import threading
import time

import pytest
from asgiref.sync import sync_to_async

import acta
from acta._worker.culprits import jobs_on_loop
from endings import endings
from support import TIMEOUT, background, eventually
from support.clocks import pass_deadline


@pytest.fixture
def impatient(monkeypatch):
    """A worker soon takes its loop to be stuck."""
    monkeypatch.setattr("acta._worker.coroutines._LONG_BLOCK", 0.2)
    monkeypatch.setattr("acta._worker.stuck_loop._STUCK_AFTER", 0.6)


class Scene:
    """The job `block` blocks the loop from a task of its own, once the job `healthy` has begun."""

    def __init__(self, queue, healthy, borrows_loop=False, **options):
        self._borrows_loop = borrows_loop
        self.begun, self.is_blocking, self.go = threading.Event(), threading.Event(), threading.Event()
        self.worker = acta.Worker(queue, concurrency=2)
        self.worker.handler("healthy")(healthy)
        self.worker.handler("block")(self._handle)
        self.healthy = queue.enqueue(name="healthy", max_attempts=1, **options)
        self.culprit = queue.enqueue(name="block", max_attempts=1)

    async def _handle(self, _):
        while not self.begun.is_set():
            await asyncio.sleep(0.01)
        await asyncio.gather(self._block())

    async def _block(self):
        self.is_blocking.set()
        self.go.wait(TIMEOUT)

    def _run(self):
        return asyncio.run(self.worker.run_async(wait=0)) if self._borrows_loop else self.worker.run(wait=0)

    def __enter__(self):
        self._running = background(self._run)
        assert self.is_blocking.wait(TIMEOUT)
        return self

    def __exit__(self, *_):
        self.go.set()
        self._running.result(TIMEOUT)


@pytest.mark.parametrize("borrows_loop", [False, True])
@pytest.mark.usefixtures("impatient")
def test_a_stuck_loop_gives_back_the_neighbour_whose_run_then_goes_no_further(client, queue, borrows_loop):
    async def healthy(item):
        scene.begun.set()
        while not scene.is_blocking.is_set():
            await asyncio.sleep(0)
        finished.append(item.fence)
        return item.fence

    finished, scene = [], Scene(queue, healthy, borrows_loop)
    with scene:
        assert eventually(lambda: endings(client, scene.healthy)) == ["interrupted"]
        assert (client.job(scene.healthy.id).state, client.job(scene.culprit.id).state) == ("ready", "claimed")
    assert (client.result(scene.healthy.id, 0), finished) == (2, [2])
    assert (client.job(scene.culprit.id).state, endings(client, scene.culprit)) == ("succeeded", [])


@pytest.mark.usefixtures("impatient")
def test_the_culprit_is_not_given_back_for_one_look_at_a_loop_that_has_gone_on(client, queue, monkeypatch):
    async def healthy(_):
        scene.begun.set()
        while not scene.go.is_set():
            await asyncio.sleep(0.01)

    def look(loop):
        if is_between_tasks.is_set() and sys._getframe(2).f_code.co_name == "give_back_neighbours":
            is_between_tasks.clear()
            return None
        return jobs_on_loop(loop)

    is_between_tasks, scene = threading.Event(), Scene(queue, healthy)
    monkeypatch.setattr("acta._worker.coroutines.jobs_on_loop", look)
    with scene:
        eventually(lambda: endings(client, scene.healthy))
        is_between_tasks.set()
        eventually(lambda: not is_between_tasks.is_set())
    assert (client.job(scene.culprit.id).state, endings(client, scene.culprit)) == ("succeeded", [])


@pytest.mark.parametrize("on_thread", [asyncio.to_thread, lambda work: sync_to_async(work)()])
@pytest.mark.usefixtures("impatient")
def test_a_neighbour_is_not_given_back_while_its_thread_works(client, queue, caplog, on_thread):
    def work():
        scene.begun.set()
        done.wait(TIMEOUT)

    async def healthy(_):
        await on_thread(work)

    done, scene = threading.Event(), Scene(queue, healthy)
    with scene:
        eventually(lambda: "is stuck" in caplog.text)
        time.sleep(0.3)
        assert client.job(scene.healthy.id).state == "claimed"
        done.set()
        assert eventually(lambda: endings(client, scene.healthy)) == ["interrupted"]


@pytest.mark.usefixtures("impatient")
def test_a_neighbour_that_must_not_run_twice_waits_for_the_loop(client, queue, caplog):
    async def healthy(item):
        scene.begun.set()
        while not scene.go.is_set():
            await asyncio.sleep(0.01)
        return item.fence

    scene = Scene(queue, healthy, retryable=False)
    with scene:
        eventually(lambda: "is stuck" in caplog.text)
        time.sleep(0.3)
    assert client.result(scene.healthy.id, 0) == 1


def end_next_claim(client, queue, **facts):
    """Ends a claim of the first ready job with a timeout."""
    path = f"/queues/{queue.name}"
    [job] = client._http.request("POST", f"{path}/claim", {"robot": "earlier", "count": 1})["items"]
    assert "oftenInterrupted" not in job.get("plan", {})
    ending = {"id": job["id"], "fence": job["fence"], "outcome": "stopped", "facts": {"stop": "timeout", **facts}}
    client._http.request("POST", f"{path}/settle", {"robot": "earlier", "settlements": [ending]})


@pytest.mark.parametrize("is_last", [False, True])
def test_the_retry_of_a_timeout_lets_an_interrupted_job_finish_first_unless_it_is_the_last(client, queue, is_last):
    async def handle(item):
        await asyncio.sleep(item.payload)
        finished.append(item.id)

    culprit = queue.enqueue(0, timeout=600, max_attempts=2 if is_last else 3, backoff={"initial": "1h", "max": "1h"})
    end_next_claim(client, queue)
    healthy = queue.enqueue(0.2)
    end_next_claim(client, queue, blocked="10s")
    client._http.request("POST", f"/jobs/{culprit.id}/postpone", {"runAt": "2000-01-01T00:00:00Z"})
    finished, worker = [], acta.Worker(queue, concurrency=2)
    worker.handler()(handle)
    worker.run(wait=0)
    assert finished == ([culprit.id, healthy.id] if is_last else [healthy.id, culprit.id])


@pytest.mark.parametrize("timeout", [None, pytest.param(3, marks=pytest.mark.full)])
@pytest.mark.usefixtures("impatient")
def test_a_neighbour_that_was_often_interrupted_loses_its_lease_instead(client, queue, caplog, monkeypatch, timeout):
    async def healthy(_):
        scene.begun.set()
        await asyncio.Event().wait()

    if timeout:
        monkeypatch.setattr("acta._worker.coroutines._LONG_BLOCK", TIMEOUT)
    scene = Scene(queue, healthy, timeout=timeout)
    for _ in range(3):
        end_next_claim(client, queue, blocked="10s")
    with scene:
        eventually(lambda: "keeps meeting a blocked event loop" in caplog.text)
        scene.worker.stop()
    assert (client.job(scene.healthy.id).state, endings(client, scene.healthy)) == ("claimed", ["interrupted"] * 3)


@pytest.mark.full
@pytest.mark.usefixtures("impatient")
def test_a_program_whose_long_blocks_end_stops_repeating_work(client, queue):
    async def handle(item):
        while item.payload and not begun:
            await asyncio.sleep(0.01)
        if item.payload:
            for _ in range(2):
                time.sleep(1)
                while len(begun) < 2:
                    await asyncio.sleep(0.01)
                await asyncio.sleep(0.2)
            done.set()
        else:
            begun.append(item.fence)
        while not done.is_set():
            await asyncio.sleep(0.01)

    begun, done, worker = [], threading.Event(), acta.Worker(queue, concurrency=2)
    queue.enqueue_many([{"payload": False}, {"payload": True}])
    worker.handler(handle)
    worker.run(wait=0)
    assert begun == [1, 2]


@pytest.mark.full
def test_a_block_of_a_few_seconds_repeats_no_work(client, queue):
    async def healthy(item):
        scene.begun.set()
        while not scene.go.is_set():
            await asyncio.sleep(0.01)
        return item.fence

    scene = Scene(queue, healthy)
    with scene:
        time.sleep(3)
    assert client.result(scene.healthy.id, 0) == 1


@pytest.mark.full
@pytest.mark.usefixtures("punctual")
def test_blocks_in_pieces_add_up_for_the_neighbour_only(client, queue):
    async def pieces():
        for _ in range(2):
            time.sleep(1.5)
            await asyncio.sleep(0.1)

    async def handle(item):
        if item.fence == 1:
            items.append(item)
            if len(items) == 2:
                await asyncio.gather(pieces())
                for each in items:
                    pass_deadline(each)
            await asyncio.Event().wait()

    items, (healthy, blocker) = [], queue.enqueue_many([{"timeout": 600, "max_attempts": 1}] * 2)
    worker = acta.Worker(queue, concurrency=2)
    worker.handler(handle)
    worker.run(wait=0)
    assert (endings(client, healthy)[0], endings(client, blocker)) == ("interrupted", ["timed-out"])


def hold_the_gil(seconds):
    """Each further letter doubles the time of the match."""
    held, letters = 0, 20
    while held < seconds:
        start, cpu_before = time.monotonic(), time.thread_time()
        re.match("(a+)+b", "a" * letters)
        if time.thread_time() - cpu_before > 0.7:
            held += time.monotonic() - start - 0.2
        else:
            letters += 1


@pytest.mark.full
def test_a_handler_that_holds_the_gil_is_not_frozen_but_holds_up_its_neighbour(client, queue):
    def handle(item):
        if item.fence == 1:
            both.wait(TIMEOUT)
            if item.payload:
                hold_the_gil(2.5)
            both.wait(TIMEOUT)
            pass_deadline(item)
            item.check()

    both = threading.Barrier(2)
    healthy, hog = queue.enqueue_many({"payload": each, "timeout": 600, "max_attempts": 1} for each in (False, True))
    worker = acta.Worker(queue, concurrency=2)
    worker.handler(handle)
    worker.run(wait=0)
    assert (endings(client, healthy)[0], endings(client, hog)) == ("interrupted", ["timed-out"])
