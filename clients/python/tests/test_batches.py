import asyncio
import os
import threading
import time
from contextlib import contextmanager

import pytest

import acta
from endings import endings
from support import TIMEOUT, background, eventually


def add(queue, payloads, **options):
    return queue.enqueue_many({"name": "many", "payload": each, "max_attempts": 1, **options} for each in payloads)


def worker_of(queue, handler, size=4, wait=0, **options):
    worker = acta.Worker(queue, **options)
    worker.batch_handler("many", size=size, wait=wait)(handler)
    return worker


def results(queue):
    return [job.failure.code if job.failure else job.output or job.state for job in queue.find(name="many")][::-1]


@contextmanager
def running(worker):
    run = background(worker.run)
    try:
        yield
    finally:
        worker.stop()
        run.result(TIMEOUT)


def sizes(items):
    """Each job's output is the size of its batch, unless a payload asks for something else."""
    for item in items:
        if item.payload == "raise":
            raise KeyError
        if item.payload == "exit":
            os._exit(3)
        if item.payload == "short":
            return []
        if item.payload == "sort":
            items.sort(key=id)
        if item.payload == "settle":
            item.succeed("early")
        if item.payload == "sleep":
            item.sleep(3600, step="pause")
        while item.payload == "slow":
            item.check()
            time.sleep(0.01)
    return [ValueError() if item.payload == "bad" else len(items) for item in items]


async def sizes_async(items):
    if any(item.payload == "slow" for item in items):
        await asyncio.Event().wait()
    return sizes(items)


EVERY_RUNNER = pytest.mark.parametrize(("handler", "isolation"), [(sizes, False), (sizes_async, False), (sizes, True)])


@EVERY_RUNNER
def test_each_job_has_its_own_outcome(plain, handler, isolation):
    add(plain, [0, "bad", "settle", 0, 0, 0])
    worker_of(plain, handler, isolation=isolation).run(wait=0)
    assert results(plain) == [4, "ValueError", "early", 4, 2, 2]


@pytest.mark.parametrize(
    ("fault", "code"),
    [
        ("raise", "KeyError"),
        ("short", "ActaError"),
        ("sort", "TypeError"),
        ("exit", "exit-code-3"),
        ("sleep", "scheduled"),
    ],
)
def test_a_job_that_ends_the_call_uses_no_attempt_of_the_others(plain, fault, code):
    add(plain, [fault, *[0] * 15])
    worker_of(plain, sizes, size=16, isolation=fault == "exit").run(wait=0)
    assert results(plain) == ([code, *[15] * 15] if fault == "sleep" else [code, 1, 1, 1, *[4] * 12])


def test_each_failed_call_shows_in_the_history(client, plain):
    bad, neighbour, *_ = add(plain, ["raise", *[0] * 15])
    worker_of(plain, sizes, size=16).run(wait=0)
    assert [endings(client, job).count("batch-failed") for job in (bad, neighbour)] == [2, 2]


def test_holding_a_limit_does_not_shrink_a_batch(kit):
    def throttled(items):
        seen.append(len(items))
        if len(seen) <= 3:
            items[0].hold_limit(600)

    client, seen = acta.Client(kit.url), []
    queue = client.queue("plain/q")
    *_, last = add(queue, [0] * 16)
    kit.run("limits", "set", "api", "--queue", queue.name, "--concurrency", "100")
    kit.driver(worker_of(queue, throttled, size=16)).finish(last.id)
    assert (seen, endings(client, last)[:3]) == ([16] * 4, ["held"] * 3)


def test_a_job_that_keeps_interrupting_its_batch_fails_alone(plain):
    def handle(items):
        if any(item.payload for item in items):
            raise KeyboardInterrupt

    add(plain, [True, False, False])
    worker_of(plain, handle).run(wait=0)
    assert results(plain) == ["KeyboardInterrupt", "succeeded", "succeeded"]


def test_a_job_that_must_not_run_twice_fails_with_its_batch(plain):
    add(plain, [0], retryable=False)
    add(plain, ["raise", 0])
    worker_of(plain, sizes).run(wait=0)
    assert results(plain) == ["KeyError", "KeyError", 1]


@EVERY_RUNNER
def test_a_batch_ends_before_its_earliest_timeout(plain, handler, isolation):
    add(plain, [0])
    add(plain, ["slow"], timeout=1)
    worker_of(plain, handler, isolation=isolation).run(wait=0)
    assert results(plain) == [1, "timeout"]


def use_up_the_time(items):
    eventually(lambda: len(items) == 1 or items[0]._attempt.time_left() == 0)


def collect_errors(items):
    def attempt(item):
        try:
            item.check()
        except Exception as error:
            return error

    use_up_the_time(items)
    return [attempt(item) for item in items]


def settle_in_blocks(items):
    use_up_the_time(items)
    for item in items:
        with item:
            item.check()


@pytest.mark.parametrize("handler", [collect_errors, settle_in_blocks])
def test_a_batch_that_catches_its_timeout_uses_no_attempts(plain, monkeypatch, handler):
    monkeypatch.setattr("acta._worker.batches.collector._END_BY", 0.001)
    add(plain, [0], retryable=False)
    add(plain, [0, 0], timeout=1000)
    worker_of(plain, handler, isolation=True).run(wait=0)
    assert results(plain) == ["timeout", "succeeded", "succeeded"]


