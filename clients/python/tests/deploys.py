"""An application on a server with a test clock, whose handler a test replaces between the runs of a job."""

import itertools
from datetime import timedelta
from unittest.mock import Mock

import pytest

import acta
from acta._model.wire import parse_time
from shops import complete, result

HOUR = timedelta(hours=1)
DAY = timedelta(days=1)


class Declined(Exception):
    pass


def failing(times=1):
    return Mock(side_effect=itertools.chain((Declined("no funds") for _ in range(times)), itertools.repeat("paid")))


class Form:
    """Lets one scenario, written as a coroutine, call its steps in each way. Their functions are plain ones."""

    def __init__(self, name):
        self.name = name

    def handler(self, scenario):
        return (lambda item: complete(scenario(item))) if self.name == "blocking" else scenario

    def methods(self, item):
        return item if self.name == "blocking" else item.aio

    async def step(self, item, name, work, **options):
        async def awaitable():
            return work()

        if self.name == "awaitable":
            return await item.step(name, lambda: awaitable(), **options)
        return await result(self.methods(item).step(name, work, **options))

    async def sleep(self, item):
        await result(self.methods(item).sleep(HOUR, step="pause"))


forms = pytest.mark.parametrize(
    "form", [Form(name) for name in ("blocking", "async", "awaitable")], ids=lambda form: form.name
)


class App:
    def __init__(self, server, client):
        self.server = server
        self.client = client
        self.queue = client.queue("plain/app")

    def deploy(self, handler, **options):
        """Run what is due with this handler. Jobs named `child` are left alone."""
        worker = acta.Worker(self.queue)
        worker.handler("main")(handler)
        self.driver = self.server.driver(worker, **options)
        self.driver.run_due()

    def start(self, handler, **options):
        self.enqueue(**options)
        self.deploy(handler)

    def play(self, handler, max_attempts=1):
        """Run a new job to its end, whatever it raises."""
        self.enqueue(max_attempts=max_attempts)
        self.deploy(handler, raise_errors=False)
        return self.driver.finish(self.id)

    def enqueue(self, **options):
        self.id = self.queue.enqueue(name="main", **options).id
        self.began = self.server.driver().now

    def start_as_released(self, steps, outcome):
        """Leave a job as an earlier client does."""
        self.enqueue()
        self.run_as_released(steps, outcome)

    def run_as_released(self, steps, outcome):
        for item in self.queue.items():
            for name, value in steps.items():
                item._attempt.report("steps", name=name, value=value)
            item._attempt.settle(outcome)
            break

    def signal(self, name, payload=None):
        self.client.signal(self.id, name, payload)
        self.driver.run_due()

    def finish(self):
        return self.driver.finish(self.id).output

    def finish_children(self, count):
        for _ in range(count):
            for item in self.queue.items(names=["child"]):
                item.succeed()
                break
        self.driver.run_due()

    def time(self, after):
        return (self.began + after).isoformat(timespec="milliseconds")

    def hours(self, item=None):
        """The whole hours from the job's start until now, or until this run."""
        return round(((parse_time(item.raw["claimedAt"]) if item else self.driver.now) - self.began) / HOUR)

    @property
    def job(self):
        return self.client.job(self.id)

    @property
    def steps(self):
        reply = self.client._http.request("GET", f"/jobs/{self.id}/steps")
        return {step["name"]: step["value"] for step in reply["items"]}
