import signal
import threading
from datetime import datetime, timezone

import pytest

import acta
from acta._model.wire import parse_time
from support import REPOSITORY, TIMEOUT, eventually, run, tool


def claims(queue):
    return [(job.state, job.raw.get("fence")) for job in queue.find()]


def test_a_lost_claim_is_repeated_under_its_key(drain, queue, gateway, gated):
    queue.enqueue_many([{}] * 3)
    gateway.on_first("claim", drop=True)
    drain(gated)
    assert claims(queue) == [("succeeded", 1)] * 3
    lost, *keys = [exchange.key for exchange in gateway.seen("claim")]
    assert lost == keys[0]
    assert len(set(keys)) == len(keys)


def test_a_lost_settle_keeps_the_items_that_it_claimed(queue, gateway, gated):
    queue.enqueue_many([{}] * 3)
    gateway.on_first("settle", drop=True)
    worker = acta.Worker(gated)
    worker.handler(lambda _: None)
    worker.run(wait=0)
    assert claims(queue) == [("succeeded", 1)] * 3


@pytest.mark.parametrize(
    ("operation", "jobs"), [("claim", [("ready", None), ("ready", 1)]), ("settle", [("ready", 1), ("succeeded", 1)])]
)
def test_a_worker_that_stops_releases_an_unanswered_claim(queue, gateway, gated, operation, jobs):
    queue.enqueue_many([{}] * 2)
    worker = acta.Worker(gated, grace=TIMEOUT)
    worker.handler(lambda _: None)
    gateway.on_first(operation, worker.stop, drop=True)
    worker.run()
    assert claims(queue) == jobs


def test_a_worker_releases_the_claim_of_a_settle_that_hangs(queue, gateway, gated, monkeypatch):
    monkeypatch.setattr("acta._worker.pool._ABORT_TIMEOUT", 0)
    queue.enqueue_many([{}] * 2)
    worker, done = acta.Worker(gated, grace=0), threading.Event()
    worker.handler(lambda _: None)
    gateway.on_first("settle", lambda: worker.stop() or done.wait(TIMEOUT), drop=True)
    worker.run()
    done.set()
    assert claims(queue) == [("ready", 1), ("succeeded", 1)]


def test_a_loop_that_gives_up_releases_an_unanswered_claim(queue, gateway):
    queue.enqueue_many([{}] * 2)
    gateway.on_first("claim", drop=True)
    with pytest.raises(acta.Unavailable):
        next(acta.Client(gateway.url, retry_for=0).queue(queue.name).items(wave=2))
    assert claims(queue) == [("ready", 1)] * 2


def test_an_interrupted_loop_releases_an_unanswered_claim(queue, gateway, gated):
    def interrupt(*_):
        raise KeyboardInterrupt

    queue.enqueue_many([{}] * 2)
    gateway.on_first("claim", lambda: signal.raise_signal(signal.SIGINT))
    previous = signal.signal(signal.SIGINT, interrupt)
    try:
        with pytest.raises(KeyboardInterrupt):
            next(gated.items(wave=2))
    finally:
        signal.signal(signal.SIGINT, previous)
    assert claims(queue) == [("ready", 1)] * 2


def test_a_late_repeat_does_not_slow_the_heartbeats(client, queue, gateway, gated):
    def aged():
        return (datetime.now(timezone.utc) - parse_time(client.job(job.id).raw["claimedAt"])).total_seconds() > 2

    job = queue.enqueue(lease=600)
    gateway.on_first("claim", lambda: eventually(aged), drop=True)
    assert round(next(gated.items())._attempt.lease) <= 600


def test_the_curl_robot_repeats_a_lost_claim(queue, gateway):
    tool("curl")
    tool("jq")
    queue.enqueue_many([{"payload": {"amount": 1}}] * 101)
    gateway.on_first("claim", drop=True)
    run("sh", REPOSITORY / "examples/robots/curl-robot.sh", f"{gateway.url}/queues/{queue.name}")
    assert claims(queue) == [("succeeded", 1)] * 101