class Wrapping:
    def handle_batch(self, _):
        return [f"<{result}>" for result in (yield)]


class WrappingInPlace:
    def handle_batch(self, _):
        outputs = yield
        outputs[:] = [f"<{result}>" for result in outputs]


@pytest.mark.parametrize("hook", [Wrapping(), WrappingInPlace()])
def test_a_hook_that_maps_every_result_hides_no_failure(plain, hook):
    add(plain, [0, "bad"])
    worker_of(plain, sizes, middleware=[hook]).run(wait=0)
    assert results(plain) == ["<2>", "ValueError"]


def test_a_hook_has_results_to_map_after_a_wait(plain, caplog):
    add(plain, ["sleep"])
    worker_of(plain, sizes, middleware=[Wrapping()]).run(wait=0)
    assert results(plain) == ["scheduled"]
    assert "TypeError" not in caplog.text


def test_the_jobs_of_a_hanging_batch_are_released_without_waiting_for_it(plain, monkeypatch):
    monkeypatch.setattr("acta._worker.in_process._PATIENCE", TIMEOUT * 2)
    monkeypatch.setattr("acta._worker.batches.collector._END_BY", 0.0005)
    go = threading.Event()
    add(plain, [0, 0], timeout=1000)
    with running(worker_of(plain, lambda items: go.wait(TIMEOUT) and sizes(items))):
        eventually(lambda: [(job.state, job.raw.get("fence")) for job in plain.find()] == [("ready", 1)] * 2)
        go.set()
        eventually(lambda: results(plain) == [1, 1])


@pytest.mark.parametrize("concurrency", [1, 3])
@pytest.mark.usefixtures("frequent_heartbeats")
def test_a_batch_waits_until_it_is_full_and_drops_a_cancelled_job(client, proxied, proxy, concurrency):
    with running(worker_of(proxied, sizes, size=3, wait=3600, concurrency=concurrency)):
        first, _ = add(proxied, [0, 0])
        eventually(lambda: results(proxied) == ["claimed"] * 2)
        client.cancel(first.id)
        eventually(lambda: sum('"cancelRequested":true' in each.response.text for each in proxy.seen("heartbeat")) > 1)
        add(proxied, [0])
        eventually(lambda: results(proxied) == ["cancelled", 2, 2])


def test_a_timeout_cuts_the_wait_and_a_shutdown_releases_an_open_batch(plain, monkeypatch):
    monkeypatch.setattr("acta._worker.batches.collector._BEGIN_BY", 0.0001)
    with running(worker_of(plain, sizes, wait=3600)):
        add(plain, [0], timeout=1000)
        eventually(lambda: results(plain) == [1])
        add(plain, [0])
        eventually(lambda: results(plain) == [1, "claimed"])
    assert results(plain) == [1, "ready"]


def outlast_a_cancel(items):
    acta.Client().cancel(items[0].id)
    eventually(lambda: items[0].cancel_requested)
    items[1].check()
    return [acta.Cancelled(), "done"]


@pytest.mark.usefixtures("frequent_heartbeats")
def test_a_cancel_reaches_only_its_own_job_in_an_isolated_batch(plain):
    add(plain, [0, 0])
    worker_of(plain, outlast_a_cancel, isolation=True).run(wait=0)
    assert results(plain) == ["cancelled", "done"]


def test_a_batch_takes_one_slot_and_keeps_to_lanes(plain):
    def claimed(_):
        seen.append([job.name for job in plain.find(status="claimed")])

    seen, worker = [], worker_of(plain, claimed)
    worker.handler(claimed)
    for lane in "aab":
        add(plain, [0], lane=lane)
        plain.enqueue(name="one")
    worker.run(wait=0)
    assert sorted(seen) == [["many"], ["many", "many"], *[["one"]] * 3]


def test_fresh_and_returning_jobs_all_run_once_on_several_slots(client, plain):
    payloads = ["raise" if number % 37 == 0 else 0 for number in range(200)]
    add(plain, payloads, timeout=3600)
    worker_of(plain, sizes, size=20, concurrency=4).run(wait=0)
    for job in plain.find():
        assert (job.state, job.attempts) == ("failed" if job.payload else "succeeded", 1)
        assert (job.output or 1) <= max(1, 20 >> 2 * endings(client, job).count("batch-failed"))


def test_the_kit_runs_batches_through_their_middleware(kit):
    class Tenfold:
        def handle_batch(self, _):
            outputs = yield
            return [output * 10 for output in outputs]

    queue = acta.Client(kit.url, middleware=[Tenfold()]).queue("plain/q")
    add(queue, [0] * 5)
    kit.driver(worker_of(queue, sizes, wait=3600)).run_due()
    assert results(queue) == [40, 40, 40, 40, 10]
    add(queue, [0, "bad"])
    with pytest.raises(ValueError):
        asyncio.run(kit.driver(worker_of(acta.Client(kit.url).queue("plain/q"), sizes_async)).run_due_async())


@pytest.mark.parametrize("options", [{"size": 0}, {"size": 1001}, {"size": 2.0}, {"wait": -1}, {"wait": acta.FOREVER}])
def test_bad_settings_are_refused(plain, options):
    with pytest.raises(ValueError, match=f"{min(options)} must be"):
        worker_of(plain, sizes, **options)
