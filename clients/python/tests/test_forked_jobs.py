"""Listing a job's steps, and running it again from one as a new job."""

import asyncio
import base64
import dataclasses
from contextlib import suppress
from itertools import count

import pytest

import acta
from deploys import HOUR, failing

ENCRYPTION = [acta.Encryption(base64.b64encode(b"k" * 32).decode())]


@pytest.fixture
def talk():
    """Runs a queue's jobs. Each has three turns, whose answers count the calls of all jobs."""
    numbers = count(1)

    def handle(item):
        def turn():
            item.emit(answer := f"{item.payload} {next(numbers)}")
            return answer

        return [item.step("turn", turn) for _ in range(3)]

    def talk(queue):
        worker = acta.Worker(queue)
        worker.handler(handle)
        worker.run(wait=0)

    return talk


@pytest.mark.parametrize("encrypts", [False, True])
def test_steps_have_their_values_failures_and_times(app, encrypts):
    client = acta.Client(app.server.url, middleware=ENCRYPTION if encrypts else [])
    worker, pay = acta.Worker(client.queue("plain/q")), failing()

    def refuse():
        raise acta.BusinessException("no stock", "STOCK", {"left": 0})

    @worker.handler
    def handle(item):
        item.step("pay", pay, max_attempts=2, backoff=0.01)
        item.step("pay", lambda: None)
        with suppress(acta.BusinessException):
            item.step("ship", refuse)
        item.wait_signal("go", step="approval")
        item.take_signals("say", step="inbox")
        with suppress(TimeoutError):
            item.wait_signal("never", HOUR, step="late")

    job = client.queue("plain/q").enqueue(key="order")
    for name, payload in [("go", "yes"), ("say", "a"), ("say", {"b": 1})]:
        client.signal(job.id, name, payload)
    app.server.driver(worker).finish(job.id)

    steps = client.steps("order", queue="plain/q")
    assert [(step.name, step.kind, step.value, step.has_value) for step in steps] == [
        ("pay", "step", "paid", True),
        ("pay#2", "step", None, True),
        ("ship", "step", None, False),
        ("approval", "signal", "yes", True),
        ("inbox", "inbox", ["a", {"b": 1}], True),
        ("late", "signal", None, False),
    ]
    assert [(each.kind, "no funds" in each.message) for each in steps[0].failures] == [("system", not encrypts)]
    assert steps[2].failures == [acta.Failure("business", "no stock", "STOCK", {"left": 0}, step="ship")]
    assert steps[0].started_at <= steps[0].ended_at
    assert round((steps[5].ended_at - steps[5].started_at) / HOUR) == 1
    assert asyncio.run(acta.AsyncClient(app.server.url, middleware=ENCRYPTION).steps(job.id)) == steps
    with pytest.raises(dataclasses.FrozenInstanceError):
        steps[0].value = 1
    if encrypts:
        keyless = app.client.steps(job.id)
        assert (list(keyless[0].value), keyless[2].failures[0].code) == (["acta.encrypted"], "undecryptable")


def test_a_fork_has_the_earlier_results_and_events(client, plain, talk):
    job = plain.enqueue("hi", key="chat", unique=True, metadata={"customer": "acme"})
    talk(plain)
    assert client.fork(job.id, from_step="turn#2", dry_run=True) == acta.Forked(None, False, ["turn#2", "turn#3"])
    fork = client.fork("chat", from_step="turn#2", reason="a fix", queue=plain)
    talk(plain)
    assert (fork.created, fork.repeats) == (True, ["turn#2", "turn#3"])
    assert [client.result(each.id, 0) for each in (job, fork)] == [["hi 1", "hi 2", "hi 3"], ["hi 1", "hi 4", "hi 5"]]
    assert [event.value for event in client.stream(fork.id) if event.type == "data"] == ["hi 1", "hi 4", "hi 5"]
    assert [(each.fork_of, each.forks) for each in map(client.job, (job.id, fork.id))] == [
        (None, [fork.id]),
        (acta.ForkOrigin(job.id, "turn#2"), []),
    ]
    assert [each.id for each in plain.find(metadata={"customer": "acme"})] == [fork.id, job.id]
    assert client.job(plain.enqueue(after=fork).id).after == [fork.id]


