"""Steps that commit with the application's data, in a ledger on PostgreSQL."""

import asyncio
import base64
import sys
import uuid
from contextlib import closing, contextmanager, suppress
from decimal import Decimal
from functools import partial

import asyncpg
import django.db
import psycopg
import pytest
import sqlalchemy
from asgiref.sync import sync_to_async
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, scoped_session, sessionmaker

import acta
import databases
from databases import database, sqlalchemy_url
from shops import (
    Rollback,
    Shop,
    blocking_and_async,
    complete,
    on_every_driver,
    result,
    saved_steps,
    with_sqlalchemy_connection,
)
from support import BINARY, TIMEOUT, eventually, run
from support.proxy import Proxy

KEY = base64.b64encode(b"k" * 32).decode()
TEXT = "ü🙂 ' \" \\ %s ? :p1 $1 \0"


@on_every_driver
def test_a_step_shares_the_fate_of_its_transaction(shop, finish, client):
    receipt, receipts = {"total": Decimal("0.10"), "text": TEXT, "large": 2**70, 17: ("a", 1)}, []

    async def scenario(item):
        with suppress(Rollback):
            async with shop.transaction() as connection:
                await shop.step(item, connection, "charge", "first try")
                raise Rollback
        async with shop.transaction() as connection:
            receipts.append(await shop.step(item, connection, "charge", receipt))
            receipts.append(await shop.step(item, connection, "ship"))
        if item.fence == 1:
            raise RuntimeError("after the commit")

    job = finish(scenario, max_attempts=2)
    assert (job.state, shop.writes, shop.calls) == ("succeeded", ["charge", "ship"], ["charge", "charge", "ship"])
    assert receipts == [receipt, None] * 2
    step = saved_steps(client, job.id)["charge"]
    assert step["fence"] == 1 and step["startedAt"] <= step["endedAt"]


def assert_failed_for_good(job):
    assert (job.state, job.attempts, job.failure.code) == ("failed", 1, "transaction-ended")
    assert "before the step 'charge' did" in job.failure.message and "may have been applied" in job.failure.message


@on_every_driver
@pytest.mark.parametrize(("ending", "error"), [("COMMIT", "in the middle of the step"), ("ROLLBACK", "ended before")])
def test_a_function_that_ends_the_transaction_applies_nothing(shop, finish, client, ending, error):
    async def scenario(item):
        for expected in (error, "ended before"):
            with pytest.raises(Exception, match=expected):
                async with shop.transaction() as connection:
                    await shop.step(item, connection, "charge", then=partial(shop.sql, connection, ending))
        has_passed.append(True)

    has_passed = []
    job = finish(scenario, max_attempts=2)
    assert_failed_for_good(job)
    assert (has_passed, shop.calls, shop.writes, saved_steps(client, job.id)) == ([True], ["charge"], [], {})


@pytest.mark.parametrize("driver", ["async_psycopg"])
@pytest.mark.parametrize("ending", ["raise", "return", "wait", "fail", "release", "function raises", "cancel"])
def test_a_function_that_outlives_its_transaction_fails_the_job_for_good(shop, finish, ending):
    async def scenario(item):
        async def charge():
            has_begun.set()
            await has_ended.wait()
            await shop.write(connection, "charge")
            if ending == "function raises":
                raise Rollback

        has_begun, has_ended = asyncio.Event(), asyncio.Event()
        connection = await psycopg.AsyncConnection.connect(shop.url, autocommit=True)
        connections.append(connection)
        await connection.execute("BEGIN")
        step = asyncio.ensure_future(item.aio.step_in(connection, "charge", charge))
        steps = asyncio.gather(step, return_exceptions=True)
        await has_begun.wait()
        await connection.execute("ROLLBACK")
        has_ended.set()
        match ending:
            case "raise":
                raise Rollback
            case "wait":
                await shop.sleep(item, 3600)
            case "fail":
                await item.aio.fail("try again")
            case "release":
                await item.aio.release()
            case "cancel":
                step.cancel()
                await steps

    connections = []
    job = finish(scenario, max_attempts=2)
    asyncio.run(connections[0].close())
    if ending == "cancel":
        assert (job.state, shop.writes) == ("succeeded", [])
    else:
        assert_failed_for_good(job)
        assert shop.writes == ["charge"]


