"""Transactional steps under the test kit, whose ledger is not in the application's database."""

import sqlite3
import sys
from contextlib import closing, suppress

import pytest

import acta
import acta.testing
import databases
from databases import database, execute
from deploys import DAY
from shops import ON_POSTGRES, Rollback, Shop, raising
from support import BINARY, run

CASES = [("postgres", driver) for driver in ON_POSTGRES]
CASES += [("sqlite", driver) for driver in ("dbapi", "sqlalchemy", "django", "async_sqlalchemy")]
CASES += [pytest.param("mysql", driver, marks=pytest.mark.full) for driver in ("dbapi", "sqlalchemy")]
PLACES = [("postgres", "psycopg"), ("sqlite", "sqlalchemy"), pytest.param("mysql", "dbapi", marks=pytest.mark.full)]


@pytest.fixture
def shop(place, driver, tmp_path):
    with database(place, tmp_path) as url:
        yield Shop(url, driver)


def finish(server, shop, scenario, max_attempts=1):
    with acta.Client(server.url) as client:
        queue = client.queue("plain/orders")
        job = queue.enqueue(max_attempts=max_attempts)
        return server.driver(shop.worker(queue, scenario), raise_errors=False).finish(job.id)


@pytest.mark.parametrize(("place", "driver"), CASES)
def test_a_step_is_saved_only_if_its_transaction_commits(kit, shop):
    async def scenario(item):
        with suppress(Rollback):
            async with shop.transaction() as connection:
                await shop.step(item, connection, "charge", "rolled back")
                raise Rollback
        async with shop.transaction() as connection:
            results = [await shop.step(item, connection, "charge", value) for value in ("kept", "same name")]
            with pytest.raises(Rollback):
                await shop.step(item, connection, "fails", then=raising(Rollback()))
        await shop.sleep(item, DAY)
        return results

    job = finish(kit, shop, scenario)
    assert (job.failure, job.output) == (None, ["kept", "same name"])
    assert (shop.writes, shop.calls) == (["charge"] * 2, [*["charge"] * 3, "fails"])


@pytest.mark.parametrize(("place", "driver"), [("postgres", "asyncpg"), ("sqlite", "dbapi")])
def test_a_step_keeps_its_job_and_skips_the_pause_for_its_limit(kit, shop):
    async def scenario(item):
        for _ in range(2):
            async with shop.transaction() as connection:
                await shop.step(item, connection, "charge", limit="api")
        return item.fence

    acta.Client(kit.url).queue("plain/orders").set_limit("api", rate="1/1h", steps_only=True)
    job = finish(kit, shop, scenario)
    assert (job.output, shop.calls, shop.writes) == (1, ["charge"] * 2, ["charge"] * 2)


@pytest.mark.parametrize(("place", "driver"), PLACES)
@pytest.mark.parametrize("names", [["pay", "pay", "pay"], ["card", "invoice"]])
def test_a_handler_that_goes_on_after_a_rollback_fails_for_good(kit, shop, names):
    async def scenario(item):
        for turn, name in enumerate(names):
            with suppress(Rollback):
                async with shop.transaction() as connection:
                    await shop.step(item, connection, name)
                    if (turn, item.fence) == (0, 1):
                        raise Rollback
        await shop.sleep(item, DAY)

    job = finish(kit, shop, scenario, max_attempts=3)
    assert (job.state, job.attempts, shop.writes) == ("failed", 1, names[1:])
    assert job.failure.code == "uncommitted"


@pytest.mark.parametrize(("place", "driver"), PLACES)
def test_what_fails_in_production_fails_in_a_test(kit, shop):
    async def waits_inside(item):
        async with shop.transaction() as connection:
            await shop.step(item, connection, "charge")
            await shop.sleep(item, DAY)

    async def is_too_large(item):
        async with shop.transaction() as connection:
            await shop.step(item, connection, "charge", "x" * 2**20)

    async def commits_inside(item):
        async with shop.transaction() as connection:
            await shop.step(item, connection, "charge", then=lambda: shop.sql(connection, "COMMIT"))

    async def has_no_transaction(item):
        with closing(databases.connect(shop.url)) as connection:
            item.step_in(connection, "charge", pytest.fail)

    assert finish(kit, shop, waits_inside).failure.code == "uncommitted"
    assert finish(kit, shop, is_too_large).failure.code == "invalid-outcome"
    assert "commits each statement" in finish(kit, shop, has_no_transaction).failure.message
    assert shop.writes == []
    assert "ended before the step 'charge' did" in finish(kit, shop, commits_inside).failure.message


def test_a_database_in_memory_saves_a_step_at_its_commit(app):
    def handle(item):
        with connection:
            item.step_in(connection, "charge", lambda: connection.execute("INSERT INTO charges VALUES (1)").rowcount)
        item.sleep(DAY, step="pause")
        return connection.execute("SELECT count(*) FROM charges").fetchone()[0]

    with closing(sqlite3.connect(":memory:")) as connection:
        connection.execute("CREATE TABLE charges (total integer)")
        app.start(handle)
        assert app.finish() == 1


def test_only_the_tests_own_ledger_gets_the_real_statements(kit):
    async def scenario(item):
        async with shop.transaction() as connection:
            await shop.step(item, connection, "charge")

    with database("postgres", None) as url:
        run(BINARY, "--provider", "postgres", "--database-url", url, "migrate")
        shop, count_steps = Shop(url, "psycopg"), "SELECT count(*) FROM acta.steps"
        assert (finish(kit, shop, scenario).failure, execute(url, count_steps)) == (None, [(0,)])
        with acta.testing.Server(database_url=url) as own:
            assert (finish(own, shop, scenario).failure, execute(url, count_steps)) == (None, [(1,)])
            assert own._ledger.journal.entries == []


APPLICATION = """
import os, acta, acta.testing, django
from asgiref.sync import sync_to_async
from django.conf import settings
from django.db import connection, transaction

settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["SHOP"]}})

@transaction.atomic
def charge(item):
    return item.step_in(connection, "charge", lambda: item.fence)

async def handle(item):
    first_claim = await sync_to_async(charge)(item)
    if item.fence == 1:
        await item.aio.sleep(0.05, step="pause")
    return first_claim

if __name__ == "__main__":
    with acta.testing.Server() as server, acta.Client(server.url) as client:
        queue = client.queue("plain/orders")
        worker = acta.Worker(queue, isolation=os.environ["SHOP"] != ":memory:")
        worker.handler(handle)
        job_id = queue.enqueue(max_attempts=1).id
        while (job := client.job(job_id)).state not in ("succeeded", "failed"):
            worker.run(wait=0)
        print(job.failure, job.output)
"""


@pytest.mark.full
@pytest.mark.parametrize("name", [":memory:", "shop.db"], ids=["in memory", "isolated"])
def test_djangos_thread_in_an_async_handler_saves_a_step(tmp_path, name):
    (tmp_path / "app.py").write_text(APPLICATION)
    assert run(sys.executable, "app.py", cwd=tmp_path, SHOP=name, ACTA_ORCHESTRATOR=BINARY).split() == ["None", "1"]
