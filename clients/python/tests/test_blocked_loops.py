import asyncio
import contextvars
import sqlite3
import threading
from concurrent.futures import Future
from contextlib import closing

import pytest

import acta
from acta._runtime.loops import loops
from support import TIMEOUT, background, eventually


@pytest.fixture(autouse=True)
def fresh_warnings():
    loops.get()._warned_at.clear()


@pytest.mark.parametrize("in_one_wave", [False, True])
def test_a_blocking_result_lets_the_awaited_handlers_start(client, queue, caplog, in_one_wave):
    worker = acta.Worker(queue, concurrency=8)

    @worker.handler
    async def count_down(item):
        if item.name == "leaf":
            await until_blocked(item)
            return 0
        if in_one_wave:
            return client.result(jobs[1].id, TIMEOUT) + 1
        child = queue.enqueue(item.payload - 1, name="node" if item.payload > 1 else "leaf")
        return client.result(child.id, TIMEOUT) + 1

    jobs = queue.enqueue_many([{"name": "node", "payload": 3, "max_attempts": 1}] + [{"name": "leaf"}] * in_one_wave)
    worker.run(wait=0)
    assert client.result(jobs[0].id, timeout=0) == (1 if in_one_wave else 3)
    assert caplog.text.count("result() is blocking the shared event loop") == 1


def run(worker):
    background(lambda: worker.run(wait=0)).result(TIMEOUT)


async def until_blocked(job):
    """Stay on the loop until a blocking `result` waits for the job."""
    while not any(wait.job_id == job.id for wait in list(loops.get()._waits)):
        await asyncio.sleep(0.01)


@pytest.fixture
def long_hold(monkeypatch):
    """A test that needs the other handlers to resume then fails."""
    monkeypatch.setattr("acta._runtime.loops._HOLD", TIMEOUT * 2)
    monkeypatch.setattr("acta._runtime.loops._HOLD_IF_UNCLAIMED", TIMEOUT * 2)


@pytest.mark.usefixtures("long_hold")
@pytest.mark.parametrize("timeout", [acta.FOREVER, TIMEOUT])
@pytest.mark.parametrize("in_subtask", [False, True])
def test_a_blocking_result_gets_a_job_that_has_started_on_its_loop(client, queue, timeout, in_subtask):
    child, parent = queue.enqueue_many({"name": name, "max_attempts": 1} for name in ("child", "parent"))
    worker, variable, seen_loops = acta.Worker(queue, concurrency=2), contextvars.ContextVar("variable"), set()

    @worker.handler
    async def handle(item):
        async def work():
            variable.set(item.name)
            seen_loops.add(asyncio.get_running_loop())
            with closing(sqlite3.connect(":memory:")) as bound_to_thread:
                output = await until_blocked(child) if item.name == "child" else client.result(child.id, timeout)
                bound_to_thread.execute("SELECT 1")
            assert acta.current_item() is item
            return [variable.get(), output]

        return await (asyncio.create_task(work()) if in_subtask else work())

    run(worker)
    assert client.result(parent.id, timeout=0) == ["parent", ["child", None]]
    assert len(seen_loops) == 1


@pytest.mark.usefixtures("long_hold")
@pytest.mark.parametrize("middle_is_async", [False, True])
def test_blocking_results_form_a_chain(client, queue, middle_is_async):
    leaf, middle, top = queue.enqueue_many({"name": name, "max_attempts": 1} for name in ("leaf", "middle", "top"))
    worker = acta.Worker(queue, concurrency=3)

    @worker.handler("leaf")
    async def one(_):
        await until_blocked(leaf)
        return 1

    async def two(_):
        await until_blocked(middle)
        return client.result(leaf.id) + 1

    worker.handler("middle")(two if middle_is_async else lambda item: asyncio.run(two(item)))

    @worker.handler("top")
    async def three(_):
        return client.result(middle.id) + 1

    run(worker)
    assert client.result(top.id, timeout=0) == 3


@pytest.mark.usefixtures("long_hold")
def test_handlers_may_wait_under_a_thread_lock(client, queue):
    child, *parents = queue.enqueue_many({"name": name, "max_attempts": 1} for name in ("child", "parent", "parent"))
    worker, lock, started = acta.Worker(queue, concurrency=3), threading.Lock(), []

    @worker.handler("child")
    async def slow(_):
        await until_blocked(child)
        return await asyncio.sleep(0.3, 1)

    @worker.handler("parent")
    async def wait(item):
        started.append(item)
        while len(started) < 2:
            await asyncio.sleep(0.01)
        assert lock.acquire(timeout=1)
        try:
            return client.result(child.id)
        finally:
            lock.release()

    run(worker)
    assert [client.result(parent.id, timeout=0) for parent in parents] == [1, 1]


@pytest.mark.parametrize("needed", ["slot", "semaphore"])
def test_other_handlers_resume_to_free_what_the_awaited_job_needs(client, queue, monkeypatch, needed):
    monkeypatch.setattr("acta._runtime.loops._HOLD", TIMEOUT * 2 if needed == "slot" else 0.2)
    monkeypatch.setattr("acta._runtime.loops._HOLD_IF_UNCLAIMED", 0.2 if needed == "slot" else TIMEOUT * 2)
    names = ("other", "parent", "child") if needed == "slot" else ("other", "child", "parent")
    jobs = {name: queue.enqueue(name=name, max_attempts=1) for name in names}
    worker, semaphore = acta.Worker(queue, concurrency=2 if needed == "slot" else 3), asyncio.Semaphore()

    @worker.handler
    async def handle(item):
        if item.name == "parent":
            return client.result(jobs["child"].id)
        async with semaphore:
            await until_blocked(jobs["child"])
        return item.name

    run(worker)
    assert [client.result(jobs[name].id, timeout=0) for name in ("other", "parent")] == ["other", "child"]


