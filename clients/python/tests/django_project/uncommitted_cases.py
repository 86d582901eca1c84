"""Which steps uncommitted writes keep from being saved. test_django.py runs these in a copy of this project."""

import asyncio
import sqlite3
from contextlib import closing, suppress
from urllib.parse import urlsplit

import django
import pymysql
import pytest
from asgiref.sync import async_to_sync, sync_to_async
from django.db import IntegrityError, connections, transaction
from django.db.utils import ConnectionHandler

import acta
from databases import database

pymysql.install_as_MySQLdb()
django.setup()

ENGINES = {"sqlite": "sqlite3", "postgres": "postgresql", "mysql": "mysql"}
ROUTINES = {
    "sqlite": [
        "CREATE VIEW new_orders AS SELECT id FROM orders",
        "CREATE TRIGGER add_order INSTEAD OF INSERT ON new_orders BEGIN INSERT INTO orders VALUES (3, 0); END",
    ],
    "postgres": [
        "CREATE FUNCTION add_order() RETURNS int LANGUAGE sql AS 'INSERT INTO orders VALUES (3, 0) RETURNING 1'"
    ],
    "mysql": [
        "CREATE FUNCTION add_order() RETURNS int DETERMINISTIC BEGIN INSERT INTO orders VALUES (3, 0); RETURN 1; END"
    ],
}
COMMON_READS = [
    "SELECT * FROM orders",
    "SELECT paid, count(*) FROM orders GROUP BY paid",
    "DELETE FROM orders WHERE id = 9",
]
READS = {
    "sqlite": [*COMMON_READS, "CREATE TABLE IF NOT EXISTS orders (id integer)", "PRAGMA schema_version"],
    "postgres": [*COMMON_READS, "SELECT * FROM orders FOR UPDATE", "LOCK TABLE orders"],
    "mysql": [*COMMON_READS, "SELECT * FROM orders FOR UPDATE"],
}
COMMON_WRITES = ["INSERT INTO orders VALUES (3, 0)", "UPDATE orders SET paid = 2", "DELETE FROM orders"]
WRITES = {
    "sqlite": [
        *COMMON_WRITES,
        "INSERT INTO new_orders VALUES (3)",
    ],
    "postgres": [
        *COMMON_WRITES,
        "SELECT add_order()",
        "WITH changed AS (UPDATE orders SET paid = 2 RETURNING id) SELECT * FROM changed",
        "TRUNCATE orders",
        "CREATE TABLE invoices (id integer)",
    ],
    "mysql": [*COMMON_WRITES, "SELECT add_order()"],
}


@pytest.fixture(scope="module", params=ENGINES)
def kind(request, tmp_path_factory):
    """Gives the alias `shop` a database of this kind, with one order."""
    with database(request.param, tmp_path_factory.mktemp("shop")) as url:
        parts = urlsplit(url)
        settings = {
            "HOST": parts.hostname,
            "PORT": parts.port,
            "USER": parts.username,
            "PASSWORD": parts.password or "",
        }
        settings["NAME"] = parts.path if request.param == "sqlite" else parts.path[1:]
        settings["ENGINE"] = f"django.db.backends.{ENGINES[request.param]}"
        connections.settings["shop"] = ConnectionHandler({"default": settings}).settings["default"]
        with closing(connections["shop"]):
            execute("CREATE TABLE orders (id integer PRIMARY KEY, paid integer)", "INSERT INTO orders VALUES (1, 0)")
            execute(*ROUTINES[request.param])
            yield request.param
        del connections["shop"]


def execute(*statements, alias="shop"):
    with connections[alias].cursor() as cursor:
        for statement in statements:
            cursor.execute(statement)


@pytest.fixture
def is_fatal(acta_server, acta_client):
    """Runs a handler in a transaction that an error rolls back once. Tells whether that has failed the job for good."""

    def run(body):
        queue = acta_client.queue("plain/orders")
        worker = acta.Worker(queue)

        @worker.handler
        def handler(item):
            if item.attempts == 1:
                with transaction.atomic("shop"):
                    body(item)
                    raise ConnectionError

        job = acta_server.driver(worker, raise_errors=False).finish(queue.enqueue(max_attempts=5).id)
        assert (job.state, job.attempts) in [("succeeded", 2), ("failed", 1)]
        assert job.state == "succeeded" or job.failure.code == "uncommitted"
        return job.state == "failed"

    return run


def step_after(earlier, statement):
    def body(item):
        execute(*earlier)
        item.step("charge", lambda: execute(statement))

    return body


def test_only_a_step_that_wrote_fails_its_job(kind, is_fatal):
    statements = READS[kind] + WRITES[kind]
    assert [statement for statement in statements if is_fatal(step_after([], statement))] == WRITES[kind]


@pytest.mark.parametrize("kind", ["sqlite", "postgres"], indirect=True)
def test_a_write_before_the_step_counts(kind, is_fatal):
    assert is_fatal(lambda item: (execute(COMMON_WRITES[0]), item.step("mail", int)))


