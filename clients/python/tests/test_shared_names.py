"""Parallel branches must not share a name, even if their calls do not overlap."""

import asyncio
import sys
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import pytest

from deploys import HOUR

CLASH = (
    'two parallel branches run a step named "pay", so a later run could swap their results; '
    'give each branch or turn its own name, such as "pay-1"'
)

CALLS = {
    "step": lambda item: item.aio.step("pay", int),
    "blocking step": lambda item: asyncio.sleep(0, item.step("pay", int)),
    "awaitable step": lambda item: item.step("pay", lambda: asyncio.sleep(0)),
    "spawn": lambda item: item.aio.spawn("pay", []),
    "wait": lambda item: item.aio.sleep(0, step="pay"),
}


async def pay(item, value=None):
    await asyncio.sleep(0.001)
    return await item.aio.step("pay", lambda: value)


async def in_a_task_group(work):
    async with asyncio.TaskGroup() as group:
        task = group.create_task(work)
    return task.result()


async def under_wait(work):
    (task,), _ = await asyncio.wait([asyncio.create_task(work)])
    return task.result()


async def under_gather(work):
    return (await asyncio.gather(work, asyncio.sleep(0)))[0]


WRAPPERS = {
    "nothing": lambda work: work,
    "task": asyncio.create_task,
    "wait_for": lambda work: asyncio.wait_for(work, 60),
    "shield": asyncio.shield,
    "wait": under_wait,
    "gather": under_gather,
    **({"task group": in_a_task_group} if sys.version_info >= (3, 11) else {}),
}
wrappers = pytest.mark.parametrize("wrap", WRAPPERS.values(), ids=WRAPPERS)


def assert_clash(job):
    assert (job.failure and job.failure.code, job.raw["fence"]) == ("step-name-clash", 1)


async def one_after_the_other(call, order=1):
    """Two branches. The event stands for the second one's own I/O."""

    async def first():
        await call()
        has_returned.set()

    async def second():
        await has_returned.wait()
        await call()

    has_returned = asyncio.Event()
    await asyncio.gather(*[first(), second()][::order])


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("call", CALLS.values(), ids=CALLS)
def test_branches_clash_although_their_calls_do_not_overlap(app, call, order):
    async def handler(item):
        await one_after_the_other(lambda: call(item), order)

    assert_clash(app.play(handler, max_attempts=3))


@wrappers
def test_branches_clash_although_each_call_has_a_new_task(app, wrap):
    async def handler(item):
        await one_after_the_other(lambda: wrap(pay(item)))

    assert_clash(app.play(handler))


def test_a_task_clashes_with_the_handler_that_has_started_it(app):
    async def handler(item):
        async def branch():
            await has_paid.wait()
            await pay(item)

        has_paid, task = asyncio.Event(), asyncio.create_task(branch())
        await pay(item)
        has_paid.set()
        await task

    assert_clash(app.play(handler))


@wrappers
@pytest.mark.parametrize("is_in_branch", [False, True])
def test_a_loop_may_repeat_a_name_in_any_tasks_that_it_awaits(app, wrap, is_in_branch):
    async def handler(item):
        async def loop():
            paid = []
            for turn in range(0, 8, 4):
                paid.append(await wrap(pay(item, turn)))
                paid.append(await wrap(pay(item, turn + 1)))
                paid.append(await pay(item, turn + 2))
                paid.append(await wrap(item.aio.step("pay", lambda turn=turn: turn + 3)))
            return paid

        paid = await (under_gather(loop()) if is_in_branch else loop())
        await item.aio.sleep(HOUR, step="pause")
        return paid

    assert app.play(handler).output == list(range(8))


@pytest.mark.parametrize("is_in_branch", [False, True])
def test_each_turn_may_have_branches_with_the_same_names(app, is_in_branch):
    async def handler(item):
        async def branch(name, turn):
            await asyncio.sleep(0.01 * ((name == "a") == (item.fence == 1)))
            return await item.aio.step(name, lambda: f"{name}{turn}")

        async def loop():
            return [await asyncio.gather(branch("a", turn), branch("b", turn)) for turn in range(2)]

        ends = await (under_gather(loop()) if is_in_branch else loop())
        await item.aio.sleep(HOUR, step="pause")
        return ends

    assert app.play(handler).output == [["a0", "b0"], ["a1", "b1"]]


@pytest.mark.parametrize("is_in_branch", [False, True])
@pytest.mark.parametrize("wrap", [WRAPPERS["nothing"], under_gather], ids=["directly", "gather"])
def test_a_task_that_is_awaited_only_later_clashes_although_it_happens_to_come_first(app, wrap, is_in_branch):
    async def handler(item):
        async def both():
            task = asyncio.create_task(pay(item))
            while not task.done():
                await asyncio.sleep(0.01)
            await wrap(pay(item))
            await task

        await (under_gather(both()) if is_in_branch else both())

    assert_clash(app.play(handler))


