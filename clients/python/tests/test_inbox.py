"""Signals that a handler takes without waiting, and those that it leaves unread."""

import asyncio
import base64
import sys
from contextlib import suppress

import pytest

import acta
from support import eventually

ONCE = {"name": "main", "max_attempts": 1}


def run(queue, handler):
    worker = acta.Worker(queue)
    worker.handler("main")(handler)
    worker.run(wait=0)


def blocking(item):
    taken = [item.take_signals("say", step="inbox") for _ in range(2)]
    return [*taken, item.wait_signal("say", step="next"), item.take_signals("say", step="inbox")]


async def awaiting(item):
    taken = [await item.aio.take_signals("say", step="inbox") for _ in range(2)]
    return [*taken, await item.aio.wait_signal("say", step="next"), await item.aio.take_signals("say", step="inbox")]


@pytest.mark.parametrize("handler", [blocking, awaiting])
def test_each_take_gets_the_signals_that_have_arrived_and_a_replay_gets_the_same(client, plain, handler):
    job = plain.enqueue(**ONCE)
    for name, payload in [("say", "one"), ("other", 1), ("say", None)]:
        client.signal(job.id, name, payload)
    run(plain, handler)
    for word in ["three", "four", "five"]:
        client.signal(job.id, "say", word)
    run(plain, handler)
    assert client.result(job.id) == [["one", None], [], "three", ["four", "five"]]
    assert client.unread_signals(job.id) == [acta.Signal("other", 1)]


def test_encrypted_signals_are_taken_and_a_late_one_is_found_by_the_jobs_key(plain):
    def handler(item):
        taken = item.take_signals("say", step="inbox")
        client.signal(item.id, "say", "late")
        return taken

    async def unread():
        async with acta.AsyncClient(middleware=middleware) as other:
            return await other.unread_signals("chat", queue=plain.name)

    middleware = [acta.Encryption(base64.b64encode(b"k" * 32).decode())]
    with acta.Client(middleware=middleware) as client:
        queue = client.queue(plain.name)
        job = queue.enqueue(key="chat", **ONCE)
        client.signal(job.id, "say", "secret")
        run(queue, handler)
        assert client.result(job.id) == ["secret"]
    assert asyncio.run(unread()) == [acta.Signal("say", "late")]


def test_a_take_without_a_name_says_how_to_give_it_one(client, plain):
    job = plain.enqueue(**ONCE)
    run(plain, lambda item: item.take_signals("say"))
    with pytest.raises(acta.JobFailed, match='step="inbox"'):
        client.result(job.id)


async def race(item):
    """Return the payloads of the signals `a` and `b` that come first, and cancel the other wait."""
    waits = [asyncio.create_task(item.aio.wait_signal(name, step=name)) for name in "ab"]
    done, rest = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
    for loser in rest:
        loser.cancel()
    return [winner.result() for winner in done]


def test_the_loser_of_a_race_leaves_its_signal_to_the_next_wait(client, plain):
    async def handler(item):
        got = []
        while "a-end" not in got:
            got += await race(item)
        return got

    job = plain.enqueue(**ONCE)
    for number in range(4):
        for name in "ab":
            client.signal(job.id, name, f"{name}{number}")
    run(plain, handler)
    client.signal(job.id, "a", "a-end")
    run(plain, handler)
    got = sorted(client.result(job.id), key=lambda payload: payload[0])
    assert got == ["a0", "a1", "a2", "a3", "a-end", "b0", "b1", "b2", "b3"]


def test_the_loser_of_the_last_race_leaves_its_signal_unread(client, plain):
    job = plain.enqueue(**ONCE)
    for name in "ab":
        client.signal(job.id, name, name)
    run(plain, race)
    assert sorted(client.result(job.id) + [signal.payload for signal in client.unread_signals(job.id)]) == ["a", "b"]


async def cancel_a_take(client, item):
    """Cancel a take after the ledger has bound its signals. The blocked loop keeps the answer from it."""
    take = asyncio.create_task(item.aio.take_signals("say", step="inbox"))
    while client.unread_signals(item.id):
        await asyncio.sleep(0)
    assert take.cancel()
    await asyncio.wait([take])


def test_a_cancelled_take_leaves_its_signals_to_the_next(client, plain):
    async def handler(item):
        await cancel_a_take(client, item)
        client.signal(item.id, "say", 3)
        return await item.aio.take_signals("say", step="inbox")

    job = plain.enqueue(**ONCE)
    for number in [1, 2]:
        client.signal(job.id, "say", number)
    run(plain, handler)
    assert client.result(job.id) == [1, 2, 3]


