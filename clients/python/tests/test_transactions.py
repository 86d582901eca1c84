import asyncio
import pickle
from contextlib import closing, suppress
from datetime import datetime, timedelta, timezone
from decimal import Decimal

import asyncpg
import django.db
import psycopg
import psycopg2
import pytest
import sqlalchemy
from opentelemetry import trace

import acta
import databases
from acta._model.wire import parse_time
from databases import PostgresServer, create_outbox, database, execute
from support import run

ON_POSTGRES = ["psycopg", "psycopg2", "sqlalchemy", "django", "async_psycopg", "asyncpg", "async_sqlalchemy"]
CASES = [(place, driver) for place in ("ledger", "postgres") for driver in ON_POSTGRES]
CASES += [("sqlite", driver) for driver in ("dbapi", "sqlalchemy", "django", "async_sqlalchemy")]
CASES += [pytest.param("mysql", driver, marks=pytest.mark.full) for driver in ("dbapi", "sqlalchemy")]

TEXT = "ü🙂 ' \" \\ %s ? :p1 $1 \0 \udcff"
CONTEXT = trace.SpanContext(1, 2, is_remote=False, trace_flags=trace.TraceFlags(1))


class Rollback(Exception):
    pass


@pytest.fixture(scope="module")
def ledger(tmp_path_factory):
    with database("postgres", None) as url, closing(PostgresServer(tmp_path_factory.mktemp("root"), url)) as server:
        yield url, server


@pytest.fixture
def shop(place, ledger, server, tmp_path):
    """The application's database, and the server of its ledger."""
    if place == "ledger":
        yield ledger
        return
    with database(place, tmp_path) as url:
        create_outbox(url)
        yield url, server


def deliver(url, server, *options):
    run(*server.command, "outbox", "relay", "--source", url, "--until-idle", *options)


def stage(driver, url, name, items, then=lambda: None, **options):
    """No HTTP request is made, so the client needs no server."""
    begin, options = getattr(databases, f"with_{driver}"), {"url": "http://acta.invalid", **options}

    async def main():
        async with begin(url) as connection:
            staged = await acta.AsyncClient(**options).queue(name).enqueue_many_in(connection, items)
            return then() or staged

    if "async" in driver:
        return asyncio.run(main())
    with begin(url) as connection:
        staged = acta.Client(**options).queue(name).enqueue_many_in(connection, items)
        return then() or staged


@pytest.mark.parametrize(("place", "driver"), CASES)
def test_items_share_the_fate_of_their_transaction(shop, queue, place, driver):
    def roll_back():
        raise Rollback

    url, server = shop
    with suppress(Rollback):
        stage(driver, url, queue.name, [{"payload": "lost"}], roll_back)
    items = [
        {"payload": [TEXT, 2**70, Decimal("0.10")], "name": "ship", "lane": "a ' %s ?", "key": "k", "unique": True}
    ]
    items += [{"key": "k", "unique": True}, {"run_at": 3600, "timeout": 60, "max_attempts": 7, "backoff": "none"}]
    with trace.use_span(trace.NonRecordingSpan(CONTEXT)):
        staged = stage(driver, url, queue.name, items, wake=True)
    if place != "ledger":
        deliver(url, server)
    later, first = acta.Client(server.url).queue(queue.name).find()
    assert (first.payload, first.name, first.lane, first.key) == ([TEXT, 2**70, "0.10"], "ship", "a ' %s ?", "k")
    assert first.raw["traceparent"] == f"00-{1:032x}-{2:016x}-01"
    assert [later.payload, *map(later.raw.get, ["timeout", "maxAttempts"])] == [None, "1m", 7]
    assert timedelta(minutes=50) < parse_time(later.raw["runAt"]) - datetime.now(timezone.utc) <= timedelta(hours=1)
    expected = [(first.id, True), (first.id, False), (later.id, True)] if place == "ledger" else [(None, None)] * 3
    assert [(item.id, item.created) for item in staged] == expected


@pytest.mark.parametrize("place", ["ledger", "postgres", "sqlite", pytest.param("mysql", marks=pytest.mark.full)])
@pytest.mark.full
def test_a_large_batch_keeps_its_order_and_its_dependency(shop, queue, place):
    url, server = shop
    own = acta.Client(server.url).queue(queue.name.replace("transactions", "jobs"))
    first = own.enqueue(-1)
    stage("sqlalchemy", url, own.name, [{"payload": n, "after": None if n else first} for n in range(6000)])
    if place != "ledger":
        deliver(url, server)
    jobs = list(own.find())[::-1]
    assert ([job.payload for job in jobs], jobs[1].after) == (list(range(-1, 6000)), [first.id])


@pytest.fixture(scope="module")
def full_queue(ledger):
    _, server = ledger
    acta.Client(server.url).queue("plain/full").enqueue_many([{}] * 3)
    run(*server.command, "queues", "set", "--queue", "plain/full", "--max-backlog", "2")
    return "plain/full"


