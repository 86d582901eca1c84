"""A client with only a database URL has its outbox relayed, or refuses to write to it."""

import asyncio
import json
import signal
import sqlite3
import subprocess
import sys
import time
import traceback
from contextlib import closing

import pytest

import acta
import acta.testing
import databases
from acta._transport import private
from databases import connect, create_outbox, database, execute
from support import BINARY, TIMEOUT, background, eventually, run, servers_of

WORKER = """
import acta, sys

worker = acta.Worker(acta.Client().queue("plain/q"))

@worker.handler
def show(item):
    print(item.payload, flush=True)

worker.run(wait=acta.FOREVER if "stay" in sys.argv else 0)
"""
PRODUCER = """
import acta, os, sqlite3, sys

shop = sqlite3.connect("shop.db")
acta.Client().queue("plain/q").enqueue_in(shop, "paid")
shop.commit()
if "killed" in sys.argv:
    os.kill(os.getpid(), 9)
"""
LOCKING = """
import acta, os, sqlite3, sys
from acta._transport.private import private_server

queue, server = acta.Client().queue("plain/q"), private_server(os.environ["ACTA_URL"])
if "forked" in sys.argv and os.fork():
    sys.exit(os.wait()[1])
shop = sqlite3.connect("shop.db")
queue.enqueue_in(shop, "paid")
if "replaced" in sys.argv:
    server.stop()
    server.address(60)
print(os.getpid(), flush=True)
shop.commit()
os._exit(0)
"""
SERVERS = ["postgres", pytest.param("mysql", marks=pytest.mark.full)]


@pytest.fixture(autouse=True)
def ledger(environment, tmp_path, monkeypatch):
    monkeypatch.setenv("ACTA_ORCHESTRATOR", BINARY)
    monkeypatch.setenv("ACTA_URL", f"sqlite:{tmp_path / 'acta.db'}")
    monkeypatch.chdir(tmp_path)
    yield
    stop_private_servers()


@pytest.fixture
def kind():
    return "sqlite"


@pytest.fixture
def shop(kind, tmp_path):
    with database(kind, tmp_path) as url:
        create_outbox(url)
        yield url


def stop_private_servers():
    for server in list(private._servers.values()):
        server.stop()


def work(**variables):
    return run(sys.executable, "-c", WORKER, **variables).split()


def count_jobs():
    return len(run(BINARY, "jobs", "list", "--json").splitlines())


def enqueue(shop, payload, **options):
    with databases.with_dbapi(shop) as connection:
        acta.Client(**options).queue("plain/q").enqueue_in(connection, payload)


@pytest.mark.parametrize("file", ["acta.db", "shop.db"])
@pytest.mark.parametrize("ending", ["exit", "killed"])
def test_a_sqlite_outbox_needs_no_option(monkeypatch, file, ending):
    if file == "shop.db":  # The caller's transaction then locks the ledger too.
        monkeypatch.setenv("ACTA_URL", "sqlite:shop.db")
        assert work() == []
    create_outbox("sqlite:shop.db")
    with subprocess.Popen([sys.executable, "-c", PRODUCER, ending]) as producer:
        assert producer.wait(TIMEOUT) == (0 if ending == "exit" else -signal.SIGKILL)
    eventually(lambda: not servers_of(producer.pid))
    assert work() == ["paid"]


@pytest.mark.parametrize("case", ["plain", "forked", "replaced"])
def test_a_short_producer_may_block_the_creation_of_its_ledger(shop, monkeypatch, case):
    monkeypatch.setenv("ACTA_URL", "sqlite:shop.db")
    done = subprocess.run([sys.executable, "-c", LOCKING, case], capture_output=True, text=True, timeout=TIMEOUT)
    eventually(lambda: not servers_of(int(done.stdout)))
    assert work() == ["paid"]
    assert done.returncode == 0
    assert "still trying" not in done.stderr