def test_a_run_that_waits_for_a_call_whose_signals_were_returned_fails(client, plain):
    async def first(item):
        await cancel_a_take(client, item)
        await item.aio.wait_signal("go", step="go")

    job = plain.enqueue(**ONCE)
    client.signal(job.id, "say", 1)
    run(plain, first)
    client.signal(job.id, "go")
    run(plain, lambda item: item.take_signals("say", step="inbox"))
    assert client.job(job.id).failure.code == "step-abandoned"
    assert acta.Signal("say", 1) in client.unread_signals(job.id)


def test_the_next_try_of_a_step_gets_the_signals_of_its_cancelled_take(client, plain):
    async def handler(item):
        async def turn():
            if client.unread_signals(item.id):
                await cancel_a_take(client, item)
                raise RuntimeError("not yet")
            return await item.aio.take_signals("say", step="inbox")

        return await item.aio.step("turn", turn, max_attempts=2, backoff="10ms")

    job = plain.enqueue(**ONCE)
    client.signal(job.id, "say", 1)
    run(plain, handler)
    assert (client.result(job.id), client.unread_signals(job.id)) == ([1], [])


def test_a_race_inside_a_step_returns_its_signal_before_the_step_is_saved(client, plain):
    async def handler(item):
        got = await item.aio.step("turn", lambda: race(item))
        if item.fence == 1:
            raise RuntimeError("transient")
        return got + [payload for name in "ab" for payload in await item.aio.take_signals(name, step="rest")]

    jobs = [plain.enqueue(name="main", max_attempts=2, backoff="1ms") for _ in range(5)]
    for job in jobs:
        for name in "ab":
            client.signal(job.id, name, name)
    eventually(lambda: run(plain, handler) or all(client.job(job.id).state == "succeeded" for job in jobs))
    assert [sorted(client.result(job.id)) for job in jobs] == [["a", "b"]] * 5


def test_a_step_that_fails_for_good_leaves_the_signals_of_its_cancelled_take(client, plain):
    async def handler(item):
        async def turn():
            await cancel_a_take(client, item)
            raise RuntimeError("broken")

        with suppress(RuntimeError):
            await item.aio.step("turn", turn)
        return await item.aio.take_signals("say", step="inbox")

    job = plain.enqueue(**ONCE)
    client.signal(job.id, "say", 1)
    run(plain, handler)
    assert client.result(job.id) == [1]


def test_a_replay_that_cancels_a_take_does_not_return_the_signals_that_were_used(client, plain):
    async def handler(item):
        take = asyncio.create_task(item.aio.take_signals("say", step="inbox"))
        await asyncio.sleep(0)
        if item.fence > 1:
            take.cancel()
        await asyncio.wait([take])
        used = await item.aio.step("use", take.result)
        await item.aio.wait_signal("go", step="go")
        return [used, await item.aio.take_signals("say", step="later")]

    job = plain.enqueue(**ONCE)
    for name in ["say", "go"]:
        client.signal(job.id, name, 1)
        run(plain, handler)
    assert client.result(job.id) == [[1], []]


def test_a_wait_that_a_timer_has_cancelled_takes_no_signal_in_a_replay(client, plain):
    async def handler(item):
        async def limited():
            with suppress(TimeoutError):
                return await asyncio.wait_for(item.aio.wait_signal("say", step="first"), 0.3)

        first = asyncio.create_task(limited())
        await item.aio.step("work", lambda: asyncio.shield(first))
        return [await first, await item.aio.wait_signal("say", step="next")]

    job = plain.enqueue(**ONCE)
    run(plain, handler)
    client.signal(job.id, "say", 1)
    run(plain, handler)
    assert client.result(job.id) == [None, 1]


def test_a_wait_that_is_cancelled_before_its_task_starts_takes_no_signal_in_a_replay(client, plain):
    async def handler(item):
        wait = asyncio.create_task(item.aio.wait_signal("say", step="first"))
        if item.fence > 1:
            await asyncio.wait([wait], timeout=0.3)
        wait.cancel()
        await asyncio.wait([wait])
        await item.aio.wait_signal("go", step="go")
        return [wait.cancelled(), await item.aio.take_signals("say", step="inbox")]

    job = plain.enqueue(**ONCE)
    for name in ["say", "go"]:
        client.signal(job.id, name, 1)
        run(plain, handler)
    assert client.result(job.id) == [True, [1]]


@pytest.mark.skipif(sys.version_info < (3, 11), reason="a task does not tell that it is being cancelled")
def test_a_blocking_take_gets_the_signals_of_a_cancel_that_has_not_arrived(client, plain):
    async def handler(item):
        take = asyncio.create_task(item.aio.take_signals("say", step="first"))
        while client.unread_signals(item.id):
            await asyncio.sleep(0)
        take.cancel()
        client.signal(item.id, "say", 2)
        return item.take_signals("say", step="second")

    job = plain.enqueue(**ONCE)
    client.signal(job.id, "say", 1)
    run(plain, handler)
    assert (client.result(job.id), client.unread_signals(job.id)) == ([1, 2], [])
