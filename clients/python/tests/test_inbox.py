"""Signals that a handler takes without waiting, and those that it leaves unread."""

import asyncio
import base64

import pytest

import acta

ONCE = {"name": "main", "max_attempts": 1}


def run(queue, handler):
    worker = acta.Worker(queue)
    worker.handler("main")(handler)
    worker.run(wait=0)


def blocking(item):
    taken = [item.take_signals("say", step="inbox") for _ in range(2)]
    return [*taken, item.wait_signal("say", step="next"), item.take_signals("say", step="inbox")]


async def awaiting(item):
    taken = [await item.aio.take_signals("say", step="inbox") for _ in range(2)]
    return [*taken, await item.aio.wait_signal("say", step="next"), await item.aio.take_signals("say", step="inbox")]


@pytest.mark.parametrize("handler", [blocking, awaiting])
def test_each_take_gets_the_signals_that_have_arrived_and_a_replay_gets_the_same(client, plain, handler):
    job = plain.enqueue(**ONCE)
    for name, payload in [("say", "one"), ("other", 1), ("say", None)]:
        client.signal(job.id, name, payload)
    run(plain, handler)
    for word in ["three", "four", "five"]:
        client.signal(job.id, "say", word)
    run(plain, handler)
    assert client.result(job.id) == [["one", None], [], "three", ["four", "five"]]
    assert client.unread_signals(job.id) == [acta.Signal("other", 1)]


def test_encrypted_signals_are_taken_and_a_late_one_is_found_by_the_jobs_key(plain):
    def handler(item):
        taken = item.take_signals("say", step="inbox")
        client.signal(item.id, "say", "late")
        return taken

    async def unread():
        async with acta.AsyncClient(middleware=middleware) as other:
            return await other.unread_signals("chat", queue=plain.name)

    middleware = [acta.Encryption(base64.b64encode(b"k" * 32).decode())]
    with acta.Client(middleware=middleware) as client:
        queue = client.queue(plain.name)
        job = queue.enqueue(key="chat", **ONCE)
        client.signal(job.id, "say", "secret")
        run(queue, handler)
        assert client.result(job.id) == ["secret"]
    assert asyncio.run(unread()) == [acta.Signal("say", "late")]


def test_a_take_without_a_name_says_how_to_give_it_one(client, plain):
    job = plain.enqueue(**ONCE)
    run(plain, lambda item: item.take_signals("say"))
    with pytest.raises(acta.JobFailed, match='step="inbox"'):
        client.result(job.id)
