"""How soon a worker stops: when it is idle, and with `grace="none"`."""

import asyncio

import pytest

import acta
from support import TIMEOUT, background, eventually


def run(worker, is_polling):
    running = background(worker.run)
    eventually(is_polling)
    worker.stop()
    running.result(TIMEOUT)


def run_in_a_lifespan(worker, is_polling):
    async def main():
        async with worker.running():
            await asyncio.to_thread(eventually, is_polling)

    asyncio.run(main())


@pytest.mark.parametrize(("work", "queues"), [(run, 1), (run_in_a_lifespan, 2)])
def test_a_stopping_worker_ends_its_long_poll(proxy, queue, monkeypatch, work, queues):
    monkeypatch.setattr("acta._worker.claims.LONG_POLL", 2 * TIMEOUT)
    monkeypatch.setattr("acta._worker.queue_worker.LONG_POLL", 2 * TIMEOUT)
    with acta.Client(proxy.url) as client:
        worker = acta.Worker([client.queue(f"{queue.name}-{number}") for number in range(queues)])
        worker.handler(lambda item: None)
        work(worker, lambda: "claim" in proxy.operations)
    # The worker does not await this answer.
    [stopping] = eventually(lambda: proxy.seen("stopping"))
    assert stopping.response.status_code == 204
    assert [claim.response.is_success for claim in proxy.seen("claim")] == [True]


@pytest.mark.full
def test_a_server_that_cannot_end_a_poll_causes_no_warning(proxy, proxied, caplog):
    proxy.blocked, proxy.blocked_status = {"stopping"}, 404
    worker = acta.Worker(proxied)
    worker.handler(lambda item: None)
    run(worker, lambda: "claim" in proxy.operations)
    assert (proxy.operations.count("stopping"), caplog.messages) == (1, [])
