import asyncio
from datetime import timedelta

import pytest

import acta
from support import run


def hold(item):
    if item.fence == 1 and item.key == "refused":
        item.hold_limit(3600)


async def hold_and_swallow(item):
    if item.fence == 1 and item.key == "refused":
        await asyncio.gather(item.aio.hold_limit(timedelta(hours=1), limit="api"), return_exceptions=True)


@pytest.fixture
def limited(kit):
    queue = acta.Client(kit.url).queue("plain/q")
    queue.enqueue({"tenant": "a"}, name="call", key="refused")
    queue.enqueue_many({"name": "call", "payload": {"tenant": tenant}} for tenant in "babc")
    kit.run("limits", "set", "api", "--queue", "plain/q", "--by", "/tenant", "--concurrency", "10")
    return queue


def served(queue):
    return "".join(sorted(job.payload["tenant"] for job in queue.find(status="succeeded") if job.attempts == 1))


@pytest.mark.parametrize(("handler", "isolation"), [(hold, False), (hold_and_swallow, False), (hold, True)])
def test_a_hold_stops_a_partition_without_using_an_attempt(kit, limited, handler, isolation):
    worker = acta.Worker(limited, isolation=isolation)
    worker.handler(handler)
    worker.run(wait=0, wait_for_limits=False)
    assert served(limited) == "bbc"
    kit.driver(worker).skip(3601)
    assert served(limited) == "aabbc"


def test_a_hold_that_ends_a_batch_applies_to_all_its_jobs(kit, limited):
    worker = acta.Worker(limited)
    worker.batch_handler("call", size=2)(lambda items: hold(items[0]))
    kit.driver(worker).run_due()
    assert (served(limited), len(list(limited.find(status="scheduled")))) == ("c", 2)
    kit.driver(worker).skip(3601)
    assert served(limited) == "aabbc"


def test_without_a_limit_only_the_job_waits(plain, caplog):
    plain.enqueue_many([{"key": "refused"}, {}])
    for item in plain.items():
        with item:
            hold(item)
    assert [(job.state, job.attempts) for job in plain.find()] == [("succeeded", 1), ("scheduled", 0)]
    assert "holds no limit" in caplog.text


def test_a_full_queue_refuses_at_once(server, proxied, proxy):
    proxied.enqueue_many([{}] * 5)
    run(*server.command, "queues", "set", "--queue", proxied.name, "--max-backlog", "2")
    with pytest.raises(acta.QueueFull):
        for _ in range(1000):  # The cap is approximate.
            proxied.enqueue()
    assert [each.response.status_code for each in proxy.seen("items")].count(429) == 1
