"""A wait that is due ends even if its handler is busy, or follows the wait's task without awaiting it."""

import asyncio
import time

import pytest

import acta
from support import TIMEOUT, eventually

SOON = 0.2
# An attempt's timeout turns a hang into a failure.
ONCE = {"name": "main", "max_attempts": 1, "timeout": TIMEOUT}


@pytest.fixture(autouse=True)
def impatient(monkeypatch):
    for name in ("_SIGNAL_PATIENCE", "_CLEANUP_PATIENCE"):
        monkeypatch.setattr(f"acta._worker.waits.due_waits.{name}", 0)


@pytest.fixture
def run(client, plain):
    def run(handler, job=None, **options):
        async def counted(item):
            run.count += 1
            return await handler(item)

        worker, job = acta.Worker(plain, concurrency=2, **options), job or plain.enqueue(**ONCE)
        worker.handler("main")(counted)
        worker.handler("child")(lambda _: time.sleep(SOON))
        eventually(lambda: worker.run(wait=0) or client.job(job.id).state in ("succeeded", "failed"))
        return client.result(job.id)

    run.count = 0
    return run


async def through_a_queue(wait):
    async def forward():
        results.put_nowait(await wait)

    results = asyncio.Queue()
    task = asyncio.create_task(forward())
    return (await results.get(), task)[0]


async def through_an_event(wait, callback=None):
    async def forward():
        result = await wait
        event.set()
        return result

    event = asyncio.Event()
    task = asyncio.create_task(forward())
    if callback:
        task.add_done_callback(callback)
    await event.wait()
    return await task


async def through_done(wait):
    task = asyncio.create_task(wait)
    while not task.done():
        await asyncio.sleep(0.01)
    return task.result()


async def or_late(wait):
    try:
        return await wait
    except TimeoutError:
        return "late"


@pytest.mark.parametrize("follow", [through_a_queue, through_an_event, through_done])
def test_a_sleep_ends_in_the_process(run, follow):
    async def handler(item):
        await follow(item.aio.sleep(SOON, step="nap"))

    run(handler)
    assert run.count == 1


def test_a_wait_that_has_ended_in_the_process_is_passed_by_the_next_run(run):
    async def handler(item):
        await item.aio.spawn("one", [{"name": "child"}])
        seen.append((await through_an_event(item.aio.wait_for_children(step="child"))).counts)
        await through_an_event(item.aio.sleep(SOON))
        await item.aio.step("more", int)
        await or_late(item.aio.wait_signal("never", 0, step="new run"))

    seen = []
    run(handler)
    assert seen == [acta.ChildCounts(succeeded=1)] * 2


def test_a_sleep_ends_while_a_step_waits_for_it(run):
    async def handler(item):
        async def wake():
            await item.aio.sleep(SOON, step="nap")
            event.set()

        event = asyncio.Event()
        await asyncio.gather(wake(), item.aio.step("follow", event.wait))

    run(handler)
    assert run.count == 1


@pytest.mark.parametrize("is_sent", [False, True])
def test_a_signal_or_its_timeout_starts_a_new_run(client, run, is_sent):
    class Watching(acta.Middleware):
        def handle(self, item):
            yield
            ends.append(item.fence)

    async def handler(item):
        async def send():
            await item.aio.log("the wait has begun")
            await asyncio.to_thread(client.signal, item.id, "go", "payload")

        wait = through_an_event(or_late(item.aio.wait_signal("go", acta.FOREVER if is_sent else SOON, step="go")))
        return (await asyncio.gather(wait, *([item.aio.step("send", send)] if is_sent else [])))[0]

    ends = []
    assert (run(handler, middleware=[Watching()]), ends) == ("payload" if is_sent else "late", [1, 2])


def test_a_signal_that_came_first_wins_its_race(client, plain, run):
    async def handler(item):
        waits = [item.aio.wait_signal("go", step="go"), item.aio.sleep(0.01, step="deadline")]
        signal, sleep = map(asyncio.create_task, waits)
        while not (signal.done() or sleep.done()):
            await asyncio.sleep(0.01)
        return signal.done()

    job = plain.enqueue(**ONCE)
    client.signal(job.id, "go")
    assert run(handler, job) is True


@pytest.mark.parametrize("other", ["kept", "discarded"])
def test_another_signal_costs_one_run_and_holds_nothing_up(client, plain, run, other):
    async def handler(item):
        loser = asyncio.create_task(item.aio.wait_signal("never", step="loser"))
        await (asyncio.Event().wait() if run.count == 1 else through_done(item.aio.sleep(3 * SOON, step="nap")))
        loser.cancel()

    job = plain.enqueue(**ONCE)
    client.signal(job.id, "other")
    if other == "discarded":
        client.cancel(job.id)
        client.restart(job.id)
    run(handler, job)
    assert run.count == 2


def test_a_wait_that_has_raised_in_another_task_does_not_hold_the_job(run):
    async def handler(item):
        await through_an_event(item.aio.sleep(SOON, step="nap"), callback=lambda task: task.exception())

    run(handler)
    assert run.count == 2


def test_the_cleanup_after_a_wait_is_not_interrupted(run):
    async def handler(item):
        try:
            await item.aio.sleep(SOON, step="nap")
        finally:
            await asyncio.sleep(3 * SOON if run.count == 1 else 0)
            cleanups.append(item.fence)

    cleanups = []
    run(handler)
    assert len(cleanups) == run.count
