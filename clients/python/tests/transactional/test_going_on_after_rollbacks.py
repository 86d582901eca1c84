"""A run starts nothing new after the transaction of a step was rolled back, unless it repeats that step."""

import asyncio
from contextlib import suppress

import pytest

from shops import Rollback, blocking_and_async, on_every_driver, result


async def pay(shop, item, *names, is_lost=False):
    with suppress(Rollback):
        async with shop.transaction() as connection:
            for name in names:
                await shop.step(item, connection, name)
            if is_lost:
                raise Rollback


async def mail(shop, item, name="mail"):
    await result(shop.methods(item).step(name, lambda: shop.calls.append(name)))


@on_every_driver
@pytest.mark.parametrize("is_transactional", [False, True])
def test_a_retry_does_not_take_both_paths(shop, finish, is_transactional):
    async def scenario(item):
        await pay(shop, item, "card", is_lost=item.fence == 1)
        if item.fence == 1:
            with suppress(Exception):
                await (pay if is_transactional else mail)(shop, item, "invoice")
            raise RuntimeError("after the invoice")

    job = finish(scenario, max_attempts=2)
    assert (job.state, shop.calls, shop.writes) == ("succeeded", ["card"] * 2, ["card"])


@blocking_and_async
def test_a_rollback_to_a_savepoint_ends_the_run_too(shop, finish):
    async def scenario(item):
        async with shop.transaction() as connection:
            await shop.sql(connection, "SAVEPOINT before")
            await shop.step(item, connection, "card")
            await shop.sql(connection, "ROLLBACK TO SAVEPOINT before")
            await mail(shop, item)

    job = finish(scenario)
    assert (job.failure.code, shop.calls) == ("uncommitted", ["card"])
    assert '"card" was rolled back' in job.failure.message


@blocking_and_async
def test_a_plain_step_may_run_inside_an_open_transaction(shop, finish):
    async def scenario(item):
        async with shop.transaction() as connection:
            await shop.step(item, connection, "card")
            await mail(shop, item)
        await mail(shop, item)

    assert (finish(scenario).state, shop.calls) == ("succeeded", ["card", "mail", "mail"])


@blocking_and_async
def test_a_rollback_after_another_step_was_saved_fails_for_good(shop, finish):
    async def scenario(item):
        with suppress(Rollback):
            async with shop.transaction() as connection:
                await shop.step(item, connection, "card")
                await mail(shop, item)
                raise Rollback
        await mail(shop, item, "invoice")

    job = finish(scenario, max_attempts=3)
    assert (job.failure.code, job.attempts, shop.calls) == ("uncommitted", 1, ["card", "mail"])


@pytest.mark.parametrize("driver", ["asyncpg"])
def test_a_branch_may_go_on_beside_an_open_transaction(shop, finish):
    async def scenario(item):
        async def payment():
            async with shop.transaction() as connection:
                await shop.step(item, connection, "card")
                has_paid.set()
                await has_mailed.wait()

        async def mails():
            await has_paid.wait()
            await mail(shop, item)
            has_mailed.set()

        has_paid, has_mailed = asyncio.Event(), asyncio.Event()
        await asyncio.gather(payment(), mails())

    assert (finish(scenario).state, shop.writes) == ("succeeded", ["card"])


@pytest.mark.parametrize("driver", ["asyncpg"])
def test_a_rollback_inside_a_plain_step_does_not_disturb_another_branch(shop, finish):
    async def scenario(item):
        async def decline():
            await pay(shop, item, "card", is_lost=True)
            is_lost.set()
            await has_mailed.wait()
            raise Rollback

        async def payment():
            with suppress(Rollback):
                await item.aio.step("payment", decline)

        async def mails():
            await is_lost.wait()
            try:
                await mail(shop, item)
            finally:
                has_mailed.set()

        is_lost, has_mailed = asyncio.Event(), asyncio.Event()
        await asyncio.gather(payment(), mails())

    assert (finish(scenario).failure, shop.calls, shop.writes) == (None, ["card", "mail"], [])


@blocking_and_async
@pytest.mark.parametrize("names", [("card", "book"), ("card", "card")])
def test_a_transaction_with_two_steps_may_be_repeated(shop, finish, names):
    async def scenario(item):
        for is_lost in (True, True, False):
            await pay(shop, item, *names, is_lost=is_lost)
        await mail(shop, item)
        await shop.sleep(item, 0.1)

    assert (finish(scenario).failure, shop.writes) == (None, sorted(names))


@blocking_and_async
def test_a_repeat_may_have_a_step_inside_and_may_fail(shop, finish):
    async def scenario(item):
        async def decline():
            await mail(shop, item, "check")
            raise Rollback

        if item.fence == 1:
            await pay(shop, item, "card", is_lost=True)
        with suppress(Rollback):
            async with shop.transaction() as connection:
                await shop.step(item, connection, "card", then=decline)
        await mail(shop, item, "invoice")
        await shop.sleep(item, 0.1)

    assert (finish(scenario).failure, shop.calls) == (None, ["card", "card", "check", "invoice"])


@blocking_and_async
def test_a_cancel_that_has_refused_the_commit_ends_the_job_as_cancelled(shop, client, queue):
    async def scenario(item):
        with suppress(Exception):
            async with shop.transaction() as connection:
                await shop.step(item, connection, "card")
                client.cancel(item.id)
        await mail(shop, item, "invoice")

    job_id = queue.enqueue(max_attempts=1).id
    shop.worker(queue, scenario).run(wait=0)
    assert (client.job(job_id).state, shop.calls, shop.writes) == ("cancelled", ["card"], [])
