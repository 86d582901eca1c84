"""The test kit beside a developer's real ledger or outbox, which must get nothing from a test."""

import asyncio
import os
import sqlite3
import sys
from contextlib import closing, suppress
from pathlib import Path

import psycopg
import pytest

import acta
import databases
from databases import PostgresServer, create_outbox, database, execute
from deploys import DAY
from support import BINARY, REPOSITORY, TIMEOUT, background, run
from support.proxy import Proxy

ON_POSTGRES = ["psycopg", "psycopg2", "sqlalchemy", "django", "async_psycopg", "asyncpg", "async_sqlalchemy"]
CASES = [("ledger", driver) for driver in ON_POSTGRES] + [("postgres", "psycopg")]
CASES += [("sqlite", driver) for driver in ("dbapi", "sqlalchemy", "django", "async_sqlalchemy")]
CASES += [pytest.param("mysql", driver, marks=pytest.mark.full) for driver in ("dbapi", "sqlalchemy")]
PLACES = ["ledger", "postgres", "sqlite", pytest.param("mysql", marks=pytest.mark.full)]

# Like an application's client, it exists before any test.
worker = acta.Worker(acta.Client().queue("plain/orders"))


@worker.task
def charge(order: str) -> str:
    acta.current_item().sleep(14 * DAY, step="trial")
    return acta.current_item().id


class Rollback(Exception):
    pass


@pytest.fixture
def acta_database_url(monkeypatch):
    """`acta_server` asks for this first."""
    monkeypatch.setenv("ACTA_ORCHESTRATOR", str(BINARY))


@pytest.fixture(scope="module")
def real_ledger():
    with database("postgres", None) as url:
        run(BINARY, "--provider", "postgres", "--database-url", url, "migrate")
        yield url


@pytest.fixture
def ledger(real_ledger):
    yield real_ledger
    assert execute(real_ledger, "SELECT count(*) FROM acta.jobs") == [(0,)]


@pytest.fixture
def shop(place, request, tmp_path):
    """A developer's database, with the real ledger or an outbox."""
    if place == "ledger":
        yield request.getfixturevalue("ledger")
        return
    with database(place, tmp_path) as url:
        create_outbox(url)
        yield url


def place_order(driver, url, order, then=lambda: None):
    begin = getattr(databases, f"with_{driver}")

    async def main():
        async with begin(url) as connection:
            staged = await charge.enqueue_in_async(connection, order)
            return then() or staged

    if "async" in driver:
        return asyncio.run(main())
    with begin(url) as connection:
        staged = charge.enqueue_in(connection, order)
        return then() or staged


def delivered_by_a_real_relay(url, folder):
    command = (BINARY, "--root", folder / "real", "--provider", "sqlite")
    run(*command, "outbox", "relay", "--source", url, "--until-idle")
    return "charge" in run(*command, "jobs", "list", "--json")


@pytest.mark.parametrize(("place", "driver"), CASES)
def test_a_committed_job_reaches_only_the_tests_ledger(shop, acta_server, place, driver, tmp_path):
    def roll_back():
        acta_server.assert_enqueued(count=0)
        raise Rollback

    with suppress(Rollback):
        place_order(driver, shop, "lost", roll_back)
    staged = place_order(driver, shop, "kept")
    assert place == "ledger" or not delivered_by_a_real_relay(shop, tmp_path)
    [job] = acta_server.assert_enqueued()
    assert (job.payload, staged.id) == ({"order": "kept"}, job.id if place == "ledger" else None)
    assert acta_server.driver(worker).finish(job.id).output == job.id
    acta_server.close()
    assert place == "ledger" or execute(shop, "SELECT count(*) FROM acta_outbox") == [(0,)]


@pytest.mark.parametrize("place", PLACES)
def test_a_job_shares_the_fate_of_its_savepoint(shop, acta_server):
    with databases.with_dbapi(shop) as connection:
        sql = connection.cursor().execute
        charge.enqueue_in(connection, "first")
        sql("SAVEPOINT outside")
        sql("SAVEPOINT inside")
        charge.enqueue_in(connection, "released, and then rolled back")
        sql("RELEASE SAVEPOINT inside")
        sql("ROLLBACK TO SAVEPOINT outside")
        charge.enqueue_in(connection, "second")
        sql("RELEASE SAVEPOINT outside")
        charge.enqueue_in(connection, "third")
        with pytest.raises(AssertionError, match="has not committed"):
            acta_server.assert_enqueued(charge)
    assert [job.payload["order"] for job in acta_server.assert_enqueued(count=3)] == ["first", "second", "third"]


def test_ids_dependencies_and_duplicates_work_as_in_the_real_ledger(ledger, acta_server, acta_client):
    queue = acta.Client().queue("plain/flow")
    earlier = queue.enqueue(1, dedup_key="earlier")
    with psycopg.connect(ledger) as connection:
        with connection.transaction(force_rollback=True):
            queue.enqueue_in(connection, dedup_key="once")
        first, second = queue.enqueue_many_in(connection, [{"ref": "first", "dedup_key": "once"}, {"after": "first"}])
        third = queue.enqueue_in(connection, after=[second, earlier])
        assert queue.enqueue_in(connection, dedup_key="once") == acta.Staged(first.id, False)
        assert queue.enqueue_in(connection, 2, dedup_key="earlier") == acta.Staged(earlier.id, False, True)
        with pytest.raises(acta.ApiError) as refusal:
            acta_client.job(first.id)
    assert (first.created, refusal.value.code) == (True, "not-found")
    assert [acta_client.job(job.id).after for job in (second, third)] == [[first.id], [second.id, earlier.id]]
    assert third.id in acta_server.run("jobs", "show", third.id)
    acta_server.assert_enqueued(count=4)