@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_client_that_only_writes_to_an_outbox_keeps_its_ledger(shop, tmp_path, is_replaced):
    def add(queue):
        with closing(sqlite3.connect("shop.db", isolation_level=None)) as connection:
            queue.enqueue_in(connection, key="k", unique=True)

    def is_refused(queue):
        try:
            add(queue)
        except acta.ApiError as error:
            return (error.status, error.code) == (424, "other-ledger")

    # The second client sends no announcement of its own.
    queues = [acta.Client().queue("plain/q") for _ in range(2)]
    acta.Client().schedules()
    for queue in queues:
        add(queue)
    eventually(lambda: count_jobs() == 1)
    for file in tmp_path.glob("acta.db*"):
        file.unlink()
    if is_replaced:
        assert work() == []
    for queue in queues:
        eventually(lambda queue=queue: is_refused(queue))
    execute(shop, "DELETE FROM acta_outbox")
    assert all(map(is_refused, queues))
    assert execute(shop, "SELECT count(*) FROM acta_outbox") == [(0,)]

    # The server now reads the lines on its standard input.
    server = queues[0]._http.endpoint.private.current_run
    server.let_go()
    eventually(lambda: server.has_ended)
    assert (tmp_path / "acta.db").exists() == is_replaced
    execute(shop, """INSERT INTO acta_outbox (namespace, payload) VALUES ('plain/q', '"late"')""")
    assert work() == []
    add(acta.Client().queue("plain/q"))
    assert all(map(is_refused, queues))


def test_an_outbox_works_again_once_its_ledger_is_back(shop, tmp_path, monkeypatch):
    monkeypatch.setattr("acta._producing.announcements._PAUSE_AFTER_REFUSAL", 0)
    monkeypatch.setattr("acta._producing.announcements._PATIENCE", TIMEOUT)
    client = acta.AsyncClient()

    async def add():
        async with databases.with_async_sqlalchemy(shop) as session:
            await client.queue("plain/q").enqueue_in(session, "paid")

    asyncio.run(add())
    stop_private_servers()
    (tmp_path / "acta.db").rename("away")
    with pytest.raises(acta.ApiError, match="deleted or replaced"):
        asyncio.run(add())
    (tmp_path / "away").rename("acta.db")
    asyncio.run(add())


@pytest.mark.full
def test_a_running_worker_relays_a_file_whose_producer_has_lost_its_server(shop):
    acta.Client().queue("plain/q").enqueue("first")
    with subprocess.Popen([sys.executable, "-c", WORKER, "stay"], stdout=subprocess.PIPE, text=True) as worker:
        try:
            assert worker.stdout.readline() == "first\n"
            with databases.with_dbapi(shop) as connection:
                acta.Client().queue("plain/q").enqueue_in(connection, "paid")
                stop_private_servers()
            assert background(worker.stdout.readline).result(TIMEOUT) == "paid\n"
        finally:
            worker.kill()


@pytest.mark.parametrize("driver", ["sqlalchemy", "django", "async_sqlalchemy"])
def test_each_driver_tells_its_file(shop, driver):
    async def main():
        async with databases.with_async_sqlalchemy(shop) as session:
            await acta.AsyncClient().queue("plain/q").enqueue_in(session, "paid")

    if "async" in driver:
        asyncio.run(main())
    else:
        with getattr(databases, f"with_{driver}")(shop) as connection:
            acta.Client().queue("plain/q").enqueue_in(connection, "paid")
    eventually(lambda: work() == ["paid"])


def test_one_client_serves_several_files_and_attached_ones(tmp_path):
    queue = acta.Client().queue("plain/q")
    for name in ("north", "south"):
        create_outbox(f"sqlite:{name}.db")
    with closing(sqlite3.connect("north.db")) as north, closing(sqlite3.connect("empty.db")) as south, north, south:
        north.row_factory, north.text_factory = (lambda *_: None), bytes
        south.execute("ATTACH 'south.db' AS south")
        queue.enqueue_in(north, "north")
        queue.enqueue_in(south, "south")
    eventually(lambda: count_jobs() == 2)
    assert sorted(work()) == ["north", "south"]


@pytest.mark.full  # The killed server's lease of the outbox must expire.
def test_a_replaced_private_server_is_told_again(shop):
    enqueue(shop, "first")
    eventually(lambda: "first" in run(BINARY, "jobs", "list", "--json"))
    stop_private_servers()
    enqueue(shop, "second")
    eventually(lambda: "second" in run(BINARY, "jobs", "list", "--json"))


@pytest.mark.full  # The private server counts the quarantined rows every 5 seconds.
def test_a_quarantined_row_is_an_alert_until_it_is_deleted(shop):
    def quarantines():
        listed = subprocess.run([BINARY, "alerts", "--json"], capture_output=True, text=True, timeout=TIMEOUT)
        assert not listed.stderr
        return [alert for alert in map(json.loads, listed.stdout.splitlines()) if alert["kind"] == "quarantine"]

    enqueue(shop, "paid")
    eventually(lambda: count_jobs() == 1)
    assert not quarantines()
    execute(shop, "INSERT INTO acta_outbox (namespace, payload) VALUES ('plain/q', 'oops')")
    (alert,) = eventually(quarantines)
    assert "shop.db" in str(alert)
    assert "orchestrator outbox quarantine list" in alert["detail"]
    execute(shop, "DELETE FROM acta_outbox")
    eventually(lambda: not quarantines())


