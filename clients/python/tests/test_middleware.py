import asyncio
import sqlite3
import threading
from contextlib import closing
from contextvars import ContextVar
from functools import wraps

import pytest

import acta
from support import TIMEOUT

tenant = ContextVar("tenant", default=None)


class Tenant(acta.Middleware):
    def enqueue(self, queue, items):
        for item in items:
            item["metadata"].setdefault("tenant", tenant.get())
            item["metadata"]["queue"] = queue

    def handle(self, item):
        token = tenant.set(item.metadata["tenant"])
        yield
        tenant.reset(token)


class Reversing:
    def enqueue(self, _, items):
        for item in items:
            item["payload"] = item["payload"][::-1]
        yield

    def handle(self, item):
        item.payload = item.payload[::-1]
        return (yield)[::-1]


def middleware(**hooks):
    return type("Own", (), hooks)()


def greet(item):
    item.spawn("one", [{"name": "child", "payload": "abc"}], detached=True)
    return f"{item.payload} {tenant.get()}"


async def greet_async(item):
    await item.aio.spawn("one", [{"name": "child", "payload": "abc"}], detached=True)
    return f"{item.payload} {tenant.get()}"


def greet_later(item):
    return greet_async(item)


@pytest.mark.parametrize("isolation", [False, True])
def test_hooks_set_the_context_and_replace_payloads_and_outputs(plain, isolation):
    queue = acta.Client(middleware=[Reversing()]).queue(plain.name)
    worker = acta.Worker(queue, middleware=[Tenant()], isolation=isolation)
    for handler in (greet, greet_async, greet_later):
        worker.handler(handler.__name__)(handler)
        queue.enqueue("hi", name=handler.__name__, metadata={"tenant": "north"})
    worker.run(wait=0)
    assert [(job.payload, job.output) for job in queue.find(status="succeeded")] == [("ih", "htron ih")] * 3
    inherited = {"tenant": "north", "queue": queue.name}
    assert [(job.payload, job.metadata) for job in queue.find(name="child")] == [("cba", inherited)] * 3


def test_every_way_of_adding_runs_the_hook_on_a_copy(kit, tmp_path):
    queue, given = (
        acta.Client(kit.url, middleware=[Tenant()]).queue("plain/q"),
        {"metadata": {"tenant": "a"}, "cost": 3},
    )
    task = acta.Worker(queue).task(name="task", **given)(lambda: None)
    queue.enqueue_many([given])
    task.enqueue()
    asyncio.run(task.enqueue_async())
    asyncio.run(acta.AsyncClient(kit.url, middleware=[Tenant()]).queue("plain/q").enqueue(**given))
    with closing(sqlite3.connect(tmp_path / "db")) as database, database:
        database.executescript(kit.outbox_ddl("sqlite"))
        queue.enqueue_in(database, **given)
        task.using(metadata={"queue": "replaced"}).enqueue_in(database)
    kit.relay(tmp_path / "db")
    assert [(job.metadata, job.cost) for job in queue.find()] == [({"tenant": "a", "queue": "plain/q"}, 3)] * 6
    assert given["metadata"] == {"tenant": "a"}


def test_a_schedule_passes_on_metadata_and_cost(kit):
    queue = acta.Client(kit.url).queue("plain/q")
    queue.schedule("hourly", "0 * * * *", {"metadata": {"tenant": "a"}, "cost": 3})
    kit.driver().skip(3600)
    job = next(queue.find())
    assert (job.metadata, job.cost) == ({"tenant": "a"}, 3)


def test_a_loop_has_the_hooks_and_what_it_enqueues_inherits(client, plain):
    plain.enqueue(name="first", metadata={"tenant": "north", "step": "1"})
    for item in acta.Client(middleware=[Tenant()]).queue(plain.name).items(names=["first"]):
        with item:
            added = plain.enqueue(tenant.get(), metadata={"step": "2"})
    job = client.job(added.id)
    assert (job.payload, job.metadata) == ("north", {"tenant": "north", "step": "2"})
    assert client.job(plain.enqueue().id).metadata == {}


def test_hooks_nest_and_take_no_wait_for_a_failure(kit):
    def recorder(name):
        async def handle(self, _):
            events.append(name)
            await asyncio.sleep(0)
            try:
                yield
                events.append(f"/{name}")
            except BaseException as error:
                events.append(repr(error))
                raise

        return middleware(handle=handle)

    events, outer = [], recorder("a")
    queue = acta.Client(kit.url, middleware=[outer]).queue("jobs/q")
    worker = acta.Worker(queue, middleware=[recorder("b"), outer])

    @worker.handler
    async def handle(item):
        await item.aio.sleep(3600, step="pause")
        raise KeyError

    kit.driver(worker, raise_errors=False).finish(queue.enqueue().id)
    assert events == ["a", "b", "/b", "/a", "a", "b", "KeyError()", "KeyError()"]


def test_a_wait_stands_if_a_hook_fails_for_lack_of_an_output(plain, caplog):
    worker = acta.Worker(plain, middleware=[Reversing()])
    worker.handler(lambda item: item.sleep(3600, step="pause"))
    plain.enqueue("", max_attempts=1)
    worker.run(wait=0)
    assert [(job.state, job.attempts) for job in plain.find()] == [("scheduled", 0)]
    assert "Reversing.handle failed after" in caplog.text