@pytest.mark.parametrize("driver", ["sqlalchemy"])
def test_an_error_of_the_database_does_not_show_the_value(shop, finish):
    async def scenario(item):
        async def abort():
            with suppress(Exception):
                await shop.sql(connection, "SELECT 1 / 0")

        async with shop.transaction() as connection:
            await shop.step(item, connection, "charge", secret, then=abort)

    secret = "confidential"
    failure = finish(scenario).failure
    assert "transaction is aborted" in failure.message and secret not in f"{failure.message} {failure.details}"


@blocking_and_async
def test_a_failed_transaction_can_be_handled_around_a_plain_step(shop, finish):
    async def scenario(item):
        def step(name, work):
            return result(shop.methods(item).step(name, work if shop.is_async else lambda: complete(work())))

        async def pay():
            async with shop.transaction() as connection:
                await shop.step(item, connection, "charge")
                raise Rollback

        async def order():
            with suppress(Rollback):
                await step("pay", pay)
            return "declined"

        return await step("order", order)

    job = finish(scenario)
    assert (job.failure, job.output, shop.writes) == (None, "declined", [])


@contextmanager
def ends_run(item, kind, match=None):
    """Expects an error that ends the run even if it is caught, and then frees the item for the next case."""
    with pytest.raises(kind, match=match) as raised:
        yield raised
    assert item._attempt.ending is raised.value
    item._attempt.ending = None


def test_swapped_arguments_are_refused(shop, held):
    with psycopg.connect(shop.url) as connection, ends_run(held, TypeError, match=r"step_in\(connection, name, work\)"):
        held.step_in("charge", connection, pytest.fail)
    held.succeed()


def test_a_commit_of_the_session_inside_the_function_applies_nothing(shop, held, client):
    engine = sqlalchemy.create_engine(sqlalchemy_url(shop.url, {"postgres": "postgresql+psycopg"}))
    with closing(Session(engine)) as session:

        def charge():
            session.execute(sqlalchemy.text(f"INSERT INTO {shop.table} VALUES ('charge')"))
            session.commit()

        with pytest.raises(sqlalchemy.exc.DBAPIError, match="charge"):
            held.step_in(session, "charge", charge)
        session.rollback()
    engine.dispose()
    with pytest.raises(acta.UnsavableResult, match="ended before the step 'charge' did"):
        held.succeed()
    held.release()
    assert_failed_for_good(client.job(held.id))
    assert shop.writes == []


def test_a_sessions_objects_are_written_and_undone_with_the_step(shop, held):
    class Base(DeclarativeBase):
        pass

    class Write(Base):
        __tablename__ = shop.table
        what: Mapped[str] = mapped_column(primary_key=True)

    def decline():
        session.add(Write(what="declined"))
        raise Rollback

    url = sqlalchemy_url(shop.url, {"postgres": "postgresql+psycopg"})
    session = scoped_session(sessionmaker(sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool)))
    session.add(Write(what="before"))
    with pytest.raises(Rollback):
        held.step_in(session, "decline", decline)
    with pytest.raises(sqlalchemy.exc.DataError):
        held.step_in(session, "too long", lambda: session.add(Write(what="x" * 51)))
    held.step_in(session, "charge", lambda: session.add(Write(what="charge")))
    session.commit()
    held.succeed()
    assert shop.writes == ["before", "charge"]


