"""Handlers that go on after the transaction of a step was rolled back."""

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


async def pay(shop, item, is_lost=False, name="pay", **options):
    with suppress(Rollback):
        async with shop.transaction() as connection:
            await shop.step(item, connection, name, **options)
            if is_lost:
                raise Rollback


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
