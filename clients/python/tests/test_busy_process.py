"""An AsyncClient in a process whose threads or event loop are busy."""

import asyncio
import socket
import ssl
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager

import anyio.to_thread
import pytest

import acta
from acta._transport.turns import _ASYNC_REQUESTS
from support import TIMEOUT, eventually


@pytest.fixture
def release():
    event = threading.Event()
    yield event
    event.set()


@asynccontextmanager
async def full_thread_pools(release):
    """Occupies every thread of asyncio's pool, and of AnyIO's, which runs FastAPI's plain `def` routes."""
    loop = asyncio.get_running_loop()
    loop.set_default_executor(ThreadPoolExecutor(1))
    loop.run_in_executor(None, release.wait)
    limiter = anyio.to_thread.current_default_thread_limiter()
    limiter.total_tokens = 1
    await limiter.acquire_on_behalf_of(release)
    try:
        yield
    finally:
        release.set()


def beside_full_thread_pools(release, call):
    async def main():
        async with full_thread_pools(release):
            return await asyncio.wait_for(call(), TIMEOUT)

    return asyncio.run(main())


def by_name(server):
    return server.url.replace("127.0.0.1", "localhost")


def test_a_name_is_looked_up_although_the_thread_pools_are_full(server, queue, release):
    own = acta.AsyncClient(by_name(server)).queue(queue.name)
    assert beside_full_thread_pools(release, own.enqueue).created


@pytest.mark.parametrize("trust", ["file", "context", "nothing"])
def test_tls_is_set_up_although_the_thread_pools_are_full(tls_server, release, trust):
    file = tls_server.certificate
    verify = {"file": file, "context": ssl.create_default_context(cafile=file), "nothing": False}[trust]
    own = acta.AsyncClient(tls_server.url, verify=verify).queue("q")
    assert beside_full_thread_pools(release, own.enqueue).created


def test_files_are_transferred_although_the_thread_pools_are_full(queue, release):
    async def round_trip():
        async with acta.AsyncClient() as client:
            job = await client.queue(queue.name).enqueue(attachments={"a": b"content"})
            return await client.read_attachment(job.id, "a")

    assert beside_full_thread_pools(release, round_trip) == b"content"


def test_each_address_of_a_name_is_tried(server, queue, monkeypatch):
    def resolve(_, *arguments, **options):
        # The server listens only on the second.
        return [found for address in ("127.0.0.2", "127.0.0.1") for found in real(address, *arguments, **options)]

    real = socket.getaddrinfo
    monkeypatch.setattr("socket.getaddrinfo", resolve)
    assert asyncio.run(acta.AsyncClient(by_name(server)).queue(queue.name).enqueue()).created


def test_slow_requests_do_not_hold_up_later_ones(proxy, queue, release, monkeypatch):
    # So no slow request makes room by timing out.
    monkeypatch.setattr("acta._producing.operations.PATIENCE", 2 * TIMEOUT)
    proxy.on_request = lambda operation, _: operation == "items" and release.wait(2 * TIMEOUT)

    async def main():
        client = acta.AsyncClient(proxy.url, timeout=2 * TIMEOUT)
        own = client.queue(queue.name)
        slow = [asyncio.create_task(own.enqueue(lane="locked")) for _ in range(_ASYNC_REQUESTS)]
        await asyncio.to_thread(eventually, lambda: len(proxy.operations) == len(slow))
        await asyncio.wait_for(client.schedules(), TIMEOUT)
        release.set()
        await asyncio.gather(*slow)

    asyncio.run(main())


def timeout_of(call, release):
    """The message of the call's timeout, which must not name the server as its cause."""

    async def main():
        try:
            return await call()
        finally:
            release.set()

    with pytest.raises(acta.CallTimedOut) as raised:
        asyncio.run(main())
    assert "no response" not in str(raised.value)
    return str(raised.value)


def test_a_slow_lookup_is_not_blamed_on_the_server(server, release, monkeypatch):
    monkeypatch.setattr("socket.getaddrinfo", lambda *_, **__: release.wait(TIMEOUT) and [])
    own = acta.AsyncClient(by_name(server), timeout=0.3).queue("q")
    assert "looking up the name localhost" in timeout_of(own.enqueue, release)


def test_a_slow_file_is_not_blamed_on_the_server(client, queue, release):
    class SlowFile:
        def write(self, _):
            release.wait(TIMEOUT)

    job = queue.enqueue(attachments={"a": b"content"})
    (file,) = client.attachments(job.id)
    hasty = acta.AsyncClient(timeout=1)
    assert "writing the file" in timeout_of(lambda: hasty.download_to(job.id, file, SlowFile()), release)


def test_waiting_for_a_turn_is_not_blamed_on_the_server(proxy, queue, release, monkeypatch):
    monkeypatch.setattr("acta._transport.turns._ASYNC_REQUESTS", 1)
    monkeypatch.setattr("acta._transport.turns._MAX_SLOW_REQUESTS", 0)
    proxy.on_request = lambda *_: release.wait(TIMEOUT)
    job = queue.enqueue()

    async def behind_another_call():
        client = acta.AsyncClient(proxy.url)
        ahead = asyncio.create_task(client.job(job.id))
        await asyncio.to_thread(eventually, lambda: proxy.operations)
        try:
            await client.result(job.id, timeout=0.1)
        finally:
            ahead.cancel()

    assert "waiting for its other requests" in timeout_of(behind_another_call, release)


def test_an_answer_that_comes_while_the_event_loop_is_blocked_is_no_timeout(proxy, queue):
    async def while_blocked():
        loop = asyncio.get_running_loop()
        proxy.on_request = lambda *_: loop.call_soon_threadsafe(time.sleep, 3.2)
        return await acta.AsyncClient(proxy.url, timeout=3).queue(queue.name).enqueue()

    assert asyncio.run(while_blocked()).created
