"""A job is not settled while its steps run."""

import asyncio
import threading
import time

import pytest

import acta
from acta._model.wire import parse_time
from support import TIMEOUT, background, eventually

pytestmark = pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")


def states(queue):
    return [(job.state, job.attempts) for job in queue.find()]


async def fail_once(item):
    if item.fence == 1:
        raise OSError


async def release_once(item):
    if item.fence == 1:
        await item.aio.release()


@pytest.mark.parametrize("sibling", [lambda item: item.aio.sleep(1, step="pause"), fail_once, release_once])
def test_a_step_is_saved_when_its_sibling_ends_the_attempt(client, queue, sibling):
    job, worker, charges = queue.enqueue(backoff="none"), acta.Worker(queue), []

    @worker.handler
    async def pay(item):
        async def charge():
            await asyncio.sleep(0.5)
            charges.append(item.fence)
            return "receipt"

        return (await asyncio.gather(item.aio.step("charge", charge), sibling(item)))[0]

    running = background(worker.run)
    assert client.result(job.id, TIMEOUT) == "receipt"
    worker.stop()
    running.result(TIMEOUT)
    assert charges == [1]


def test_a_step_in_a_task_that_has_not_begun_is_awaited(queue):
    queue.enqueue()
    worker, tasks = acta.Worker(queue), []

    @worker.handler
    async def pay(item):
        tasks.append(asyncio.create_task(item.aio.step("charge", lambda: asyncio.sleep(0.2, "receipt"))))

    worker.run(wait=0)
    assert (tasks[0].result(), states(queue)) == ("receipt", [("succeeded", 1)])


@pytest.mark.usefixtures("frequent_heartbeats")
def test_a_step_that_the_handler_left_is_cancelled_with_its_job(client, queue):
    job, worker, left, cleaned = queue.enqueue(), acta.Worker(queue), threading.Event(), threading.Event()

    async def hang():
        try:
            await asyncio.sleep(TIMEOUT * 10)
        finally:
            await asyncio.sleep(0.1)
            cleaned.set()

    @worker.handler
    async def pay(item):
        try:
            await asyncio.gather(item.aio.step("hang", hang), fail_once(item))
        finally:
            left.set()

    running = background(lambda: worker.run(wait=0))
    assert left.wait(TIMEOUT)
    client.cancel(job.id)
    running.result(TIMEOUT)
    assert (cleaned.is_set(), states(queue)) == (True, [("cancelled", 1)])


@pytest.mark.parametrize("ends_in_time", [True, False])
def test_a_shutdown_keeps_a_job_whose_step_is_on_a_thread_from_others(queue, monkeypatch, ends_in_time):
    monkeypatch.setattr("acta._worker.pool._ABORT_TIMEOUT", TIMEOUT if ends_in_time else 0.5)
    queue.enqueue(lease=600)
    worker, done, seen = acta.Worker(queue, grace=0), threading.Event(), []

    def work(item):
        worker.stop()
        eventually(lambda: item._attempt.holder.aborting)
        done.wait(0.5 if ends_in_time else TIMEOUT)
        seen.extend(states(queue))
        return "saved"

    @worker.handler
    async def pay(item):
        await item.aio.step("work", lambda: asyncio.to_thread(work, item))
        await asyncio.sleep(TIMEOUT * 10)

    worker.run()
    done.set()
    assert eventually(lambda: seen) == [("claimed", 1) if ends_in_time else ("scheduled", 0)]
    for item in queue.items():
        item.succeed(asyncio.run(item.aio.step("work", lambda: "repeated")))
    assert [job.output for job in queue.find()] == ["saved" if ends_in_time else None]


async def charge():
    pass


FORGOTTEN = {
    "the step 'function'": lambda item: item.step("function", charge),
    "the step 'lambda'": lambda item: item.step("lambda", lambda: charge()),
    "the step 'settled'": lambda item: (item.aio.step("settled", charge), item.succeed()),
    "item.aio.sleep": lambda item: item.aio.sleep(100, step="pause"),
}


@pytest.mark.parametrize("place", ["plain", "async", "loop"])
@pytest.mark.parametrize("what", FORGOTTEN)
def test_a_call_that_is_never_awaited_fails_the_attempt(client, queue, place, what):
    def plain(item):
        FORGOTTEN[what](item)

    async def coroutine(item):
        plain(item)

    job, worker = queue.enqueue(max_attempts=1), acta.Worker(queue)
    worker.handler(plain if place == "plain" else coroutine)
    if place != "loop":
        worker.run(wait=0)
    for item in queue.items():
        with item:
            plain(item)
    failure = client.job(job.id).failure
    assert (failure.kind, f"{what} is async and was never awaited" in failure.message) == ("system", True)


@pytest.mark.parametrize("form", ["plain", "async", "awaitable"])
def test_a_step_records_when_its_function_ran(client, queue, form):
    def now(item):
        time.sleep(0.003)  # Times have whole milliseconds.
        moments.append(item._attempt.now())
        time.sleep(0.003)

    async def work(item):
        await asyncio.sleep(0)
        now(item)

    async def handle(item):
        now(item)
        if form == "plain":
            item.step("charge", lambda: now(item))
        else:
            await (item.aio if form == "async" else item).step("charge", lambda: work(item))

    moments, job, worker = [], queue.enqueue(), acta.Worker(queue)
    worker.handler(handle)
    worker.run(wait=0)
    [step] = client._http.request("GET", f"/jobs/{job.id}/steps")["items"]
    assert step["fence"] == 1
    assert moments[0] < parse_time(step["startedAt"]) < moments[1] < parse_time(step["endedAt"])
