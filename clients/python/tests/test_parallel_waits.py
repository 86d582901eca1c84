"""Parallel branches each keep their own deadline, and their job wakes at the earliest."""

import asyncio
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from deploys import DAY, HOUR


async def in_a_task_group(*branches):
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(branch) for branch in branches]
    return [task.result() for task in tasks]


def keeping_exceptions(*branches):
    return asyncio.gather(*branches, return_exceptions=True)


needs_groups = pytest.mark.skipif(sys.version_info < (3, 11), reason="needs TaskGroup")


@pytest.fixture(params=[asyncio.gather, keeping_exceptions, pytest.param(in_a_task_group, marks=needs_groups)])
def together(request):
    return request.param


def mark(app, item, name):
    """The hour at which the job first came here."""
    return item.aio.step(name, lambda: app.hours(item))


def test_a_long_sleep_beside_a_short_one_does_not_end_early(app, together):
    async def handler(item):
        async def branch(name, work, duration):
            await item.aio.step(name, lambda: asyncio.sleep(work))
            await item.aio.sleep(duration, step=name)
            return await mark(app, item, f"after {name}")

        ends = await together(branch("slow", 0.1, 30 * DAY), branch("fast", 0, HOUR))
        return [*ends, await mark(app, item, "after both")]

    app.start(handler)
    assert app.finish() == [720, 1, 720]


def test_signals_sleeps_and_children_each_wake_the_job(app, together):
    async def handler(item):
        async def then_mark(name, wait):
            with suppress(TimeoutError):
                await wait
            return await mark(app, item, name)

        await item.aio.spawn("one", [{"name": "child"}])
        return await together(
            then_mark("a", item.aio.wait_signal("a", step="a")),
            then_mark("b", item.aio.wait_signal("b", 9 * HOUR, step="b")),
            then_mark("timeout", item.aio.wait_signal("c", 5 * HOUR, step="c")),
            then_mark("sleep", item.aio.sleep(2 * HOUR, step="nap")),
            then_mark("children", item.aio.wait_for_children(step="children")),
        )

    app.start(handler)
    app.driver.skip(HOUR)
    app.signal("b")
    app.driver.skip(2 * HOUR)
    app.finish_children(1)
    app.driver.skip(4 * HOUR)
    app.signal("a")
    assert app.job.output == [7, 1, 5, 2, 3]


def test_waits_for_one_signal_each_take_their_own(app, together):
    async def handler(item):
        return await together(*(item.aio.wait_signal("vote", step=name) for name in "abc"))

    app.start(handler)
    for number in range(3):
        assert app.job.state == "waiting"
        app.signal("vote", number)
    assert app.job.output == [0, 1, 2]


def test_waits_inside_parallel_steps_do_not_wait_for_each_other(app, together):
    async def handler(item):
        async def nap(hours):
            await item.aio.sleep(hours * HOUR, step="pause")
            return app.hours(item)

        return await together(item.aio.step("long", lambda: nap(5)), item.aio.step("short", lambda: nap(1)))

    app.start(handler)
    assert app.finish() == [5, 1]


@pytest.mark.parametrize("cancels", [True, False])
def test_the_loser_of_a_race_holds_nothing_up(app, cancels):
    async def handler(item):
        signal = asyncio.create_task(item.aio.wait_signal("paid", step="payment"))
        sleep = asyncio.create_task(item.aio.sleep(DAY, step="deadline"))
        done, _ = await asyncio.wait([signal, sleep], return_when=asyncio.FIRST_COMPLETED)
        for task in done:
            task.exception()
        if cancels:
            sleep.cancel()
        await asyncio.sleep(0.1)
        return await item.aio.step("winner", lambda: "paid" if signal in done else "late")

    app.start(handler)
    assert "winner" not in app.steps
    app.signal("paid")
    assert app.job.output == "paid"


def test_a_cancelled_wait_does_not_wake_the_job(app):
    async def handler(item):
        loser = asyncio.create_task(item.aio.sleep(HOUR, step="loser"))
        await item.aio.sleep(0, step="over")
        await item.aio.log("both have been saved")
        loser.cancel()
        await item.aio.sleep(DAY, step="day")

    app.start(handler)
    assert app.driver.finish(app.id).raw["fence"] == 2


WAITS = {
    "sleep": lambda item: item.sleep(HOUR, step="cool"),
    "signal": lambda item: item.wait_signal("go", step="cool"),
    "children": lambda item: item.wait_for_children(step="cool"),
}
SHARED_NAME = "two parallel branches wait under the name 'cool'; give each branch its own name"