@on_every_driver
def test_each_call_is_a_new_step_unless_it_was_rolled_back(shop, finish):
    async def scenario(item):
        for numbers, is_kept in (([1], True), ([8, 9], False), ([2, 3], True), ([9], False), ([4], True)):
            with suppress(Rollback):
                async with shop.transaction() as connection:
                    results = [await shop.step(item, connection, "charge", number) for number in numbers]
                    if not is_kept:
                        raise Rollback
                kept.extend(results)
        await shop.sleep(item, 0.05)

    kept = []
    assert (finish(scenario).failure, shop.writes, kept) == (None, ["charge"] * 4, [1, 2, 3, 4] * 2)


def test_a_replayed_call_that_a_savepoint_has_rolled_back_does_not_count(shop, finish):
    async def scenario(item):
        async with shop.transaction() as connection:
            connection.execute("SELECT 1")
            for is_kept in (False, True):
                with connection.transaction(force_rollback=not is_kept):
                    await shop.step(item, connection, "charge")
        await shop.sleep(item, 0.05)

    assert (finish(scenario).failure, shop.writes) == (None, ["charge"])


def test_a_connection_without_a_transaction_is_refused(shop, held):
    def refused():
        return ends_run(held, acta.ActaError, match=r"commits each statement.*transaction\.atomic")

    async def on_asyncpg():
        async with asyncpg.create_pool(shop.url, min_size=1) as pool, pool.acquire() as connection:
            with refused():
                await held.aio.step_in(connection, "charge", pytest.fail)
            with ends_run(held, TypeError, match="not an engine or a pool"):
                await held.aio.step_in(pool, "charge", pytest.fail)

    asyncio.run(on_asyncpg())
    with psycopg.connect(shop.url, autocommit=True) as connection:
        with refused():
            held.step_in(connection, "charge", pytest.fail)
        with connection.transaction():
            assert held.step_in(connection, "inside", lambda: 1) == 1
    with with_sqlalchemy_connection(shop.url, isolation_level="AUTOCOMMIT") as connection:
        for given in (connection, Session(connection.engine)):
            with refused():
                held.step_in(given, "charge", pytest.fail)
        with ends_run(held, TypeError, match="not an engine or a pool"):
            held.step_in(connection.engine, "charge", pytest.fail)
    with databases.with_django(shop.url):
        pass
    with closing(django.db.connection), refused():
        held.step_in(django.db.connection, "charge", pytest.fail)
    held.succeed()


def test_the_wrong_form_for_a_connection_names_the_right_one(shop, held):
    async def main(blocking, of_django):
        with ends_run(held, TypeError, match=r"use item\.step_in"):
            await held.aio.step_in(blocking, "charge", pytest.fail)
        with ends_run(held, TypeError, match="sync_to_async"):
            await held.aio.step_in(of_django, "charge", pytest.fail)
        async with databases.with_async_psycopg(shop.url) as connection:
            with ends_run(held, TypeError, match=r"await item\.aio\.step_in"):
                held.step_in(connection, "charge", pytest.fail)

    with databases.with_psycopg(shop.url) as blocking, databases.with_django(shop.url) as of_django:
        asyncio.run(main(blocking, of_django))
        with ends_run(held, TypeError, match=r"await item\.aio\.step_in"):
            held.step_in(blocking, "charge", lambda: asyncio.sleep(0))
    held.succeed()


def test_django_runs_a_step_for_an_async_handler_on_its_thread(shop, queue, client):
    worker = acta.Worker(queue)

    def charge(item):
        with databases.with_django(shop.url) as connection, connection.cursor() as cursor:
            item.step_in(connection, "charge", lambda: cursor.execute(f"INSERT INTO {shop.table} VALUES ('x')") and 1)

    @worker.handler
    async def handle(item):
        await sync_to_async(charge)(item)
        if item.attempts == 1:
            raise Rollback

    with databases.with_django(shop.url):  # The worker looks for Django before it calls the handler.
        job = queue.enqueue(max_attempts=2, backoff="none")
    worker.run(wait=0)
    assert (client.job(job.id).state, shop.writes) == ("succeeded", ["x"])