@pytest.mark.parametrize(
    ("driver", "kind", "sqlstates"),
    [
        ("psycopg", psycopg.DatabaseError, lambda error: {error.sqlstate, error.diag.sqlstate}),
        ("psycopg2", psycopg2.DatabaseError, lambda error: {error.pgcode, error.diag.sqlstate}),
        ("sqlalchemy", sqlalchemy.exc.DatabaseError, lambda error: {error.orig.sqlstate}),
        ("sqlalchemy_psycopg2", sqlalchemy.exc.DatabaseError, lambda error: {error.orig.pgcode}),
        ("django", django.db.DatabaseError, lambda error: {error.__cause__.sqlstate}),
        ("async_psycopg", psycopg.DatabaseError, lambda error: {error.sqlstate}),
        ("asyncpg", asyncpg.UnknownPostgresError, lambda error: {error.sqlstate}),
        ("async_sqlalchemy", sqlalchemy.exc.DBAPIError, lambda error: {error.orig.sqlstate}),
    ],
)
def test_a_full_queue_raises_both_queue_full_and_the_error_of_the_driver(ledger, full_queue, driver, kind, sqlstates):
    with pytest.raises(acta.QueueFull) as caught:
        stage(driver, ledger[0], full_queue, [{}])
    assert sqlstates(caught.value) == {"ACTA8"}
    for error in (caught.value, pickle.loads(pickle.dumps(caught.value))):
        assert isinstance(error, acta.QueueFull) and isinstance(error, kind)
        assert (error.status, error.code, error.field) == (429, "queue-full", None)
        assert "maxBacklog of 2" in str(error) and "/queue-full" not in str(error)

    with pytest.raises(kind) as caught:
        stage(driver, ledger[0], "plain/other", [{"name": "ACTA8 is full"}])
    assert sqlstates(caught.value) == {"ACTA1"} and not isinstance(caught.value, acta.ActaError)


def test_a_named_outbox_is_used_even_beside_the_ledger(ledger, queue):
    url, server = ledger
    with pytest.raises(acta.ActaError, match="--table order"):
        stage("psycopg", url, queue.name, [{}], outbox="order")
    create_outbox(url, "--table", "order")
    assert stage("psycopg", url, queue.name, [{}], outbox="order") == [acta.Staged(None, None)]
    deliver(url, server, "--table", "order")
    assert len(list(acta.Client(server.url).queue(queue.name).find())) == 1
    with pytest.raises(ValueError, match="invalid outbox"):
        acta.Client(outbox='x"; --')


@pytest.mark.parametrize("kind", ["postgres", "sqlite", pytest.param("mysql", marks=pytest.mark.full)])
def test_a_missing_outbox_names_its_fix(kind, tmp_path):
    with database(kind, tmp_path) as url, pytest.raises(acta.ActaError, match=f"outbox ddl --for {kind}`"):
        stage("sqlalchemy", url, "q", [{}])


@pytest.mark.parametrize("place", ["sqlite"])
@pytest.mark.parametrize(
    "item",
    [
        {"name": "a b"},
        {"lane": "a\n"},
        {"key": 7},
        {"dedup_key": "é" * 300},
        {"unique": True},
        {"priority": 1},
        {"max_attempts": 0},
        {"lease": 0},
        {"backoff": "soon"},
        {"on_duplicate": "replace"},
        {"dedup_key": "k", "max_delay": 5},
        {"always": True},
        {"after": "not an id"},
        {"payload": "x" * 2**20},
    ],
    ids=lambda item: "-".join(item),
)
def test_the_outbox_refuses_at_once_what_the_server_refuses(shop, queue, item):
    with pytest.raises(acta.ApiError):
        queue.enqueue_many([{}, item])
    with closing(databases.connect(shop[0])) as connection, pytest.raises(ValueError, match=r"items\[1\]"):
        queue.enqueue_many_in(connection, [{}, item])
    assert execute(shop[0], "SELECT count(*) FROM acta_outbox") == [(0,)]


@pytest.mark.parametrize("place", ["ledger", "sqlite"])
@pytest.mark.parametrize("options", [{}, {"key": "k"}, {"unique": True}, {"dedup_key": None}], ids=str)
def test_while_live_without_a_deduplication_key_is_refused_at_once(shop, queue, options):
    items = [{}, {"while_live": True, **options}]
    refusal = r"items\[1\] has while_live, so it needs a dedup_key, or a key and unique"
    with pytest.raises(ValueError, match=refusal):
        queue.enqueue_many(items)
    with pytest.raises(ValueError, match=refusal):
        stage("dbapi", shop[0], queue.name, items)


def test_a_task_with_while_live_may_get_its_key_at_the_enqueue(queue):
    task = acta.Worker(queue).task(name="sync", while_live=True)(lambda: None)
    with pytest.raises(ValueError, match="has while_live"):
        asyncio.run(task.enqueue_async())
    assert task.using(dedup_key="a").enqueue().created
    assert task.using(key="b", unique=True).enqueue().created
    assert task.using(while_live=False).enqueue().created


