"""Celery for on_redis.py. Like the other systems, it acknowledges a job after its handler and keeps the result."""

import os

from celery import Celery


def noop(n: int) -> int:
    return n


def create(url: str | None) -> Celery:
    app = Celery(broker=url, backend=url)
    app.conf.update(task_acks_late=True, worker_prefetch_multiplier=100, result_expires=None)
    app.task(name="noop")(noop)
    return app


# For the worker's process.
app = create(os.environ.get("REDIS_URL"))