def test_another_database_is_refused_before_the_function_runs(held, tmp_path):
    def refusal(connection):
        with ends_run(held, acta.ActaError) as raised:
            held.step_in(connection, "charge", pytest.fail)
        connection.execute("SELECT 1")  # The transaction is unharmed.
        return str(raised.value)

    with database("sqlite", tmp_path) as url, databases.with_dbapi(url) as connection:
        assert "this connection is to sqlite3" in refusal(connection)
    with database("postgres", None) as url, psycopg.connect(url) as connection:
        assert "holds no ledger" in refusal(connection)
        connection.execute("CREATE SCHEMA acta")
        assert "orchestrator migrate" in refusal(connection)
        connection.rollback()
        run(BINARY, "--provider", "postgres", "--database-url", url, "migrate")
        assert "holds another ledger" in refusal(connection)
    held.succeed()


def test_a_role_that_the_ledger_refuses_is_explained(shop, held):
    with psycopg.connect(shop.url) as connection:
        role = f"role_{uuid.uuid4().hex}"
        connection.execute(f"CREATE ROLE {role}; SET LOCAL ROLE {role}")
        with ends_run(held, acta.ActaError, match=r"acta\.grant_to"):
            held.step_in(connection, "charge", pytest.fail)
        connection.rollback()
    held.succeed()


@blocking_and_async
@pytest.mark.parametrize("ending", ["rollback", "wait", "succeed"])
def test_a_run_cannot_succeed_or_wait_before_its_steps_have_committed(shop, finish, ending):
    async def scenario(item):
        with suppress(Rollback):
            async with shop.transaction() as connection:
                await shop.step(item, connection, "charge")
                if ending == "wait":
                    await shop.sleep(item, 3600)
                elif ending == "succeed":
                    await result(shop.methods(item).succeed())
                raise Rollback

    failure = finish(scenario).failure
    assert (failure.kind, failure.code, shop.writes) == ("system", "uncommitted", [])
    assert "charge" in failure.message


@pytest.mark.parametrize("end", ["rollback", "commit"])
def test_a_plain_step_is_not_saved_before_the_steps_inside_it_have_committed(shop, finish, client, end):
    async def scenario(item):
        with psycopg.connect(shop.url) as connection, suppress(acta.ActaError):
            item.step("pay", lambda: [item.step_in(connection, "charge", lambda: 1), getattr(connection, end)()])

    job = finish(scenario)
    assert list(saved_steps(client, job.id)) == (["charge", "pay"] if end == "commit" else [])
    assert (
        end == "commit" or "'pay' has ended before the steps inside it had committed ('charge')" in job.failure.message
    )


def test_a_block_and_a_batch_notice_a_forgotten_commit(shop, queue, client):
    def charge(item):
        with closing(psycopg.connect(shop.url)) as connection:
            item.step_in(connection, "charge", lambda: None)
            if item.payload == "commits":
                connection.commit()

    def codes(process):
        jobs = [queue.enqueue(payload, name="charge", max_attempts=1) for payload in ("commits", "forgets")]
        process()
        return [getattr(client.job(job.id).failure, "code", None) for job in jobs]

    def loop():
        for item in queue.items():
            with item:
                charge(item)

    worker = acta.Worker(queue)
    worker.batch_handler("charge", size=2)(lambda items: [charge(item) for item in items])
    assert codes(loop) == codes(lambda: worker.run(wait=0)) == [None, "uncommitted"]


