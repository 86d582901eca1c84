"""Enqueues that share a request with one that an open PostgreSQL transaction blocks."""

import asyncio
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager

import psycopg
import pytest

import acta
from databases import PostgresServer, database
from support import TIMEOUT, eventually
from support.proxy import Proxy

SHARED = "items?shared=true"
CALLERS = 21
KEY = {"key": "k", "unique": True}


@pytest.fixture(scope="module")
def ledger(tmp_path_factory):
    folder = tmp_path_factory.mktemp("postgres")
    with database("postgres", folder) as url, closing(PostgresServer(folder, url)) as server:
        yield url, server


@pytest.fixture
def proxy(ledger):
    with closing(Proxy(ledger[1].url)) as proxy:
        yield proxy


@pytest.fixture
def direct(ledger, plain):
    with acta.Client(ledger[1].url) as client:
        queue = client.queue(plain.name)
        queue.enqueue(-1)
        yield queue


@pytest.fixture
def transaction(ledger):
    with closing(psycopg.connect(ledger[0])) as connection:
        yield connection


@pytest.fixture
def start_together(proxy, direct, monkeypatch):
    """Starts an enqueue for each of the options, so that they share one request in that order. Returns futures."""
    monkeypatch.setattr("acta._sharing.lines._MAX_WAIT", TIMEOUT)

    def start_together(kind, options, timeout=TIMEOUT):
        queue = kind(proxy.url, timeout=timeout).queue(direct.name)
        start = cleanup.enter_context(on_threads(queue) if kind is acta.Client else on_a_loop(queue))
        sharing, post, path = queue._http.sharing.get(), queue._http.call, queue._path
        calls = []
        # The group is sent when these two calls end.
        with sharing.enter(post, path, [{}], None), sharing.enter(post, path, [{}], None):
            line = sharing._lines[path]
            for payload, own in enumerate(options):
                calls.append(start(payload, **own))
                eventually(lambda: line.waiting and len(line.waiting.callers) == len(calls))
        return calls

    with ExitStack() as cleanup:
        yield start_together


@contextmanager
def on_threads(queue):
    pool = ThreadPoolExecutor(CALLERS)
    yield lambda payload, **options: pool.submit(queue.enqueue, payload, **options)
    pool.shutdown(wait=False)


@contextmanager
def on_a_loop(queue):
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    yield lambda payload, **options: asyncio.run_coroutine_threadsafe(queue.enqueue(payload, **options), loop)
    loop.call_soon_threadsafe(loop.stop)


def check_that_only_one_waits(calls, place, transaction, direct):
    locked = calls.pop(place)
    assert all(call.result(TIMEOUT).created for call in calls)
    transaction.rollback()
    assert locked.result(TIMEOUT).created
    assert sorted(job.payload for job in direct.find()) == list(range(-1, len(calls) + 1))


@pytest.mark.parametrize("kind", [acta.Client, acta.AsyncClient])
@pytest.mark.parametrize(
    ("lock", "place"),
    [
        ("key", 0),
        ("name", 10),
        *(
            pytest.param(*case, marks=pytest.mark.full)
            for case in [("key", 10), ("key", 20), ("name", 0), ("name", 20)]
        ),
    ],
)
def test_a_lock_holds_up_only_its_caller(start_together, transaction, direct, proxy, kind, lock, place):
    options = KEY if lock == "key" else {"name": f"new-{uuid.uuid4().hex}"}
    direct.enqueue_in(transaction, **options)
    calls = start_together(kind, [options if n == place else {} for n in range(CALLERS)])
    check_that_only_one_waits(calls, place, transaction, direct)
    assert [exchange.response.status_code for exchange in proxy.seen(SHARED)] == [409]


@pytest.mark.parametrize("kind", [acta.Client, acta.AsyncClient])
def test_a_lock_holds_up_only_its_caller_after_a_lost_reply(start_together, transaction, direct, proxy, kind):
    direct.enqueue_in(transaction, **KEY)
    proxy.drop = {SHARED}
    check_that_only_one_waits(start_together(kind, [KEY, {}, {}]), 0, transaction, direct)


@pytest.mark.full
@pytest.mark.parametrize("kind", [acta.Client, acta.AsyncClient])
def test_only_the_locked_caller_reaches_a_short_timeout(start_together, transaction, direct, kind):
    direct.enqueue_in(transaction, **KEY)
    locked, *others = start_together(kind, [KEY] + [{}] * (CALLERS - 1), timeout=5)
    assert all(call.result(TIMEOUT).created for call in others)
    assert isinstance(locked.exception(TIMEOUT), acta.CallTimedOut)
