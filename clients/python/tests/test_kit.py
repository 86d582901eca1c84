"""`acta.testing`, as an application's tests use it."""

import asyncio
import sqlite3
import sys
import threading
import time
from contextlib import closing, nullcontext
from decimal import Decimal
from unittest.mock import ANY

import freezegun
import pytest
import time_machine

import acta
from acta.testing import Driver
from databases import database
from deploys import DAY, HOUR
from guide import example_of
from support import BINARY, REPOSITORY, TIMEOUT, background, run

CLOCKS = {
    "real": nullcontext,
    "freezegun": lambda: freezegun.freeze_time("2020-02-02"),
    "time-machine": lambda: time_machine.travel("2020-02-02", tick=False),
}


@pytest.fixture(params=CLOCKS)
def clock(request):
    with CLOCKS[request.param]():
        yield


def as_async(function):
    async def handler(item):
        await asyncio.sleep(0.001)
        return function(item)

    return handler


@pytest.fixture(params=[lambda function: function, as_async], ids=["plain", "async"])
def kind(request):
    return request.param


def test_the_trial_example_passes_and_is_in_the_reference():
    folder = REPOSITORY / "examples/trial"
    command = (sys.executable, "-B", "-m", "pytest", "-q", "-p", "no:cacheprovider")
    assert "1 passed" in run(*command, cwd=folder, ACTA_ORCHESTRATOR=str(BINARY))
    assert (folder / "test_trial.py").read_text().replace("\n\n\n", "\n\n") == example_of(Driver)


def test_an_assertion_lists_what_was_enqueued(app):
    @acta.Worker(app.queue).task
    def charge(amount: Decimal, note: str = "") -> None:
        pass

    with pytest.raises(AssertionError, match="Nothing was enqueued"):
        app.server.assert_enqueued(charge)
    first, second = charge.enqueue(Decimal("1.50")), charge.enqueue(Decimal(2), "x")
    app.client.queue("jobs/other").enqueue(3, name="charge")
    assert [job.id for job in app.server.assert_enqueued(charge, count=2)] == [first.id, second.id]
    assert app.server.assert_enqueued(charge, {"amount": Decimal("1.50")})[0].id == first.id
    assert app.server.assert_enqueued(charge, {"amount": ANY, "note": "x"})[0].id == second.id
    app.server.assert_enqueued("charge", count=3)
    app.server.assert_enqueued(queue="queues/other")
    app.server.assert_enqueued(payload=None, count=0)
    with pytest.raises(AssertionError) as failure:
        app.server.assert_enqueued(charge, {"amount": 9})
    assert str(failure.value).splitlines() == [
        "expected 1 job named 'charge' in plain/app with the payload {'amount': 9}, but found 0. Enqueued:",
        "  plain/app charge {'amount': '1.50'}: ready",
        "  plain/app charge {'amount': '2', 'note': 'x'}: ready",
        "  jobs/other charge 3: ready",
    ]


@pytest.mark.usefixtures("clock")
def test_handlers_run_in_the_tests_thread_and_skip_their_sleeps(app, kind):
    def handler(item):
        item.sleep(30 * DAY, step="month")
        return [threading.get_ident(), connection.execute("SELECT 1").fetchone()[0]]

    with closing(sqlite3.connect(":memory:")) as connection:
        app.start(kind(handler))
        app.driver.skip(29 * DAY)
        assert app.job.state == "scheduled"
        assert (app.finish(), app.hours()) == ([threading.get_ident(), 1], 720)


@pytest.mark.usefixtures("clock")
def test_a_skip_reaches_the_end_of_an_equal_sleep_that_it_has_begun(app):
    worker = acta.Worker(app.queue)
    worker.handler(lambda item: item.step("slow", lambda: time.sleep(0.2)) or item.sleep(14 * DAY, step="trial"))
    app.enqueue()
    app.server.driver(worker).skip(14 * DAY)
    assert app.job.state == "succeeded"


@pytest.mark.usefixtures("clock")
def test_a_worker_with_a_wait_ends_under_a_frozen_clock(client, queue, kind):
    job, worker = queue.enqueue(), acta.Worker(queue)
    worker.handler(kind(lambda item: item.sleep(0.05, step="nap")))
    background(lambda: worker.run(wait=1)).result(TIMEOUT)
    assert client.result(job.id, timeout=0) is None
    with pytest.raises(TimeoutError):
        client.result(queue.enqueue().id, timeout=0.1)


@pytest.mark.parametrize("error", [OSError("no disk"), acta.BusinessException("no stock")])
def test_a_handlers_exception_is_recorded_and_reaches_the_test(app, kind, error):
    def handler(_):
        raise error

    with pytest.raises(type(error)) as raised:
        app.start(kind(handler))
    assert raised.value is error
    assert str(error) in app.job.failure.message


