"""Each way to complete a queue's items until none is left. They return a function that reads the remainder."""

import json
from contextlib import closing, suppress

from robocorp.workitems import EmptyQueue
from robocorp.workitems._context import Context

import acta.robocorp


def loop(_monkeypatch, queue, **options):
    for item in queue.items(**options):
        item.succeed()
    return lambda: queue.remainder


def worker(_monkeypatch, queue, **options):
    worker = acta.Worker(queue, concurrency=2)
    worker.handler(lambda _: None)
    worker.run(wait=0, **options)
    return lambda: queue.remainder


def robocorp(monkeypatch, queue, **options):
    monkeypatch.setenv("ACTA_URL", queue._http.endpoint.url)
    monkeypatch.setenv("ACTA_INPUT_QUEUE", queue.name)
    for name, value in options.items():
        monkeypatch.setenv(f"ACTA_{name.upper()}", json.dumps(value))
    context = Context(acta.robocorp.ActaAdapter())
    with closing(context.adapter._queue_worker), suppress(EmptyQueue):
        try:
            while True:
                context.reserve_input().done()
        except acta.ActaError as error:  # Only the adapter refuses a missing queue. It still has a remainder.
            if "correct ACTA_INPUT_QUEUE" not in str(error):
                raise
    return lambda: acta.robocorp.remainder()