def test_middleware_may_commit_and_only_such_steps_cost_a_question(shop, ledger, queue, client):
    class Transactions:
        def handle(self, item):
            with psycopg.connect(shop.url) as item.connection:
                yield

    with closing(Proxy(ledger[1].url)) as proxy, acta.Client(proxy.url, middleware=[Transactions()]) as proxied:
        worker = acta.Worker(proxied.queue(queue.name))
        worker.handler("plain")(lambda item: item.step("charge", lambda: 1))
        worker.handler("joined")(lambda item: item.step_in(item.connection, "charge", lambda: 2))
        for name, output, questions in (("plain", 1, 0), ("joined", 2, 1)):
            job = queue.enqueue(name=name)
            worker.run(wait=0)
            assert (client.job(job.id).output, len(proxy.seen("waits"))) == (output, questions)


@blocking_and_async
def test_a_wait_inside_the_function_undoes_its_writes_until_it_is_over(shop, finish):
    async def scenario(item):
        async with shop.transaction() as connection:
            return await shop.step(item, connection, "charge", 7, then=lambda: shop.sleep(item, 0.2))

    assert (finish(scenario).output, shop.writes) == (7, ["charge"])


@pytest.mark.parametrize("driver", ["async_psycopg", "asyncpg", "async_sqlalchemy"])
def test_a_wait_lets_the_transaction_of_another_branch_commit(shop, queue, client, monkeypatch):
    monkeypatch.setattr("acta._worker.branches._COMMIT_PATIENCE", TIMEOUT)

    async def scenario(item):
        async def charge():
            async with shop.transaction() as connection:
                await shop.step(item, connection, "charge")
                has_stepped.set()
                await shop.sql(connection, "SELECT pg_sleep(0.3)")

        async def wait():
            await has_stepped.wait()
            await item.aio.wait_signal("approved", step="approval")

        has_stepped = asyncio.Event()
        await asyncio.gather(charge(), wait())

    job = queue.enqueue(max_attempts=1)
    shop.worker(queue, scenario).run(wait=0)
    assert (client.job(job.id).failure, shop.writes) == (None, ["charge"])


@pytest.mark.parametrize("driver", ["async_psycopg", "asyncpg", "async_sqlalchemy"])
def test_two_steps_at_once_on_one_connection_are_refused(shop, finish):
    async def scenario(item):
        async with shop.transaction() as connection:
            steps = [shop.step(item, connection, name, name) for name in ("first", "second")]
            return list(map(str, await asyncio.gather(*steps, return_exceptions=True)))

    job = finish(scenario)
    assert (job.state, shop.writes) == ("failed", ["first"])
    assert "'first' is running on the same connection" in job.failure.message


@pytest.mark.parametrize("driver", ["async_psycopg", "asyncpg", "async_sqlalchemy"])
def test_a_cancelled_step_leaves_no_writes(shop, finish):
    async def scenario(item):
        async def hang():
            has_written.set()
            await asyncio.Event().wait()

        has_written = asyncio.Event()
        async with shop.transaction() as connection:
            step = asyncio.ensure_future(shop.step(item, connection, "cancelled", then=hang))
            await has_written.wait()
            step.cancel()
            await asyncio.wait([step])
            await shop.step(item, connection, "kept")

    assert (finish(scenario).failure, shop.writes) == (None, ["kept"])


def test_a_worker_that_has_lost_its_claim_applies_nothing(shop, queue, held, client):
    def charge(item, connection):
        insert = f"INSERT INTO {shop.table} VALUES ('claim {item.fence}')"
        item.step_in(connection, "charge", lambda: connection.execute(insert).rowcount)

    with psycopg.connect(shop.url) as stale, psycopg.connect(shop.url) as current:
        charge(held, stale)
        held.release()
        for item in queue.items():
            with item:
                charge(item, current)
                with pytest.raises(psycopg.Error) as refused:
                    stale.commit()
                current.commit()
        with pytest.raises(acta.LeaseLost):
            held.step_in(stale, "ship", pytest.fail)
    assert (refused.value.sqlstate, shop.writes, client.job(held.id).state) == ("ACTA3", ["claim 2"], "succeeded")


