"""The Python program behind `support.application`. It reads one call from each line, and answers with one line."""

import json
import os
import sys
import threading
from collections.abc import Callable
from typing import Any

import acta

NAME = "work"

client = acta.Client()
runs = threading.Semaphore(0)


def handle(item: acta.Item) -> None:
    for nth in range(item.payload.get("steps", 0)):
        item.step(str(nth), dict)
    for nth in range(item.payload.get("lines", 0)):
        item.log(str(nth))
    runs.release()


def add(queue: str, payload: dict[str, int]) -> None:
    client.queue(queue).enqueue(payload, name=NAME)


def add_many(queue: str, count: int) -> None:
    client.queue(queue).enqueue_many({"name": NAME, "payload": {}} for _ in range(count))


def start_worker(queues: list[str], options: dict[str, Any]) -> None:
    own = acta.Client()
    worker = acta.Worker([own.queue(queue) for queue in queues], **options)
    worker.handler(NAME)(handle)
    threading.Thread(target=worker.run, daemon=True).start()


def await_runs(count: int) -> None:
    for _ in range(count):
        runs.acquire()


CALLS: list[Callable[..., None]] = [add, add_many, start_worker, await_runs]

for line in sys.stdin:
    name, *arguments = json.loads(line)
    next(call for call in CALLS if call.__name__ == name)(*arguments)
    print("done", flush=True)
# The caller has ended, and the server with it, so the workers could not sign off.
os._exit(0)