@pytest.mark.skipif(sys.version_info < (3, 11), reason="task groups are new in 3.11")
def test_a_task_clashes_with_the_body_of_its_group(app):
    async def handler(item):
        async with asyncio.TaskGroup() as group:
            task = group.create_task(pay(item))
            while not task.done():
                await asyncio.sleep(0.01)
            await pay(item)

    assert_clash(app.play(handler))


def test_a_task_that_a_branch_starts_after_a_step_clashes_with_that_branch(app):
    async def handler(item):
        async def later():
            await has_paid.wait()
            await pay(item)

        async def branch():
            await item.aio.step("prepare", int)
            task = asyncio.create_task(later())
            await pay(item)
            has_paid.set()
            await task

        has_paid = asyncio.Event()
        await under_gather(branch())

    assert_clash(app.play(handler))


def test_a_task_clashes_with_the_handler_that_would_have_gone_on_without_it(app):
    async def handler(item):
        tasks = [asyncio.create_task(pay(item)), asyncio.create_task(asyncio.sleep(HOUR))]
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        tasks[1].cancel()
        await pay(item)

    assert_clash(app.play(handler))


def test_tasks_that_are_awaited_one_by_one_clash(app):
    async def handler(item):
        async def second():
            while not first.done():
                await asyncio.sleep(0.01)
            await pay(item)

        first = asyncio.create_task(pay(item))
        for task in (first, asyncio.create_task(second())):
            await task

    assert_clash(app.play(handler))


def test_a_branch_may_repeat_a_name_in_tasks_that_it_starts_on_its_own_calls(app):
    async def handler(item):
        async def loop():
            for _ in range(3):
                task = asyncio.create_task(item.aio.step("pay", int))
                while not task.done():
                    await asyncio.sleep(0.01)

        await under_gather(loop())

    assert app.play(handler).state == "succeeded"


def test_a_blocking_handler_may_repeat_a_name_in_event_loops_of_its_own(app):
    assert app.play(lambda item: [asyncio.run(pay(item, turn)) for turn in range(2)]).output == [0, 1]


def test_parallel_branches_cannot_share_a_name(app):
    async def handler(item):
        await asyncio.gather(*(item.aio.step("pay", int) for _ in range(2)), return_exceptions=True)

    job = app.play(handler, max_attempts=3)
    assert (job.failure.code, job.failure.message, job.raw["fence"]) == ("step-name-clash", CLASH, 1)


def test_threads_cannot_share_a_name(app):
    def handler(item):
        for _ in range(2):
            with ThreadPoolExecutor() as pool:
                pool.submit(item.step, "pay", int)

    assert app.play(handler).failure.message == CLASH


def test_parallel_steps_may_each_have_a_step_of_one_name(app):
    async def handler(item):
        async def branch(name, delay):
            await asyncio.sleep(delay if item.fence == 1 else 0)
            paid = await item.aio.step("pay", lambda: name)
            await item.aio.sleep(HOUR, step="pause")
            return paid

        return await asyncio.gather(
            item.aio.step("a", lambda: branch("a", 0.1)), item.aio.step("b", lambda: branch("b", 0))
        )

    assert app.play(handler).output == ["a", "b"]


def test_branches_that_come_to_one_name_in_different_runs_never_swap(app):
    async def handler(item):
        async def branch(name):
            await item.aio.wait_signal(name, step=name)
            return await item.aio.step("pay", lambda: name)

        return await asyncio.gather(branch("a"), branch("b"))

    app.enqueue()
    app.deploy(handler, raise_errors=False)
    app.signal("b")
    app.signal("a")
    assert app.job.failure.code == "step-name-clash"


def test_a_branch_that_reports_first_cannot_share_a_name_with_one_that_waits(app):
    async def handler(item):
        async def branch(name, delay):
            await delay
            return await item.aio.step("pay", lambda: name)

        async def report():
            for _ in range(3):
                await item.aio.progress("working")

        return await asyncio.gather(branch("a", item.aio.sleep(HOUR, step="nap")), branch("b", report()))

    assert app.play(handler).failure.message == CLASH


@pytest.mark.skipif(sys.version_info >= (3, 14), reason="`all_tasks` is cheap there")
def test_a_wide_gather_does_not_list_the_tasks_for_each_return(app, monkeypatch):
    async def handler(item):
        await asyncio.gather(*(item.aio.step(f"pay-{number}", int) for number in range(30)))

    monkeypatch.setattr(asyncio, "all_tasks", all_tasks := Mock(wraps=asyncio.all_tasks))
    assert app.play(handler).state == "succeeded"
    assert all_tasks.call_count < 10