@pytest.mark.usefixtures("long_hold")
def test_a_shutdown_cancels_a_blocking_result_and_the_paused_handlers(client, queue):
    child, *_ = queue.enqueue_many({"name": name} for name in ("child", "other", "parent"))
    worker, cancelled = acta.Worker(queue, concurrency=3, grace=0), set()

    @worker.handler
    async def handle(item):
        try:
            if item.name == "parent":
                client.result(child.id)
            await until_blocked(child)
            worker.stop()
            await asyncio.sleep(TIMEOUT)
        except asyncio.CancelledError:
            cancelled.add(item.name)
            raise

    run(worker)
    assert cancelled == {"child", "other", "parent"}
    assert [(job.state, job.attempts) for job in queue.find()] == [("ready", 0)] * 3


@pytest.mark.parametrize("length", [1, 2, 3])
def test_a_circle_of_blocking_results_is_refused(client, queue, length):
    jobs = queue.enqueue_many({"payload": index, "max_attempts": 1} for index in range(length))
    worker, started = acta.Worker(queue, concurrency=length), []

    @worker.handler
    async def wait(item):
        started.append(item)
        while len(started) < length:
            await asyncio.sleep(0.01)
        client.result(jobs[(item.payload + 1) % length].id)

    run(worker)
    assert sorted(job.failure.code for job in queue.find()) == ["ActaError"] + ["JobFailed"] * (length - 1)
    assert any("would wait for ever" in job.failure.message for job in queue.find())


def test_a_result_that_cannot_arrive_is_refused_and_the_retry_gets_its_own_loop(client, queue):
    child, parent = queue.enqueue_many([{"name": "child"}, {"name": "parent", "backoff": "none"}])
    worker, retried, errors = acta.Worker(queue, concurrency=2), threading.Event(), []

    @worker.handler("child")
    async def slow(_):
        return await asyncio.to_thread(retried.wait, TIMEOUT)

    @worker.handler("parent")
    async def wait(item):
        if item.attempts == 2:
            errors.append(item.failure.message)
            threading.Timer(0.2, retried.set).start()
        # A callback is not part of a task, so it cannot be suspended.
        outcome = Future()
        asyncio.get_running_loop().call_soon(call_back, outcome)
        return await asyncio.wrap_future(outcome)

    def call_back(outcome):
        try:
            outcome.set_result(client.result(child.id))
        except acta.ActaError as error:
            outcome.set_exception(error)

    worker.run(wait=0)
    assert client.result(parent.id, timeout=0) is True
    assert "would wait for ever" in errors[0]


def test_a_result_that_cannot_arrive_on_the_applications_loop_is_refused(client, queue):
    child, parent = queue.enqueue_many({"name": name, "max_attempts": 1} for name in ("child", "parent"))
    worker, refused = acta.Worker(queue, concurrency=2), asyncio.Event()

    @worker.handler
    async def handle(item):
        try:
            return await refused.wait() if item.name == "child" else client.result(child.id)
        finally:
            refused.set()

    asyncio.run(worker.run_async(wait=0))
    assert "would wait for ever" in client.job(parent.id).failure.message


def test_a_blocking_result_on_the_applications_loop_is_reported(client, queue, caplog):
    worker, never = acta.Worker(queue), queue.enqueue(run_at=3600)
    queue.enqueue(max_attempts=1)

    @worker.handler
    async def wait(_):
        while "no async handler can run on it" not in caplog.text:
            with pytest.raises(TimeoutError):
                client.result(never.id, 0.5)

    asyncio.run(worker.run_async(wait=0))
    assert next(queue.find()).state == "succeeded"


def test_a_blocked_loop_is_reported_once_with_its_place(queue, caplog, monkeypatch):
    # Until the handler runs, so that a stall of the machine is not reported in its place.
    monkeypatch.setattr("acta._worker.coroutines._LONG_BLOCK", TIMEOUT)
    queue.enqueue()
    worker = acta.Worker(queue)

    @worker.handler
    async def hog(_):
        monkeypatch.setattr("acta._worker.coroutines._LONG_BLOCK", 0.5)
        eventually(lambda: "has been blocked" in caplog.text)
        threading.Event().wait(0.3)

    worker.run(wait=0)
    assert caplog.text.count("WARNING") == 1
    assert "in hog" in caplog.text


def test_a_worker_claims_nothing_while_its_loop_is_blocked(client, queue, proxy, proxied, caplog, monkeypatch):
    def after_two_heartbeats():
        count = len(proxy.seen("heartbeat"))
        eventually(lambda: len(proxy.seen("heartbeat")) >= count + 2)

    monkeypatch.setattr("acta._worker.coroutines._LONG_BLOCK", 0.5)
    monkeypatch.setattr("acta._worker.queue_worker._MAX_HEARTBEAT_INTERVAL", 1)
    worker, done = acta.Worker(proxied, concurrency=2), threading.Event()

    @worker.handler
    async def hog(_):
        done.wait(TIMEOUT)

    queue.enqueue()
    running = background(worker.run)
    try:
        eventually(lambda: "has been blocked" in caplog.text)
        after_two_heartbeats()
        eventually(lambda: proxy.operations.count("claim") == len(proxy.seen("claim")))
        job = queue.enqueue()
        after_two_heartbeats()
        assert client.job(job.id).state == "ready"
        done.set()
        assert client.result(job.id, TIMEOUT) is None
    finally:
        done.set()
        worker.stop()
    running.result(TIMEOUT)
