"""Jobs that a worker has claimed ahead. tests/clients has the scenarios that all workers play."""

import threading
from contextlib import contextmanager

import httpx
import pytest

import acta
from acta._worker.ahead import Ahead
from endings import endings
from support import TIMEOUT, background, eventually, run

# A job that is not retryable puts off the breaker's trial.
DOWN = {"name": "down", "retryable": False}


def down(_):
    raise ConnectionError("the service is down")


def down_and_settled(item):
    item.fail("the service is down")


@contextmanager
def running(worker):
    ended = background(worker.run)
    try:
        yield
    finally:
        worker.stop()
        ended.result(TIMEOUT)


def set_breaker(server, queue, count):
    httpx.put(f"{server.url}/queues/{queue.name}", json={"breaker": count}).raise_for_status()


def first_endings(client, jobs):
    return [eventually(lambda job=job: endings(client, job))[0] for job in jobs]


def wait_until_claimed(client, job):
    eventually(lambda: client.job(job.id).state == "claimed")


@contextmanager
def stalled(proxy, operation):
    """Yields an event that is set once a request of this kind is being kept from the server."""

    def stall(seen, _):
        if seen == operation:
            arrived.set()
            resumed.wait(TIMEOUT)

    arrived, resumed = threading.Event(), threading.Event()
    proxy.on_request = stall
    try:
        yield arrived
    finally:
        resumed.set()


@pytest.mark.usefixtures("frequent_heartbeats")
def test_a_pause_releases_a_filling_batch_and_frees_its_slot(server, client, queue):
    worker, batches = acta.Worker(queue), []
    worker.batch_handler("many", size=3, wait=TIMEOUT)(lambda items: batches.append(len(items)))
    jobs = queue.enqueue_many([{"name": "many"}] * 2)
    with running(worker):
        wait_until_claimed(client, jobs[-1])
        run(*server.command, "queues", "pause", queue.name)
        assert (first_endings(client, jobs), batches) == (["released"] * 2, [])
        last = queue.enqueue(name="many")
        run(*server.command, "queues", "resume", queue.name)
        client.result(last.id, TIMEOUT)
    assert batches == [3]


def test_a_prefetched_batch_does_not_start_after_the_breaker_has_tripped(server, client, queue):
    def fail_all(items):
        batches.append(len(items))
        wait_until_claimed(client, jobs[-1])
        return [ConnectionError("the service is down")] * len(items)

    worker, batches = acta.Worker(queue, prefetch=1), []
    worker.batch_handler("down", size=2)(fail_all)
    jobs = queue.enqueue_many([DOWN] * 3)
    set_breaker(server, queue, 2)
    with running(worker):
        assert (first_endings(client, jobs), batches) == (["failed", "failed", "released"], [2])


@pytest.mark.parametrize(
    ("handler", "isolation"),
    [(down, True), (down_and_settled, False), pytest.param(down_and_settled, True, marks=pytest.mark.full)],
)
def test_a_failure_that_the_pool_does_not_settle_also_holds_jobs_back(server, client, queue, handler, isolation):
    worker = acta.Worker(queue, prefetch=5, isolation=isolation)
    worker.handler("down")(handler)
    jobs = queue.enqueue_many([DOWN] * 4)
    set_breaker(server, queue, 2)
    with running(worker):
        assert first_endings(client, jobs) == ["failed"] * 2 + ["released"] * 2


def test_failures_that_stop_no_claims_release_nothing(client, queue):
    worker = acta.Worker(queue, prefetch=5)
    worker.handler("down")(down)
    jobs = queue.enqueue_many([DOWN] * 4)
    worker.run(wait=0)
    assert [endings(client, job) for job in jobs] == [["failed"]] * 4


def test_without_an_answer_to_the_heartbeat_a_new_claim_decides(server, client, proxy, proxied):
    worker = acta.Worker(proxied, prefetch=5)
    worker.handler("down")(down)
    worker.handler("healthy")(lambda _: None)
    *bad, healthy = proxied.enqueue_many([DOWN] * 3 + [{"name": "healthy"}])
    set_breaker(server, proxied, 2)
    proxy.blocked.add("heartbeat")
    with running(worker):
        client.result(healthy.id, TIMEOUT)
    assert [endings(client, job) for job in bad] == [["failed"], ["failed"], ["released"]]
    assert endings(client, healthy) == ["released"]


def test_a_shutdown_releases_the_jobs_that_wait_for_an_answer(client, proxy, proxied):
    worker = acta.Worker(proxied, prefetch=5)
    worker.handler("down")(down)
    worker.handler("healthy")(lambda _: None)
    jobs = proxied.enqueue_many([DOWN, {"name": "healthy"}])
    with stalled(proxy, "settle") as is_settling:
        ended = background(worker.run)
        is_settling.wait(TIMEOUT)
        worker.stop()
    ended.result(TIMEOUT)
    assert [set(endings(client, job)) for job in jobs] == [{"failed"}, {"released"}]


def test_a_batch_does_not_spend_its_timeout_on_waiting_for_an_answer(client, proxy, proxied, monkeypatch):
    def note_releases(self, attempts):
        releases.extend(attempts)
        hold_back(self, attempts)

    worker, releases, hold_back = acta.Worker(proxied, concurrency=2), [], Ahead.hold_back
    worker.handler("down")(down)
    worker.batch_handler("many", size=2)(lambda _: None)
    monkeypatch.setattr("acta._worker.batches.collector._ANSWER_BY", 0)
    monkeypatch.setattr(Ahead, "hold_back", note_releases)
    with running(worker):
        with stalled(proxy, "settle") as is_settling:
            proxied.enqueue(**DOWN)
            is_settling.wait(TIMEOUT)
            job = proxied.enqueue(name="many", timeout=3600)
            eventually(lambda: releases)
        client.result(job.id, TIMEOUT)
    assert endings(client, job) == ["released"]


def test_a_batch_waits_for_the_heartbeat_that_a_settle_asks_for_but_not_for_later_failures():
    def answer_next():
        """Each request is answered only after another has begun, so that there is never a gap."""
        answered.append(requests.pop(0))
        ahead.expect(requests[0])
        ahead.end(answered)
        return False

    ahead, requests, answered = Ahead([], lambda: None), ["settle", "heartbeat", "later settle"], []
    ahead.expect(requests[0])
    assert ahead.wait(gives_up=answer_next)
    assert (answered, ahead.awaits_answer) == (["settle", "heartbeat"], True)
