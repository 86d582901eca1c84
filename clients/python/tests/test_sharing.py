"""Concurrent enqueues that share a request."""

import asyncio
import logging
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from freezegun import freeze_time
from opentelemetry import trace

import acta
from acta._sharing.request import SharedRequest
from support import TIMEOUT, eventually

NUMBERS = {"schema": {"type": "number"}}
# The operation of a shared request, as the proxy names it.
SHARED = "items?shared=true"


@pytest.fixture(autouse=True)
def shared(monkeypatch):
    """The number of callers of each shared request."""
    sizes, send = [], SharedRequest.send
    monkeypatch.setattr(SharedRequest, "send", lambda self: sizes.append(len(self._callers)) or send(self))
    return sizes


@pytest.fixture
def configure(server, plain):
    return lambda settings: httpx.put(f"{server.url}/queues/{plain.name}", json=settings).raise_for_status()


@pytest.fixture
def burst(proxy, plain, monkeypatch):
    """Runs `call(queue, payload)` for each payload behind two calls in flight, and then `meanwhile(tasks)`."""
    # So the group is sent when the two calls end, after all have joined it.
    monkeypatch.setattr("acta._sharing.lines._MAX_WAIT", TIMEOUT)

    async def run(payloads, call, meanwhile):
        async with acta.AsyncClient(proxy.url) as client:
            queue = client.queue(plain.name)
            sharing, path = client._http.sharing.get(), queue._path
            post = client._http.call
            with sharing.enter(post, path, [{}], None), sharing.enter(post, path, [{}], None):
                tasks = [asyncio.create_task(call(queue, payload)) for payload in payloads]
                await asyncio.sleep(0)
                meanwhile(tasks)
                await asyncio.sleep(0)
            return await asyncio.gather(*tasks, return_exceptions=True)

    def burst(payloads, call=lambda queue, payload: queue.enqueue(payload), meanwhile=lambda _: None):
        return asyncio.run(run(payloads, call, meanwhile))

    return burst


def kinds(results):
    return [type(result).__name__ for result in results]


def stored(queue):
    return sorted((job.payload for job in queue.find()), key=str)


def test_a_lone_caller_makes_one_request_for_each_job(proxy, proxied):
    for payload in range(3):
        proxied.enqueue(payload)
    assert proxy.operations == ["items"] * 3


def test_the_servers_warnings_are_logged_for_each_request(proxy, plain, configure, burst, caplog):
    async def enqueue_async():
        async with acta.AsyncClient() as client:
            await client.queue(plain.name).enqueue()

    configure({"uniqueKeys": True})
    plain.enqueue(key="k")
    plain.enqueue()
    plain.enqueue_many([{}, {}])
    asyncio.run(enqueue_async())
    burst(range(3))
    warning = f"{plain.name}: the queue has unique keys, but items without a key are never deduplicated"
    assert proxy.operations == [SHARED]
    assert caplog.record_tuples == [("acta", logging.WARNING, f"{warning}: {count}") for count in (1, 2, 1, 3)]


def test_a_generated_key_has_the_time_of_its_request(proxy, proxied, burst):
    before = int(time.time() * 1000)
    proxied.enqueue()
    burst(range(3))
    for request in (proxy.seen("items")[0], proxy.seen(SHARED)[0]):
        assert re.fullmatch("acta-[0-9a-f]{12}-[0-9a-f]{20}", request.key)
        assert before <= int(request.key.split("-")[1], 16) <= time.time() * 1000


@pytest.mark.parametrize("now", ["1970-01-01", "1960-01-01", "2020-01-01 00:00:00.0005", "9999-01-01"])
def test_generated_keys_keep_their_form_and_differ_under_a_frozen_clock(proxy, proxied, now):
    with freeze_time(now):
        assert proxied.enqueue().id != proxied.enqueue().id
    keys = [request.key for request in proxy.seen("items")]
    assert [bool(re.fullmatch("acta-[0-9a-f]{12}-[0-9a-f]{20}", key)) for key in keys] == [True, True]


def test_threads_share_requests_and_get_their_own_results(client, plain, shared):
    def has_shared():
        with ThreadPoolExecutor(8) as pool:
            added = list(pool.map(plain.enqueue, range(24)))
        assert [client.job(each.id).payload for each in added] == list(range(24))
        return shared

    eventually(has_shared)


def test_each_caller_keeps_its_trace(client, burst, shared):
    async def call(queue, n):
        with trace.use_span(trace.NonRecordingSpan(trace.SpanContext(n, n, False))):
            return await queue.enqueue(n)

    parents = [client.job(added.id).raw.get("traceparent") for added in burst([1, 0, 2], call)]
    assert (shared, parents) == ([3], [f"00-{n:032x}-{n:016x}-00" if n else None for n in (1, 0, 2)])


def test_a_request_is_bounded(burst, shared):
    burst(range(102))
    burst(["x" * 200_000] * 4)
    assert shared == [100, 2, 2, 2]