def test_a_commit_callback_that_raises_has_undone_nothing(kind, acta_server, acta_client):
    def charge():
        with suppress(ZeroDivisionError), transaction.atomic("shop"):
            execute("UPDATE orders SET paid = paid + 1")
            transaction.on_commit(lambda: 1 / 0, "shop")

    worker = acta.Worker(queue := acta_client.queue("plain/orders"))
    worker.handler(lambda item: [item.step("charge", charge), item.sleep(60, step="wait")])
    assert acta_server.driver(worker).finish(queue.enqueue().id).state == "succeeded"


def test_a_write_in_the_steps_own_savepoint_counts(kind, is_fatal):
    assert is_fatal(lambda item: item.step("pay", transaction.atomic("shop")(lambda: execute(COMMON_WRITES[0]))))


def undone(statement):
    with suppress(KeyError, IntegrityError), transaction.atomic("shop"):
        execute(statement)
        raise KeyError


@pytest.mark.parametrize("kind", ["postgres"], indirect=True)
def test_a_write_that_the_steps_own_savepoint_has_undone_does_not_count(kind, is_fatal):
    def charge():
        undone(COMMON_WRITES[0])
        with transaction.atomic("shop"):
            undone("INSERT INTO orders VALUES (1, 0)")
            execute(COMMON_READS[0])
        with suppress(KeyError), transaction.atomic("shop"):
            transaction.atomic("shop")(execute)(COMMON_WRITES[1])
            raise KeyError

    assert not is_fatal(lambda item: item.step("charge", charge))


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("is_nested", [False, True])
def test_a_write_beside_an_undone_one_counts(kind, is_fatal, order, is_nested):
    def pay():
        for work in [lambda: execute(COMMON_WRITES[1]), lambda: undone(COMMON_WRITES[0])][::order]:
            work()

    assert is_fatal(lambda item: item.step("pay", transaction.atomic("shop")(pay) if is_nested else pay))


@pytest.mark.parametrize("kind", ["sqlite"], indirect=True)
def test_watching_a_step_does_not_lock_sqlite(kind, is_fatal):
    def body(item):
        item.step("charge", transaction.atomic("shop")(lambda: execute("SELECT 1")))
        with closing(sqlite3.connect(connections["shop"].settings_dict["NAME"], timeout=0)) as other, other:
            other.execute("UPDATE orders SET paid = paid + 10")
        execute(COMMON_WRITES[0])

    assert not is_fatal(body)


def test_a_write_after_the_step_does_not_count(kind, is_fatal):
    def body(item):
        with suppress(KeyError), transaction.atomic("shop"):
            item.step("charge", lambda: execute(COMMON_READS[0]))
            execute(COMMON_WRITES[0])
            raise KeyError

    assert not is_fatal(body)


def test_a_write_that_another_database_has_committed_does_not_count(kind, is_fatal):
    def charge():
        execute(COMMON_READS[0])
        execute("CREATE TABLE IF NOT EXISTS charges (id integer)", "INSERT INTO charges VALUES (1)", alias="other")

    assert not is_fatal(lambda item: item.step("charge", transaction.atomic("other")(charge)))


def test_work_that_a_step_has_left_for_the_commit_counts(kind, is_fatal):
    assert is_fatal(lambda item: item.step("enqueue", lambda: transaction.on_commit(int, "shop")))


@pytest.mark.parametrize("kind", ["postgres"], indirect=True)
def test_a_step_can_still_choose_the_isolation_level(kind, is_fatal):
    assert not is_fatal(step_after([], "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE"))


@pytest.mark.parametrize("kind", ["postgres"], indirect=True)
def test_a_write_counts_if_postgres_keeps_no_statistics(kind, is_fatal):
    assert is_fatal(step_after(["SET LOCAL track_counts = off"], COMMON_WRITES[1]))


@pytest.mark.parametrize("statement", [COMMON_READS[0], COMMON_WRITES[0]], ids=["read", "write"])
def test_an_async_step_under_a_blocking_handlers_transaction(kind, is_fatal, statement):
    async def body(item):
        await item.aio.step("charge", lambda: sync_to_async(execute)(statement))

    assert is_fatal(async_to_sync(body)) == (statement in COMMON_WRITES)


@pytest.mark.parametrize("statement", [COMMON_READS[0], COMMON_WRITES[0]], ids=["read", "write"])
def test_async_steps_in_a_transaction_on_the_orm_thread(kind, acta_server, acta_client, statement):
    queue = acta_client.queue("plain/orders")
    worker = acta.Worker(queue)

    @worker.handler
    async def handler(item):
        atomic = transaction.atomic("shop")
        await sync_to_async(atomic.__enter__)()
        try:
            charge = item.aio.step("charge", lambda: sync_to_async(execute)(statement))
            await asyncio.gather(charge, item.aio.step("mail", lambda: asyncio.sleep(0)))
            await item.aio.sleep(60, step="wait")
        finally:
            await sync_to_async(atomic.__exit__)(ConnectionError, None, None)

    job = acta_server.driver(worker, raise_errors=False).finish(queue.enqueue().id)
    assert job.state == ("failed" if statement in COMMON_WRITES else "succeeded")
    assert job.state == "succeeded" or "`item.step_in(connection, ...)` inside `atomic()`" in job.failure.message
