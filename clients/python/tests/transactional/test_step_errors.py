"""Each error of a transactional step, on every driver."""

import asyncio
from contextlib import closing, suppress
from dataclasses import dataclass

import psycopg
import pytest

import acta
from databases import PostgresServer, execute
from shops import Rollback, Shop, complete, on_every_driver, raising, saved_steps, with_sqlalchemy_connection
from support import eventually
from support.postgres import Postgres


@dataclass(frozen=True)
class Declined(Exception):
    reason: str


@on_every_driver
def test_a_step_that_fails_leaves_no_writes_and_the_transaction_goes_on(shop, finish, client):
    async def scenario(item):
        async with shop.transaction() as connection:
            await shop.write(connection, "before")
            for error in (Declined("no funds"), KeyError()):
                try:
                    await shop.step(item, connection, "raises", then=raising(error))
                except type(error) as raised:
                    assert raised is error
            with pytest.raises(Exception, match="division by zero"):
                await shop.step(item, connection, "aborts", then=lambda: shop.sql(connection, "SELECT 1 / 0"))

            async def fail_after_an_inner_step():
                await shop.step(item, connection, "lost inner")
                raise Rollback

            with pytest.raises(Rollback):
                await shop.step(item, connection, "lost outer", then=fail_after_an_inner_step)
            await shop.step(item, connection, "outer", then=lambda: shop.step(item, connection, "inner"))

    job = finish(scenario)
    assert (job.failure, shop.writes) == (None, ["before", "inner", "outer"])
    assert set(saved_steps(client, job.id)) == {"inner", "outer"}


@on_every_driver
def test_a_caught_error_of_the_database_is_replayed(shop, finish):
    async def scenario(item):
        async with shop.transaction() as connection:
            try:
                await shop.step(item, connection, "card", then=lambda: shop.sql(connection, "SELECT 1 / 0"))
            except Exception as error:
                errors.append((type(error), str(error), getattr(error, "pgcode", None)))
                await shop.step(item, connection, "invoice")
        await shop.sleep(item, 0.05)

    errors = []
    assert (finish(scenario).failure, shop.calls, shop.writes) == (None, ["card", "invoice"], ["invoice"])
    assert errors[0] == errors[1]


@on_every_driver
@pytest.mark.parametrize(
    ("value", "code"), [("x" * 2**20, "invalid-outcome"), (object(), "ActaError")], ids=["too large", "not JSON"]
)
def test_a_result_that_cannot_be_saved_fails_the_job_without_its_writes(shop, finish, value, code):
    async def scenario(item):
        async with shop.transaction() as connection:
            with pytest.raises(acta.UnsavableResult):
                await shop.step(item, connection, "charge", value)
            await shop.write(connection, "after")

    failure = finish(scenario, max_attempts=3).failure
    assert (failure.kind, failure.code, shop.calls, shop.writes) == ("business", code, ["charge", "after"], ["after"])


@on_every_driver
@pytest.mark.parametrize("is_before", [True, False], ids=["before", "during"])
@pytest.mark.parametrize(("force", "error"), [(False, acta.Cancelled), (True, acta.LeaseLost)], ids=["cancel", "lost"])
def test_a_job_that_is_taken_away_applies_nothing_and_the_transaction_goes_on(
    shop, queue, client, is_before, force, error
):
    async def scenario(item):
        def cancel():
            client.cancel(item.id, force=force)

        async with shop.transaction() as connection:
            if is_before:
                cancel()
            with pytest.raises(error):
                await shop.step(item, connection, "charge", then=cancel)
            await shop.write(connection, "after")

    job = queue.enqueue()
    for item in queue.items():  # A worker would cancel an async handler's task before its next write.
        with item:
            asyncio.run(scenario(item)) if shop.is_async else complete(scenario(item))
    assert (client.job(job.id).state, shop.writes, saved_steps(client, job.id)) == ("cancelled", ["after"], {})


@on_every_driver
@pytest.mark.parametrize("is_caught", [False, True])
def test_a_cancel_refuses_the_commit(shop, queue, client, is_caught):
    async def scenario(item):
        with suppress(*[Exception] * is_caught):
            async with shop.transaction() as connection:
                await shop.step(item, connection, "charge")
                client.cancel(item.id)

    job = queue.enqueue(max_attempts=1)
    shop.worker(queue, scenario).run(wait=0)
    assert (client.job(job.id).state, shop.writes) == ("cancelled", [])


@on_every_driver
def test_each_try_has_its_own_savepoint(shop, finish):
    async def scenario(item):
        async def fail():
            if len(shop.calls) == 1:
                await shop.sql(connection, "SELECT 1 / 0")
            if len(shop.calls) == 2:
                await shop.sql(connection, "SELECT pg_sleep(1.2)")

        async with shop.transaction() as connection:
            return await shop.step(item, connection, "charge", 7, then=fail, max_attempts=3, backoff="none", timeout=1)

    assert (finish(scenario).output, shop.calls, shop.writes) == (7, ["charge"] * 3, ["charge"])


