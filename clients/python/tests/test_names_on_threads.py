"""A thread may repeat a name if it owns a blocking scope, or else if its context has made the last call."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context

import anyio.to_thread
import pytest
from asgiref.sync import async_to_sync, sync_to_async

from deploys import HOUR, failing
from support import TIMEOUT


async def in_executor(work):
    return await asyncio.get_running_loop().run_in_executor(None, work)


async def on_a_new_thread(work):
    with ThreadPoolExecutor() as pool:
        return await asyncio.wrap_future(pool.submit(work))


WAYS = {
    "to_thread": asyncio.to_thread,
    "to_thread with a timeout": lambda work: asyncio.wait_for(asyncio.to_thread(work), TIMEOUT),
    "run_in_executor": in_executor,
    "new thread": on_a_new_thread,
    "sync_to_async": lambda work: sync_to_async(work)(),
    "anyio": anyio.to_thread.run_sync,
}
ways = pytest.mark.parametrize("on_thread", WAYS.values(), ids=WAYS)


def code_of(job):
    return job.failure and job.failure.code


@ways
@pytest.mark.parametrize("first", ["thread", "loop"])
def test_branches_clash(app, on_thread, first):
    async def handler(item):
        async def early():
            await (on_thread(lambda: item.step("pay", int)) if first == "thread" else item.aio.step("pay", int))
            has_paid.set()

        async def late():
            await has_paid.wait()
            await on_thread(lambda: item.step("pay", pytest.fail))

        has_paid = asyncio.Event()
        await asyncio.gather(early(), late())

    assert code_of(app.play(handler)) == "step-name-clash"


@pytest.mark.parametrize("join", [lambda works: asyncio.gather(*works), asyncio.wait], ids=["gather", "wait"])
def test_threads_clash_although_one_task_awaits_them(app, join):
    async def handler(item):
        def early():
            has_begun.wait(TIMEOUT)
            item.step("pay", int)
            has_paid.set()

        def late():
            has_begun.set()
            has_paid.wait(TIMEOUT)
            item.step("pay", pytest.fail)

        has_begun, has_paid = threading.Event(), threading.Event()
        await join([asyncio.get_running_loop().run_in_executor(None, work) for work in (early, late)])

    assert code_of(app.play(handler)) == "step-name-clash"


@pytest.mark.parametrize("is_in_branch", [False, True])
def test_a_loop_over_sync_to_async_may_repeat_a_name(app, is_in_branch):
    async def handler(item):
        async def loop():
            paid = []
            for turn in range(0, 6, 2):
                paid.append(await sync_to_async(item.step)("pay", lambda turn=turn: turn))
                paid.append(await sync_to_async(item.step)("book", lambda turn=turn: turn + 1))
            return paid

        paid = await (asyncio.create_task(loop()) if is_in_branch else loop())
        await item.aio.sleep(HOUR, step="pause")
        return paid

    assert app.play(handler).output == list(range(6))


def test_a_loop_over_to_thread_needs_a_name_for_each_turn(app):
    async def handler(item):
        for name in ("pay-1", "pay-2", "pay", "pay"):
            await asyncio.to_thread(item.step, name, int)

    assert 'named "pay", so a later run could swap' in app.play(handler).failure.message


def test_a_function_on_a_thread_may_repeat_a_name(app):
    async def handler(item):
        return await asyncio.to_thread(lambda: [item.step("pay", int) for _ in range(3)])

    assert app.play(handler).output == [0] * 3


def test_waits_on_the_threads_of_an_async_handler_clash(app):
    async def handler(item):
        for _ in range(2):
            await in_executor(lambda: item.sleep(0, step="pay"))

    assert code_of(app.play(handler)) == "step-name-clash"


async def pay(item):
    return await item.aio.step("pay", int)


async def pay_through_the_bridge(item):
    return await sync_to_async(item.step)("pay", int)


CALLS = {
    "step": lambda item: item.step("pay", int),
    "step with a timeout": lambda item: item.step("pay", int, timeout=TIMEOUT),
    "step that is retried": lambda item: item.step("pay", failing(), max_attempts=2, backoff=0),
    "spawn": lambda item: item.spawn("pay", []),
    "wait": lambda item: item.sleep(0, step="pay"),
    "asyncio.run": lambda item: asyncio.run(pay(item)),
    "async_to_sync": async_to_sync(pay),
    "both bridges": async_to_sync(pay_through_the_bridge),
}
calls = pytest.mark.parametrize("call", CALLS.values(), ids=CALLS)


@calls
@pytest.mark.parametrize("places", ["pool pool", "pool handler", "handler pool", "context context"])
def test_a_blocking_handlers_branches_clash_although_a_pool_reuses_its_thread(app, call, places):
    def handler(item):
        with ThreadPoolExecutor(1) as pool:
            ways = {
                "handler": lambda: call(item),
                "pool": lambda: pool.submit(call, item).result(),
                "context": lambda: pool.submit(copy_context().run, call, item).result(),
            }
            for place in places.split():
                ways[place]()

    assert code_of(app.play(handler)) == "step-name-clash"


@calls
def test_a_blocking_handlers_own_thread_may_repeat_a_name(app, call):
    def handler(item):
        for _ in range(3):
            call(item)
        item.sleep(HOUR, step="pause")

    assert app.play(handler).state == "succeeded"


@pytest.mark.parametrize("options", [{}, {"timeout": TIMEOUT}, {"max_attempts": 2, "backoff": 0}], ids=repr)
def test_a_step_on_a_pools_thread_may_repeat_a_name_inside(app, options):
    def handler(item):
        def branch(name):
            def work():
                paid = [item.step("pay", lambda turn=turn: f"{name}{turn}") for turn in range(2)]
                end()
                return paid

            end = failing("max_attempts" in options)
            return item.step(name, work, **options)

        with ThreadPoolExecutor(1) as pool:
            paid = list(pool.map(branch, "ab"))
        item.sleep(HOUR, step="pause")
        return paid

    assert app.play(handler).output == [["a0", "a1"], ["b0", "b1"]]


def test_the_branches_of_a_step_clash_although_a_pool_reuses_its_thread(app):
    def handler(item):
        def work():
            with ThreadPoolExecutor(1) as pool:
                for _ in range(2):
                    pool.submit(copy_context().run, item.step, "pay", int).result()

        item.step("outer", work)

    assert code_of(app.play(handler)) == "step-name-clash"


def test_branches_clash_although_the_bridges_run_them_on_the_handlers_thread(app):
    async def both(item):
        await asyncio.gather(pay_through_the_bridge(item), pay_through_the_bridge(item))

    assert code_of(app.play(lambda item: async_to_sync(both)(item))) == "step-name-clash"
