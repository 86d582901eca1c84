"""Runs one scenario, a module's coroutine function of an item and a `Form`, in every kind of robot."""

from functools import partial

import pytest

import acta
from deploys import Form
from shops import complete
from support import eventually

NAME = "scenario"

in_every_kind = pytest.mark.parametrize(
    "kind",
    [
        "loop",
        "batch",
        "async batch",
        "isolated",
        pytest.param("async isolated", marks=pytest.mark.full),
        pytest.param("isolated batch", marks=pytest.mark.full),
    ],
)


def blocking(scenario, item):
    return complete(scenario(item, Form("blocking")))


async def in_async(scenario, item):
    return await scenario(item, Form("async"))


def blocking_batch(scenario, items):
    return [blocking(scenario, item) for item in items]


async def async_batch(scenario, items):
    return [await in_async(scenario, item) for item in items]


def play(client, queue, kind, scenario, payload=None, **options):
    """Run a job to its end, and return it. In a batch it follows a job that has nothing to do."""
    if "batch" in kind:
        other = queue.enqueue(name=NAME, key="idle", max_attempts=1)
    job = queue.enqueue(payload, name=NAME, backoff="none", **options)
    worker, scenario = acta.Worker(queue, isolation="isolated" in kind), partial(unless_idle, scenario)
    if "batch" in kind:
        worker.batch_handler(NAME, size=2)(partial(async_batch if "async" in kind else blocking_batch, scenario))
    else:
        worker.handler(NAME)(partial(in_async if "async" in kind else blocking, scenario))

    def has_finished():
        for item in queue.items(names=[NAME]) if kind == "loop" else ():
            with item:
                item.output = blocking(scenario, item)
        for child in queue.items(names=["failing-child"]):
            child.fail("no such file", business=True)
        if kind != "loop":
            worker.run(wait=0)
        return client.job(job.id).state in ("succeeded", "failed", "cancelled")

    eventually(has_finished)
    if "batch" in kind:
        worker.run(wait=0)
        assert client.job(other.id).state == "succeeded"
    return client.job(job.id)


async def unless_idle(scenario, item, form):
    return None if item.key == "idle" else await scenario(item, form)
