"""A race between steps and waits has the same winner in each run."""

import asyncio
from contextlib import suppress

import pytest

from deploys import DAY, HOUR


@pytest.mark.parametrize("cancels", [False, True])
def test_a_race_between_steps_has_the_same_winner(app, cancels):
    async def handler(item):
        tasks = {
            asyncio.create_task(item.aio.step(name, lambda delay=delay: asyncio.sleep(delay))): name
            for name, delay in (("slow", 0.3), ("fast", 0))
        }
        done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        winners.append(sorted(tasks[task] for task in done))
        for task in pending if cancels else ():
            task.cancel()
        await item.aio.sleep(HOUR, step="pause")

    winners = []
    assert (app.play(handler).state, winners) == ("succeeded", [["fast"]] * 2)


def test_a_wait_that_has_lost_to_a_step_loses_again(app):
    async def handler(item):
        deadline = asyncio.create_task(item.aio.sleep(HOUR, step="deadline"))
        work = asyncio.create_task(item.aio.step("work", lambda: asyncio.sleep(0.1)))
        await asyncio.wait([deadline, work], return_when=asyncio.FIRST_COMPLETED)
        winners.append((work.done(), deadline.done()))
        deadline.cancel()
        await item.aio.sleep(DAY, step="pause")

    winners = []
    assert (app.play(handler).state, winners) == ("succeeded", [(True, False)] * 2)


RACERS = {
    "step": lambda item: item.aio.step("work", lambda: asyncio.sleep(0.2)),
    "sleep": lambda item: item.aio.sleep(HOUR, step="deadline"),
    "signal": lambda item: item.aio.wait_signal("go", step="go"),
}


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(("winner", "loser"), [("step", "sleep"), ("signal", "sleep"), ("signal", "step")])
def test_a_race_has_the_same_winner_although_its_loser_goes_on(app, winner, loser, order):
    async def handler(item):
        await item.aio.step("first", lambda: app.client.signal(item.id, "go"))
        tasks = {asyncio.create_task(RACERS[name](item)): name for name in (winner, loser)[::order]}
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        winners.add(tuple(tasks[task] for task in done))
        await item.aio.sleep(DAY, step="pause")

    winners = set()
    assert (app.play(handler).state, winners) == ("succeeded", {(winner,)})


def test_a_wait_that_has_lost_to_a_step_keeps_its_place_before_later_steps(app):
    async def handler(item):
        async def late():
            await item.aio.sleep(HOUR, step="nap")
            ends.append("nap")

        async def others():
            ends.append(await item.aio.step("early", lambda: "early"))
            ends.append(await item.aio.step("slow", slow))

        async def slow():
            await item.aio.wait_signal("go", step="go")
            return "slow"

        runs.append(ends := [])
        await asyncio.gather(late(), others())
        await item.aio.sleep(DAY, step="pause")

    runs = []
    app.start(handler)
    app.driver.skip(2 * HOUR)
    app.signal("go")
    app.finish()
    assert runs[-2:] == [["early", "nap", "slow"]] * 2


def test_a_cancelled_wait_does_not_take_the_signal_of_a_later_one(app):
    async def handler(item):
        for turn in range(3):
            signal = asyncio.create_task(item.aio.wait_signal("go", step="go"))
            nap = asyncio.create_task(item.aio.sleep(HOUR, step="nap"))
            await asyncio.wait([signal, nap], return_when=asyncio.FIRST_COMPLETED)
            if signal.done():
                return [turn, signal.result()]
            signal.cancel()

    app.start(handler)
    app.driver.skip(1.5 * HOUR)
    app.signal("go", "late")
    assert app.job.output == [1, "late"]


def test_a_step_that_the_handler_has_abandoned_is_abandoned_again(app):
    async def handler(item):
        try:
            way = await asyncio.wait_for(item.aio.step("card", lambda: asyncio.sleep(60 * (item.fence == 1))), 0.1)
        except asyncio.TimeoutError:
            way = await item.aio.step("invoice", lambda: "invoiced")
        await item.aio.sleep(HOUR, step="pause")
        return way

    assert app.play(handler).output == "invoiced"


def test_a_run_that_waits_for_an_abandoned_step_fails(app, monkeypatch):
    monkeypatch.setattr("acta._worker.waits.steps._ABANDON_PATIENCE", 0)

    async def handler(item):
        with suppress(Exception):
            await asyncio.wait_for(item.aio.step("card", asyncio.Event().wait), 0.05 if item.fence == 1 else None)
        await item.aio.sleep(HOUR, step="pause")

    failure = app.play(handler).failure
    assert failure.code == "step-abandoned" and "`timeout` option" in failure.message
