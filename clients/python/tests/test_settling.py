"""The lease of a finished job whose settle is delayed."""

import threading
from datetime import timedelta

import pytest

import acta
from acta._model.wire import parse_time
from support import TIMEOUT, background, eventually

LEASE = 2


def single(item):
    return item.fence


def settles_itself(item):
    item.succeed(item.fence)


def batch(items):
    return [item.fence for item in items]


def wait_for_renewals(client, job):
    """Until the lease that the job has now would have ended."""

    def expiry():
        return parse_time(client.job(job.id).raw["leaseExpiresAt"])

    first = expiry()
    eventually(lambda: expiry() > first + timedelta(seconds=LEASE))


@pytest.mark.parametrize(
    ("handler", "isolation", "is_stopping"),
    [
        (single, False, False),
        (batch, False, True),
        (single, True, True),
        (batch, True, False),
        (settles_itself, True, False),
    ],
)
def test_a_finished_job_keeps_its_lease(client, queue, proxy, proxied, caplog, handler, isolation, is_stopping):
    worker = acta.Worker(proxied, concurrency=1, lease=LEASE, grace=TIMEOUT, isolation=isolation)
    (worker.batch_handler("work", size=2) if handler is batch else worker.handler("work"))(handler)
    proxy.blocked = {"settle"}
    job, running = queue.enqueue(name="work"), background(worker.run)
    eventually(lambda: "settle" in proxy.operations)
    if is_stopping:
        worker.stop()
    wait_for_renewals(client, job)

    # The settle lands without an answer, so the server refuses the next heartbeats.
    answer = threading.Event()
    proxy.on_first("settle", lambda: answer.wait(TIMEOUT))
    proxy.blocked = set()
    eventually(lambda: sum("fault" in each.response.text for each in proxy.seen("heartbeat")) >= 2)
    worker.stop()
    answer.set()
    running.result(TIMEOUT)
    assert client.result(job.id, timeout=0) == 1
    assert "lost" not in caplog.text
    assert "unsettled" not in caplog.text


def test_a_slow_report_of_a_timeout_holds_up_no_heartbeat(client, queue, proxy, proxied, monkeypatch):
    monkeypatch.setattr("acta._worker.queue_worker.RECOVERY_TIMEOUT", 2 * TIMEOUT)
    release = threading.Event()
    proxy.on_request = lambda operation, _: operation == "settle" and release.wait(2 * TIMEOUT)
    worker = acta.Worker(proxied, concurrency=2, lease=LEASE)
    worker.handler("hang")(lambda _: release.wait(2 * TIMEOUT))
    worker.handler("work")(single)
    _, job = queue.enqueue_many([{"name": "hang", "timeout": 0.5}, {"name": "work"}])
    running = background(worker.run)
    try:
        eventually(lambda: proxy.operations.count("settle") >= 2)
        wait_for_renewals(client, job)
    finally:
        worker.stop()
        release.set()
    running.result(TIMEOUT)
    assert client.result(job.id, timeout=0) == 1
