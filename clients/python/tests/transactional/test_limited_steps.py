"""Transactional steps that take units of a limit."""

import time

import acta
from shops import Rollback, blocking_and_async, complete


@blocking_and_async
def test_a_long_wait_leaves_the_transaction_and_uses_no_attempt(queue, shop, client):
    async def scenario(item):
        for name in ("first", "second"):
            async with shop.transaction() as connection:
                await shop.step(item, connection, name, limit="api")

    queue.set_limit("api", rate="1/1h", steps_only=True)
    job = queue.enqueue(max_attempts=1)
    shop.worker(queue, scenario).run(wait=0)
    job = client.job(job.id)
    assert (job.state, job.attempts, shop.calls, shop.writes) == ("scheduled", 0, ["first"], ["first"])


@blocking_and_async
def test_a_short_wait_passes_in_the_transaction(queue, shop, finish):
    async def scenario(item):
        started = time.monotonic()
        async with shop.transaction() as connection:
            for _ in range(2):
                await shop.step(item, connection, "write", limit="api")
        return time.monotonic() - started

    queue.set_limit("api", rate="3/1s", steps_only=True)
    assert finish(scenario).output > 0.33
    assert shop.writes == ["write"] * 2


def test_a_result_from_an_earlier_try_of_the_enclosing_step_is_not_charged(queue, shop, client):
    errors = [Rollback()]

    def handle(item):
        async def outer():
            async with shop.transaction() as connection:
                await shop.step(item, connection, "inner", limit="api")
            if errors:
                raise errors.pop()

        item.step("outer", lambda: complete(outer()), max_attempts=2, backoff="none")

    queue.set_limit("api", rate="1/1h", steps_only=True)
    worker, job = acta.Worker(queue), queue.enqueue()
    worker.handler(handle)
    worker.run(wait=0)
    assert (client.job(job.id).state, shop.calls, errors) == ("succeeded", ["inner"], [])
