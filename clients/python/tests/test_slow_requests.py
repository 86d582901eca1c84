import threading

import pytest

import acta
from support import TIMEOUT, background, eventually


@pytest.mark.parametrize("operation", ["claim", "settle"])
@pytest.mark.usefixtures("frequent_heartbeats")
def test_heartbeats_pass_a_request_that_hangs(client, queue, gateway, gated, operation):
    job, worker = queue.enqueue("long"), acta.Worker(gated, concurrency=2)
    started, hanging, done = threading.Event(), threading.Event(), threading.Event()
    worker.handler(lambda item: item.payload and (started.set() or done.wait(TIMEOUT)))

    def hang(exchange):
        if exchange.operation == operation and started.is_set():
            hanging.set()
            done.wait(TIMEOUT)

    gateway.drops, running, expiries = hang, background(worker.run), set()
    try:
        assert started.wait(TIMEOUT)
        queue.enqueue()
        assert hanging.wait(TIMEOUT)
        eventually(lambda: expiries.add(client.job(job.id).raw["leaseExpiresAt"]) or len(expiries) > 3)
    finally:
        worker.stop()
        done.set()
    running.result(TIMEOUT)


def test_a_retry_follows_retry_after(gateway, gated, monkeypatch):
    def refuse():
        response = gateway.seen("items")[0].response
        response.status_code, response.headers["retry-after"] = 503, "1"

    pauses = []
    monkeypatch.setattr("acta._transport.http.time.sleep", pauses.append)
    gateway.on_first("items", refuse)
    gated.enqueue()
    assert max(pauses) >= 1
