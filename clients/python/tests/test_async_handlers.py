import asyncio
import sys
import threading
from decimal import Decimal
from functools import wraps

import httpx
import pytest

import acta
from support import TIMEOUT, background, eventually


def states(queue):
    return [(job.state, job.attempts) for job in queue.find()]


async def forever():
    await asyncio.sleep(TIMEOUT * 10)


def test_handlers_share_connections_across_jobs_runs_and_workers(server, queue):
    http = httpx.AsyncClient(base_url=server.url, trust_env=False)

    async def fetch(_):
        return (await http.get("/healthz")).status_code

    for _ in range(2):
        queue.enqueue_many([{"max_attempts": 1}] * 5)
        worker = acta.Worker(queue)
        worker.handler(fetch)
        worker.run(wait=0)
    assert [job.output for job in queue.find()] == [200] * 10


def test_a_thousand_handlers_run_at_once_without_threads(queue):
    queue.enqueue_many([{}] * 1000)
    worker, started, everyone = acta.Worker(queue, concurrency=1000), [], asyncio.Event()

    @worker.handler
    async def meet(item):
        started.append(item.id)
        if len(started) == 1000:
            everyone.set()
        await asyncio.wait_for(everyone.wait(), TIMEOUT)
        return threading.active_count()

    worker.run(wait=0)
    assert max(job.output for job in queue.find()) < 200


def test_threads_and_tasks_share_the_concurrency(queue):
    queue.enqueue_many([{"name": "thread"}, {"name": "task"}] * 10)
    worker, running, counts = acta.Worker(queue, concurrency=3, prefetch=10), set(), []

    @worker.handler("thread")
    def thread(item):
        running.add(item)
        threading.Event().wait(0.01)
        counts.append(len(running))
        running.remove(item)

    @worker.handler("task")
    async def task(item):
        running.add(item)
        await asyncio.sleep(0.01)
        counts.append(len(running))
        running.remove(item)

    worker.run(wait=0)
    assert len(counts) == 20
    assert max(counts) <= 3


def test_every_form_of_async_step_runs_once(client, queue):
    job, calls, worker = queue.enqueue(backoff="none"), [], acta.Worker(queue)

    async def charge(amount="1.50"):
        calls.append(amount)
        await asyncio.sleep(0)
        return Decimal(amount)

    @worker.handler
    async def pay(item):
        amounts = [
            await item.step("function", charge),
            await item.step("lambda", lambda: charge("2")),
            *await asyncio.gather(item.aio.step("a", lambda: charge("3")), item.aio.step("b", lambda: Decimal(4))),
            item.step("blocking", lambda: Decimal(5)),
        ]
        item.progress("the blocking methods still work")
        await item.aio.log("paid")
        if item.attempts == 1:
            raise OSError
        return sum(amounts)

    worker.run(wait=0)
    assert (client.result(job.id, timeout=0), calls) == ("15.50", ["1.50", "2", "3"])
    assert client.logs(job.id) == "paid\npaid\n"


def test_an_async_workflow_waits_durably(client, queue):
    first = queue.enqueue(2, name="square")
    job, worker = queue.enqueue([3, 4], name="sum", after=first, max_attempts=1), acta.Worker(queue)
    client.signal(job.id, "offset", 100)
    worker.handler("square")(lambda item: item.payload**2)

    @worker.handler("sum")
    async def total(item):
        await item.aio.spawn("squares", [{"name": "square", "payload": number} for number in item.payload])
        children = await item.aio.wait_for_children(step="children")
        await item.aio.sleep(0.05, step="pause")
        outputs = [result.output async for result in children.results()]
        outputs += [result.output async for result in item.aio.dependencies()]
        await item.aio.succeed(sum(outputs) + await item.aio.wait_signal("offset", step="offset"))
        worker.stop()

    worker.run(wait=TIMEOUT)
    assert client.result(job.id, timeout=0) == 129


def decorated(handler):
    @wraps(handler)
    def wrapper(item):
        return handler(item)

    return wrapper


