"""A step that has lost a race against the handler's own timer loses it in a replay too."""

import asyncio
import threading
import time
from concurrent import futures
from contextlib import suppress

import pytest

from deploys import HOUR
from shops import complete, result
from support import TIMEOUT

TIMER = 0.1


class Declined(Exception):
    pass


class Race:
    """Runs the step `card` against a timer, and then `ship` if it has won, or else `otherwise`."""

    def __init__(self, kind):
        self.kind = kind
        self.winners = []
        self.has_timed_out = threading.Event()

    def handler(self, card, otherwise):
        async def go_on(item, has_won):
            methods = item if self.kind == "thread" else item.aio
            self.winners.append("card" if has_won else "timer")
            self.has_timed_out.set()
            await result(methods.step("ship", int) if has_won else otherwise(item, methods))
            await result(methods.sleep(HOUR, step="pause"))

        def work(item):
            self.has_timed_out.wait(TIMEOUT)
            return card(item)

        def blocking(item):
            with futures.ThreadPoolExecutor() as pool:
                done, _ = futures.wait([pool.submit(item.step, "card", lambda: work(item))], TIMER)
                complete(go_on(item, bool(done)))

        async def asynchronous(item):
            methods = item if self.kind == "awaitable" else item.aio
            task = asyncio.create_task(methods.step("card", lambda: asyncio.to_thread(work, item)))
            task.add_done_callback(lambda task: task.cancelled() or task.exception())
            done, _ = await asyncio.wait([task], timeout=TIMER)
            await go_on(item, bool(done))

        return blocking if self.kind == "thread" else asynchronous


@pytest.fixture(params=["task", "awaitable", "thread"])
def race(request):
    return Race(request.param)


def slow(item):
    time.sleep(0.2)


def invoice(item, methods, seconds=0):
    return methods.step("invoice", lambda: (time.sleep if methods is item else asyncio.sleep)(seconds))


def late_notes(app):
    return {name.removeprefix("acta.wait:late:"): note for name, note in app.steps.items() if ":late:" in name}


@pytest.mark.parametrize("invoice_takes", [0, 0.4])
def test_the_timer_wins_again(app, race, invoice_takes):
    job = app.play(race.handler(slow, lambda item, methods: invoice(item, methods, invoice_takes)))
    assert (job.state, race.winners) == ("succeeded", ["timer"] * 2)
    assert late_notes(app)["invoice"]["open"] == ["card"]


def test_the_timer_wins_again_if_a_sleep_follows(app, race):
    job = app.play(race.handler(slow, lambda item, methods: None))
    assert (job.state, race.winners) == ("succeeded", ["timer"] * 2)


def test_the_timer_wins_again_if_a_patch_follows(app, race):
    async def otherwise(item, methods):
        item.patched("v2")
        await result(invoice(item, methods))

    assert (app.play(race.handler(slow, otherwise)).state, race.winners) == ("succeeded", ["timer"] * 2)


@pytest.mark.parametrize("fails_again", [False, True])
def test_a_step_that_was_not_saved_loses_although_it_is_now_fast(app, race, fails_again):
    def card(item):
        if item.fence == 1:
            has_invoiced.wait(TIMEOUT)
        if item.fence == 1 or fails_again:
            raise Declined

    async def otherwise(item, methods):
        await result(invoice(item, methods))
        has_invoiced.set()
        if item.fence == 1:
            raise RuntimeError("try again")

    has_invoiced = threading.Event()
    job = app.play(race.handler(card, otherwise), max_attempts=2)
    assert (job.state, race.winners) == ("succeeded", ["timer"] * 3)


def test_a_deploy_that_has_removed_the_timer_only_delays_the_job(app, race):
    async def handler(item):
        return await asyncio.create_task(item.aio.step("card", pytest.fail))

    app.start(race.handler(lambda item: slow(item) or "paid", invoice))
    app.deploy(handler)
    assert app.finish() == "paid"


def test_a_step_loses_to_the_timeout_of_another(app):
    async def handler(item):
        card = asyncio.create_task(item.aio.step("card", lambda: asyncio.sleep(0.5)))
        with suppress(asyncio.TimeoutError):
            await asyncio.wait_for(item.aio.step("check", asyncio.Event().wait), TIMER)
        seen.append(card.done())
        await item.aio.step("invoice", int)
        await item.aio.sleep(HOUR, step="pause")

    seen = []
    assert (app.play(handler).state, seen) == ("succeeded", [False] * 2)


def test_the_timer_wins_again_although_the_loop_has_had_few_turns(app):
    async def handler(item):
        has_timed_out = asyncio.Event()
        card = asyncio.create_task(item.aio.step("card", has_timed_out.wait))
        if item.fence == 1:
            asyncio.get_running_loop().call_soon(time.sleep, 2 * TIMER)  # As another job may.
        done, _ = await asyncio.wait([card], timeout=TIMER)
        has_timed_out.set()
        winners.append("card" if done else "timer")
        await item.aio.step("ship" if done else "invoice", int)
        await item.aio.sleep(HOUR, step="pause")

    winners = []
    assert (app.play(handler).state, winners) == ("succeeded", ["timer"] * 2)


def test_a_plain_gather_is_not_late_however_long_it_takes_to_begin(app):
    async def handler(item):
        async def branch(name):
            time.sleep(0.03)
            await item.aio.step(name, int)

        await asyncio.gather(*map(branch, "abc"))

    assert (app.play(handler).state, late_notes(app)) == ("succeeded", {})


def test_branches_without_their_own_io_are_not_late_on_an_idle_loop(app, monkeypatch):
    monkeypatch.setattr("acta._worker.waits.late_calls._QUIET_SECONDS", TIMEOUT)  # The machine may be busy.

    async def handler(item):
        async def quick():
            for _ in range(3):
                await asyncio.wait_for(item.aio.step("quick", int), TIMEOUT)
                await asyncio.gather(item.aio.sleep(0, step="nap"), item.aio.spawn("none", []))
            is_done.set()

        is_done = asyncio.Event()
        await asyncio.gather(item.aio.step("slow", is_done.wait), quick())

    assert (app.play(handler).state, late_notes(app)) == ("succeeded", {})