def test_an_output_that_cannot_be_saved_reaches_the_test(app):
    with pytest.raises(acta.ActaError, match="the output is not JSON"):
        app.start(lambda _: object())


def test_a_failed_expectation_is_never_retried(app, kind):
    app.enqueue()
    with pytest.raises(pytest.fail.Exception):
        app.deploy(kind(lambda _: pytest.fail("wrong")), raise_errors=False)


def test_a_retry_schedule_can_be_tested(app, kind):
    def handler(item):
        hours.append(app.hours(item))
        raise OSError

    hours = []
    app.enqueue(max_attempts=3, backoff=10 * HOUR)
    app.deploy(kind(handler), raise_errors=False)
    job = app.driver.finish(app.id)
    assert (job.state, job.attempts, len(set(hours))) == ("failed", 3, 3)


def test_an_async_test_runs_handlers_on_its_own_loop(app):
    worker = acta.Worker(app.queue)
    worker.handler("plain")(lambda item: item.sleep(DAY, step="day"))

    @worker.handler("async")
    async def handler(item):
        await item.aio.sleep(2 * DAY, step="days")
        return id(asyncio.get_running_loop())

    async def test():
        job, plain = app.queue.enqueue(name="async"), app.queue.enqueue(name="plain")
        driver = app.server.driver(worker)
        with pytest.raises(acta.ActaError, match="await run_due_async"):
            driver.run_due()
        await driver.run_due_async()
        await driver.skip_async(DAY + HOUR)
        assert app.client.job(plain.id).state == "succeeded"
        assert (await driver.finish_async(job.id)).output == id(asyncio.get_running_loop())

    asyncio.run(test())


def test_a_skip_passes_debounces_and_rate_limits(app):
    runs = []
    app.server.run("limits", "set", "slow", "--queue", app.queue.name, "--rate", "1/1h")
    for number in range(2):
        app.enqueue(payload=number, dedup_key="k", on_duplicate="replace", run_at=5 * HOUR)
    app.queue.enqueue_many([{"name": "main", "payload": "limited"}] * 3)
    app.deploy(lambda item: runs.append((app.hours(item), item.payload)))
    app.driver.skip(DAY)
    assert runs == [(0, "limited"), (1, "limited"), (2, "limited"), (5, 1)]


def test_a_skip_fires_every_tick_in_order(app):
    ticks = []
    app.queue.schedule("main", "30 6 * * *")
    app.deploy(lambda item: ticks.append(item.scheduled_at))
    app.driver.skip(3 * DAY)
    assert ticks == [ticks[0] + days * DAY for days in range(3)]


def test_a_workflow_runs_across_workers(app):
    parents, children = acta.Worker(app.queue), acta.Worker(app.client.queue("plain/children"))
    children.handler(lambda item: item.sleep(DAY, step="day") or item.payload)

    @parents.handler
    def parent(item):
        item.spawn("two", [{"payload": 1}, {"payload": 2}], queue="plain/children")
        return sum(child.output for child in item.wait_for_children(step="both").results())

    assert app.server.driver(parents, children).finish(app.queue.enqueue().id).output == 3


def test_a_job_that_cannot_end_is_explained(app):
    app.start(lambda item: item.wait_signal("paid", step="payment"))
    with pytest.raises(acta.ActaError, match=r"nothing that is due at any time; it is waiting: .*paid"):
        app.finish()


def test_endless_work_is_bounded(app, monkeypatch):
    monkeypatch.setattr("acta._testing.driver._MAX_RUNS", 5)
    monkeypatch.setattr("acta._testing.driver._MAX_SKIPS", 5)
    app.start(lambda item: [item.sleep(DAY, step="day") for _ in range(100)])
    with pytest.raises(acta.ActaError, match="has not finished after 5 skips"):
        app.finish()
    with pytest.raises(acta.ActaError, match="still due after 5 runs"):
        app.start(lambda _: app.queue.enqueue(name="main").id)


def test_a_server_without_the_clock_runs_jobs_but_cannot_skip(monkeypatch):
    monkeypatch.setenv("ACTA_ORCHESTRATOR", str(BINARY))
    with (
        database("postgres", None) as url,
        acta.testing.Server(database_url=url) as server,
        acta.Client(server.url) as client,
    ):
        queue = client.queue("plain/app")
        worker = acta.Worker(queue)
        worker.handler(lambda item: item.payload)
        driver, later = server.driver(worker), queue.enqueue(run_at=DAY)
        assert driver.finish(queue.enqueue(7).id).output == 7
        for skip in (lambda: driver.skip(DAY), lambda: driver.finish(later.id)):
            with pytest.raises(acta.ActaError, match="cannot skip time"):
                skip()


def test_a_real_ledger_refuses_to_move_its_clock(client):
    with pytest.raises(acta.ApiError) as refusal:
        client._http.request("POST", "/test/clock", {})
    assert refusal.value.status == 409