@pytest.mark.parametrize("wrap", [lambda handler: handler, decorated])
@pytest.mark.parametrize(
    ("event", "outcome"), [("cancel", ("cancelled", 1)), ("force", ("cancelled", 1)), ("shutdown", ("ready", 0))]
)
@pytest.mark.usefixtures("frequent_heartbeats")
def test_a_handler_is_cancelled_and_cleans_up(client, queue, event, outcome, wrap):
    job, worker = queue.enqueue(), acta.Worker(queue, grace=0)
    started, cleaned = threading.Event(), threading.Event()

    @worker.handler
    @wrap
    async def hang(_):
        try:
            started.set()
            await forever()
        finally:
            await asyncio.sleep(0.1)
            cleaned.set()

    running = background(lambda: worker.run(wait=0))
    assert started.wait(TIMEOUT)
    worker.stop() if event == "shutdown" else client.cancel(job.id, force=event == "force")
    running.result(TIMEOUT)
    assert cleaned.is_set()
    assert states(queue) == [outcome]


def test_a_step_that_is_being_saved_outlasts_a_shutdown(queue, gateway, gated):
    queue.enqueue()
    worker, order = acta.Worker(gated, grace=0), []

    def hold():
        worker.stop()
        eventually(lambda: items[0]._attempt.holder.aborting)
        threading.Event().wait(0.3)
        order.append(len(gateway.seen("settle")))

    @worker.handler
    async def pay(item):
        items.append(item)
        await item.aio.step("charge", int)
        await forever()

    items = []
    gateway.on_first("steps", hold)
    worker.run()
    assert (order, states(queue)) == ([0], [("ready", 0)])


def test_a_bad_async_handler_fails_only_its_own_job(queue):
    async def leave():
        sys.exit(3)

    async def cancel_itself():
        asyncio.current_task().cancel()
        await forever()

    handlers = {"exit": leave, "task": lambda: asyncio.create_task(leave()), "cancel": cancel_itself}
    queue.enqueue_many({"name": name, "max_attempts": 1} for name in (*handlers, "good"))
    worker = acta.Worker(queue)

    @worker.handler
    async def handle(item):
        await handlers.get(item.name, lambda: asyncio.sleep(0))()

    worker.run(wait=0)
    outcomes = [job.failure.code if job.failure else job.state for job in queue.find()]
    assert outcomes == ["succeeded", "CancelledError", "SystemExit", "SystemExit"]


@pytest.mark.skipif(sys.version_info < (3, 11), reason="needs TaskGroup")
def test_a_task_group_hides_neither_a_wait_nor_a_business_failure(queue):
    async def refuse(_):
        raise acta.BusinessException("closed")

    work = {"wait": lambda item: item.aio.wait_signal("go", step="go"), "refuse": refuse}
    queue.enqueue_many({"name": name} for name in work)
    worker = acta.Worker(queue)

    @worker.handler
    async def handle(item):
        async with asyncio.TaskGroup() as group:
            group.create_task(work[item.name](item))

    worker.run(wait=0)
    assert states(queue) == [("failed", 1), ("waiting", 0)]


def test_a_worker_runs_on_the_applications_loop(queue):
    async def main():
        loop, own = asyncio.get_running_loop(), acta.AsyncClient()
        worker = acta.Worker(own.queue(queue.name))

        @worker.handler
        async def check(_):
            return asyncio.get_running_loop() is loop

        first = await own.queue(queue.name).enqueue()
        await worker.run_async(wait=0)
        async with own, worker.running():
            second = await own.queue(queue.name).enqueue()
            return [await own.result(job.id, TIMEOUT) for job in (first, second)]

    assert asyncio.run(main()) == [True, True]


@pytest.mark.parametrize(("ending", "outcome"), [("cancel", ("succeeded", 1)), ("return", ("ready", 0))])
def test_the_end_of_an_async_run_fails_no_job(queue, ending, outcome):
    queue.enqueue()
    worker = acta.Worker(queue, grace=TIMEOUT)

    async def main():
        started, finish = asyncio.Event(), asyncio.Event()

        @worker.handler
        async def hold(_):
            started.set()
            await finish.wait()

        running = asyncio.create_task(worker.run_async())
        await started.wait()
        if ending == "cancel":
            running.cancel()
            asyncio.get_running_loop().call_later(0.2, finish.set)
            with pytest.raises(asyncio.CancelledError):
                await running

    asyncio.run(main())
    assert states(queue) == [outcome]


def test_a_background_worker_reports_its_error_at_once(own_server, caplog):
    worker = acta.Worker(acta.Client(own_server.url, own_server.token("reader", "reader")).queue("q"))
    worker.handler(print)

    async def main():
        async with worker.running():
            await asyncio.to_thread(eventually, lambda: "has stopped" in caplog.text)

    with pytest.raises(acta.ApiError, match="consume"):
        asyncio.run(main())