def test_an_open_transaction_stops_no_heartbeat_cancel_or_other_job(frequent_heartbeats, shop, queue, held, client):
    def lease():
        return client.job(held.id).raw["leaseExpiresAt"]

    with psycopg.connect(shop.url) as connection:
        held.step_in(connection, "charge", lambda: 1)
        before = lease()
        eventually(lambda: lease() > before)
        other = queue.enqueue()
        for item in queue.items():
            with item, psycopg.connect(shop.url) as own:
                item.step_in(own, "charge", lambda: 2)
        assert client.job(other.id).state == "succeeded"
        client.cancel(held.id)
        eventually(lambda: held.cancel_requested)
        with pytest.raises(acta.Cancelled):
            held.step_in(connection, "ship", pytest.fail)
        connection.rollback()
    held.release()
    assert client.job(held.id).state == "cancelled"


def test_a_result_is_encrypted(shop, ledger, queue, client):
    async def scenario(item):
        for _ in range(2):
            async with shop.transaction() as connection:
                results.append(await shop.step(item, connection, "charge", {"card": "confidential"}))
        if item.fence == 1:
            raise Rollback

    results = []
    with acta.Client(ledger[1].url, middleware=[acta.Encryption(KEY)]) as encrypting:
        job = encrypting.queue(queue.name).enqueue(max_attempts=2, backoff="none")
        shop.worker(encrypting.queue(queue.name), scenario).run(wait=0)
    assert (results, shop.calls) == ([{"card": "confidential"}] * 4, ["charge"] * 2)
    assert list(saved_steps(client, job.id)["charge"]["value"]) == ["acta.encrypted"]


ISOLATED = """
import os, sys, acta, psycopg

url, table = os.environ["SHOP"].split()
worker = acta.Worker(acta.Client(url).queue("plain/isolated"), isolation=True)

@worker.handler
def handle(item):
    connection = psycopg.connect(url)
    item.step_in(connection, "charge", lambda: connection.execute(f"INSERT INTO {table} VALUES ('x')").rowcount)
    if item.payload == "forgets":
        return connection.close()
    if item.fence > 1:
        connection.commit()
    if item.fence < 3:  # It dies once before the commit, and once after it.
        os._exit(1)

if __name__ == "__main__":
    queue = acta.Client(url).queue("plain/isolated")
    queue.enqueue("dies", max_attempts=3, backoff="none")
    queue.enqueue("forgets", max_attempts=1)
    worker.run(wait=0)
    print(*(job.failure.code if job.state == "failed" else job.state for job in queue.find()))
"""


@pytest.mark.full
def test_an_isolated_handler_with_a_private_server_writes_once(tmp_path):
    (tmp_path / "app.py").write_text(ISOLATED)
    with database("postgres", None) as url:
        shop = Shop(url, "psycopg")
        printed = run(sys.executable, tmp_path / "app.py", SHOP=f"{url} {shop.table}", ACTA_ORCHESTRATOR=BINARY)
        assert (printed.split(), shop.writes) == (["uncommitted", "succeeded"], ["x"])


@pytest.mark.parametrize("driver", ["psycopg", "async_psycopg"])
def test_a_step_emits_live_and_its_repeat_after_a_rollback_replaces_its_events(shop, finish, client):
    async def scenario(item):
        async def emit(word):
            item.emit(word)
            eventually(lambda: word in values(item.id))

        with suppress(Rollback):
            async with shop.transaction() as connection:
                await shop.step(item, connection, "charge", then=partial(emit, "first"))
                raise Rollback
        async with shop.transaction() as connection:
            await shop.step(item, connection, "charge", then=partial(emit, "second"))
        if item.fence == 1:
            raise RuntimeError("after the commit")

    def values(job_id):
        events = []
        with suppress(TimeoutError):
            events.extend(client.stream(job_id, timeout=0))
        return [event.value for event in events if event.type == "data"]

    job = finish(scenario, max_attempts=2)
    assert (job.state, values(job.id)) == ("succeeded", ["second"])
