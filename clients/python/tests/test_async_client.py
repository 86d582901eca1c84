import asyncio
import inspect

import pytest

import acta
from support import TIMEOUT


@pytest.mark.parametrize(
    ("blocking", "other", "absent"),
    [
        (acta.Client, acta.AsyncClient, {"close"}),
        (acta.Queue, acta.AsyncQueue, {"items"}),
        (acta.Item, acta.AsyncItem, set()),
    ],
)
def test_each_method_has_an_async_twin(blocking, other, absent):
    def methods(kind):
        found = inspect.getmembers(kind, inspect.isfunction)
        return {name: list(inspect.signature(method).parameters) for name, method in found if name[0] != "_"}

    twins = methods(other)
    assert {name for name, parameters in methods(blocking).items() if twins.get(name) != parameters} == absent


def test_one_client_serves_several_loops_and_many_calls(queue):
    client = acta.AsyncClient()

    async def main():
        own = client.queue(queue.name)
        await asyncio.gather(*(own.enqueue(number) for number in range(110)))
        return len([job async for job in own.find()])

    assert [asyncio.run(main()) for _ in range(2)] == [110, 220]


def test_a_lost_response_adds_nothing_twice(queue, proxy):
    proxy.drop = {"items"}
    added = asyncio.run(acta.AsyncClient(proxy.url).queue(queue.name).enqueue())
    assert (proxy.drop, [job.id for job in queue.find()]) == (set(), [added.id])


def test_jobs_are_read_and_operated(queue):
    async def main():
        async with acta.AsyncClient() as client:
            own = client.queue(queue.name)
            first, second = await own.enqueue_many([{"ref": "a"}, {"after": "a"}])
            assert [result.id async for result in client.dependencies(second.id)] == [first.id]
            await client.cancel(first.id)
            with pytest.raises(acta.JobFailed):
                await client.result(second.id, TIMEOUT)
            await client.restart(first.id)
            await client.signal(first.id, "go", 1, idempotency_key="k")
            assert (await client.job(first.id)).state == "ready"
            assert (len((await client.graph(first.id)).nodes), await client.logs(first.id)) == (2, "")
            with pytest.raises(acta.ApiError, match="lane"):
                await own.enqueue(lane="")

    asyncio.run(main())
