"""A wait that is due ends even if its handler is busy, or follows the wait's task without awaiting it."""

import asyncio
import base64
import gc
import time

import pytest

import acta
from support import TIMEOUT, eventually

SOON = 0.2
# An attempt's timeout turns a hang into a failure.
ONCE = {"name": "main", "max_attempts": 1, "timeout": TIMEOUT}


@pytest.fixture
def run(client, plain):
    def run(handler, job=None, queue=plain, **options):
        async def counted(item):
            run.count += 1
            return await handler(item)

        worker, job = acta.Worker(queue, concurrency=2, **options), job or plain.enqueue(**ONCE)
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


async def through_an_event(wait, start=asyncio.create_task, follow=asyncio.Event.wait):
    async def forward():
        result = await wait
        event.set()
        return result

    event = asyncio.Event()
    task = start(forward())
    await follow(event)
    return await task


async def polling(event):
    while not event.is_set():
        await asyncio.sleep(0.01)


def under_wait_for(work):
    return asyncio.create_task(asyncio.wait_for(work, TIMEOUT))


def under_nested_gathers(work):
    return asyncio.gather(asyncio.gather(work))


def keeping_exceptions(work):
    return asyncio.gather(work, return_exceptions=True)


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
        await through_an_event(item.aio.sleep(SOON, step="pause"))
        await item.aio.step("more", int)
        await item.aio.sleep(SOON, step="new run")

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


@pytest.mark.parametrize("follow", [through_a_queue, through_an_event, through_done])
@pytest.mark.parametrize("is_sent", [False, True])
def test_a_signal_or_its_timeout_ends_in_the_process(client, run, follow, is_sent):
    async def handler(item):
        if is_sent:
            client.signal(item.id, "go", "payload")
        return await follow(or_late(item.aio.wait_signal("go", acta.FOREVER if is_sent else SOON, step="go")))

    assert (run(handler), run.count) == ("payload" if is_sent else "late", 1)


def test_a_step_gets_an_encrypted_signal_although_a_reply_is_lost(plain, proxy):
    async def handler(item):
        keyed.signal(item.id, "go", "secret")
        signal = asyncio.create_task(item.aio.wait_signal("go", step="go"))
        return [await item.aio.step("follow", lambda: signal), item.fence]

    proxy.drops = lambda exchange: exchange.operation == "waits" and len(proxy.seen("waits")) == 2
    with acta.Client(proxy.url, middleware=[acta.Encryption(base64.b64encode(b"k" * 32).decode())]) as keyed:
        worker = acta.Worker(keyed.queue(plain.name))
        worker.handler("main")(handler)
        job = plain.enqueue(**ONCE)
        worker.run(wait=0)
        assert keyed.result(job.id) == ["secret", 1]


def test_a_wait_that_suspends_its_job_asks_once(client, plain, proxy):
    async def handler(item):
        try:
            await asyncio.gather(item.aio.wait_signal("go", step="go"))
        finally:
            await asyncio.sleep(2 * SOON)

    job = plain.enqueue(**ONCE)
    with acta.Client(proxy.url) as counted:
        worker = acta.Worker(counted.queue(plain.name))
        worker.handler("main")(handler)
        worker.run(wait=0)
    assert (client.job(job.id).state, proxy.operations.count("waits")) == ("waiting", 1)


@pytest.mark.parametrize("winner", ["signal", "sleep"])
@pytest.mark.parametrize("order", [1, -1])
def test_a_replay_has_the_winner_of_the_run(client, run, winner, order):
    async def handler(item):
        async def note(name, wait):
            await wait
            ends.append(name)
            if run.count == 1 and ends == ["sleep"]:
                client.signal(item.id, "go")

        if run.count == 1 and winner == "signal":
            client.signal(item.id, "go")
        ends = []
        waits = [("signal", item.aio.wait_signal("go", step="go")), ("sleep", item.aio.sleep(0.05, step="deadline"))]
        tasks = [asyncio.create_task(note(*wait)) for wait in waits[::order]]
        while not all(task.done() for task in tasks):
            await asyncio.sleep(0.01)
        winners.append(ends[0])
        await item.aio.sleep(SOON, step="new run")

    winners = []
    run(handler)
    assert winners == [winner] * 2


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
def test_another_signal_holds_nothing_up(client, plain, run, other):
    async def handler(item):
        loser = asyncio.create_task(item.aio.wait_signal("never", step="loser"))
        await through_done(item.aio.sleep(SOON, step="nap"))
        loser.cancel()

    job = plain.enqueue(**ONCE)
    client.signal(job.id, "other")
    if other == "discarded":
        client.cancel(job.id)
        client.restart(job.id)
    run(handler, job)
    assert run.count == 1


