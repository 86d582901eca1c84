"""A job's key in place of its id."""

import asyncio
import uuid

import pytest

import acta
from support import TIMEOUT


@pytest.fixture
def key():
    return f"order-{uuid.uuid4().hex}"


def test_a_key_serves_for_a_signal_a_result_and_a_cancel(client, plain):
    keys = ["order-7", "a/b?c=d#e&f", "two words+1 %2F", "..", ".", "bulk", "export", "größe"]
    worker = acta.Worker(plain)
    worker.handler(lambda item: item.wait_signal("paid", step="paid"))
    other = client.queue(f"{plain.name}-other")
    for queue in (plain, other):
        queue.enqueue_many({"key": key} for key in keys)
    for key in keys:
        client.signal(key, "paid", key, queue=plain)
        client.cancel(key, queue=other.name)
    worker.run(wait=0)
    assert [client.result(key, 0, queue=plain) for key in keys] == keys
    assert {job.state for job in other.find()} == {"cancelled"}


def test_coroutines_and_tasks_take_keys(plain, key):
    worker = acta.Worker(plain)

    @worker.task
    def pay() -> int:
        return acta.current_item().wait_signal("paid", step="paid")

    async def main():
        async with acta.AsyncClient() as client:
            await client.signal(key, "paid", 7)
            await client.cancel(f"{key}/2")
            await worker.run_async(wait=0)
            assert await client.result(key) == 7
            with pytest.raises(acta.JobFailed, match="cancelled"):
                await client.result(f"{key}/2")
        # A task finds its own job among others with the key.
        plain.enqueue(key=key, name="ship")
        return await pay.result_async(key, 0), pay.result(key, 0)

    for each in (key, f"{key}/2"):
        pay.using(key=each).enqueue()
    assert asyncio.run(main()) == (7, 7)


def test_an_id_wins_and_needs_no_lookup(client, proxy, plain):
    first = plain.enqueue()
    second = plain.enqueue(key=first.id)
    with acta.Client(proxy.url) as proxied:
        proxied.cancel(first.id, queue=plain)
    assert proxy.operations == ["cancel"]
    assert [client.job(job.id).state for job in (first, second)] == ["cancelled", "ready"]


def test_a_key_of_several_jobs_is_refused_with_their_ids(client, queue, plain, key):
    jobs = [queue.enqueue(key=key), plain.enqueue(key=key)]
    with pytest.raises(acta.ApiError) as refusal:
        client.cancel(key)
    assert refusal.value.status == 409
    assert all(job.id in str(refusal.value) for job in jobs)
    client.cancel(key, queue=queue.name.removeprefix("transactions/"))
    assert [client.job(job.id).state for job in jobs] == ["cancelled", "ready"]


def test_an_unknown_key_raises_what_an_unknown_id_does(client, plain, key):
    for text in (key, f"{key}/2"):
        with pytest.raises(acta.ApiError) as expected:
            client.job(text)
        with pytest.raises(acta.ApiError) as raised:
            client.result(text)
        assert (raised.value.status, raised.value.code, raised.value.field) == (
            expected.value.status,
            expected.value.code,
            expected.value.field,
        )
    for call, text in ((client.result, "export"), (client.cancel, "bulk")):
        with pytest.raises(acta.ApiError) as raised:
            call(text, queue=plain)
        assert raised.value.status == 404
    for text in ("", None, ".."):
        with pytest.raises(ValueError, match="is not a job id"):
            client.cancel(text, queue=plain)
    with pytest.raises(TypeError, match="queue must be"):
        client.cancel(key, queue=7)


def test_the_timeout_covers_the_lookup(proxy, key):
    proxy.blocked = {f"lookup?key={key}"}
    with acta.Client(proxy.url) as client, pytest.raises(TimeoutError):
        client.result(key, 0.1)
    assert proxy.operations[:2] == [key, f"lookup?key={key}"]


def test_a_blocking_result_on_the_background_loop_lets_the_keyed_job_run(client, plain, key, monkeypatch):
    for hold in ("_HOLD", "_HOLD_IF_UNCLAIMED"):
        monkeypatch.setattr(f"acta._runtime.loops.{hold}", 2 * TIMEOUT)
    worker, has_begun, is_awaited = acta.Worker(plain, concurrency=2), asyncio.Event(), asyncio.Event()

    @worker.task
    async def inner() -> int:
        has_begun.set()
        await is_awaited.wait()
        return 7

    @worker.task(max_attempts=1)
    async def outer() -> int:
        await has_begun.wait()
        is_awaited.set()
        return inner.result(key, TIMEOUT)

    inner.using(key=key).enqueue()
    added = outer.enqueue()
    worker.run(wait=0)
    assert outer.result(added.id, 0) == 7


CALLS = {"cancel": (), "signal": ("paid",), "result": (0,)}


@pytest.mark.parametrize("call", CALLS)
def test_an_id_of_another_queue_is_refused(client, queue, plain, call):
    job = plain.enqueue()
    message = f"transactions/.* is in {plain.name}"
    for other in (queue, queue.name, plain.name.replace("plain/", "transactions/")):
        with pytest.raises(acta.ApiError, match=message):
            getattr(client, call)(job.id, *CALLS[call], queue=other)
    with pytest.raises(acta.ApiError, match=f"means transactions/.* did you mean {plain.name}"):
        getattr(client, call)(job.id, *CALLS[call], queue=plain.name.removeprefix("plain/"))
    with pytest.raises(acta.ApiError, match=message):
        asyncio.run(getattr(acta.AsyncClient(), call)(job.id, *CALLS[call], queue=queue))
    worker = acta.Worker(plain)
    worker.handler(lambda item: item.wait_signal("paid", step="paid"))
    worker.run(wait=0)
    assert client.job(job.id).state == "waiting"


@pytest.mark.parametrize("kind", ["plain/", "transactions/", "jobs/", "queues/", ""])
def test_an_id_of_the_given_queue_serves(client, key, kind):
    queue = client.queue(f"{kind}{key}")
    job = queue.enqueue(name="pay")
    client.signal(job.id, "paid", queue=queue)
    client.cancel(job.id, queue=f"{kind}{key}")
    with pytest.raises(acta.JobFailed, match="cancelled"):
        client.result(job.id, 0, queue=queue)


def test_a_task_reads_the_result_of_its_job_in_another_queue(queue, plain):
    def pay() -> int:
        return 7

    task, worker = acta.Worker(queue).task(pay), acta.Worker(plain)
    worker.task(pay)
    (job,) = plain.enqueue_many([task.item()])
    worker.run(wait=0)
    assert task.result(job.id, 0) == 7
