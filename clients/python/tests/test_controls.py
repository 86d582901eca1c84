import asyncio
import time

import pytest

import acta
from support import TIMEOUT, eventually


def poll(item):
    eventually(item.check)


async def hang(item):
    await asyncio.sleep(TIMEOUT * 10)


def block(item):
    time.sleep(1)
    # The claim makes the ledger fail the attempt.
    list(acta.Client().queue(item.queue).items(names=["none"]))


@pytest.mark.parametrize("handler", [poll, hang, block])
def test_a_timeout_fails_the_attempt(client, queue, handler):
    added = queue.enqueue(timeout=0.5, max_attempts=1)
    worker = acta.Worker(queue)
    worker.handler(handler)
    worker.run(wait=0)
    assert client.job(added.id).failure.code == "timeout"


def test_items_with_a_timeout_do_not_wait_for_each_other(queue):
    def claimed():
        return len(list(queue.find(status="claimed")))

    queue.enqueue_many([{"timeout": 600}] * 3)
    for item in queue.items(wave=3):
        with item:
            item.output = claimed()
    queue.enqueue_many([{"timeout": 600}] * 3)
    worker = acta.Worker(queue, prefetch=2)
    worker.handler(lambda _: eventually(lambda: claimed() == 1))
    worker.run(wait=0)
    assert [(job.attempts, job.output) for job in queue.find()] == [(1, True)] * 3 + [(1, 0)] * 3


def test_a_duplicate_replaces_the_payload(queue):
    options = {"dedup_key": "k", "on_duplicate": "replace", "run_at": 60, "max_delay": 600}
    assert [queue.enqueue(number, **options).replaced for number in (1, 2)] == [False, True]
    assert [job.payload for job in queue.find()] == [2]


def test_a_restart_keeps_steps_and_a_keyed_signal_arrives_once(client, queue):
    added, charges, worker = queue.enqueue(), [], acta.Worker(queue)
    for _ in range(2):
        client.signal(added.id, "paid", 5, idempotency_key="payment 1")

    @worker.handler
    def ship(item):
        paid = item.wait_signal("paid", step="paid")
        item.step("charge", lambda: charges.append(paid))
        if item.fence == 1:
            raise acta.BusinessException("the address is unknown")
        item.wait_signal("paid", step="paid")

    worker.run(wait=0)
    client.restart(added.id)
    worker.run(wait=0)
    assert (charges, client.job(added.id).state) == ([5], "waiting")