@pytest.mark.parametrize("is_lost", [False, True])
def test_an_invalid_job_fails_only_its_caller(plain, proxy, burst, configure, is_lost):
    configure(NUMBERS)
    proxy.drop = {"items"} if is_lost else set()
    assert kinds(burst(["zero", 1, object(), 3])) == ["ApiError", "Added", "TypeError", "Added"]
    assert stored(plain) == [1, 3]


@pytest.mark.parametrize("options", [{"lane": "a"}, {"key": "a"}, {"dedup_key": "a"}, {"ref": "a"}])
def test_calls_go_alone_if_sharing_could_change_their_results(burst, shared, options):
    assert kinds(burst(range(3), lambda queue, n: queue.enqueue(n, **options))) == ["Added"] * 3
    assert not shared


def test_a_cap_on_the_backlog_holds(burst, configure, shared):
    configure({"maxBacklog": 2})
    assert sorted(kinds(burst(range(4)))) == ["Added", "Added", "QueueFull", "QueueFull"]
    assert shared == [4]


def test_a_cancelled_call_that_was_waiting_adds_nothing(plain, burst):
    assert kinds(burst(range(3), meanwhile=lambda tasks: tasks[0].cancel())) == ["CancelledError", "Added", "Added"]
    assert stored(plain) == [1, 2]


def test_a_lost_reply_adds_nothing_twice(client, plain, proxy, burst, shared):
    proxy.drop = {SHARED}
    assert [client.job(added.id).payload for added in burst(range(3))] == stored(plain) == [0, 1, 2]
    assert (shared, proxy.drop) == ([3], set())


def test_a_refused_repeat_adds_nothing_twice(plain, proxy, burst):
    proxy.drop = {SHARED}
    proxy.on_sent = lambda piece, _: piece.replace(b"items", b"wrong") if len(proxy.seen(SHARED)) == 1 else piece
    assert kinds(burst(range(3))) == ["Unavailable"] * 3
    assert stored(plain) == [0, 1, 2]


def test_a_slow_request_does_not_hold_up_later_calls(proxy, proxied):
    release = threading.Event()
    proxy.on_request = lambda *_: len(proxy.operations) <= 2 and release.wait(2 * TIMEOUT)
    with ThreadPoolExecutor() as pool:
        try:
            for count in (1, 2):
                pool.submit(proxied.enqueue)
                eventually(lambda count=count: len(proxy.operations) == count)
            pool.submit(proxied.enqueue).result(TIMEOUT)
        finally:
            release.set()


def test_the_first_failed_try_of_a_shared_request_is_logged(own_server, proxy, burst, caplog):
    async def cancel_once_logged(calls):
        await asyncio.to_thread(eventually, lambda: "retrying" in caplog.text)
        for call in calls:
            call.cancel()

    own_server.close()
    proxy.url = own_server.url
    burst(range(3), meanwhile=lambda tasks: tasks.append(asyncio.create_task(cancel_once_logged(list(tasks)))))
    assert caplog.records[0].threadName == "acta-enqueue"


def test_a_job_that_breaks_the_server_fails_only_its_caller(plain, proxy, burst):
    def fail_inside(exchange):
        if exchange.response.status_code == 400:
            exchange.response.status_code = 500

    proxy.drops = fail_inside
    assert kinds(burst([-1, 1, 2], lambda queue, n: queue.enqueue(n, max_attempts=n))) == ["ApiError", "Added", "Added"]
    assert stored(plain) == [1, 2]


def test_an_oversized_job_fails_only_its_caller(plain, burst, shared):
    assert kinds(burst([0, "x" * 20_000_000, 2])) == ["Added", "ApiError", "Added"]
    assert (stored(plain), shared) == ([0, 2], [2])


def test_a_repeat_that_meets_the_locks_of_its_first_try_gets_the_ids(client, plain, proxy, burst):
    def lose_then_refuse(exchange):
        if exchange.operation == SHARED and len(proxy.seen(SHARED)) == 2:
            exchange.response.status_code = 409

    proxy.drop, proxy.drops = {SHARED}, lose_then_refuse
    assert [client.job(added.id).payload for added in burst(range(3))] == stored(plain) == [0, 1, 2]


def test_a_try_that_arrives_after_its_request_was_split_adds_nothing(server, plain, proxy, burst, configure):
    bodies = []
    proxy.on_sent = lambda piece, _: bodies.append(piece) or piece
    configure({"maxBacklog": 3})
    proxy.drop = {SHARED}
    assert kinds(burst(range(3))) == ["Added"] * 3
    configure({})
    headers = {"Idempotency-Key": proxy.seen(SHARED)[0].key, "Content-Type": "application/json"}
    late = httpx.post(f"{server.url}/queues/{plain.name}/{SHARED}", content=bodies[0], headers=headers)
    assert (late.status_code, stored(plain)) == (409, [0, 1, 2])