@pytest.mark.parametrize("kind", WAITS)
@pytest.mark.parametrize("is_caught", [False, True])
def test_parallel_branches_cannot_share_a_name(app, kind, is_caught):
    async def handler(item):
        async def branch(name):
            await item.aio.step(name, int)
            await WAITS[kind](item.aio)

        await item.aio.spawn("one", [{"name": "child"}])
        await asyncio.gather(branch("a"), branch("b"), return_exceptions=is_caught)

    job = app.play(handler, max_attempts=3)
    assert (job.failure.code, job.failure.message, job.raw["fence"]) == ("step-name-clash", SHARED_NAME, 1)


def test_branches_on_threads_cannot_share_a_name(app):
    def handler(item):
        with ThreadPoolExecutor() as pool:
            for _ in range(2):
                pool.submit(WAITS["sleep"], item)

    assert app.play(handler).failure.message == SHARED_NAME


def test_waits_of_different_kinds_or_for_different_signals_may_share_a_name(app):
    async def handler(item):
        waits = [wait(item.aio) for wait in WAITS.values()]
        await asyncio.gather(*waits, item.aio.wait_signal("other", step="cool"))

    app.start(handler)
    app.signal("other", 1)
    assert app.job.state == "waiting"


def test_the_name_of_a_cancelled_wait_is_free_at_once(app):
    async def handler(item):
        loser = asyncio.create_task(item.aio.sleep(HOUR, step="cool"))
        await item.aio.log("the loser has begun")
        loser.cancel()
        await item.aio.sleep(DAY, step="cool")

    app.start(handler)
    app.finish()
    assert app.hours() == 24


def test_a_failing_branch_fails_the_attempt_despite_a_pending_wait(app):
    async def handler(item):
        async def fail():
            await asyncio.sleep(0.05)
            raise OSError("no disk")

        await asyncio.gather(item.aio.sleep(DAY, step="day"), item.aio.step("fail", fail))

    with pytest.raises(OSError, match="no disk"):
        app.start(handler)
    assert app.job.failure.code == "OSError"


def test_a_step_of_another_branch_is_not_taken_for_a_change_of_order(app):
    async def handler(item):
        async def approve():
            await item.aio.log("this delays the branch in each run")
            return await item.aio.wait_signal("approve", step="approve")

        async def remind():
            await item.aio.sleep(HOUR, step="hour")
            await item.aio.step("remind", int)

        approval, _ = await asyncio.gather(approve(), remind())
        await item.aio.sleep(DAY, step="day")
        return approval

    app.start(handler)
    app.signal("approve", "yes")
    assert app.finish() == "yes"


def test_branches_on_threads_wake_the_job_at_the_earliest_deadline(app):
    def handler(item):
        def branch(hours):
            item.sleep(hours * HOUR, step=f"{hours} hours")
            return item.step(f"after {hours}", lambda: app.hours(item))

        with ThreadPoolExecutor() as pool:
            ends = [pool.submit(branch, hours) for hours in (5, 1)]
        return [end.result() for end in ends]

    app.start(handler)
    assert app.finish() == [5, 1]


def test_patched_does_not_take_another_branchs_steps_for_its_own_future(app):
    def version(is_new):
        async def handler(item):
            async def first():
                await item.aio.sleep(HOUR, step="hour")
                return is_new and await item.aio.patched("v2")

            async def second():
                for name in "abc":
                    await item.aio.log(name)
                    await item.aio.step(name, int)
                await item.aio.sleep(DAY, step="day")

            return [is_new and await item.aio.patched("start"), (await asyncio.gather(first(), second()))[0]]

        return handler

    app.start(version(False))
    app.deploy(version(True))
    assert (app.finish(), app.steps["acta.patch:v2"]) == ([False, True], True)


def test_a_wait_lets_another_branch_pass_through_nested_tasks_to_its_own(app):
    async def nested(depth):
        await (asyncio.gather(nested(depth - 1)) if depth else asyncio.sleep(0))

    async def handler(item):
        async def late_branch():
            await item.aio.step("first", int)
            await nested(4)
            await item.aio.sleep(HOUR, step="short")
            return await item.aio.step("woken", lambda: app.hours(item))

        async def early_branch():
            await item.aio.sleep(DAY, step="long")

        return (await asyncio.gather(early_branch(), late_branch()))[1]

    app.start(handler)
    assert app.finish() == 1
