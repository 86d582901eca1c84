"""Handlers that go on after the transaction of a step was rolled back."""

import asyncio
from contextlib import suppress

import asyncpg
import psycopg
import pytest

import acta
from shops import Rollback, blocking_and_async, result

FAILS_AT_COMMIT = """
CREATE TEMPORARY TABLE twins (id int UNIQUE DEFERRABLE INITIALLY DEFERRED);
INSERT INTO twins VALUES (1), (1)
"""
SHIFTED = (
    "an earlier run went on after a transaction of the step 'pay' was rolled back, so the saved results no longer "
    "match its calls; check what was written. To catch a transaction's failure, put the whole transaction inside a "
    "plain step"
)


async def pay(shop, item, is_lost=False, name="pay", **options):
    with suppress(Rollback):
        async with shop.transaction() as connection:
            await shop.step(item, connection, name, **options)
            if is_lost:
                raise Rollback


@blocking_and_async
def test_a_replay_does_not_shift_a_loop_that_skipped_a_rollback(shop, finish):
    async def scenario(item):
        for person in ("ann", "bob", "cy"):
            with suppress(Exception):
                await pay(shop, item, is_lost=person == "ann" and item.fence == 1)
        await shop.sleep(item, 0.2)

    job = finish(scenario, max_attempts=3)
    assert (job.state, job.attempts, shop.writes) == ("failed", 1, ["pay"] * 2)
    assert (job.failure.code, job.failure.message) == ("uncommitted", SHIFTED)


@blocking_and_async
@pytest.mark.parametrize("wait", ["sleep", "signal"])
def test_a_loop_may_repeat_a_rollback_and_wait_in_each_turn(shop, finish, wait):
    async def scenario(item):
        for turn in range(3):
            if turn not in repeated:
                repeated.add(turn)
                await pay(shop, item, is_lost=True)
            await pay(shop, item)
            if wait == "sleep":
                await shop.sleep(item, 0.1)
            else:
                with suppress(TimeoutError):
                    await result(shop.methods(item).wait_signal("next", timeout=0.1, step="pause"))

    repeated = set()
    assert (finish(scenario).failure, shop.writes) == (None, ["pay"] * 3)


@blocking_and_async
@pytest.mark.parametrize("pause", ["wait", "retry"])
def test_a_later_call_may_end_the_run_from_inside(shop, finish, pause):
    async def scenario(item):
        def decline_once():
            if item.fence == 1:
                raise RuntimeError("declined")

        if item.fence == 1:
            await pay(shop, item, is_lost=True)
        await pay(shop, item)
        if pause == "wait":
            await pay(shop, item, then=lambda: shop.sleep(item, 0.2))
        else:
            await pay(shop, item, then=decline_once, max_attempts=2, backoff=3)
        return item.fence

    job = finish(scenario)
    assert (job.failure, job.output, shop.writes) == (None, 2, ["pay"] * 2)


@pytest.mark.parametrize("driver", ["asyncpg"])
def test_a_new_call_may_begin_while_another_branch_is_replayed(shop, finish):
    async def scenario(item):
        async def payments():
            if item.fence == 1:
                await pay(shop, item, is_lost=True)
            await pay(shop, item)
            has_paid.set()
            if item.fence > 1:
                async with shop.transaction() as connection:
                    await shop.write(connection, "begin")
                    has_begun.set()
                    await shop.step(item, connection, "pay")

        async def mails():
            await (has_paid if item.fence == 1 else has_begun).wait()
            for _ in range(50):
                await item.aio.step("mail", int)

        has_paid, has_begun = asyncio.Event(), asyncio.Event()
        await asyncio.gather(payments(), mails())
        if item.fence == 1:
            raise RuntimeError("after both")

    assert (finish(scenario, max_attempts=2).state, shop.writes) == ("succeeded", ["begin", "pay", "pay"])


@blocking_and_async
@pytest.mark.parametrize("ending", ["wait", "return"])
@pytest.mark.parametrize("fallback", ["step", "step_in", "spawn", "patch", None])
def test_a_lost_transaction_is_retried_before_anything_makes_up_for_it(shop, finish, fallback, ending):
    async def scenario(item):
        methods = shop.methods(item)
        try:
            async with shop.transaction() as connection:
                await shop.step(item, connection, "card")
                if item.fence == 1:
                    await shop.sql(connection, FAILS_AT_COMMIT)
        except (psycopg.IntegrityError, asyncpg.UniqueViolationError):
            if fallback == "step":
                await result(methods.step("invoice", int))
            elif fallback == "step_in":
                await pay(shop, item, name="invoice")
            elif fallback == "spawn":
                await result(methods.spawn("invoice", [{}], queue="plain/invoices", detached=True))
            elif fallback == "patch":
                await result(methods.patched("v2"))
            went_on.append(fallback)
        if ending == "wait":
            await shop.sleep(item, 0.1)

    went_on = []
    job = finish(scenario, max_attempts=3)
    assert (job.state, job.attempts, shop.writes, any(went_on)) == ("succeeded", 2, ["card"], False)


def test_a_handler_cannot_catch_the_refusal_of_its_success(shop, finish):
    async def scenario(item):
        with suppress(Rollback):
            async with shop.transaction() as connection:
                await shop.step(item, connection, "pay")
                item.step("invoice", int)
                raise Rollback
        with suppress(acta.ActaError):
            item.succeed()
        raise RuntimeError("try again")

    job = finish(scenario, max_attempts=3)
    assert (job.attempts, job.failure.code) == (1, "uncommitted")