def test_a_delay_counts_from_the_tests_clock(ledger, acta_server):
    driver = acta_server.driver(worker)
    driver.skip(30 * DAY)
    with psycopg.connect(ledger) as connection:
        charge.using(run_at=DAY).enqueue_in(connection, "later")
    driver.skip(14.5 * DAY)
    assert acta_server.assert_enqueued(charge)[0].state == "scheduled"
    driver.skip(DAY)
    assert acta_server.assert_enqueued(charge)[0].state == "succeeded"


def test_a_waiting_robot_gets_the_job(ledger, acta_server):
    queue = acta.Client().queue("plain/waited")
    claimed = background(lambda: next(queue.items(wait=TIMEOUT)).payload)
    with psycopg.connect(ledger) as connection:
        queue.enqueue_in(connection, 7)
    assert claimed.result(TIMEOUT) == 7


def test_a_job_that_the_ledger_refuses_fails_the_test(ledger, acta_server):
    with psycopg.connect(ledger) as connection:
        charge.using(after="unknown").enqueue_in(connection, "orphan")
    with pytest.raises(acta.ActaError, match=r"refused.*plain/orders.*unknown"):
        acta_server.assert_enqueued(count=0)


def test_an_isolation_level_that_the_real_ledger_refuses_fails_the_test(ledger, acta_server):
    with psycopg.connect(ledger) as connection:
        connection.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        with pytest.raises(acta.ActaError, match="this one is REPEATABLE READ"):
            charge.enqueue_in(connection, "order")


def test_a_database_in_memory_delivers_at_its_commit(acta_server):
    with closing(sqlite3.connect(":memory:")) as connection:
        connection.executescript(acta_server.outbox_ddl("sqlite"))
        for end in (connection.rollback, connection.commit):
            charge.enqueue_in(connection, end.__name__)
            acta_server.assert_enqueued(count=0)
            end()
        assert acta_server.assert_enqueued()[0].payload == {"order": "commit"}


def test_a_client_of_a_real_server_reads_but_does_not_write(server, ledger, acta_server):
    client, async_client = acta.Client(server.url), acta.AsyncClient(server.url)
    queue = client.queue("plain/real")
    for write in (
        queue.enqueue,
        lambda: queue.schedule("daily", "0 0 * * *"),
        lambda: next(queue.items()),
        lambda: asyncio.run(async_client.queue("plain/real").enqueue()),
    ):
        with pytest.raises(acta.ActaError, match=r"acta_server\.attach"):
            write()
    assert "plain/real" not in [schedule.queue for schedule in client.schedules()]
    with psycopg.connect(ledger) as connection:
        queue.enqueue_in(connection)
    with closing(Proxy(acta_server.url)) as proxy:
        acta.Client(proxy.url).queue("plain/real").enqueue()
    acta_server.assert_enqueued(queue="plain/real", count=2)


CHILD = """
import sys, acta, psycopg
database, real_server = sys.argv[1:]
with psycopg.connect(database) as connection:
    print(acta.Client().queue("plain/child").enqueue_in(connection).id)
acta.Client(real_server).queue("plain/child").enqueue()
"""


def test_a_child_process_is_part_of_the_test(server, ledger, acta_server):
    printed = run(sys.executable, "-c", CHILD, ledger, server.url, status=1)
    assert [job.id for job in acta_server.assert_enqueued()] == printed.split()


def test_a_server_on_postgresql_takes_only_its_own_database_for_the_tests(ledger, acta_database_url):
    with database("postgres", None) as own, acta.testing.Server(database_url=own) as server:
        for url in (own, ledger):
            with psycopg.connect(url) as connection:
                acta.Client(server.url).queue("plain/orders").enqueue_in(connection)
                assert connection.execute("SELECT count(*) FROM acta.jobs").fetchone() == (int(url == own),)
        server.assert_enqueued(count=2)


def test_after_the_test_a_job_goes_to_the_real_ledger_again(acta_server, tmp_path):
    acta_server.close()
    with database("postgres", None) as url, closing(PostgresServer(tmp_path, url)) as real:
        staged = place_order("psycopg", url, "real")
        assert acta.Client(real.url).job(staged.id).payload == {"order": "real"}
    with database("sqlite", tmp_path) as url:
        create_outbox(url)
        place_order("dbapi", url, "real")
        assert delivered_by_a_real_relay(url, tmp_path)


@pytest.mark.parametrize("place", ["ledger", "sqlite"])
def test_djangos_test_case_counts_as_no_transaction(shop):
    tests = Path(__file__).parent
    path = os.pathsep.join(map(str, [tests, tests / "django_project", REPOSITORY / "tests"]))
    run(
        sys.executable, "-B", "-m", "unittest", "never_committing", SHOP=shop, PYTHONPATH=path, ACTA_ORCHESTRATOR=BINARY
    )


@pytest.mark.parametrize(("place", "driver"), [("ledger", "psycopg"), ("sqlite", "dbapi")])
def test_a_signal_reaches_the_job_of_its_own_transaction_at_the_commit(acta_server, acta_client, shop, place, driver):
    queue = acta_client.queue("plain/orders")
    with getattr(databases, f"with_{driver}")(shop) as connection:
        staged = queue.enqueue_in(connection, key="order 7")
        queue.signal_in(connection, staged.id or "order 7", "paid", 1)
    with suppress(Rollback), getattr(databases, f"with_{driver}")(shop) as connection:
        queue.signal_in(connection, "order 7", "paid", 2)
        raise Rollback
    assert acta_client.unread_signals("order 7") == [acta.Signal("paid", 1)]