@pytest.mark.parametrize("encrypts", [False, True])
def test_a_fork_takes_a_new_payload(client, plain, talk, encrypts):
    own = acta.Client(middleware=ENCRYPTION if encrypts else [])
    job = own.queue(plain.name).enqueue("old")
    talk(own.queue(plain.name))
    forks = [own.fork(job.id, from_step="turn#3", **new) for new in ({"payload": "new"}, {"payload": None}, {})]
    talk(own.queue(plain.name))
    assert [own.result(fork.id, 0)[1:] for fork in forks] == [["old 2", last] for last in ("new 4", "None 5", "old 6")]
    assert [isinstance(client.job(fork.id).payload, dict) for fork in forks] == [encrypts] * 3


class Wrapping(acta.Middleware):
    def __init__(self):
        self.seen = []

    def enqueue(self, queue, items):
        (item,) = items
        if item["payload"] == "forbidden":
            raise PermissionError
        seen = (queue, item["name"], dict(item["metadata"]))
        item["payload"], item["metadata"]["last"] = {"wrapped": item["payload"]}, item["payload"]
        (added,) = yield
        self.seen.append((*seen, added.id))

    def handle(self, item):
        item.payload = item.payload["wrapped"]
        yield


@pytest.mark.parametrize("encrypts", [False, True])
def test_only_a_new_payload_passes_the_enqueue_hooks(plain, talk, encrypts):
    middleware = [hooks := Wrapping(), *(ENCRYPTION if encrypts else [])]
    own = acta.Client(middleware=middleware)
    job = own.queue(plain.name).enqueue("old", name="chat", key="chat")
    talk(own.queue(plain.name))
    own.fork(job.id, from_step="turn#3", payload="dry", dry_run=True)
    with pytest.raises(PermissionError):
        own.fork(job.id, from_step="turn#3", payload="forbidden")
    forks = [
        own.fork("chat", from_step="turn#3", payload="new", queue=plain),
        asyncio.run(acta.AsyncClient(middleware=middleware).fork(job.id, from_step="turn#3", payload="async")),
        own.fork(job.id, from_step="turn#3"),
    ]
    talk(own.queue(plain.name))
    assert [own.result(fork.id, 0)[2] for fork in forks] == ["new 4", "async 5", "old 6"]
    assert hooks.seen[1:] == [(plain.name, "chat", {"last": "old"}, fork.id) for fork in forks[:2]]
    assert [each.metadata for each in plain.find()] == [{"last": "old"}] * 4


def test_a_repeat_adds_no_second_fork(client, plain, proxy, talk):
    job = plain.enqueue()
    talk(plain)
    proxy.drop = {"fork"}
    retried = asyncio.run(acta.AsyncClient(proxy.url).fork(job.id, from_step="turn"))
    assert (len(proxy.seen("fork")), retried.created) == (2, True)
    first, second = (client.fork(job.id, from_step="turn", idempotency_key="ü 1") for _ in range(2))
    assert (first.created, second.created, second.id) == (True, False, first.id)
    assert client.job(job.id).forks == [retried.id, first.id]


def test_mistakes_add_nothing(client, plain, talk):
    job = plain.enqueue()
    talk(plain)
    with pytest.raises(acta.ApiError, match="turn#4"):
        client.fork(job.id, from_step="turn#4")
    with pytest.raises(acta.ApiError, match="plain/other"):
        client.fork(job.id, from_step="turn", queue="plain/other")
    with pytest.raises(ValueError, match="dry run"):
        plain.enqueue(after=client.fork(job.id, from_step="turn", dry_run=True))
    assert len(list(plain.find())) == 1