def test_a_task_that_outlives_its_handler_passes_on_no_metadata(client, plain):
    async def send_later():
        await go.wait()
        return await asyncio.to_thread(plain.enqueue, name="later")

    go, senders, worker = asyncio.Event(), [], acta.Worker(plain)

    @worker.handler("order")
    async def order(_):
        if not senders:
            return senders.append(asyncio.create_task(send_later()))
        go.set()
        await senders[0]

    plain.enqueue_many({"name": "order", "metadata": {"tenant": name}} for name in ("north", "south"))
    worker.run(wait=0)
    assert client.job(senders[0].result().id).metadata == {}


def test_a_faulty_hook_makes_no_job_succeed(plain):
    def handle(self, item):
        if item.key == "skips":
            return None
        try:
            yield
        except KeyError:
            return "fallback" if item.key == "recovers" else None
        yield

    worker = acta.Worker(plain, middleware=[middleware(handle=handle)])
    worker.handler(lambda item: next(iter(())) if item.key == "stops" else {"twice": 1}[item.key])
    plain.enqueue_many({"key": key, "max_attempts": 1} for key in ("skips", "swallows", "recovers", "twice", "stops"))
    worker.run(wait=0)
    results = {job.key: job.output or job.failure.message for job in plain.find()}
    assert "ended before its `yield`" in results.pop("skips")
    assert "yielded twice" in results.pop("twice")
    assert results == {"swallows": "KeyError: 'swallows'", "recovers": "fallback", "stops": "StopIteration"}


@pytest.mark.parametrize(
    ("given", "message"),
    [
        (Tenant(), "must be a list"),
        ([Tenant], r"pass Tenant\(\)"),
        ([print], "needs one of the methods"),
        ([middleware(handle=lambda self, item, proceed: proceed())], "with a `yield`"),
        ([middleware(enqueue=lambda self, items: None)], "wrong parameters"),
        ([middleware(enqueue=greet_async)], "cannot be async"),
        ([middleware(enqueue=lambda self, queue, items: items.clear())], "added or removed items"),
        ([middleware(enqueue=lambda self, queue, items: [])], "in place"),
        ([Tenant()], r"metadata\['tenant'\] must be a string"),
    ],
)
def test_bad_middleware_is_refused(proxy, given, message):
    with pytest.raises((TypeError, ValueError), match=message):
        acta.Client(proxy.url, middleware=given).queue("q").enqueue()
    assert proxy.operations == []


def test_a_blocking_enqueue_raises_the_stop_iteration_of_a_hook(proxy):
    queue = acta.Client(proxy.url, middleware=[middleware(enqueue=lambda self, queue, items: next(iter(())))]).queue(
        "q"
    )
    with pytest.raises(StopIteration):
        queue.enqueue()
    with closing(sqlite3.connect(":memory:")) as connection, pytest.raises(StopIteration):
        queue.enqueue_in(connection)


async def sleeping(self, queue, items):
    await asyncio.sleep(0)


async def sleeping_around(self, queue, items):
    await asyncio.sleep(0)
    yield


@pytest.mark.parametrize("hook", [sleeping, sleeping_around])
def test_a_decorated_async_hook_is_refused_like_an_undecorated_one(proxy, hook):
    decorated = wraps(hook)(lambda *arguments: hook(*arguments))
    with pytest.raises(TypeError, match="cannot be async") as at_start:
        acta.Client(proxy.url, middleware=[middleware(enqueue=hook)])
    with pytest.raises(TypeError) as at_call:
        acta.Client(proxy.url, middleware=[middleware(enqueue=decorated)]).queue("q").enqueue()
    assert (f"middleware[0]: {at_call.value}", proxy.operations) == (str(at_start.value), [])


def test_a_worker_refuses_middleware_that_cannot_serve_it(plain):
    async def handle(self, _):
        yield

    def run(member, **options):
        worker = acta.Worker(plain, middleware=[member], **options)
        worker.handler(greet)
        if isinstance(member, Reversing):
            worker.batch_handler("many", size=2)(greet)
        worker.run(wait=TIMEOUT)

    locking = Tenant()
    locking.lock = threading.Lock()
    with pytest.raises(ValueError, match="Reversing has `handle` but no `handle_batch`"):
        run(Reversing())
    with pytest.raises(ValueError, match="is async, but the handler"):
        run(middleware(handle=handle))
    with pytest.raises(ValueError, match="copy the middleware Tenant"):
        run(locking, isolation=True)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"metadata": dict.fromkeys(map(str, range(33)), "")}, "33 entries; up to 32"),
        ({"metadata": {"k": "ü" * 2048}}, "4097 bytes; up to 4096"),
        ({"metadata": {"": "v"}}, "non-empty"),
        ({"metadata": {"k": "\0"}}, "NUL"),
        ({"metadata": "text"}, "dict of strings"),
        *(({"cost": cost}, "from 1 to 1000000") for cost in (0, 1.5, True, 1_000_001)),
    ],
)
def test_bad_metadata_and_costs_do_not_reach_an_outbox(plain, options, message):
    with closing(sqlite3.connect(":memory:")) as database, pytest.raises((TypeError, ValueError), match=message):
        plain.enqueue_in(database, **options)