def test_an_enqueue_waits_for_the_write_lock(shop):
    """SQLite refuses at once, without waiting, if the transaction has read before."""
    with closing(sqlite3.connect("shop.db", isolation_level=None, check_same_thread=False)) as other:
        other.execute("BEGIN IMMEDIATE")
        committing = background(lambda: time.sleep(0.2) or other.execute("COMMIT"))
        enqueue(shop, "paid")
        committing.result()


def test_a_locked_ledger_delays_only_the_first_enqueue(shop):
    acta.Client().schedules()
    with closing(connect("sqlite:acta.db")) as ledger:
        ledger.execute("BEGIN IMMEDIATE")
        started = time.monotonic()
        for number in range(10):
            enqueue(shop, number)
        assert time.monotonic() - started < 10
    eventually(lambda: count_jobs() == 10)


def test_a_failure_is_logged_and_a_later_enqueue_tries_again(shop, monkeypatch, caplog):
    monkeypatch.setattr("acta._producing.announcements._PAUSE_AFTER_REFUSAL", 0)
    monkeypatch.setenv("ACTA_ORCHESTRATOR", "missing")
    enqueue(shop, "first")
    assert "is not relayed: missing was not found" in caplog.text
    monkeypatch.setenv("ACTA_ORCHESTRATOR", BINARY)
    enqueue(shop, "second")
    eventually(lambda: count_jobs() == 2)


@pytest.mark.parametrize("kind", SERVERS)
def test_another_database_needs_the_option(shop):
    with databases.with_dbapi(shop) as connection:
        with pytest.raises(acta.ActaError, match=r'relay="(postgres|mysql)://.*relay="elsewhere"'):
            acta.Client().queue("plain/q").enqueue_in(connection, "refused")
        acta.Client(relay="elsewhere").queue("plain/q").enqueue_in(connection, "first")
        acta.Client(relay=shop).queue("plain/q").enqueue_in(connection, "second")
    assert work(ACTA_RELAY="elsewhere") == []
    assert work(ACTA_RELAY=shop.replace(":", "+driver:", 1)) == ["first", "second"]


@pytest.mark.parametrize("kind", ["postgres"])
def test_a_new_ledger_beside_an_outbox_needs_no_option(shop, monkeypatch):
    monkeypatch.setenv("ACTA_URL", shop)
    enqueue(shop, "paid")
    assert work() == ["paid"]
    stop_private_servers()


def test_a_relative_file_serves_with_a_postgres_ledger(shop):
    with database("postgres", None) as url:
        enqueue(shop, "paid", relay="sqlite:shop.db")
        assert work(ACTA_URL=url, ACTA_RELAY="sqlite:shop.db") == ["paid"]


def test_a_database_in_memory_is_refused_before_the_write():
    with closing(sqlite3.connect(":memory:")) as connection:
        connection.executescript(run(BINARY, "outbox", "ddl", "--for", "sqlite"))
        with pytest.raises(acta.ActaError, match="keep the table in a file"):
            acta.Client().queue("plain/q").enqueue_in(connection)
        assert connection.execute("SELECT count(*) FROM acta_outbox").fetchone() == (0,)


@pytest.mark.parametrize("relay", ["", "yes", True, "shop.db", "sqlite:", "sqlite::memory:", "http://u:hunter2@host"])
def test_an_invalid_option_is_refused(relay):
    with pytest.raises(ValueError, match="relay must be the URL"):
        acta.Client(relay=relay)


def test_a_client_of_a_server_relays_nothing(server, shop):
    with pytest.raises(ValueError, match="serve --outbox") as refusal:
        acta.Client(server.url, relay="mysql://app:hunter2@localhost/shop")
    report = traceback.TracebackException(refusal.type, refusal.value, refusal.tb.tb_next, capture_locals=True)
    assert "hunter2" not in "".join(report.format())
    for relay in (None, "elsewhere"):
        enqueue(shop, "paid", url=server.url, relay=relay)
    assert execute(shop, "SELECT count(*) FROM acta_outbox") == [(2,)]


@pytest.mark.parametrize("kind", ["sqlite", "postgres"])
def test_the_kit_needs_no_relay_and_ignores_one(shop, tmp_path):
    with acta.testing.Server() as kit:
        kit._take_over_clients()
        enqueue(shop, "first", url="sqlite:acta.db")
        enqueue(shop, "second", url=kit.url, relay=shop)
        kit.assert_enqueued(count=2)
    assert not (tmp_path / "acta.db").exists()
