import subprocess
import sys
import threading

import pytest

import acta
from support import TIMEOUT, background, eventually


def test_lost_responses_duplicate_nothing(queue, proxy, proxied):
    proxy.drop = {"items", "start", "steps", "settle"}
    added = proxied.enqueue()
    for item in proxied.items():
        item.succeed(item.step("one", lambda: 1))
    assert not proxy.drop
    assert [(job.id, job.attempts, job.output) for job in queue.find()] == [(added.id, 1, 1)]


def test_a_lost_response_does_not_change_what_an_enqueue_says(proxy, proxied):
    def enqueue(**options):
        proxy.drop = {"items"}
        added = proxied.enqueue(key="k", unique=True, **options)
        assert not proxy.drop
        return added.created, added.replaced

    assert [enqueue(), enqueue(), enqueue(on_duplicate="replace")] == [(True, False), (False, False), (False, True)]


def test_retries_end(proxy):
    proxy.blocked = {"items", "claim"}
    queue = acta.Client(proxy.url, retry_for=0.05).queue("q")
    with pytest.raises(acta.Unavailable):
        queue.enqueue()
    with pytest.raises(acta.Unavailable):
        next(queue.items())


def test_a_robot_rides_out_a_restart(own_server, caplog):
    queue = acta.Client(own_server.url).queue("q")
    queue.enqueue_many([{"payload": "crash"}, {}])
    restart = background(lambda: eventually(lambda: "retrying" in caplog.text) and own_server.start())
    for item in queue.items(lease=600):
        with item:
            if item.payload == "crash":
                own_server.close()
    restart.result(TIMEOUT)
    assert [(job.state, job.raw["fence"]) for job in queue.find()] == [("succeeded", 1)] * 2


def test_a_worker_rides_out_a_restart(own_server, caplog):
    client = acta.Client(own_server.url)
    queue, started, down = client.queue("q"), threading.Event(), threading.Event()
    worker = acta.Worker(queue, concurrency=2, lease=600)
    worker.handler(lambda _: started.set() or down.wait(TIMEOUT))
    before, running = queue.enqueue(), background(worker.run)
    assert started.wait(TIMEOUT)
    own_server.close()
    down.set()
    eventually(lambda: caplog.text.count("retrying") >= 2)  # The poll and the settle.
    own_server.start()
    assert client.result(before.id, TIMEOUT) is client.result(queue.enqueue().id, TIMEOUT) is True
    worker.stop()
    running.result(TIMEOUT)
    assert client.job(before.id).raw["fence"] == 1


@pytest.mark.parametrize("status", [404, 500, 521])
def test_a_proxy_error_stops_a_worker_only_at_its_start(client, queue, proxy, proxied, status):
    worker = acta.Worker(proxied, concurrency=2)
    operations = {"claim", "logs", "settle"}
    proxy.blocked, proxy.blocked_status = {*operations, "heartbeat"}, status

    @worker.handler
    def deploy(item):
        proxy.blocked = set(operations)
        item.log("begun")

    with pytest.raises(acta.ApiError, match="check the URL"):
        worker.run()
    proxy.blocked = set()
    job, running = queue.enqueue(max_attempts=1), background(worker.run)
    for operation in ("logs", "settle", "claim"):
        eventually(lambda: proxy.blocked)
        seen = proxy.operations.count(operation)
        eventually(lambda operation=operation, seen=seen: proxy.operations.count(operation) > seen + 1)
        proxy.blocked.remove(operation)
    assert client.result(job.id, TIMEOUT) is None
    worker.stop()
    running.result(TIMEOUT)


def test_a_proxy_error_stops_a_worker_that_has_reported_a_death_at_its_start(proxy, proxied):
    source = f"import acta; w = acta.Worker(acta.Client({proxy.url!r}).queue('q')); w.handler(print); w.run()"
    with subprocess.Popen([sys.executable, "-c", source]) as earlier:
        eventually(lambda: "claim" in proxy.operations)
        earlier.kill()
    proxy.blocked, proxy.blocked_status = {"claim", "heartbeat"}, 521
    worker = acta.Worker(proxied)
    worker.handler(print)
    with pytest.raises(acta.ApiError, match="check the URL"):
        background(worker.run).result(TIMEOUT)
    assert "deaths" in proxy.operations


def test_a_robot_keeps_a_job_longer_than_its_lease(client, queue):
    job, expiries = queue.enqueue(lease=0.3), set()
    for item in queue.items():
        # Renewals are a third of a lease apart, so eight of them outlast two leases.
        eventually(lambda: expiries.add(client.job(job.id).raw["leaseExpiresAt"]) or len(expiries) > 8)
        item.succeed(item.fence)
    assert client.result(job.id, timeout=0) == 1


@pytest.mark.parametrize("call", ["check", "start", "succeed", "heartbeat", "exit"])
def test_a_robot_is_told_that_another_took_its_job(client, queue, proxy, proxied, caplog, call):
    job = queue.enqueue()
    for item in proxied.items(lease=0.2):
        proxy.blocked = {"heartbeat"}
        for taken in queue.items(wait=TIMEOUT):
            taken.succeed("second")
            break
        if call in ("check", "heartbeat"):
            eventually(lambda: "heartbeat failed" in caplog.text)
            seen = len(proxy.operations)
            eventually(lambda seen=seen: len(proxy.operations) > seen + 4)
            proxy.blocked = set()
        if call == "heartbeat":
            eventually(lambda item=item: item.lost)
        elif call == "exit":
            with item:
                item.output = "first"
        else:
            with pytest.raises(acta.LeaseLost):
                getattr(item, call)()
    assert item.lost
    assert f"lost {job.id}" in caplog.text
    assert client.result(job.id, timeout=0) == "second"
