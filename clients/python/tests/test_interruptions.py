"""A robot says why each claim has ended, and only a job's own behaviour fails it."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest
from robocorp.workitems._context import Context

import acta
import acta.robocorp
from acta._model.wire import parse_time
from acta._worker.stalls import stalls
from endings import endings
from support import TIMEOUT, background, eventually
from support.clocks import expire_lease, move_clock_past, pass_deadline, reach_timeout


def worker_of(queue, handler, **options):
    worker = acta.Worker(queue, **options)
    worker.handler(handler)
    return worker


def work(robot, queue, handler):
    async def handle_async(item):
        handler(item)

    if robot == "loop":
        for item in queue.items():
            with item:
                handler(item)
    else:
        worker_of(queue, handle_async if robot == "async" else handler, isolation=robot == "isolated").run(wait=0)


@pytest.fixture
def adapter(proxy, queue, monkeypatch):
    monkeypatch.setenv("ACTA_URL", proxy.url)
    monkeypatch.setenv("ACTA_INPUT_QUEUE", queue.name)
    adapter = acta.robocorp.ActaAdapter()
    with closing(adapter._queue_worker):
        yield adapter


@pytest.mark.parametrize("robot", ["loop", "worker", "several queues"])
def test_a_lease_that_ends_at_the_deadline_is_no_timeout(clocked, client, queue, plain, robot):
    def vanish(item):
        if item.fence == 1:
            expire_lease(clocked, client, job)

    job = queue.enqueue(timeout=60, max_attempts=1)
    work(robot, [plain, queue] if robot == "several queues" else queue, vanish)
    assert (client.job(job.id).state, endings(client, job)[0]) == ("succeeded", "worker-lost")


@pytest.mark.parametrize("robot", ["loop", "worker", "async"])
@pytest.mark.usefixtures("punctual")
def test_a_timeout_is_reported_while_its_handler_hangs(client, queue, robot, monkeypatch, caplog):
    def hang(item):
        pass_deadline(item)
        eventually(lambda: client.job(job.id).state == "failed")

    monkeypatch.setattr("acta._worker.in_process._PATIENCE", TIMEOUT * 2)
    job = queue.enqueue(timeout=600, max_attempts=1)
    work(robot, queue, hang)
    assert (client.job(job.id).failure.code, endings(client, job)) == ("timeout", ["timed-out"])
    assert caplog.text.count("failed for good") == 1


@pytest.mark.usefixtures("punctual")
def test_a_robocorp_input_times_out_unless_it_was_done_in_time(client, queue, proxy, adapter):
    def outlast_the_deadline(operation, _):
        if operation == "heartbeat" and adapter._input.is_released and first.acquire(blocking=False):
            pass_deadline(adapter._input.item)
        if operation not in ("heartbeat", "settle") and adapter._input.is_released:
            seen = len(proxy.seen("heartbeat"))
            eventually(lambda: len(proxy.seen("heartbeat")) > seen + 5)

    late, done = queue.enqueue_many([{"timeout": 600, "max_attempts": 1}] * 2)
    context, first = Context(adapter), threading.Lock()
    context.reserve_input()
    pass_deadline(adapter._input.item)
    eventually(lambda: endings(client, late) == ["timed-out"])
    current = Context(adapter).reserve_input()
    adapter.add_file(done.id, "result.txt", b"done")
    proxy.on_request = outlast_the_deadline
    current.done()
    assert client.job(done.id).state == "succeeded"


def interrupt(_):
    raise KeyboardInterrupt


@pytest.mark.parametrize("robot", ["worker", "async", "isolated"])
def test_a_handler_that_raises_keyboard_interrupt_runs_six_times(client, queue, robot, caplog):
    job = queue.enqueue(max_attempts=1)
    work(robot, queue, interrupt)
    assert (client.job(job.id).failure.code, client.job(job.id).raw["fence"]) == ("KeyboardInterrupt", 6)
    assert "failed for good" in caplog.text


def test_a_loop_and_a_robocorp_task_record_their_interruptions(client, queue, adapter):
    job = queue.enqueue(max_attempts=1)
    with pytest.raises(KeyboardInterrupt):
        work("loop", queue, interrupt)
    with closing(queue.items()) as items:
        next(items)
    with pytest.raises(KeyboardInterrupt), Context(adapter).reserve_input():
        raise KeyboardInterrupt
    assert (endings(client, job), client.job(job.id).attempts) == (["interrupted"] * 3, 0)


@pytest.mark.parametrize("robot", ["loop", "worker"])
def test_a_call_that_cannot_reach_the_server_fails_only_a_job_that_must_not_run_twice(client, queue, proxy, robot):
    def follow_up(item):
        if item.fence == 1:
            acta.Client(proxy.url, retry_for=0).queue("next").enqueue()

    proxy.blocked = {"items"}
    job, once = queue.enqueue(max_attempts=1), queue.enqueue(retryable=False)
    work(robot, queue, follow_up)
    assert (client.job(job.id).state, endings(client, job)[0]) == ("succeeded", "outage")
    assert client.job(once.id).failure.code == "Unavailable"


def report_from_a_thread(item):
    if item.fence == 1:
        with ThreadPoolExecutor() as pool:
            pool.submit(item.progress, "half").result()


@pytest.mark.parametrize(("robot", "fault"), [("loop", "refusal"), ("worker", "silence"), ("isolated", "refusal")])
@pytest.mark.full
def test_a_timeout_after_waiting_for_the_server_uses_no_attempt(client, queue, proxy, proxied, robot, fault):
    job, over = queue.enqueue(timeout=8, max_attempts=1), threading.Event()
    proxy.blocked = {"progress"} if fault == "refusal" else set()
    proxy.on_request = lambda operation, _: operation == "progress" and over.wait(TIMEOUT)
    running = background(lambda: work(robot, proxied, report_from_a_thread))
    assert eventually(lambda: endings(client, job))[0] == "outage"
    proxy.blocked = set()
    over.set()
    running.result(TIMEOUT)
    assert client.job(job.id).state == "succeeded"


def test_a_timeout_that_passes_while_the_process_stands_still_uses_no_attempt(client, queue):
    def freeze(item):
        if item.fence == 1:
            stalls.get()._frozen += 5
            reach_timeout(item)
            item.check()

    job = queue.enqueue(timeout=600, max_attempts=1)
    work("worker", queue, freeze)
    assert (client.job(job.id).state, endings(client, job)[0]) == ("succeeded", "interrupted")


@pytest.mark.full
@pytest.mark.usefixtures("punctual")
def test_only_the_handler_that_blocks_the_loop_times_out(client, queue, monkeypatch):
    async def handle(item):
        items.append(item)
        if len(items) == 1:
            await asyncio.Event().wait()
        elif len(items) == 2:
            monkeypatch.setattr("acta._worker.coroutines._LONG_BLOCK", 0.2)
            eventually(lambda: items[0]._attempt.blocked > 2)
            for each in items:
                pass_deadline(each)
            eventually(lambda: all(each.lost for each in items))

    items, (bystander, blocker) = [], queue.enqueue_many([{"timeout": 600, "max_attempts": 1}] * 2)
    worker_of(queue, handle, concurrency=2).run(wait=0)
    assert (client.job(bystander.id).state, endings(client, bystander)[0]) == ("succeeded", "interrupted")
    assert endings(client, blocker) == ["timed-out"]


def test_a_job_that_blocks_the_loop_at_a_second_shutdown_is_left_to_lose_its_lease(clocked, client, queue, monkeypatch):
    async def block(item):
        done = ends[item.fence - 1]
        eventually(lambda: pools[-1].is_blocked)
        worker.stop()
        done.wait(TIMEOUT)

    pools, run = [], acta._worker.pool.Pool.run
    monkeypatch.setattr("acta._worker.pool.Pool.run", lambda pool, *rest: pools.append(pool) or run(pool, *rest))
    for name in ("pool._ABORT_TIMEOUT", "coroutines._LONG_BLOCK"):
        monkeypatch.setattr(f"acta._worker.{name}", 0)
    job, worker, ends = queue.enqueue(), worker_of(queue, block, grace=0), [threading.Event(), threading.Event()]
    for end in ends:
        worker.run()
        end.set()
        if (given_back := client.job(job.id)).state == "scheduled":
            move_clock_past(clocked, parse_time(given_back.raw["runAt"]))
    assert (endings(client, job), client.job(job.id).state) == (["shut-down"], "claimed")


def test_a_silent_server_does_not_hold_up_a_stop(queue, proxy, proxied, monkeypatch, caplog):
    def fall_silent(_):
        proxy.on_request = lambda *_: over.wait(TIMEOUT * 2)
        worker.stop()

    monkeypatch.setattr("acta._worker.pool._ABORT_TIMEOUT", 0)
    monkeypatch.setattr("acta._worker.pool.STOP_TIMEOUT", 0.5)
    queue.enqueue()
    worker, over = worker_of(proxied, fall_silent, grace=0), threading.Event()
    try:
        background(worker.run).result(20)  # A single request waits for 30 seconds.
    finally:
        over.set()
    assert "the server does not answer" in caplog.text


@pytest.mark.parametrize(
    ("error", "first_ending"),
    [(KeyboardInterrupt, "released"), (acta.AttemptTimedOut, "released"), (acta.BusinessException, "failed")],
)
def test_a_server_that_refuses_facts_fails_only_a_business_failure(client, queue, proxy, proxied, error, first_ending):
    def end_once(item):
        if item.fence == 1:
            item._attempt.blocked = 1
            raise error("no stock")

    proxy.on_sent = lambda piece, _: piece.replace(b'"facts"', b'"fakts"')
    job = queue.enqueue(max_attempts=1)
    work("worker", proxied, end_once)
    ended = client.job(job.id)
    assert endings(client, job)[0] == first_ending
    assert ended.failure.message == "no stock" if first_ending == "failed" else ended.state == "succeeded"


def test_an_invalid_failure_with_facts_is_not_released_for_ever(client, queue):
    def fail(item):
        item._attempt.blocked = 1
        item.fail("no stock", details="x" * 2**22)

    job = queue.enqueue(max_attempts=1)
    work("worker", queue, fail)
    assert client.job(job.id).failure.code == "invalid-outcome"


def test_an_ordinary_failure_has_no_facts_and_that_of_a_batch_is_short(queue, proxy, proxied):
    def fail(_):
        raise ValueError("é" * 5000)

    queue.enqueue_many([{"name": "many", "max_attempts": 1, "timeout": 600}] * 2)
    worker, sent = acta.Worker(proxied), []
    worker.batch_handler("many", size=2)(fail)
    proxy.on_sent = lambda piece, _: sent.append(piece) or piece
    worker.run(wait=0)
    assert (b"".join(sent).count(b'"batch":2'), b"".join(sent).count(b'"traceback"')) == (2, 2)
    assert b"".join(sent).count(b'"facts"') == 2


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.usefixtures("frequent_heartbeats")
def test_a_handler_is_abandoned_for_a_lost_job_but_not_a_settled_one(clocked, client, queue, is_async, monkeypatch):
    def hang(item):
        if item.fence == 1:
            expire_lease(clocked, client, job)
            done.wait(TIMEOUT)
        else:
            item.succeed()
            time.sleep(1.2)
            stuck.append(item._attempt.holder.stuck_handlers)

    async def hang_async(item):
        work = asyncio.ensure_future(asyncio.to_thread(hang, item))
        while not work.done():
            with suppress(asyncio.CancelledError):
                await asyncio.wait([work])

    monkeypatch.setattr("acta._worker.in_process._PATIENCE", 0)
    job, done, stuck = queue.enqueue(), threading.Event(), []
    worker_of(queue, hang_async if is_async else hang).run(wait=0)
    done.set()
    assert (client.job(job.id).state, stuck) == ("succeeded", [1])