def following_a_raised_wait(client, run, kind, *how):
    async def handler(item):
        async def signal_after_raising():
            try:
                await item.aio.wait_signal("go", step="go")
            finally:
                if run.count == 1:
                    client.signal(item.id, "go")

        await item.aio.spawn("one", [{"name": "child"}])
        wait = {
            "sleep": lambda: item.aio.sleep(SOON, step="nap"),
            "signal": signal_after_raising,
            "children": lambda: item.aio.wait_for_children(step="child"),
        }[kind]()
        await through_an_event(wait, *how)

    return handler


@pytest.mark.parametrize("kind", ["sleep", "signal", "children"])
def test_a_wait_that_has_raised_in_another_task_does_not_hold_the_job(client, run, caplog, kind):
    run(following_a_raised_wait(client, run, kind, under_wait_for, polling), grace=SOON)
    assert run.count == 2
    assert caplog.text.count("is waiting, although its handler has not ended") == 1


@pytest.mark.parametrize(
    ("kind", "start"), [("sleep", under_wait_for), ("signal", under_nested_gathers), ("children", keeping_exceptions)]
)
def test_a_suspension_that_wakes_no_task_ends_the_run_promptly_and_quietly(client, run, caplog, kind, start):
    run(following_a_raised_wait(client, run, kind, start), grace=2 * TIMEOUT)
    gc.collect()
    assert (run.count, caplog.text) == (2, "")


@pytest.mark.parametrize("inner", [asyncio.create_task, keeping_exceptions])
def test_a_cleanup_in_another_task_has_the_grace_period(run, inner):
    async def handler(item):
        async def branch():
            try:
                await inner(item.aio.sleep(0.05, step="nap"))
            finally:
                await asyncio.sleep(3 * SOON if run.count == 1 else 0)
                cleanups.append(item.fence)

        await asyncio.gather(branch())

    cleanups = []
    run(handler)
    assert len(cleanups) == run.count


def run_batch(client, queue, handler, **options):
    worker, jobs = acta.Worker(queue, **options), [queue.enqueue(number, **ONCE) for number in range(2)]
    worker.batch_handler("main", size=2)(handler)
    eventually(lambda: worker.run(wait=0) or all(client.job(job.id).state == "succeeded" for job in jobs))


@pytest.mark.parametrize(("waiting", "grace"), [([0], SOON), ([0, 1], 2 * TIMEOUT)], ids=["one", "all"])
def test_a_wait_that_has_raised_in_another_task_does_not_hold_a_batch(client, plain, waiting, grace):
    async def handler(items):
        sleeps = [item.aio.sleep(SOON, step="nap") for item in items if item.payload in waiting]
        await asyncio.gather(*(through_an_event(sleep, under_wait_for) for sleep in sleeps))

    began = time.monotonic()
    run_batch(client, plain, handler, grace=grace)
    assert time.monotonic() - began < TIMEOUT / 2


@pytest.mark.parametrize(("is_step", "grace"), [(True, 0), (False, TIMEOUT)])
def test_a_due_wait_spares_the_other_jobs_of_its_batch(client, plain, is_step, grace):
    async def work():
        works.append("began")
        await asyncio.sleep(3 * SOON)

    async def one(item):
        if item.payload:
            await (item.aio.step("work", work) if is_step else work())
        else:
            await item.aio.sleep(0.05, step="nap")

    async def handler(items):
        return await asyncio.gather(*map(one, items), return_exceptions=True)

    works = []
    run_batch(client, plain, handler, grace=grace)
    assert works == ["began"]


@pytest.mark.parametrize(("length", "grace"), [(0.05, TIMEOUT), (TIMEOUT, 0)])
def test_a_handler_is_left_alone_until_its_wait_has_been_due_for_the_grace_period(plain, length, grace):
    async def handler(item):
        try:
            await asyncio.gather(item.aio.sleep(length, step="nap"))
        finally:
            await asyncio.sleep(3 * SOON)
            cleanups.append(item.fence)

    cleanups, worker = [], acta.Worker(plain, grace=grace)
    worker.handler("main")(handler)
    plain.enqueue(**ONCE)
    worker.run(wait=0)
    assert cleanups[:1] == [1]


def test_the_cleanup_after_a_wait_is_not_interrupted(run):
    async def handler(item):
        try:
            await item.aio.sleep(SOON, step="nap")
        finally:
            await asyncio.sleep(3 * SOON if run.count == 1 else 0)
            cleanups.append(item.fence)

    cleanups = []
    run(handler, grace=0)
    assert len(cleanups) == run.count
