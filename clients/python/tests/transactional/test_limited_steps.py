"""Transactional steps that take units of a limit."""

import time

import acta
from shops import Rollback, blocking_and_async, complete


@blocking_and_async
def test_even_a_long_wait_passes_in_the_transaction(queue, shop, finish):
    async def scenario(item):
        started = time.monotonic()
        async with shop.transaction() as connection:
            for _ in range(2):
                await shop.step(item, connection, "write", limit="api")
        return time.monotonic() - started

    # Any other step gives its job back for a wait of over two seconds.
    queue.set_limit("api", rate="1/2500ms", steps_only=True)
    job = finish(scenario)
    assert (job.output > 2.4, job.raw["fence"]) == (True, 1)
    assert shop.calls == shop.writes == ["write"] * 2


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