def test_what_has_no_transaction_or_would_block_is_refused(ledger, queue):
    for wrong in (sqlalchemy.create_engine("sqlite://"), "postgres://localhost", None):
        with pytest.raises(TypeError, match="not an engine or a pool"):
            queue.enqueue_in(wrong)

    async def main():
        async with databases.with_async_psycopg(ledger[0]) as connection:
            with pytest.raises(TypeError, match="use AsyncClient"):
                queue.enqueue_in(connection)
        with psycopg.connect(ledger[0]) as connection, pytest.raises(TypeError, match="would block"):
            await acta.AsyncClient().queue("q").enqueue_in(connection)

    asyncio.run(main())


def test_a_task_is_enqueued_in_a_transaction(ledger, queue):
    url, server = ledger
    worker = acta.Worker(acta.Client(server.url).queue(queue.name))

    @worker.task
    def double(connection: Decimal) -> Decimal:
        return connection * 2

    async def main():
        async with databases.with_asyncpg(url) as connection:
            return await double.enqueue_in_async(connection, connection=Decimal(2))

    with psycopg.connect(url) as connection:
        staged = [double.enqueue_in(connection, Decimal(1))]
    staged.append(asyncio.run(main()))
    worker.run(wait=0)
    assert [double.result(item.id) for item in staged] == [2, 4]


def test_a_staged_item_is_a_dependency_only_if_it_has_an_id(ledger, queue, tmp_path):
    url, server = ledger
    with psycopg.connect(url) as connection:
        first = queue.enqueue_in(connection)
        second = queue.enqueue_in(connection, after=[first])
    assert acta.Client(server.url).job(second.id).after == [first.id]
    with database("sqlite", tmp_path) as url, closing(databases.connect(url)) as connection:
        create_outbox(url)
        with pytest.raises(ValueError, match="no id until it is delivered"):
            queue.enqueue_in(connection, after=queue.enqueue_in(connection))


@pytest.mark.parametrize("option", ["class_row", "RawCursor", "ClientCursor"])
def test_a_psycopg_connection_may_have_any_factories(ledger, queue, option):
    def settings(prefix):
        if option == "class_row":
            return {"row_factory": psycopg.rows.class_row(Decimal)}
        return {"cursor_factory": getattr(psycopg, prefix + option)}

    async def main():
        async with await psycopg.AsyncConnection.connect(url, **settings("Async")) as connection:
            await acta.AsyncClient().queue(queue.name).enqueue_in(connection, "? %s $1")

    url, server = ledger
    with psycopg.connect(url, **settings("")) as connection:
        queue.enqueue_in(connection, "? %s $1")
    asyncio.run(main())
    assert [job.payload for job in acta.Client(server.url).queue(queue.name).find()] == ["? %s $1"] * 2


def test_a_session_with_several_binds_is_told_what_to_pass(ledger, queue):
    class Base(sqlalchemy.orm.DeclarativeBase):
        pass

    class Order(Base):
        __table__ = sqlalchemy.Table(
            "orders", Base.metadata, sqlalchemy.Column("id", sqlalchemy.Integer, primary_key=True)
        )

    engine = sqlalchemy.create_engine(
        ledger[0].replace("postgres:", "postgresql+psycopg:"), poolclass=sqlalchemy.NullPool
    )
    with sqlalchemy.orm.Session(binds={Base: engine}) as session:
        with pytest.raises(TypeError, match=r"session\.connection"):
            queue.enqueue_in(session)
        assert queue.enqueue_in(session.connection(bind_arguments={"mapper": Order})).created


@pytest.mark.parametrize(
    ("place", "driver"), [("ledger", "psycopg"), ("ledger", "asyncpg"), ("postgres", "sqlalchemy"), ("sqlite", "dbapi")]
)
def test_a_signal_shares_the_fate_of_its_transaction(shop, queue, place, driver):
    def signal(job, payload):
        async def main():
            async with begin(url) as connection:
                await (
                    acta.AsyncClient("http://acta.invalid").queue(queue.name).signal_in(connection, job, "say", payload)
                )
                if payload == "lost":
                    raise Rollback

        if "async" in driver:
            return asyncio.run(main())
        with begin(url) as connection:
            acta.Client("http://acta.invalid").queue(queue.name).signal_in(connection, job, "say", payload)
            if payload == "lost":
                raise Rollback

    (url, server), begin = shop, getattr(databases, f"with_{driver}")
    with acta.Client(server.url) as client:
        job = client.queue(queue.name).enqueue(key="order 7")
        with pytest.raises(Rollback):
            signal(job.id, "lost")
        signal(job.id, text := TEXT.removesuffix("\udcff"))
        signal("order 7", 2)
        if place != "ledger":
            deliver(url, server)
        assert client.unread_signals(job.id) == [acta.Signal("say", text), acta.Signal("say", 2)]