@on_every_driver
def test_an_aborted_transaction_is_retried(shop, finish):
    async def scenario(item):
        async def abort():
            if item.attempts == 1:
                with suppress(Exception):
                    await shop.sql(connection, "SELECT 1 / 0")

        async with shop.transaction() as connection:
            await shop.step(item, connection, "charge", then=abort)

    job = finish(scenario, max_attempts=2)
    assert (job.state, job.attempts, shop.writes) == ("succeeded", 2, ["charge"])


@on_every_driver
@pytest.mark.parametrize("place", ["function", "save", "commit"])
def test_a_lost_connection_uses_no_attempt(shop, finish, place):
    async def scenario(item):
        async def cut(here):
            if here == place and item.fence == 1:
                with suppress(*[Exception] * (place == "save")):
                    writers = f"pg_locks WHERE relation = '{shop.table}'::regclass"
                    execute(shop.url, f"SELECT pg_terminate_backend(pid, 5000) FROM {writers}")
                    if place != "commit":
                        await shop.sql(connection, "SELECT 1")

        async def work():
            await cut("function")
            await cut("save")

        async with shop.transaction() as connection:
            await shop.step(item, connection, "charge", then=work, max_attempts=3)
            await cut("commit")

    job = finish(scenario)
    assert (job.state, job.attempts, shop.calls, shop.writes) == ("succeeded", 1, ["charge"] * 2, ["charge"])


@on_every_driver
@pytest.mark.parametrize("tries", [None, 2])
def test_the_loss_of_another_connection_is_the_steps_own_failure(shop, finish, tries):
    def lose_another():
        with with_sqlalchemy_connection(shop.url) as other:
            other.exec_driver_sql("SELECT pg_terminate_backend(pg_backend_pid())")

    async def scenario(item):
        options = {"max_attempts": tries, "backoff": "none"} if tries else {}
        async with shop.transaction() as connection:
            await shop.step(item, connection, "charge", then=lose_another, **options)

    job = finish(scenario)
    assert (job.state, job.raw["fence"], shop.calls) == ("failed", 1, ["charge"] * (tries or 1))


def test_a_restart_of_postgres_does_not_fail_a_job_with_one_attempt(tmp_path):
    async def scenario(item):
        def restart():
            if item.fence == 1:
                postgres.stop()
                postgres.start()

        async with shop.transaction() as connection:
            await shop.step(item, connection, "charge", then=restart)

    with closing(Postgres(tmp_path / "postgres.log")) as postgres:
        postgres.create()
        url = postgres.url("postgres")
        with closing(PostgresServer(tmp_path / "root", url)) as server, acta.Client(server.url) as client:
            shop, queue = Shop(url, "psycopg"), client.queue("plain/orders")
            job_id, worker = queue.enqueue(max_attempts=1).id, shop.worker(queue, scenario)
            eventually(lambda: worker.run(wait=0) or client.job(job_id).state in ("succeeded", "failed"))
            assert (client.job(job_id).state, shop.writes) == ("succeeded", ["charge"])


@on_every_driver
@pytest.mark.parametrize("level", ["REPEATABLE READ", "SERIALIZABLE"])
def test_a_serialization_failure_uses_no_attempt(shop, finish, level):
    async def scenario(item):
        async def update():
            if item.fence == 1:
                execute(shop.url, f"UPDATE {shop.table} SET what = 'theirs'")
            await shop.sql(connection, f"UPDATE {shop.table} SET what = what || '!' WHERE what <> 'charge'")

        async with shop.transaction() as connection:
            await shop.sql(connection, f"SET TRANSACTION ISOLATION LEVEL {level}")
            await shop.step(item, connection, "charge", then=update, max_attempts=3)

    execute(shop.url, f"INSERT INTO {shop.table} VALUES ('balance')")
    job = finish(scenario)
    assert (job.state, shop.calls, shop.writes) == ("succeeded", ["charge"] * 2, ["charge", "theirs!"])


@on_every_driver
def test_a_step_may_check_deferred_constraints_twice(shop, finish):
    async def scenario(item):
        async def check():
            for _ in range(2):
                await shop.sql(connection, "SET CONSTRAINTS ALL IMMEDIATE")
                await shop.sql(connection, "SET CONSTRAINTS ALL DEFERRED")

        async with shop.transaction() as connection:
            await shop.step(item, connection, "charge", then=check)

    assert (finish(scenario).failure, shop.writes) == (None, ["charge"])


@pytest.mark.parametrize("driver", ["async_psycopg"])
def test_a_psycopg_block_that_ends_before_its_step_applies_nothing(shop, finish):
    async def scenario(item):
        async def charge():
            has_begun.set()
            await has_ended.wait()
            await shop.write(connection, "charge")

        has_begun, has_ended = asyncio.Event(), asyncio.Event()
        async with await psycopg.AsyncConnection.connect(shop.url, autocommit=True) as connection:
            with suppress(psycopg.ProgrammingError):
                async with connection.transaction():
                    step = asyncio.ensure_future(item.aio.step_in(connection, "charge", charge))
                    await has_begun.wait()
                    raise Rollback
            has_ended.set()
            await asyncio.wait([step])
        await step

    assert (finish(scenario).state, shop.writes) == ("failed", [])
