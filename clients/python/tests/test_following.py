"""A result is pushed to the caller that waits for it."""

import asyncio
import json
from urllib.parse import parse_qs, urlsplit

import pytest

import acta
from support import TIMEOUT, background, eventually, run


def queries(proxy):
    return [parse_qs(urlsplit(operation).query) for operation in proxy.operations]


def succeed(queue, output):
    for item in queue.items():
        item.succeed(output)


def follow(kind, url, job_id):
    """Like `Client.follow`, with either kind of client."""
    if kind is acta.Client:
        yield from kind(url).follow(job_id, TIMEOUT)
        return
    loop, client = asyncio.new_event_loop(), kind(url)
    jobs = client.follow(job_id, TIMEOUT)
    while job := loop.run_until_complete(anext(jobs, None)):
        yield job
    loop.run_until_complete(client.aclose())
    loop.close()


@pytest.mark.parametrize("kind", [acta.Client, acta.AsyncClient])
def test_a_result_waits_on_the_server(queue, proxy, kind):
    def result():
        outcome = kind(proxy.url).result(job.id)
        return asyncio.run(outcome) if kind is acta.AsyncClient else outcome

    job = queue.enqueue()
    waiting = background(result)
    eventually(lambda: len(proxy.operations) == 2)
    for item in queue.items():
        item.progress("this does not end the request")
        item.succeed(7)
    assert waiting.result(TIMEOUT) == 7
    assert [list(query) for query in queries(proxy)] == [[], ["wait"]]


@pytest.mark.parametrize("kind", [acta.Client, acta.AsyncClient])
def test_follow_yields_each_change_until_the_job_has_finished(queue, proxy, kind):
    jobs = follow(kind, proxy.url, queue.enqueue().id)
    assert next(jobs).state == "ready"
    for item in queue.items():
        assert next(jobs).state == "running"
        asked = len(proxy.operations)
        change = background(lambda: next(jobs))
        eventually(lambda asked=asked: len(proxy.operations) > asked)
        item.progress("half")
        assert change.result(TIMEOUT).progress_text == "half"
        item.fail("no stock", business=True)
    assert [job.failure.message for job in jobs] == ["no stock"]
    assert any("seen" in query for query in queries(proxy))


def test_follow_times_out(client, queue, monkeypatch):
    monkeypatch.setattr("acta._producing.following._MIN_READ", TIMEOUT)  # A late answer would give another message.
    jobs = client.follow(queue.enqueue().id, timeout=0.2)
    assert next(jobs).state == "ready"
    with pytest.raises(TimeoutError, match="is still"):
        next(jobs)


def test_a_result_outlasts_a_server_that_has_too_many_waiting(queue, proxy):
    def refuse_once(exchange):
        if len(proxy.exchanges) == 2:
            exchange.response.status_code = 429

    job, proxy.drops = queue.enqueue(), refuse_once
    waiting = background(lambda: acta.Client(proxy.url).result(job.id))
    eventually(lambda: len(proxy.operations) == 2)
    succeed(queue, 7)
    assert (waiting.result(TIMEOUT), len(proxy.operations)) == (7, 3)


def test_waiting_coroutines_hold_up_neither_requests_nor_other_results(queue, monkeypatch):
    monkeypatch.setattr("acta._producing.following.HOLD", 60)
    monkeypatch.setattr("acta._transport.http._MAX_HOLDING", 25)

    async def main():
        async with acta.AsyncClient() as client:
            never = queue.enqueue(run_at=3600)
            others = [asyncio.create_task(client.result(never.id)) for _ in range(30)]
            while len(client._http._holding) < 25:
                await asyncio.sleep(0.01)
            job = await client.queue(queue.name).enqueue()
            waiting = asyncio.create_task(client.result(job.id))
            await asyncio.to_thread(succeed, queue, 7)
            output = await waiting
            for other in others:
                other.cancel()
            await asyncio.wait(others)
            return output, client._http._holding

    assert background(lambda: asyncio.run(main())).result(TIMEOUT / 2) == (7, set())


def test_a_token_follows_only_the_jobs_that_it_has_added(own_server):
    grants = ("--grant=add=plain/a", "--grant=follow=plain/a")
    token = json.loads(run(*own_server.command, "tokens", "create", "web", *grants))["token"]
    operator = acta.Client(own_server.url, own_server.token("operator", "operator"))
    # A running server may take a second to notice its first token.
    own_server.close()
    own_server.start()
    web = acta.Client(own_server.url, token)
    own, other = web.queue("plain/a").enqueue(), operator.queue("plain/a").enqueue()
    jobs = web.follow(own.id, TIMEOUT)
    assert next(jobs).state == "ready"
    succeed(operator.queue("plain/a"), 7)
    assert ([job.output for job in jobs], web.result(own.id)) == ([7], 7)
    with pytest.raises(acta.ApiError):
        web.result(other.id)
