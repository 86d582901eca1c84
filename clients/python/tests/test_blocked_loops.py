import asyncio
import threading

import pytest

import acta
from acta._loops import loops
from support import TIMEOUT, eventually


@pytest.fixture(autouse=True)
def fresh_warnings():
    loops.get()._warned_at.clear()


@pytest.mark.parametrize("in_one_wave", [False, True])
def test_a_blocking_result_lets_the_awaited_handlers_start(client, queue, caplog, in_one_wave):
    worker = acta.Worker(queue, concurrency=8)

    @worker.handler
    async def count_down(item):
        if item.name == "leaf":
            return await asyncio.sleep(0.5, 0)
        if in_one_wave:
            return client.result(jobs[1].id, TIMEOUT) + 1
        child = queue.enqueue(item.payload - 1, name="node" if item.payload > 1 else "leaf")
        return client.result(child.id, TIMEOUT) + 1

    jobs = queue.enqueue_many([{"name": "node", "payload": 3, "max_attempts": 1}] + [{"name": "leaf"}] * in_one_wave)
    worker.run(wait=0)
    assert client.result(jobs[0].id, timeout=0) == (1 if in_one_wave else 3)
    assert caplog.text.count("result() is blocking the shared event loop") == 1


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
        return client.result(child.id)

    worker.run(wait=0)
    assert client.result(parent.id, timeout=0) is True
    assert "would wait for ever" in errors[0]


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
    monkeypatch.setattr("acta._coroutines._LONG_BLOCK", 0.5)
    queue.enqueue()
    worker = acta.Worker(queue)

    @worker.handler
    async def hog(_):
        eventually(lambda: "has been blocked" in caplog.text)
        threading.Event().wait(0.3)

    worker.run(wait=0)
    assert caplog.text.count("WARNING") == 1
    assert "in hog" in caplog.text
