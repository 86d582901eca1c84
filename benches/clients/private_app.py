"""The Python application of private.py. Its arguments are a task and a number, and it prints the task's seconds."""

import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import acta

task, count = sys.argv[1], int(sys.argv[2])
client = acta.Client()
queue = client.queue("plain/q0")


def worker_of(queues: int) -> acta.Worker:
    worker = acta.Worker([client.queue(f"plain/q{number}") for number in range(queues)], concurrency=24)
    worker.handler(lambda _: None)
    return worker


if task == "drain":
    queue.enqueue_many({} for _ in range(count))
elif task == "work":
    for number in range(count):
        client.queue(f"plain/q{number}").enqueue()
elif task != "first":
    queue.enqueue()

began = time.perf_counter()
if task in ("first", "enqueue"):
    for _ in range(count):
        queue.enqueue()
elif task == "enqueue-16":
    with ThreadPoolExecutor(16) as callers:
        list(callers.map(queue.enqueue, range(count)))
elif task == "drain":
    worker_of(1).run(wait=0)
print(time.perf_counter() - began, flush=True)

if task == "work":
    worker_of(count).run()
elif task == "web":
    threading.Event().wait()
